//! `GET {stream}`: the position at which a read begins (`protocol.md` §9, §3 and §18.2). This
//! module checks whether a client may read there. Storage finds the bytes.

use std::sync::Arc;

use bytes::Bytes;
use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::content::{ContentType, Mode};
use crate::ids::{
    Boundary, Incarnation, Lineage, Lsn, Masks, NodeTime, Offset, Record, Revision, StreamId,
    StreamName, WallTime,
};
use crate::invalid::{Invalid, code};
use crate::position::{OffsetToken, ReadStart, ReadTag};
use crate::refusal::Refusal;
use crate::retention_rule::RetentionRule;
use crate::state::{CLOCK_TOLERANCE_MS, Life, Snapshot, Stream};
use crate::values::{Properties, WaitsFor};

/// A consistent copy of the metadata that a reader needs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StreamMetadata {
    /// The incarnation.
    pub id: StreamId,
    /// The number of redactions that have changed its messages.
    pub revision: Revision,
    /// The ranges that readers must overwrite. A standby does not get them.
    #[serde(skip)]
    pub masks: Masks,
    /// Its name.
    pub name: StreamName,
    /// Its content type.
    pub content: ContentType,
    /// When it was created.
    pub created_at: NodeTime,
    /// The time of the last append, or of the creation or the close.
    pub written_at: NodeTime,
    /// The offset at which the next message will start.
    pub tail: Offset,
    /// The ordinal of the next message.
    pub next: Record,
    /// The earliest readable offset.
    pub retained: Offset,
    /// The ordinal of the message there.
    pub first: Record,
    /// Whether readers have to begin with the snapshot. This includes a snapshot at offset 0 that
    /// stands for earlier history.
    pub is_trimmed: bool,
    /// Whether the stream is closed.
    pub closed: bool,
    /// When it expires.
    pub life: Life,
    /// Its retention rule, and what that waits for.
    pub rule: Option<Box<(RetentionRule, Option<WaitsFor>)>>,
    /// The visible snapshot.
    pub snapshot: Option<Arc<Snapshot>>,
    /// The application's attributes. A standby does not get them.
    #[serde(skip)]
    pub attributes: Option<Bytes>,
    /// Its properties, unless all have their defaults.
    pub properties: Option<Arc<Properties>>,
    /// The streams that hold the inherited bytes. A standby does not get them.
    #[serde(skip)]
    pub lineage: Option<Arc<Lineage>>,
    /// The newest entry that these metadata depend on. They may be sent only once the log is
    /// durable up to this entry.
    pub lsn: Lsn,
}

/// The position at which a read begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// An offset between the retention boundary and the tail. It must be a message boundary.
    At(Offset),
    /// An existing record, or the next one.
    Record(Record),
    /// The tail at the time when the read begins. No earlier messages are sent.
    Now,
    /// A position beyond the tail.
    Beyond(Beyond),
}

/// A position beyond the tail, as the client sent it.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub enum Beyond {
    /// An offset that a stream can reach.
    Offset(Offset),
    /// A text for an offset greater than any stream can reach. It is sent back unchanged.
    Never(Box<str>),
}

impl Stream {
    /// The metadata of the stream.
    pub fn metadata(&self) -> StreamMetadata {
        StreamMetadata {
            id: self.id,
            revision: self.revision(),
            masks: self.masks(),
            name: self.name.clone(),
            content: self.content.clone(),
            created_at: self.created_at,
            written_at: self.written_at,
            tail: self.tail,
            next: self.next(),
            retained: self.retained(),
            first: self.first(),
            is_trimmed: self.is_trimmed(),
            closed: self.closed(),
            life: self.life().clone(),
            rule: self.rule_state().map(|state| Box::new((state.rule, state.waits_for.0.clone()))),
            snapshot: self.snapshot().cloned(),
            attributes: self.attributes().cloned(),
            properties: self.properties().cloned(),
            lineage: self.lineage().cloned(),
            lsn: self.touched(),
        }
    }
}

