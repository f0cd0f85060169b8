//! The body of a multi-stream append, as JSON or as frames (`protocol.md` §28.1).
//!
//! ```text
//! JSON     {"appends":[{"stream":"a","messages":[1,2]}]}
//! frames   len {"appends":[{"stream":"a","frames":2}]} len message len message
//! ```

use std::borrow::Cow;

use bytes::{Buf as _, Bytes};
use serde::Deserialize;

use super::{Limited, invalid, invalid_at, message, request, stream_name, too_many};
use crate::command::Body;
use crate::content::{ContentType, Mode};
use crate::ids::BucketId;
use crate::invalid::{Invalid, code};
use crate::json::{self, MESSAGES_MAX, Messages, RawJson, Splitter};
use crate::lifetime::{ExpiresAt, Lifetime, Ttl};
use crate::multi_append::{MultiAppend, NewStream, StreamAppend};
use crate::position::OffsetToken;
use crate::retention_rule::RetentionRule;
use crate::state::ProducerStamp;
use crate::stream::append::Append;
use crate::stream::condition::Conditions;
use crate::values::Properties;
use crate::wire::headers::{ATTRIBUTES_BYTES_MAX, NUMBER_MAX, PRODUCER_ID_BYTES_MAX};
use crate::wire::incarnation;
use crate::wire::problem::Problem;
use crate::wire::query::saturated;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    #[serde(borrow)]
    appends: Limited<Element<'a>>,
    atomic: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an append")]
struct Element<'a> {
    #[serde(borrow)]
    stream: Cow<'a, str>,
    #[serde(borrow)]
    messages: Option<RawJson<&'a str>>,
    frames: Option<usize>,
    content_type: Option<String>,
    producer: Option<Producer<'a>>,
    expected_offset: Option<String>,
    incarnation: Option<String>,
    close: Option<bool>,
    #[serde(borrow)]
    create: Option<RawJson<&'a str>>,
    #[serde(borrow)]
    attrs: Option<RawJson<&'a str>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with id, epoch and seq")]
struct Producer<'a> {
    #[serde(borrow)]
    id: Cow<'a, str>,
    epoch: u64,
    seq: u64,
    retry_age_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "true, false or an object")]
struct Configuration<'a> {
    ttl_seconds: Option<u64>,
    expires_at: Option<String>,
    retention_rule: Option<String>,
    #[serde(borrow)]
    attrs: Option<RawJson<&'a str>>,
}

/// Parses a body of JSON. `salt` is the one in incarnations.
pub fn parse_append(
    bucket: &BucketId,
    body: &[u8],
    salt: u64,
) -> Result<MultiAppend, Box<Problem>> {
    parse(bucket, body, None, salt)
}

/// Parses a body of frames: the first one has the JSON, each other one a message.
pub fn parse_framed_append(
    bucket: &BucketId,
    mut body: &[u8],
    salt: u64,
) -> Result<MultiAppend, Box<Problem>> {
    let head = frame(&mut body).map_err(|bad| invalid(bad.detail))?;
    let parsed = parse(bucket, head, Some(&mut body), salt)?;
    if !body.is_empty() {
        return Err(invalid("the body has more frames than its appends name"));
    }
    Ok(parsed)
}

fn parse(
    bucket: &BucketId,
    text: &[u8],
    mut frames: Option<&mut &[u8]>,
    salt: u64,
) -> Result<MultiAppend, Box<Problem>> {
    let Request { appends: elements, atomic } = request(text)?;
    let elements = elements.checked("appends")?;
    let (mut appends, mut messages) = (Vec::with_capacity(elements.len()), 0_usize);
    let mut splitter = Splitter::with_room_for(text.len());
    let check_count = |messages| match messages {
        ..=MESSAGES_MAX => Ok(()),
        _ => Err(too_many("TOO_MANY_MESSAGES", "Too many messages", "messages", MESSAGES_MAX)),
    };
    for (index, element) in elements.iter().enumerate() {
        check_count(messages.saturating_add(element.frames.unwrap_or(0)))?;
        let append = element.append(bucket, &mut splitter, frames.as_deref_mut(), salt);
        let append = append.map_err(|bad| invalid_at(format_args!("appends[{index}]"), &bad))?;
        messages += append.append().body.count();
        check_count(messages)?;
        appends.push(append);
    }
    let is_atomic = atomic.unwrap_or(false);
    Ok(MultiAppend { bucket: bucket.clone(), appends, is_atomic, lease: None })
}

