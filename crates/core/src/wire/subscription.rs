//! Parses the JSON bodies of requests on subscriptions (`protocol.md` §25). Unknown members are
//! ignored, and `null` counts as missing.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde_json::Value;

use crate::glob::Glob;
use crate::ids::{BucketId, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::position::OffsetToken;
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::subscription::{Ack, Fence};
use crate::values::{Destination, SubscriptionConfig};
use crate::webhook_url::WebhookUrl;

/// The most streams or acks in one request.
pub const STREAMS_MAX: usize = 1_000;

const LEASE_MS: RangeInclusive<u64> = 1_000..=600_000;
const LEASE_MS_DEFAULT: u64 = 30_000;
const DESCRIPTION_BYTES_MAX: usize = 1024;
const WORKER_BYTES_MAX: usize = 256;

/// The body of a request on a subscription.
#[derive(Debug)]
pub struct SubscriptionBody {
    bucket: BucketId,
    object: Value,
}

impl SubscriptionBody {
    /// Checks that `body` is a JSON object.
    pub fn parse(bucket: &BucketId, body: &[u8]) -> Result<Self, Invalid> {
        match serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)) {
            Ok(object @ Value::Object(_)) => Ok(Self { bucket: bucket.clone(), object }),
            Ok(_) => Err(invalid("the body must be a JSON object")),
            Err(error) => Err(invalid(format!("the body must be a JSON object: {error}"))),
        }
    }

    /// The body of `PUT`.
    pub fn config(&self) -> Result<SubscriptionConfig, Refusal> {
        let pattern = self.optional("pattern", "a string", Value::as_str)?;
        let pattern = pattern.filter(|text| !text.is_empty()).map(Glob::parse).transpose();
        let pattern = pattern.map_err(|bad| invalid(bad.rule))?;
        if !self.bucket.is_base()
            && pattern.as_ref().is_some_and(|glob| glob.as_str().contains('/'))
        {
            return Err(
                invalid("a pattern in a bucket matches stream ids, which have no '/'").into()
            );
        }
        let streams =
            if self.object["streams"].is_null() { BTreeSet::new() } else { self.streams()? };
        if pattern.is_none() && streams.is_empty() {
            return Err(invalid("a subscription needs a pattern or streams").into());
        }
        let lease = self.optional("lease_ttl_ms", "a whole number of 1000 to 600000", |value| {
            value.as_u64().filter(|ms| LEASE_MS.contains(ms))
        })?;
        let description =
            self.optional("description", "a string of at most 1024 bytes", |value| {
                value.as_str().filter(|text| text.len() <= DESCRIPTION_BYTES_MAX).map(str::to_owned)
            })?;
        let (destination, lease_ttl_ms) = (self.destination()?, lease.unwrap_or(LEASE_MS_DEFAULT));
        if matches!(&destination, Destination::WakeStream(own) if streams.contains(own)) {
            return Err(SubscriptionRefusal::OwnWakeStream.into());
        }
        Ok(SubscriptionConfig { destination, pattern, streams, lease_ttl_ms, description })
    }

    fn destination(&self) -> Result<Destination, Refusal> {
        match self.object["type"].as_str() {
            Some("webhook") => {
                let url =
                    self.required("webhook", "an object with a url", |hook| hook["url"].as_str())?;
                let url = WebhookUrl::parse(url).map_err(SubscriptionRefusal::UrlRejected)?;
                Ok(Destination::Webhook(url))
            }
            Some("pull-wake") => {
                let path = self.required("wake_stream", "a string", Value::as_str)?;
                Ok(Destination::WakeStream(stream_name(&self.bucket, path)?))
            }
            _ => Err(invalid("the member type must be webhook or pull-wake").into()),
        }
    }

    /// The member `streams`.
    pub fn streams(&self) -> Result<BTreeSet<StreamName>, Invalid> {
        let expected = "a list of at most 1000 strings";
        let paths = self.required("streams", expected, |value| list(value, Value::as_str))?;
        paths.into_iter().map(|path| stream_name(&self.bucket, path)).collect()
    }

    /// The body of a claim.
    pub fn worker(&self) -> Result<&str, Invalid> {
        self.required("worker", "a string of 1 to 256 bytes", |value| {
            value.as_str().filter(|name| (1..=WORKER_BYTES_MAX).contains(&name.len()))
        })
    }

    /// The body of a release.
    pub fn fence(&self) -> Result<Fence, Invalid> {
        Ok(Fence {
            wake_id: self.required("wake_id", "a string", Value::as_str)?.to_owned(),
            generation: self.required("generation", "a whole number", Value::as_u64)?,
        })
    }

    /// The body of a callback or an ack.
    pub fn ack(&self) -> Result<Ack, Refusal> {
        let fence = self.fence()?;
        let done = self.optional("done", "true or false", Value::as_bool)?.unwrap_or(false);
        let expected = "a list of at most 1000 objects with the strings stream and offset";
        let acks = self.optional("acks", expected, |value| {
            list(value, |ack| ack["stream"].as_str().zip(ack["offset"].as_str()))
        })?;
        let mut offsets = Vec::new();
        for (stream, offset) in acks.unwrap_or_default() {
            let Ok(OffsetToken::At(offset)) = OffsetToken::parse_position(offset) else {
                let why = "the offset must be a Stream-Next-Offset of the stream";
                return Err(SubscriptionRefusal::Offset { stream: stream.into(), why }.into());
            };
            offsets.push((stream_name(&self.bucket, stream)?, offset));
        }
        Ok(Ack { fence, offsets, done })
    }

    fn required<'v, T>(
        &'v self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&'v Value) -> Option<T>,
    ) -> Result<T, Invalid> {
        read(&self.object[name])
            .ok_or_else(|| invalid(format!("the member {name} must be {expected}")))
    }

    fn optional<'v, T>(
        &'v self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&'v Value) -> Option<T>,
    ) -> Result<Option<T>, Invalid> {
        (!self.object[name].is_null()).then(|| self.required(name, expected, read)).transpose()
    }
}

/// The stream that a subscription in `bucket` means by `path`. Slashes at its ends are ignored.
pub fn stream_name(bucket: &BucketId, path: &str) -> Result<StreamName, Invalid> {
    let local = path.trim_matches('/');
    let name = if bucket.is_base() {
        StreamName::on_base(&format!("/{local}"))
    } else {
        StreamName::in_bucket(bucket, local)
    };
    name.map_err(|bad| invalid(format!("{}, got {}", bad.rule, shown(path))))
}

fn list<'v, T>(value: &'v Value, item: impl Fn(&'v Value) -> Option<T>) -> Option<Vec<T>> {
    value.as_array().filter(|items| items.len() <= STREAMS_MAX)?.iter().map(item).collect()
}

fn invalid(detail: impl Into<String>) -> Invalid {
    Invalid::new(code::INVALID_REQUEST, detail)
}
