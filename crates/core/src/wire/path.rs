//! Parses URL paths into buckets, streams and their resources (`protocol.md` §1), and encodes them.
//!
//! A path is split at each literal slash. Then each segment is percent-decoded exactly once. `+` is
//! not decoded. Under `/v1/stream`, an encoded slash counts as a literal one.
//!
//! ```text
//! /v1/stream/{path…}[/~/{resource}]        base
//! /ds/{bucket}[/{stream}[/{resource}]]     ds
//! /{bucket}[/{stream}[/{resource}]]        root
//! /-/…  /v1/stream/__ds/…                  the server itself
//! ```

use std::borrow::Cow;
use std::fmt::{Display, Write as _};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use smallvec::SmallVec;

use crate::ids::{BucketId, InvalidName, StreamName, SubscriptionName, has_twice};
use crate::invalid::{Invalid, code, shown};

mod own;
#[cfg(test)]
mod tests;

pub use own::{JWKS, encode_subscription, is_of_subscriptions};

/// The prefix of the base surface, without its leading slash.
const BASE: &str = "v1/stream";

const ENCODED_SLASH: &str = "only a name under /v1/stream may contain an encoded slash";

/// For a client that may have meant a name such as `chats/42`.
const SLASH_ADVICE: &str = "a stream in a bucket has no slash in its name: use another \
    separator, as in chats-42, or a path under /v1/stream";

/// The three URL prefixes of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Surface {
    /// `/v1/stream/{path}`: the base protocol, with a separate namespace.
    Base,
    /// `/ds/{bucket}/{stream}`: publishing a snapshot also discards the history that it covers.
    Ds,
    /// `/{bucket}/{stream}`: publishing a snapshot discards nothing.
    Root,
}

impl Surface {
    /// Whether publishing a snapshot discards the history that it covers.
    pub fn publish_discards(self) -> bool {
        self == Self::Ds
    }
}

/// The object that a path names. It may not exist, and may not support the method of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// `/`
    Root,
    /// Another path under `/-/`: its rest, not decoded and without a leading slash.
    Operational(String),
    /// Another path under `/v1/stream/__ds/`: its rest, not decoded and without a leading slash.
    SubscriptionApi(String),
    /// A bucket.
    Bucket {
        /// The surface of the request.
        surface: Surface,
        /// Its id.
        bucket: BucketId,
    },
    /// The listing of a bucket's streams.
    Listing {
        /// The surface of the request.
        surface: Surface,
        /// The bucket's id.
        bucket: BucketId,
    },
    /// `/-/{resource}/{bucket}`: a resource of a bucket that is not one of its streams.
    BucketResource {
        /// The path as a template, such as `/-/changes/{bucket}`.
        template: &'static str,
        /// The bucket's id.
        bucket: BucketId,
    },
    /// A subscription or one of its resources.
    Subscription {
        /// The path as a template, such as `{subscriptions}/{id}/claim`.
        template: &'static str,
        /// The subscription.
        name: SubscriptionName,
        /// The stream at the end of the path, if there is one.
        link: Option<StreamName>,
    },
    /// A stream or one of its resources.
    Stream {
        /// The surface of the request.
        surface: Surface,
        /// The stream's full name.
        name: StreamName,
        /// The stream or its resource.
        resource: Resource,
    },
}

impl Target {
    /// The id of the bucket that the path names, or names something in. Empty for the base surface.
    pub fn bucket(&self) -> Option<&str> {
        match self {
            Self::Root | Self::Operational(_) | Self::SubscriptionApi(_) => None,
            Self::Bucket { bucket, .. }
            | Self::Listing { bucket, .. }
            | Self::BucketResource { bucket, .. } => Some(bucket.as_str()),
            Self::Subscription { name, .. } => Some(name.bucket().as_str()),
            Self::Stream { name, .. } => Some(name.bucket_str()),
        }
    }
}

/// The segments of a path. Most paths need no heap memory for them.
type Segments<'a> = SmallVec<[&'a str; 8]>;

