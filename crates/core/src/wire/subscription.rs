//! Parses the JSON bodies of requests on subscriptions (`protocol.md` §25). Unknown members are
//! ignored except by `PATCH`, and `null` counts as missing.

mod alarm;
mod creation;
mod pool;
mod seek;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde_json::Value;

pub use self::creation::Creation;
pub use self::pool::{CLAIM_LIMIT_MAX, WakeBodies};
use crate::glob::Glob;
use crate::ids::{BucketId, Offset, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::json::{bounded, without_mark};
use crate::position::OffsetToken;
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::subscription::{Ack, Fence, Update};
use crate::values::{Destination, SubscriptionConfig, SubscriptionType};
use crate::webhook_url::WebhookUrl;

/// The most streams or acks in one request.
pub const STREAMS_MAX: usize = 1_000;

const LEASE_MS: RangeInclusive<u64> = 1_000..=600_000;
const LEASE_MS_DEFAULT: u64 = 30_000;
/// The lease of a pool should outlast a failover.
const POOL_LEASE_MS_DEFAULT: u64 = 60_000;
const DESCRIPTION_BYTES_MAX: usize = 1024;
const WORKER_BYTES_MAX: usize = 256;

/// The members of the body of `PATCH`.
const UPDATE_MEMBERS: [&str; 9] = [
    "webhook",
    "paused",
    "lease_ttl_ms",
    "description",
    "retry_now",
    "type",
    "pattern",
    "streams",
    "wake_stream",
];

/// The body of a request on a subscription.
#[derive(Debug)]
pub struct SubscriptionBody<'a> {
    bucket: &'a BucketId,
    /// An object inside the body is borrowed.
    object: Cow<'a, Value>,
}

/// A member that a request does not apply. Clients send whole objects, so it may be empty or repeat
/// the stored value. Any other value is refused, since success would suggest a change.
#[derive(Debug)]
#[must_use]
pub struct Unapplied {
    name: &'static str,
    value: Value,
}

impl Unapplied {
    /// Fails unless the member is empty or equals `stored`.
    pub fn check(&self, stored: impl Into<Value>) -> Result<(), Invalid> {
        if is_empty(&self.value) || self.value == stored.into() {
            return Ok(());
        }
        let name = self.name;
        let advice = if name == "pattern" { "name the streams" } else { "PATCH sets it" };
        Err(invalid(format!("this request does not change {name}: {advice}")))
    }
}

impl<'a> SubscriptionBody<'a> {
    /// Checks that `body` is a JSON object.
    pub fn parse(bucket: &'a BucketId, body: &[u8]) -> Result<Self, Invalid> {
        match bounded::from_slice(without_mark(body)) {
            Ok(object @ Value::Object(_)) => Ok(Self { bucket, object: Cow::Owned(object) }),
            Ok(_) => Err(invalid("the body must be a JSON object")),
            Err(error) => Err(invalid(format!("the body must be a JSON object: {error}"))),
        }
    }

    /// The member `name`, which the request does not apply.
    pub fn unapplied(&self, name: &'static str) -> Unapplied {
        Unapplied { name, value: self.object[name].clone() }
    }

    /// The configuration in a `PUT`. Its `type` decides which of `webhook` and `wake_stream` is
    /// read.
    pub fn config(&self) -> Result<SubscriptionConfig, Refusal> {
        let pattern = self.pattern()?;
        let streams = self.if_present("streams", Self::streams)?.unwrap_or_default();
        if pattern.is_none() && streams.is_empty() {
            return Err(invalid("a subscription needs a pattern or streams").into());
        }
        let lease_ttl_ms = self.lease_ttl_ms()?;
        let description = self.description()?;
        let (destination, default_ms) = match self.subscription_type()? {
            SubscriptionType::Webhook => (Destination::Webhook(self.url()?), LEASE_MS_DEFAULT),
            SubscriptionType::PullWake => {
                (Destination::WakeStream(self.wake_stream()?), LEASE_MS_DEFAULT)
            }
            SubscriptionType::Pool if self.has("webhook") || self.has("wake_stream") => {
                return Err(invalid("a pool has neither a webhook nor a wake_stream").into());
            }
            SubscriptionType::Pool => (Destination::Pool, POOL_LEASE_MS_DEFAULT),
        };
        let lease_ttl_ms = lease_ttl_ms.unwrap_or(default_ms);
        if self.object["retry_now"] == true {
            return Err(invalid("only PATCH takes retry_now").into());
        }
        if matches!(&destination, Destination::WakeStream(own) if streams.contains(own)) {
            return Err(SubscriptionRefusal::OwnWakeStream.into());
        }
        Ok(SubscriptionConfig { destination, pattern, streams, lease_ttl_ms, description })
    }

