//! `POST {stream}`: append messages, close the stream, or both in one step (`protocol.md` §6).

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::content::{ContentType, Mode};
use crate::decision::{AppendReceipt, Body, Data, Decision, Logged, Receipt, Undecided};
use crate::entry::{Appended, Effects, Entry};
use crate::ids::{Boundary, Offset, Record, RecordRange, StreamName};
use crate::json::Messages;
use crate::position::ReadTag;
use crate::refusal::Refusal;
use crate::state::{Now, ProducerStamp, ProducerState, State, Stream, View};
use crate::stream::producer::{self, Verdict};
use crate::values::ProducerSeq;

/// The command.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Append {
    /// The name of the stream.
    pub name: StreamName,
    /// `Content-Type`, if there was one.
    pub content: Option<ContentType>,
    /// The body.
    pub body: Body,
    /// The `Producer-*` headers.
    pub producer: Option<ProducerStamp>,
    /// In a retry of a temporary producer: the time since the first attempt began.
    pub retry_age_ms: Option<u32>,
    /// `Stream-Seq`.
    pub stream_seq: Option<Bytes>,
    /// `Stream-Closed: true`.
    pub close: bool,
    /// `Stream-Record-Match`.
    pub record_match: Option<u64>,
}

impl Append {
    /// An append without a producer or conditions, which leaves the stream open.
    #[inline]
    pub fn new(name: StreamName, content: Option<ContentType>, body: Body) -> Self {
        Self {
            name,
            content,
            body,
            producer: None,
            retry_age_ms: None,
            stream_seq: None,
            close: false,
            record_match: None,
        }
    }

    /// Whether it only closes the stream, without a message.
    pub fn is_close_only(&self) -> bool {
        self.close && self.body == Body::Empty
    }

    /// The order of the checks is the order of precedence in the protocol.
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let stream = view.shard(self.name.shard())?.live(&self.name, now)?;
        if self.body == Body::Empty && !self.close {
            return Err(Refusal::EmptyBody.into());
        }
        if self.body != Body::Empty && self.content.is_none() {
            return Err(Refusal::ContentTypeMissing.into());
        }
        if stream.closed() {
            return self.decide_closed(stream);
        }
        self.check_content(stream)?;
        let verdict = match &self.producer {
            Some(stamp) => producer::judge(stream, stamp, self.retry_age_ms, now)?,
            None => Verdict::Accept { evicted: None },
        };
        let evicted = match verdict {
            Verdict::Accept { evicted } => evicted,
            Verdict::Repeat(state) => return Ok(self.repeat(stream, Some(state))),
        };
        check_order(stream, self.stream_seq.as_ref())?;
        self.check_record(stream)?;
        let messages = self.messages()?;
        Ok(self.write(stream, messages, evicted, now))
    }

    /// Decides for a closed stream: a repeated close is accepted, everything else is refused.
    fn decide_closed(&self, stream: &Stream) -> Result<Decision, Undecided> {
        match &self.producer {
            Some(stamp) if stream.closed_by().as_ref() == Some(stamp) => {
                Ok(self.repeat(stream, stream.producer(&stamp.id)))
            }
            None if self.is_close_only() => {
                // A close that names another record, and is not a repetition, is refused.
                self.check_content(stream)?;
                self.check_record(stream)?;
                Ok(self.repeat(stream, None))
            }
            _ => Err(Refusal::StreamClosed { tail: stream.tail }.into()),
        }
    }

    /// The answer to a request that was carried out before.
    fn repeat(&self, stream: &Stream, state: Option<ProducerState>) -> Decision {
        let seq = self.producer.as_ref().map(|stamp| stamp.seq);
        // The records of a batch are known only for the producer's last batch.
        let last = state.filter(|state| seq == Some(state.seq));
        // The producer has not seen later messages, so its next `If-Match` must fail. The end of
        // its batch is not stored: the tag of the empty stream has the same effect.
        let is_outdated =
            seq.is_some() && last.is_none_or(|state| state.last.next != stream.next());
        let end = if is_outdated { Offset::ZERO } else { stream.tail };
        Decision::Repeat(Receipt::Appended(AppendReceipt {
            tag: ReadTag { end, ..stream.tag() },
            next_offset: stream.tail,
            closed: stream.closed(),
            producer: state.map(|state| ProducerSeq { epoch: state.epoch, seq: state.seq }),
            repeated: true,
            records: last.filter(|_| stream.is_json()).map(|state| state.last),
        }))
    }

    fn check_content(&self, stream: &Stream) -> Result<(), Refusal> {
        // A close without a body needs no content type.
        if self.body != Body::Empty
            && let Some(content) = &self.content
            && *content != stream.content
        {
            if !content.same_media_type(&stream.content) {
                return Err(Refusal::ContentTypeMismatch {
                    expected: stream.content.media_type(),
                    got: content.media_type(),
                });
            }
            if let Body::Message(bytes) | Body::Frames(Messages { bytes, .. }) = &self.body
                && !content.reads_the_same_in(&stream.content, bytes)
            {
                return Err(Refusal::ContentTypeMismatch {
                    expected: stream.content.as_str().to_owned(),
                    got: content.as_str().to_owned(),
                });
            }
        }
        if self.record_match.is_some() && !stream.is_json() {
            return Err(Refusal::RecordsNeedJson);
        }
        Ok(())
    }

    fn check_record(&self, stream: &Stream) -> Result<(), Refusal> {
        check_record(self.record_match, &stream.content, stream.end(), Some(stream))
    }

    fn messages(&self) -> Result<Messages, Refusal> {
        match &self.body {
            Body::Empty => Ok(Messages::default()),
            Body::Message(bytes) => Ok(Messages::one(bytes.clone())),
            Body::Json(Ok(messages)) if messages.is_empty() => Err(Refusal::EmptyArray),
            Body::Frames(messages) | Body::Json(Ok(messages)) => Ok(messages.clone()),
            Body::Json(Err(error)) => Err(Refusal::Json(*error)),
        }
    }

    fn write(
        &self,
        stream: &Stream,
        messages: Messages,
        evicted: Option<Arc<str>>,
        now: Now,
    ) -> Decision {
        let (bytes, count) = (messages.bytes.len() as u64, messages.count());
        let next_offset = stream.tail.plus(bytes);
        let next = Record(stream.next().0 + count);
        let receipt = AppendReceipt {
            tag: ReadTag { end: next_offset, closed: self.close, ..stream.tag() },
            next_offset,
            closed: self.close,
            producer: self
                .producer
                .as_ref()
                .map(|stamp| ProducerSeq { epoch: stamp.epoch, seq: stamp.seq }),
            repeated: false,
            records: stream.is_json().then_some(RecordRange { start: stream.next(), next }),
        };
        let entry = Entry::Appended(Appended {
            id: stream.id,
            at: now.node,
            bytes,
            count,
            producer: self.producer.clone(),
            evicted,
            stream_seq: self.stream_seq.clone(),
            close: self.close,
            is_restored: false,
        });
        let data = Data::of(stream.id, stream.end(), messages, &stream.content, now);
        Decision::Write(vec![Logged { entry, data }], Receipt::Appended(receipt))
    }
}