/// The part of a stream that a path names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    /// The stream itself.
    Stream,
    /// `…/snapshot`
    Snapshot,
    /// `…/snapshot/{offset}`. The offset is percent-decoded, but not parsed.
    SnapshotAt(String),
    /// `…/retention`
    Retention,
    /// `…/retention/{offset}`. The offset is percent-decoded, but not parsed.
    RetentionAt(String),
    /// `…/retention-rule`
    RetentionRule,
    /// `…/bootstrap`
    Bootstrap,
    /// `…/download`
    Download,
    /// `…/append-batch`
    AppendBatch,
    /// `…/attrs`
    Attributes,
    /// `…/info`
    Info,
    /// `…/forks`
    Forks,
    /// `…/producers`
    Producers,
    /// `…/boundary`
    Boundary,
    /// `…/redactions`
    Redactions,
    /// `…/restore`
    Restore,
    /// `…/restore/appends`
    RestoreAppends,
    /// `…/restore/snapshot/{offset}`. The offset is percent-decoded, but not parsed.
    RestoreSnapshotAt(String),
}

impl Resource {
    /// The part of the path after the stream, as a template.
    pub const fn template(&self) -> &'static str {
        match self {
            Self::Stream => "",
            Self::Snapshot => "/snapshot",
            Self::SnapshotAt(_) => "/snapshot/{offset}",
            Self::Retention => "/retention",
            Self::RetentionAt(_) => "/retention/{offset}",
            Self::RetentionRule => "/retention-rule",
            Self::Bootstrap => "/bootstrap",
            Self::Download => "/download",
            Self::AppendBatch => "/append-batch",
            Self::Attributes => "/attrs",
            Self::Info => "/info",
            Self::Forks => "/forks",
            Self::Producers => "/producers",
            Self::Boundary => "/boundary",
            Self::Redactions => "/redactions",
            Self::Restore => "/restore",
            Self::RestoreAppends => "/restore/appends",
            Self::RestoreSnapshotAt(_) => "/restore/snapshot/{offset}",
        }
    }
}

/// The reason why a path names nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathError {
    /// 400: it is malformed, or has a name that is invalid for buckets and streams.
    Invalid(Invalid),
    /// 404: it is valid, but nothing has this path.
    Unknown {
        /// An explanation for the client's developer.
        detail: String,
    },
}

impl From<Invalid> for PathError {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
}

/// Parses the path of a request, as in the request line and without the query.
pub fn parse(raw_path: &str) -> Result<Target, PathError> {
    let Some(path) = raw_path.strip_prefix('/') else {
        let detail = format!("a path must begin with a slash, got {}", shown(raw_path));
        return Err(Invalid::new(code::INVALID_PATH, detail).into());
    };
    if path.is_empty() {
        return Ok(Target::Root);
    }
    let is_encoded = has_escapes(path);
    if let Some(target) = own::operational(path, is_encoded)? {
        return Ok(target);
    }
    let plain = if is_encoded { with_plain_slashes(raw_path) } else { Cow::Borrowed(raw_path) };
    let path = &plain[1..];
    if let Some(target) = own::base_api(path, is_encoded)? {
        return Ok(target);
    }
    let path = if is_encoded {
        Cow::Owned(decode(path).map_err(advise_on_slash)?)
    } else {
        Cow::Borrowed(path)
    };
    if path.starts_with('/') || path.ends_with('/') || has_twice(&path, b'/') {
        let detail = "a path must not have an empty segment or a slash at its end";
        return Err(Invalid::new(code::INVALID_PATH, detail).into());
    }
    if let Some(below) = path.strip_prefix(BASE)
        && (below.is_empty() || below.starts_with('/'))
    {
        return on_base(below);
    }
    match *split(&path).collect::<Segments<'_>>() {
        ["v1", _, ..] => Err(unknown("only /v1/stream exists under /v1")),
        ["ds", ref rest @ ..] if !rest.is_empty() => in_bucket(Surface::Ds, rest),
        ref all => in_bucket(Surface::Root, all),
    }
}