    /// The body of `PATCH`. A misspelled member is refused, since success would suggest a change.
    pub fn update(&self) -> Result<Update, Refusal> {
        let mut members = self.object.as_object().into_iter().flat_map(|object| object.keys());
        if let Some(unknown) = members.find(|name| !UPDATE_MEMBERS.contains(&name.as_str())) {
            let (known, got) = (UPDATE_MEMBERS[..5].join(", "), shown(unknown));
            return Err(invalid(format!("PATCH changes the members {known}; got {got}")).into());
        }
        let subscription_type = self.if_present("type", Self::subscription_type)?;
        let url = match subscription_type {
            Some(it) if it != SubscriptionType::Webhook && !self.has("webhook") => None,
            _ => self.if_present("webhook", Self::url)?,
        };
        let wake_stream = match subscription_type {
            Some(it) if it != SubscriptionType::PullWake && !self.has("wake_stream") => None,
            _ => self.if_present("wake_stream", Self::wake_stream)?,
        };
        Ok(Update {
            url,
            paused: self.optional("paused", "true or false", Value::as_bool)?,
            lease_ttl_ms: self.lease_ttl_ms()?,
            description: self.description()?,
            retry_now: self.optional("retry_now", "true or false", Value::as_bool)? == Some(true),
            subscription_type,
            pattern: self.pattern()?,
            streams: self.if_present("streams", Self::streams)?,
            wake_stream,
        })
    }

