//! The paths of the server's own resources, under `/-/` and `/v1/stream/__ds/`.

use percent_encoding::percent_decode_str;

use super::{
    Segments, Target, below_encoded, bucket_id, has_only_whole_escapes, push_segment, segment,
    split_first, with_plain_slashes,
};
use crate::ids::{BucketId, StreamName, SubscriptionName};
use crate::invalid::{Invalid, code, shown};
use crate::wire::subscription::stream_name;

/// The path of the keys that verify webhooks.
pub const JWKS: &str = "/v1/stream/__ds/jwks.json";

const BASE_API: &str = "v1/stream/__ds";

/// Parses a path without its leading slash. `None` if it is not under `/-/`.
pub(super) fn operational(path: &str, is_encoded: bool) -> Result<Option<Target>, Invalid> {
    let Some(rest) = below(path, "-", is_encoded) else { return Ok(None) };
    Ok(Some(of_bucket(rest)?.unwrap_or_else(|| Target::Operational(rest.to_owned()))))
}

/// Parses a path without its leading slash. `None` if it is not under `/v1/stream/__ds/`.
pub(super) fn base_api(path: &str, is_encoded: bool) -> Result<Option<Target>, Invalid> {
    let Some(rest) = below(path, BASE_API, is_encoded) else { return Ok(None) };
    let target = match split_first(rest) {
        ("subscriptions", rest) => subscriptions(BucketId::base(), rest)?,
        _ => None,
    };
    Ok(Some(target.unwrap_or_else(|| Target::SubscriptionApi(rest.to_owned()))))
}

/// Whether a path, which may be invalid, belongs to the interface of subscriptions.
pub fn is_of_subscriptions(raw_path: &str) -> bool {
    let plain = with_plain_slashes(raw_path);
    let path = plain.strip_prefix('/').unwrap_or_default();
    [BASE_API, "-/subscriptions"].iter().any(|api| below_encoded(path, api).is_some())
}

/// The percent-encoded path of a subscription.
pub fn encode_subscription(name: &SubscriptionName) -> String {
    let mut path = match name.bucket().as_str() {
        "" => format!("/{BASE_API}/subscriptions"),
        bucket => format!("/-/subscriptions/{bucket}"),
    };
    push_segment(&mut path, name.id());
    path
}

/// Parses the part of a path after `/-/`, if it names a bucket or the base namespace.
fn of_bucket(rest: &str) -> Result<Option<Target>, Invalid> {
    let id = |raw| bucket_id(&segment(raw)?);
    let of_base = |template| Target::BucketResource { template, bucket: BucketId::base() };
    let (template, bucket) = match *rest.splitn(3, '/').collect::<Segments<'_>>() {
        ["append"] => return Ok(Some(of_base("/-/append"))),
        ["read"] => return Ok(Some(of_base("/-/read"))),
        ["append", bucket] => ("/-/append/{bucket}", bucket),
        ["read", bucket] => ("/-/read/{bucket}", bucket),
        ["changes", bucket] => ("/-/changes/{bucket}", bucket),
        ["limits", bucket] => ("/-/limits/{bucket}", bucket),
        ["usage", bucket] => ("/-/usage/{bucket}", bucket),
        ["retention-rule", bucket] => ("/-/retention-rule/{bucket}", bucket),
        ["subscriptions", bucket, ref rest @ ..] => {
            return subscriptions(id(bucket)?, rest.first().copied());
        }
        _ => return Ok(None),
    };
    Ok(Some(Target::BucketResource { template, bucket: id(bucket)? }))
}

/// Parses the part of a path after the subscriptions of a bucket.
fn subscriptions(bucket: BucketId, rest: Option<&str>) -> Result<Option<Target>, Invalid> {
    let Some((id, resource)) = rest.map(split_first) else {
        return Ok(Some(Target::BucketResource { template: "{subscriptions}", bucket }));
    };
    let mut link = None;
    let template = match resource.map(split_first) {
        None => "{subscriptions}/{id}",
        Some(("ack", None)) => "{subscriptions}/{id}/ack",
        Some(("callback", None)) => "{subscriptions}/{id}/callback",
        Some(("claim", None)) => "{subscriptions}/{id}/claim",
        Some(("release", None)) => "{subscriptions}/{id}/release",
        Some(("seek", None)) => "{subscriptions}/{id}/seek",
        Some(("streams", None)) => "{subscriptions}/{id}/streams",
        Some(("streams", Some(path))) => {
            link = Some(linked_stream(&bucket, path)?);
            "{subscriptions}/{id}/streams/{path}"
        }
        Some(_) => return Ok(None),
    };
    let name = SubscriptionName::new(bucket, &segment(id)?);
    let name = name.map_err(|bad| Invalid::new(code::INVALID_REQUEST, bad.rule))?;
    Ok(Some(Target::Subscription { template, name, link }))
}

/// Decodes the path of a linked stream. Its slashes may be encoded.
fn linked_stream(bucket: &BucketId, raw: &str) -> Result<StreamName, Invalid> {
    match percent_decode_str(raw).decode_utf8() {
        Ok(path) if has_only_whole_escapes(raw) => stream_name(bucket, &path),
        _ => {
            let detail = format!("a path must be percent-encoded UTF-8, got {}", shown(raw));
            Err(Invalid::new(code::INVALID_PATH, detail))
        }
    }
}

/// The part of `path` below `above`, if it is below it.
fn below<'a>(path: &'a str, above: &str, is_encoded: bool) -> Option<&'a str> {
    if is_encoded {
        return below_encoded(path, above);
    }
    let rest = path.strip_prefix(above)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}