/// The same path, with a literal slash for each encoded one under `/v1/stream`.
pub fn with_plain_slashes(raw_path: &str) -> Cow<'_, str> {
    let escaped = raw_path.strip_prefix('/').filter(|path| has_escapes(path));
    match escaped.and_then(|path| below_encoded(path, BASE)) {
        Some(below) if below.contains("%2F") || below.contains("%2f") => {
            let below = below.replace("%2F", "/").replace("%2f", "/");
            Cow::Owned(format!("/{BASE}/{below}"))
        }
        _ => Cow::Borrowed(raw_path),
    }
}

/// Like [`parse_stream`], for a path or URL that a client uses. `base` is the URL under which
/// clients reach the server, such as `https://example.com/streams`.
pub fn parse_stream_below(raw: &str, base: Option<&str>) -> Result<StreamName, Invalid> {
    let base = base.unwrap_or_default().trim_end_matches('/');
    let path = base.split_once("://").and_then(|(_, rest)| rest.find('/').map(|at| &rest[at..]));
    let below = [base, path.unwrap_or_default()].into_iter().filter(|above| !above.is_empty());
    let mut below = below.filter_map(|above| raw.strip_prefix(above));
    // A bucket may have the same name as the folder in which the server is.
    below.find_map(|path| parse_stream(path).ok()).map_or_else(|| parse_stream(raw), Ok)
}

/// Parses a path that must name a stream on any surface, as in `Stream-Forked-From`.
pub fn parse_stream(raw_path: &str) -> Result<StreamName, Invalid> {
    let refused = |reason: &str| {
        let detail =
            format!("expected the percent-encoded path of a stream, {reason}: {}", shown(raw_path));
        Invalid::new(code::INVALID_FORK, detail)
    };
    if !raw_path.starts_with('/') {
        return Err(refused("with a leading slash and not an absolute URL"));
    }
    if raw_path.contains(['?', '#']) {
        return Err(refused("without query and fragment"));
    }
    match parse(raw_path) {
        Ok(Target::Stream { name, resource: Resource::Stream, .. }) => Ok(name),
        Ok(_) | Err(PathError::Unknown { .. }) => Err(refused("got the path of something else")),
        Err(PathError::Invalid(invalid)) => Err(Invalid { code: code::INVALID_FORK, ..invalid }),
    }
}

/// The percent-encoded path of a stream's resource, for `Location` and `Link`.
pub fn encode(surface: Surface, name: &StreamName, resource: &Resource) -> String {
    let mut path = match surface {
        Surface::Base => String::from("/v1/stream"),
        Surface::Ds | Surface::Root => encode_bucket(surface, &name.bucket()),
    };
    // On the base surface, the local name is a path. Elsewhere it contains no slash.
    for segment in name.local().split('/') {
        push_segment(&mut path, segment);
    }
    let template = resource.template();
    if surface == Surface::Base && !template.is_empty() {
        path.push_str("/~");
    }
    match resource {
        Resource::SnapshotAt(offset)
        | Resource::RetentionAt(offset)
        | Resource::RestoreSnapshotAt(offset) => {
            path.push_str(template.trim_end_matches("/{offset}"));
            push_segment(&mut path, offset);
        }
        _ => path.push_str(template),
    }
    path
}

/// The path by which a response names another stream than that of its request.
pub fn of_stream(name: &StreamName) -> String {
    let surface = if name.bucket().is_base() { Surface::Base } else { Surface::Root };
    encode(surface, name, &Resource::Stream)
}

/// A relative reference from one resource of a stream to another, for `Location` and `Link`. It is
/// relative to `raw_path`, the path of the request, so it also works behind a proxy that adds a
/// prefix.
pub fn reference(
    raw_path: &str,
    surface: Surface,
    name: &StreamName,
    [from, to]: [&Resource; 2],
) -> String {
    let to = encode(surface, name, to);
    if with_plain_slashes(raw_path) != raw_path {
        return reference_through_base(raw_path, &to);
    }
    let stream = encode(surface, name, &Resource::Stream);
    let mark = if surface == Surface::Base { "/~/" } else { "/" };
    let below = to.strip_prefix(&stream).and_then(|rest| rest.strip_prefix(mark));
    match (from, below) {
        (Resource::SnapshotAt(_) | Resource::RetentionAt(_), Some(below)) => format!("../{below}"),
        (Resource::Stream, _) | (_, None) => {
            let folder = stream.rfind('/').map_or(0, |at| at + 1);
            // A colon in the first segment would make it a URL scheme.
            let first = to[folder..].split('/').next().unwrap_or_default();
            let here = if first.contains(':') { "./" } else { "" };
            format!("{here}{}", &to[folder..])
        }
        (_, Some(below)) => below.to_owned(),
    }
}