/// Checks that `Stream-Seq` is greater than the last one of the stream.
pub(crate) fn check_order(stream: &Stream, seq: Option<&Bytes>) -> Result<(), Refusal> {
    let last = stream.rare().and_then(|rare| rare.stream_seq.as_deref());
    match (seq, last) {
        (Some(got), Some(last)) if **got <= *last => {
            let last = Bytes::copy_from_slice(last);
            Err(Refusal::StreamSeq { last, got: got.clone(), tail: stream.tail })
        }
        _ => Ok(()),
    }
}

/// Checks that `Stream-Record-Match` is the ordinal of the next record. `end` is the end of the
/// stream.
pub(crate) fn check_record(
    expected: Option<u64>,
    content: &ContentType,
    end: Boundary,
    existing: Option<&Stream>,
) -> Result<(), Refusal> {
    let Boundary { offset: tail, record: next } = end;
    match expected {
        Some(_) if content.mode() != Mode::Json => Err(Refusal::RecordsNeedJson),
        Some(expected) if expected != next.0 => {
            Err(Refusal::RecordMismatch { current: existing.map(Stream::tag), next, tail })
        }
        _ => Ok(()),
    }
}

/// Checks that `Stream-Expected-Offset` is the tail.
pub(crate) fn check_offset(expected: Option<Offset>, tail: Offset) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != tail => Err(Refusal::OffsetMismatch { tail }),
        _ => Ok(()),
    }
}

impl State {
    pub(crate) fn apply_appended(&mut self, appended: &Appended) -> Effects {
        let Some(stream) = self.streams.get_mut(appended.id) else {
            return Effects::default();
        };
        let (first, previous) = (stream.next(), stream.last_write());
        let tail = stream.tail.0.checked_add(appended.bytes).map(Offset);
        let next = first.0.checked_add(appended.count).map(Record);
        if !tail.zip(next).is_some_and(|(tail, next)| stream.end_at(tail, next)) {
            return Effects::default();
        }
        stream.written_at = appended.at;
        stream.renew(appended.at);
        if let Some(rule) = stream.rule_state_mut() {
            rule.note_write(previous, appended.at);
        }
        if let Some(evicted) = &appended.evicted {
            producer::forget(stream, evicted);
        }
        if let Some(stamp) = &appended.producer {
            producer::accept(stream, stamp, appended.at, first);
        }
        if let Some(seq) = appended.stream_seq.as_deref() {
            stream.change_rare(|rare| rare.stream_seq = Some(seq.into()));
        }
        if appended.is_restored {
            stream.change_rare(|rare| {
                rare.unmetered_bytes = rare.unmetered_bytes.saturating_add(appended.bytes);
            });
        }
        if appended.close {
            stream.close();
            if let Some(stamp) = &appended.producer {
                let extra = stream.extra_mut();
                extra.closed_by = extra.producers.shared_id(&stamp.id);
            }
        }
        if appended.producer.as_ref().is_some_and(|stamp| stamp.seq == 0) {
            let count = stream.producer_count();
            self.streams.note_producers(appended.id, count);
        }
        Effects { changed: Some(appended.id), ..Effects::default() }
    }
}
