//! The bodies of requests on many streams (`protocol.md` §28). A malformed part refuses the whole
//! request, and so does an unknown member: a misspelled condition must not be ignored.

#![expect(clippy::unnecessary_box_returns, reason = "a boxed problem keeps each `Result` small")]

mod append;
mod read;

use std::fmt;
use std::marker::PhantomData;

use http::StatusCode;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

pub use self::append::{parse_append, parse_framed_append};
pub use self::read::{StreamRead, live, parse_read, shares};
use crate::ids::{BucketId, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::json::{bounded, without_mark};
use crate::wire::problem::Problem;

/// The most appends, or streams to read, in one request.
pub const STREAMS_MAX: usize = 1000;

/// How many bytes of the parser's message an error quotes, since that message can quote the body.
const MESSAGE_BYTES_MAX: usize = 240;

/// The elements of an array, or the members of an object. `None` if there are more than
/// [`STREAMS_MAX`], which then take no memory.
struct Limited<T>(Option<Vec<T>>);

/// Like [`Limited`], for an object. It keeps the order, and repeated names.
struct Members<K, V>(Limited<(K, V)>);

impl<T> Limited<T> {
    fn collect<E>(mut next: impl FnMut() -> Result<Option<T>, E>) -> Result<Self, E> {
        let mut items = Vec::new();
        while let Some(item) = next()? {
            if items.len() == STREAMS_MAX {
                return Ok(Self(None));
            }
            items.push(item);
        }
        Ok(Self(Some(items)))
    }

    /// The items of the member `name`, if there are 1 to [`STREAMS_MAX`].
    fn checked(self, name: &str) -> Result<Vec<T>, Box<Problem>> {
        match self.0 {
            Some(items) if items.is_empty() => Err(invalid(format!("{name} must not be empty"))),
            Some(items) => Ok(items),
            None => Err(too_many("TOO_MANY_STREAMS", "Too many streams", name, STREAMS_MAX)),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Limited<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Array<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Array<T> {
            type Value = Limited<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an array")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
                let items = Limited::collect(|| array.next_element())?;
                while items.0.is_none() && array.next_element::<IgnoredAny>()?.is_some() {}
                Ok(items)
            }
        }

        deserializer.deserialize_seq(Array(PhantomData))
    }
}

impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for Members<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object<K, V>(PhantomData<(K, V)>);

        impl<'de, K: Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for Object<K, V> {
            type Value = Members<K, V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
                let members = Limited::collect(|| object.next_entry())?;
                while members.0.is_none()
                    && object.next_entry::<IgnoredAny, IgnoredAny>()?.is_some()
                {}
                Ok(Members(members))
            }
        }

        deserializer.deserialize_map(Object(PhantomData))
    }
}

/// Parses the JSON object of a request.
fn request<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Box<Problem>> {
    let text = without_mark(body);
    let text = std::str::from_utf8(text).map_err(|error| {
        let position = body.len() - text.len() + error.valid_up_to();
        invalid(format!("the body must be UTF-8, but byte {position} is not"))
    })?;
    if !text.trim_ascii_start().starts_with('{') {
        return Err(invalid("the body must be a JSON object"));
    }
    bounded::from_str(text).map_err(|error| invalid(message(&error)))
}

fn message(error: &serde_json::Error) -> String {
    let mut text = error.to_string();
    if text.len() > MESSAGE_BYTES_MAX {
        text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
        text = format!("{text}… at line {} column {}", error.line(), error.column());
    }
    text
}

/// The stream that has the name `local` in the listing of `bucket`.
fn stream_name(bucket: &BucketId, local: &str) -> Result<StreamName, Invalid> {
    let name = if bucket.is_base() {
        StreamName::on_base(&format!("/{local}"))
    } else {
        StreamName::in_bucket(bucket, local)
    };
    name.map_err(|bad| {
        Invalid::new(code::INVALID_STREAM_ID, format!("{}, got {}", bad.rule, shown(local)))
    })
}

fn invalid(detail: impl Into<String>) -> Box<Problem> {
    bad_request(code::INVALID_REQUEST, detail.into())
}

/// The refusal of a request for its part at `place`.
fn invalid_at(place: fmt::Arguments<'_>, invalid: &Invalid) -> Box<Problem> {
    bad_request(invalid.code, format!("{place}: {}", invalid.detail))
}

fn bad_request(code: &'static str, detail: String) -> Box<Problem> {
    Box::new(Problem::new(StatusCode::BAD_REQUEST, code, "Invalid request", detail))
}

fn too_many(code: &'static str, title: &'static str, what: &str, limit: usize) -> Box<Problem> {
    let detail = format!("A request has at most {limit} {what}.");
    let problem = Problem::new(StatusCode::PAYLOAD_TOO_LARGE, code, title, detail);
    Box::new(Problem { limit: Some(limit as u64), ..problem })
}
