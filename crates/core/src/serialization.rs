//! `serde` for the values that nodes send to each other and that have rules of their own. Reading
//! one checks these rules. Other values derive it. Stored values use [`crate::codec`] instead.

use bytes::Bytes;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;

use crate::access::{Scope, Scopes};
use crate::command::Body;
use crate::content::ContentType;
use crate::ids::{BucketId, StreamName};
use crate::invalid::{Invalid, code};
use crate::json::Messages;
use crate::lifetime::{ExpiresAt, Ttl};
use crate::multi_append::StreamAppend;
use crate::stream::condition::Conditions;

/// Implements both traits by another type. `$read` returns `None` for an invalid value.
macro_rules! serialize_as {
    ($type:ty, $other:ty, $write:expr, $read:expr) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                $write(self).serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $read(<$other>::deserialize(deserializer)?)
                    .ok_or_else(|| D::Error::custom(concat!("invalid ", stringify!($type))))
            }
        }
    };
}

serialize_as!(StreamName, &str, Self::key, Self::from_stored);
serialize_as!(BucketId, &str, Self::as_str, |text: &str| match text {
    "" => Some(Self::base()),
    id => Self::parse(id).ok(),
});
serialize_as!(ContentType, Text<'_>, Self::as_str, |Text(text)| Self::parse(&text).ok());
serialize_as!(Ttl, u64, |ttl: &Self| ttl.seconds(), Self::from_seconds);
serialize_as!(ExpiresAt, &str, Self::as_str, |text| Self::parse(text).ok());
serialize_as!(Scopes, &str, Self::to_string, |text: &str| {
    let scopes: Result<_, _> = text.split_ascii_whitespace().map(Scope::read).collect();
    scopes.and_then(Self::new).ok()
});
serialize_as!(
    Invalid,
    (String, String),
    |invalid: &Self| (invalid.code, invalid.detail.clone()),
    |(code, detail): (String, String)| {
        code::ALL.into_iter().find(|known| *known == code).map(|code| Self::new(code, detail))
    }
);
serialize_as!(Messages, (Bytes, Lens), message_parts, |(bytes, lens): (Bytes, Lens)| {
    let len: u64 = lens.iter().copied().map(u64::from).sum();
    (len == bytes.len() as u64 && !lens.contains(&0)).then_some(Self { bytes, lens })
});
serialize_as!(StreamAppend, (_, Option<Conditions>, _, _), append_parts, |(
    append,
    conditions,
    new,
    attrs,
)| {
    Some(Self::new(append, Option::unwrap_or_default(conditions), new).with_attrs(attrs))
});

type Lens = SmallVec<[u32; 2]>;

/// Text that is borrowed unless the format has escaped it.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] std::borrow::Cow<'a, str>);

fn message_parts(messages: &Messages) -> impl Serialize {
    (&messages.bytes, &messages.lens)
}

fn append_parts(append: &StreamAppend) -> impl Serialize {
    let (conditions, new) = append.options();
    (append.append(), conditions, new, append.attrs())
}

/// A [`Body`] without an error in it.
#[derive(Serialize, Deserialize)]
enum ValidBody<B, M> {
    Empty,
    Message(B),
    Frames(M),
    Json(M),
}

impl Serialize for Body {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let body = match self {
            Self::Empty => ValidBody::Empty,
            Self::Message(bytes) => ValidBody::Message(bytes),
            Self::Frames(messages) => ValidBody::Frames(messages),
            Self::Json(json) => ValidBody::Json(json.as_ref().map_err(S::Error::custom)?),
        };
        body.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match ValidBody::deserialize(deserializer)? {
            ValidBody::Empty => Self::Empty,
            ValidBody::Message(bytes) => Self::read(bytes, None),
            ValidBody::Frames(messages) => Self::Frames(messages),
            ValidBody::Json(messages) => Self::Json(Ok(messages)),
        })
    }
}