/// A reference that leads up to `/v1/stream` and down to the path `to`. A client that resolves it
/// counts only the literal slashes of `raw_path`.
fn reference_through_base(raw_path: &str, to: &str) -> String {
    let base = format!("/{BASE}/");
    let folders = raw_path.matches('/').count().saturating_sub(base.matches('/').count());
    let up = if folders == 0 { "./".to_owned() } else { "../".repeat(folders) };
    up + to.strip_prefix(&base).unwrap_or(to)
}

/// The path of a bucket. Bucket ids need no encoding. For the base surface, which has no buckets,
/// this is the prefix of all its streams.
pub fn encode_bucket(surface: Surface, bucket: &BucketId) -> String {
    match surface {
        Surface::Base => String::from("/v1/stream"),
        Surface::Ds => format!("/ds/{}", bucket.as_str()),
        Surface::Root => format!("/{}", bucket.as_str()),
    }
}

/// Whether each `%` in `text` begins a complete escape.
pub(super) fn has_only_whole_escapes(text: &str) -> bool {
    let mut rest = text.as_bytes();
    while let Some(at) = memchr::memchr(b'%', rest) {
        match rest[at + 1..] {
            [high, low, ref behind @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                rest = behind;
            }
            _ => return false,
        }
    }
    true
}

/// The characters that must be encoded in a segment: all but the `pchar` of RFC 3986.
const SEGMENT_ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b',')
    .remove(b';')
    .remove(b'=')
    .remove(b':')
    .remove(b'@');

/// Percent-encodes one segment of a path.
pub fn encode_segment(segment: &str) -> impl Display {
    utf8_percent_encode(segment, SEGMENT_ENCODED)
}

fn push_segment(path: &mut String, segment: &str) {
    write!(path, "/{}", encode_segment(segment)).expect("writing to a String never fails");
}

fn bucket_id(text: &str) -> Result<BucketId, Invalid> {
    BucketId::parse(text).map_err(|InvalidName { rule }| {
        Invalid::new(code::INVALID_BUCKET_ID, format!("{rule}, got {}", shown(text)))
    })
}

/// Splits a path into segments.
fn split(path: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(path);
    std::iter::from_fn(move || {
        let (first, behind) = split_first(rest?);
        rest = behind;
        Some(first)
    })
}

/// The first segment, and the rest after its slash.
fn split_first(path: &str) -> (&str, Option<&str>) {
    match path.bytes().position(|byte| byte == b'/') {
        Some(at) => (&path[..at], Some(&path[at + 1..])),
        None => (path, None),
    }
}

/// The part of `path` below `above`, whose segments may be percent-encoded in `path`.
fn below_encoded<'a>(path: &'a str, above: &str) -> Option<&'a str> {
    let mut rest = Some(path);
    for expected in split(above) {
        let (first, behind) = split_first(rest?);
        if segment(first).ok()? != expected {
            return None;
        }
        rest = behind;
    }
    Some(rest.unwrap_or_default())
}

fn has_escapes(text: &str) -> bool {
    memchr::memchr(b'%', text.as_bytes()).is_some()
}

/// Decodes a path segment by segment. No segment contains a slash afterwards.
pub fn decode(path: &str) -> Result<String, Invalid> {
    let segments = split(path).map(segment).collect::<Result<Vec<_>, _>>()?;
    Ok(segments.join("/"))
}

/// Decodes one segment.
fn segment(raw: &str) -> Result<Cow<'_, str>, Invalid> {
    let refused = |rule: &str| {
        Invalid::new(code::INVALID_PATH, format!("{rule}, got the segment {}", shown(raw)))
    };
    if !has_escapes(raw) {
        return Ok(Cow::Borrowed(raw));
    }
    if !has_only_whole_escapes(raw) {
        return Err(refused("a % must be followed by two hexadecimal digits"));
    }
    match percent_decode_str(raw).decode_utf8() {
        Ok(text) if text.contains('/') => Err(refused(ENCODED_SLASH)),
        Ok(text) => Ok(text),
        Err(_) => Err(refused("a path must be UTF-8")),
    }
}