impl StreamMetadata {
    /// Whether its content type is `application/json`.
    pub fn is_json(&self) -> bool {
        self.content.mode() == Mode::Json
    }

    /// The boundary after its last message.
    pub fn end(&self) -> Boundary {
        Boundary { offset: self.tail, record: self.next }
    }

    /// The retention boundary.
    pub fn boundary_of_retention(&self) -> Boundary {
        Boundary { offset: self.retained, record: self.first }
    }

    /// The visible snapshot, unless a retention rule has published it.
    pub fn application_snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_deref().filter(|snapshot| !snapshot.is_placeholder())
    }

    /// The stream at this revision.
    #[inline]
    pub fn incarnation(&self) -> Incarnation {
        Incarnation { stream: self.id, revision: self.revision }
    }

    /// The tag that names this state.
    pub fn tag(&self) -> ReadTag {
        ReadTag { stream: self.id, revision: self.revision, end: self.tail, closed: self.closed }
    }

    /// Whether it is a copy from a server whose offsets mean something else.
    pub fn is_imported(&self) -> bool {
        self.properties.as_ref().is_some_and(|properties| properties.is_imported)
    }

    /// The position at which a read with `start` begins. Without `start`, it is the beginning.
    /// For a time or a number of bytes, it is the earliest possible position, and storage finds the
    /// exact one: see [`Self::first_since`] and [`Self::byte_from_end`].
    pub fn start(&self, start: Option<&ReadStart>) -> Result<Start, Refusal> {
        match start {
            None => self.beginning(),
            Some(ReadStart::Offset(token)) => match token {
                OffsetToken::Start => self.beginning(),
                OffsetToken::Oldest => Ok(Start::At(self.retained)),
                OffsetToken::Now => Ok(Start::Now),
                OffsetToken::At(offset) => self.at(*offset),
                OffsetToken::Beyond(text) => Ok(Start::Beyond(Beyond::Never(text.clone()))),
            },
            Some(ReadStart::TailBytes(0)) => Ok(Start::Now),
            Some(ReadStart::TailBytes(_)) => Ok(Start::Record(self.first)),
            Some(_) if !self.is_json() => Err(Refusal::RecordsNeedJson),
            Some(ReadStart::RecordNow | ReadStart::TailRecords(0)) => Ok(Start::Now),
            Some(ReadStart::Record(record)) => self.record(Record(*record)),
            Some(ReadStart::TailRecords(count)) => {
                let record = self.next.0.saturating_sub(*count).max(self.first.0);
                Ok(Start::Record(Record(record)))
            }
            Some(ReadStart::Since(_)) => Ok(Start::Record(self.first)),
        }
    }

    /// The offset of the `count`th byte from the end. `None` if [`Self::start`] is exact without
    /// it, since `count` is 0 or covers all that is retained.
    pub fn byte_from_end(&self, count: u64) -> Option<Offset> {
        (1..self.tail.since(self.retained)).contains(&count).then(|| Offset(self.tail.0 - count))
    }

    /// The record before `boundary`, if it is retained and a read from a time can reach it.
    pub fn last_before(&self, boundary: Record) -> Option<Record> {
        let is_retained = self.first < boundary && boundary <= self.next;
        (is_retained && self.is_json()).then(|| Record(boundary.0 - 1))
    }

    /// The first record that was appended at `since` or later, by a binary search. `time_of` reads
    /// the time of a retained record. `written_at` is the time of the last write, and
    /// `discarded_until` that of the last discarded message, if known.
    ///
    /// The read is refused unless the record before is known to be older, since it could otherwise
    /// miss messages.
    pub fn first_since<E>(
        &self,
        since: WallTime,
        written_at: WallTime,
        discarded_until: Option<WallTime>,
        mut time_of: impl FnMut(Record) -> Result<Option<WallTime>, E>,
    ) -> Result<Result<Record, Refusal>, E> {
        let (mut low, mut high, mut time_before) = (self.first.0, self.next.0, None);
        while low < high {
            let middle = low.midpoint(high);
            match time_of(Record(middle))? {
                Some(time) if time >= since => high = middle,
                time => (low, time_before) = (middle + 1, time),
            }
        }
        let is_after_all = if low == self.first.0 {
            // Messages have the time of the wall clock, from which `written_at` can differ.
            since > discarded_until.unwrap_or(WallTime(written_at.0 + CLOCK_TOLERANCE_MS))
        } else {
            low == self.next.0 && since > written_at
        };
        Ok(if low == 0 || time_before.is_some() || is_after_all {
            Ok(Record(low))
        } else if low == self.first.0 {
            Err(self.trimmed())
        } else {
            let detail = format!(
                "the records before {low} have no times, since an earlier version has stored \
                 them: read from a record"
            );
            Err(Invalid::new(code::INVALID_QUERY, detail).into())
        })
    }

    /// The offset at or before which the nearest message boundary to `token` is.
    pub fn near(&self, token: OffsetToken) -> Result<Offset, Refusal> {
        Ok(match self.start(Some(&ReadStart::Offset(token)))? {
            Start::At(offset) => offset,
            _ => self.tail,
        })
    }

    /// `-1` is before all offsets, including 0.
    fn beginning(&self) -> Result<Start, Refusal> {
        if self.is_trimmed { Err(self.trimmed()) } else { self.at(Offset::ZERO) }
    }

    /// Continues at an offset. Live readers do this after each answer.
    pub fn at(&self, offset: Offset) -> Result<Start, Refusal> {
        if offset < self.retained {
            Err(self.trimmed())
        } else if offset > self.tail {
            Ok(Start::Beyond(Beyond::Offset(offset)))
        } else {
            Ok(Start::At(offset))
        }
    }

    fn record(&self, record: Record) -> Result<Start, Refusal> {
        if record < self.first {
            Err(self.trimmed())
        } else if record > self.next {
            Err(Refusal::RecordOutOfRange { next: self.next })
        } else {
            Ok(Start::Record(record))
        }
    }

    /// The refusal of a position whose history is discarded.
    pub fn trimmed(&self) -> Refusal {
        Refusal::Trimmed {
            incarnation: self.incarnation(),
            retained: self.retained,
            tail: self.tail,
            snapshot: self.snapshot.clone(),
            records: self.is_json().then(|| Box::new(self.first..self.next)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ShardNo;

    /// Searches a stream of `next` records, and counts the reads.
    fn search(next: u64, since: u64, time: fn(u64) -> Option<u64>) -> (Option<u64>, u32) {
        let (id, name) = (StreamId::new(ShardNo(0), 0), StreamName::on_base("/a").unwrap());
        let mut stream = Stream::new(id, name, ContentType::default(), NodeTime(0));
        stream.end_at(Offset(next), Record(next));
        let mut reads = 0;
        let found =
            stream.metadata().first_since(WallTime(since), WallTime(next), None, |record| {
                reads += 1;
                Ok::<_, ()>(time(record.0).map(WallTime))
            });
        (found.unwrap().ok().map(|record| record.0), reads)
    }

    #[test]
    fn a_time_is_found_in_a_billion_records_with_thirty_reads() {
        let (found, reads) = search(1_000_000_000, 123_456_789, Some);
        assert!(found == Some(123_456_789) && reads <= 30, "{found:?} {reads}");
    }

    #[test]
    fn a_time_among_records_without_times_is_refused() {
        let found = |since| search(100, since, |record| (record >= 50).then_some(record)).0;
        assert_eq!([0, 50, 51].map(found), [None, None, Some(51)]);
        assert_eq!([100, 101].map(|since| search(100, since, |_| None).0), [None, Some(100)]);
    }
}
