//! The request of a batch (`protocol.md` §19): its headers, and the frames of its body.

use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderName, StatusCode};

use crate::command::Body;
use crate::content::ContentType;
use crate::ids::StreamName;
use crate::invalid::{Invalid, code};
use crate::refusal::Refusal;
use crate::state::ProducerStamp;
use crate::stream::append::Append;
use crate::stream::read::StreamMetadata;
use crate::wire::headers::{self as h, Fields, NUMBER_MAX};
use crate::wire::problem::Problem;

/// The most frames in one request.
pub const FRAMES_MAX: usize = 4096;

/// Headers of a single append, which are refused for a batch.
const OF_SINGLE_APPEND: [HeaderName; 3] = [h::STREAM_SEQ, h::STREAM_CLOSED, h::STREAM_RECORD_MATCH];

/// The headers that apply to each frame.
#[derive(Debug)]
pub struct BatchFields {
    /// The content type of the frames.
    pub content: ContentType,
    /// The stamp of the first frame.
    producer: Option<ProducerStamp>,
    retry_age_ms: Option<u32>,
}

impl BatchFields {
    /// Parses the headers and the query.
    pub fn parse(headers: &HeaderMap, query: Option<&str>) -> Result<Self, Refusal> {
        if let Some(name) = OF_SINGLE_APPEND.iter().find(|name| headers.contains_key(*name)) {
            let detail = format!("the header {name} belongs to a single append");
            return Err(Invalid::new(code::INVALID_HEADER, detail).into());
        }
        let fields = Fields::of(headers);
        let producer = fields.producer()?.map(ProducerStamp::from);
        let content = fields.content_type()?.ok_or(Refusal::ContentTypeMissing)?;
        Ok(Self { content, producer, retry_age_ms: super::query::retry_age_ms(query)? })
    }

    /// Refuses the whole batch for its content type. A closed stream refuses each frame instead.
    pub fn check_content(&self, stream: &StreamMetadata) -> Result<(), Refusal> {
        if stream.closed || self.content.same_media_type(&stream.content) {
            return Ok(());
        }
        let (expected, got) = (stream.content.media_type(), self.content.media_type());
        Err(Refusal::ContentTypeMismatch { expected, got })
    }

    /// The append of frame `index`, which has the producer's sequence number plus `index`.
    pub fn append(&self, name: StreamName, index: u64, body: Body) -> Result<Append, Invalid> {
        let numbered =
            |first: &ProducerStamp| ProducerStamp { seq: first.seq + index, ..first.clone() };
        let producer = self.producer.as_ref().map(numbered);
        if producer.as_ref().is_some_and(|stamp| stamp.seq > NUMBER_MAX) {
            let detail = format!("the producer-seq of the last frame must be at most {NUMBER_MAX}");
            return Err(Invalid::new(code::INVALID_PRODUCER, detail));
        }
        let content = Some(self.content.clone());
        Ok(Append { producer, retry_age_ms: self.retry_age_ms, ..Append::new(name, content, body) })
    }
}

/// Splits a body into frames. Each is a length in four bytes, big-endian, and a payload.
pub fn frames(mut body: Bytes) -> Result<Vec<Bytes>, Box<Problem>> {
    let malformed = |why: &str| {
        let detail = format!("Nothing was appended: {why}.");
        Box::new(Problem::new(StatusCode::BAD_REQUEST, "INVALID_BATCH", "Malformed batch", detail))
    };
    let mut frames = Vec::new();
    while body.has_remaining() {
        if frames.len() == FRAMES_MAX {
            let detail = format!("A batch has at most {FRAMES_MAX} frames.");
            let status = StatusCode::PAYLOAD_TOO_LARGE;
            let problem = Problem::new(status, "TOO_MANY_FRAMES", "Too many frames", detail);
            return Err(Box::new(Problem { limit: Some(FRAMES_MAX as u64), ..problem }));
        }
        let len = body
            .try_get_u32()
            .map_err(|_short| malformed("the length of a frame is incomplete"))?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len == 0 {
            return Err(malformed("a frame is empty"));
        }
        if len > body.remaining() {
            return Err(malformed("a frame is incomplete"));
        }
        frames.push(body.split_to(len));
    }
    if frames.is_empty() {
        return Err(malformed("it has no frames"));
    }
    Ok(frames)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_body_is_split_into_its_frames_and_refused_without_its_last_byte(
            payloads in vec(vec(any::<u8>(), 1..300), 1..20)
        ) {
            let length = |it: &[u8]| u32::try_from(it.len()).unwrap().to_be_bytes();
            let frame = |it: &Vec<u8>| [&length(it)[..], it].concat();
            let body: Bytes = payloads.iter().flat_map(frame).collect();
            let cut = body.slice(..body.len() - 1);
            prop_assert_eq!(frames(cut).unwrap_err().code, "INVALID_BATCH");
            prop_assert_eq!(frames(body).unwrap(), payloads);
        }
    }
}