impl Element<'_> {
    fn append(
        &self,
        bucket: &BucketId,
        splitter: &mut Splitter,
        frames: Option<&mut &[u8]>,
        salt: u64,
    ) -> Result<StreamAppend, Invalid> {
        let name = stream_name(bucket, &self.stream)?;
        let content = match (&self.content_type, self.frames) {
            (Some(text), _) => ContentType::parse(text)?,
            (None, Some(_)) => ContentType::octet_stream(),
            (None, None) => ContentType::json(),
        };
        let append = Append {
            name,
            body: self.body(&content, splitter, frames)?,
            content: Some(content),
            producer: self.producer.as_ref().map(Producer::stamp).transpose()?,
            retry_age_ms: self.producer.as_ref().and_then(|it| it.retry_age_ms).map(saturated),
            stream_seq: None,
            close: self.close.unwrap_or(false),
            record_match: None,
        };
        let incarnation = self.incarnation.as_deref().map(|text| incarnation::parse(text, salt));
        let expected_offset = self.expected_offset.as_deref().map(OffsetToken::parse_expected);
        let conditions = Conditions {
            incarnation: incarnation.transpose()?,
            expected_offset: expected_offset.transpose()?,
            ..Conditions::default()
        };
        if self.attrs.is_some() && append.body == Body::Empty && !append.close {
            return Err(bad(
                "attrs needs messages or close; without them, use PATCH {stream}/attrs",
            ));
        }
        let attrs = self.attrs.map(attributes).transpose()?;
        Ok(StreamAppend::new(append, conditions, self.new_stream()?).with_attrs(attrs))
    }

    fn body(
        &self,
        content: &ContentType,
        splitter: &mut Splitter,
        rest: Option<&mut &[u8]>,
    ) -> Result<Body, Invalid> {
        let is_json = content.mode() == Mode::Json;
        let body = match (self.messages.map(|RawJson(text)| text), self.frames, rest) {
            (None, None, _) => return Ok(Body::Empty),
            (Some(_), Some(_), _) => return Err(bad("an append has messages or frames, not both")),
            (None, Some(_), None) => {
                return Err(bad("frames needs Content-Type: application/vnd.headwater.frames"));
            }
            (Some(array), None, _) if !array.starts_with('[') => {
                return Err(bad("messages must be an array"));
            }
            (Some(_), None, _) if !is_json => {
                return Err(bad("messages are JSON: send other content types as frames"));
            }
            (Some(array), None, _) => Body::Json(splitter.split(array)),
            (None, Some(count), Some(rest)) => {
                let frames: Vec<_> = (0..count).map(|_| frame(rest)).collect::<Result<_, _>>()?;
                if is_json {
                    Body::Json(json::join(&frames))
                } else {
                    Body::Frames(Messages::of(&frames))
                }
            }
        };
        Ok(match body {
            Body::Json(Ok(none)) | Body::Frames(none) if none.is_empty() => Body::Empty,
            body => body,
        })
    }

    fn new_stream(&self) -> Result<Option<NewStream>, Invalid> {
        match self.create.map(|RawJson(text)| text) {
            None | Some("false") => Ok(None),
            Some("true") => Ok(Some(NewStream::default())),
            Some(text) => match json::bounded::from_str::<Configuration<'_>>(text) {
                Ok(configuration) => configuration.new_stream().map(Some),
                Err(error) => Err(bad(format!("in create, {}", message(&error)))),
            },
        }
    }
}

impl Producer<'_> {
    /// The id has the characters of `Producer-Id`, so that a producer can use both routes.
    fn stamp(&self) -> Result<ProducerStamp, Invalid> {
        let Self { id, epoch, seq, .. } = self;
        let is_printable = id.bytes().all(|byte| byte == b'\t' || (b' '..=b'~').contains(&byte));
        let detail = if !(1..=PRODUCER_ID_BYTES_MAX).contains(&id.len()) || !is_printable {
            format!("a producer's id must be 1 to {PRODUCER_ID_BYTES_MAX} bytes of printable ASCII")
        } else if *epoch.max(seq) > NUMBER_MAX {
            format!("a producer's epoch and seq must be at most {NUMBER_MAX}")
        } else {
            return Ok(ProducerStamp { id: id.as_ref().into(), epoch: *epoch, seq: *seq });
        };
        Err(Invalid::new(code::INVALID_PRODUCER, detail))
    }
}

impl Configuration<'_> {
    fn new_stream(&self) -> Result<NewStream, Invalid> {
        // Only `PUT` can set these. Any other property needs a member of `create`.
        let Properties { is_imported: _, copy_of: _ };
        let lifetime = match (self.ttl_seconds, &self.expires_at) {
            (None, None) => None,
            (Some(seconds), None) => Some(Lifetime::Ttl(Ttl::parse(&seconds.to_string())?)),
            (None, Some(at)) => Some(Lifetime::ExpiresAt(ExpiresAt::parse(at)?)),
            (Some(_), Some(_)) => {
                let detail = "ttl_seconds and expires_at must not be sent together";
                return Err(Invalid::new(code::INVALID_LIFETIME, detail));
            }
        };
        let attributes = self.attrs.map(attributes);
        let rule = self.retention_rule.as_deref().map(RetentionRule::parse);
        Ok(NewStream { lifetime, rule: rule.transpose()?, attributes: attributes.transpose()? })
    }
}

fn attributes(RawJson(attrs): RawJson<&str>) -> Result<Bytes, Invalid> {
    let invalid = |detail| Invalid::new(code::INVALID_ATTRIBUTES, detail);
    let text = json::object(attrs.as_bytes())
        .map_err(|error| invalid(format!("attrs must be a JSON object: {error}")))?;
    if text.len() > ATTRIBUTES_BYTES_MAX {
        return Err(invalid(format!("attrs must have at most {ATTRIBUTES_BYTES_MAX} bytes")));
    }
    Ok(Bytes::from(text.to_owned()))
}

/// Takes the next frame: a length in four bytes, big-endian, and a payload.
fn frame<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], Invalid> {
    let len = rest.try_get_u32().ok().and_then(|len| usize::try_from(len).ok());
    match len.and_then(|len| rest.split_off(..len)) {
        None => Err(bad("a frame is missing or incomplete")),
        Some([]) => Err(bad("a frame is empty")),
        Some(payload) => Ok(payload),
    }
}

fn bad(detail: impl Into<String>) -> Invalid {
    Invalid::new(code::INVALID_REQUEST, detail)
}