/// Parses the part of a path after `/v1/stream`.
fn on_base(below: &str) -> Result<Target, PathError> {
    let (path, of_stream) = match tilde(below) {
        Some(at) => (&below[..at], Some(&below[at..])),
        None => (below, None),
    };
    let name = StreamName::on_base(path).map_err(invalid_stream)?;
    let resource = match of_stream {
        Some(marked) => resource(&split(marked).skip(2).collect::<Segments<'_>>())
            .map_err(|detail| unknown(&detail))?,
        None => Resource::Stream,
    };
    Ok(Target::Stream { surface: Surface::Base, name, resource })
}

/// The position of the first segment that is a tilde, at its slash.
fn tilde(path: &str) -> Option<usize> {
    let path = path.as_bytes();
    let mut before = memchr::memchr_iter(b'~', path).filter_map(|at| at.checked_sub(1));
    before.find(|at| path[*at..] == *b"/~" || path[*at..].starts_with(b"/~/"))
}

fn in_bucket(surface: Surface, segments: &[&str]) -> Result<Target, PathError> {
    let (bucket, below) = match segments {
        [bucket, below @ ..] => (*bucket, below),
        [] => ("", segments),
    };
    let bucket = bucket_id(bucket)?;
    let (stream, below) = match below {
        [] => return Ok(Target::Bucket { surface, bucket }),
        ["streams"] => return Ok(Target::Listing { surface, bucket }),
        [stream, below @ ..] => (*stream, below),
    };
    let name = StreamName::in_bucket(&bucket, stream).map_err(invalid_stream)?;
    let resource = match below {
        [] => Resource::Stream,
        _ => resource(below).map_err(|detail| unknown(&format!("{detail}; {SLASH_ADVICE}")))?,
    };
    Ok(Target::Stream { surface, name, resource })
}

/// Parses the part of a path after the stream's name. The error says why it names nothing.
fn resource(below: &[&str]) -> Result<Resource, String> {
    match *below {
        ["snapshot"] => Ok(Resource::Snapshot),
        ["snapshot", offset] => Ok(Resource::SnapshotAt(offset.into())),
        ["retention"] => Ok(Resource::Retention),
        ["retention", offset] => Ok(Resource::RetentionAt(offset.into())),
        ["retention-rule"] => Ok(Resource::RetentionRule),
        ["bootstrap"] => Ok(Resource::Bootstrap),
        ["download"] => Ok(Resource::Download),
        ["append-batch"] => Ok(Resource::AppendBatch),
        ["attrs"] => Ok(Resource::Attributes),
        ["info"] => Ok(Resource::Info),
        ["forks"] => Ok(Resource::Forks),
        ["producers"] => Ok(Resource::Producers),
        ["redactions"] => Ok(Resource::Redactions),
        ["boundary"] => Ok(Resource::Boundary),
        ["restore"] => Ok(Resource::Restore),
        ["restore", "appends"] => Ok(Resource::RestoreAppends),
        ["restore", "snapshot", offset] => Ok(Resource::RestoreSnapshotAt(offset.into())),
        [] => Err("a ~ must be followed by a resource of the stream, such as ~/snapshot".into()),
        [first, ..] => Err(format!("a stream has no resource {}", shown(first))),
    }
}

fn advise_on_slash(invalid: Invalid) -> Invalid {
    if invalid.detail.starts_with(ENCODED_SLASH) {
        Invalid::new(invalid.code, format!("{}; {SLASH_ADVICE}", invalid.detail))
    } else {
        invalid
    }
}

fn invalid_stream(InvalidName { rule }: InvalidName) -> PathError {
    Invalid::new(code::INVALID_STREAM_ID, rule).into()
}

fn unknown(detail: &str) -> PathError {
    PathError::Unknown { detail: detail.into() }
}