    fn pattern(&self) -> Result<Option<Glob>, Invalid> {
        let text = self.optional("pattern", "a string", Value::as_str)?;
        let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(None) };
        let glob = Glob::parse(text).map_err(|bad| invalid(bad.rule))?;
        if !self.bucket.is_base() && glob.as_str().contains('/') {
            return Err(invalid("a pattern in a bucket matches stream ids, which have no '/'"));
        }
        Ok(Some(glob))
    }

    fn lease_ttl_ms(&self) -> Result<Option<u64>, Invalid> {
        self.optional("lease_ttl_ms", "a whole number of 1000 to 600000", |value| {
            value.as_u64().filter(|ms| LEASE_MS.contains(ms))
        })
    }

    fn description(&self) -> Result<Option<String>, Invalid> {
        self.optional("description", "a string of at most 1024 bytes", |value| {
            value.as_str().filter(|text| text.len() <= DESCRIPTION_BYTES_MAX).map(str::to_owned)
        })
    }

    fn subscription_type(&self) -> Result<SubscriptionType, Invalid> {
        self.required("type", "pool, webhook or pull-wake", |value| match value.as_str()? {
            "pool" => Some(SubscriptionType::Pool),
            "webhook" => Some(SubscriptionType::Webhook),
            "pull-wake" => Some(SubscriptionType::PullWake),
            _ => None,
        })
    }

    fn url(&self) -> Result<WebhookUrl, Refusal> {
        let url = self.required("webhook", "an object with a url", |hook| hook["url"].as_str())?;
        Ok(WebhookUrl::parse(url).map_err(SubscriptionRefusal::UrlRejected)?)
    }

    fn wake_stream(&self) -> Result<StreamName, Invalid> {
        stream_name(self.bucket, self.required("wake_stream", "a string", Value::as_str)?)
    }

    /// The member `streams`.
    pub fn streams(&self) -> Result<BTreeSet<StreamName>, Invalid> {
        let expected = "a list of at most 1000 strings";
        let paths = self.required("streams", expected, |value| list(value, Value::as_str))?;
        paths.into_iter().map(|path| stream_name(self.bucket, path)).collect()
    }

    /// The body of a claim.
    pub fn worker(&self) -> Result<&str, Invalid> {
        self.required("worker", "a string of 1 to 256 bytes", |value| {
            value.as_str().filter(|name| (1..=WORKER_BYTES_MAX).contains(&name.len()))
        })
    }

    /// The body of a release: the wake, and the positions that the worker takes for acknowledged.
    pub fn release(&self) -> Result<(Fence, Vec<(StreamName, Offset)>), Refusal> {
        let acks = self.acks_of_release()?;
        Ok((self.fence()?, self.offsets(acks)?))
    }

    fn acks_of_release(&self) -> Result<Vec<(&str, &str)>, Invalid> {
        if self.names_alarm() {
            return Err(invalid("a release takes no alarm_at_ms: set it with the ack of a pool"));
        }
        let mut acks = if self.has("acks") { self.acks()? } else { Vec::new() };
        acks.retain(|(_, offset)| !matches!(*offset, "" | "-1"));
        Ok(acks)
    }

    fn fence(&self) -> Result<Fence, Invalid> {
        Ok(Fence {
            wake_id: self.required("wake_id", "a string", Value::as_str)?.to_owned(),
            generation: self.required("generation", "a whole number", Value::as_u64)?,
        })
    }

    /// The body of a callback or an ack, except in a pool.
    pub fn ack(&self) -> Result<Ack, Refusal> {
        if self.names_alarm() {
            return Err(SubscriptionRefusal::AlarmWithoutPool.into());
        }
        self.ack_of(self.fence()?)
    }

    fn ack_of(&self, fence: Fence) -> Result<Ack, Refusal> {
        let done = self.optional("done", "true or false", Value::as_bool)?.unwrap_or(false);
        Ok(Ack::new(fence, self.offsets(self.acks()?)?, done))
    }

    fn acks(&self) -> Result<Vec<(&str, &str)>, Invalid> {
        let expected = "a list of at most 1000 objects with the strings stream and offset";
        Ok(self.optional("acks", expected, positions)?.unwrap_or_default())
    }

    fn offsets(&self, acks: Vec<(&str, &str)>) -> Result<Vec<(StreamName, Offset)>, Refusal> {
        let mut offsets = Vec::new();
        for (stream, offset) in acks {
            let Ok(OffsetToken::At(offset)) = OffsetToken::parse_position(offset) else {
                let why = "the offset must be a Stream-Next-Offset of the stream";
                return Err(SubscriptionRefusal::Offset { stream: stream.into(), why }.into());
            };
            offsets.push((stream_name(self.bucket, stream)?, offset));
        }
        Ok(offsets)
    }

    /// The optional member `incarnation` of each object in the list `name`.
    pub fn incarnations(&self, name: &str) -> Result<Vec<Option<String>>, Invalid> {
        let of = |item: &Value| match &item["incarnation"] {
            Value::Null => Some(None),
            value => value.as_str().filter(|text| !text.is_empty()).map(|text| Some(text.into())),
        };
        let expected = "a list in which each incarnation is a Stream-Incarnation";
        Ok(self.optional(name, expected, |value| list(value, of))?.unwrap_or_default())
    }

    /// An object inside the body, whose members are read like those of a body.
    fn nested<'v>(&'v self, value: &'v Value) -> Option<SubscriptionBody<'v>> {
        let object = Cow::Borrowed(value);
        value.is_object().then_some(SubscriptionBody { bucket: self.bucket, object })
    }

    /// Whether the member `name` is set to more than an empty value.
    fn has(&self, name: &str) -> bool {
        !is_empty(&self.object[name])
    }

    fn if_present<T, E>(
        &self,
        name: &str,
        read: fn(&Self) -> Result<T, E>,
    ) -> Result<Option<T>, E> {
        (!self.object[name].is_null()).then(|| read(self)).transpose()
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

/// Whether `value` is what a serializer writes for a field that was never set.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
    }
}

/// The members `stream` and `offset` of each object in a list.
fn positions(value: &Value) -> Option<Vec<(&str, &str)>> {
    list(value, |item| item["stream"].as_str().zip(item["offset"].as_str()))
}

fn list<'v, T>(value: &'v Value, item: impl Fn(&'v Value) -> Option<T>) -> Option<Vec<T>> {
    value.as_array().filter(|items| items.len() <= STREAMS_MAX)?.iter().map(item).collect()
}

fn invalid(detail: impl Into<String>) -> Invalid {
    Invalid::new(code::INVALID_REQUEST, detail)
}
