//! Collects the facts about the offsets of an ack or a seek. An offset at a tail needs neither a
//! wait for the log nor a lookup in storage.

use std::collections::HashSet;

use headwater_core::ids::{Lsn, Offset, Record, StreamName, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::state::Stream;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_core::subscription::{Position, SeekCursor};
use headwater_storage::Error;

use super::Subscriptions;
use crate::DurableResult;

/// Offsets and records that [`Subscriptions::locate`] turns into positions.
#[derive(Debug, Clone, Default)]
pub struct Unlocated {
    positions: Vec<Position>,
    lookups: Vec<Lookup>,
}

/// A question to storage about one position.
#[derive(Debug, Clone)]
struct Lookup {
    /// The index of the position.
    at: usize,
    stream: StreamMetadata,
    /// The record whose offset is wanted. Without one, the question is whether the offset of the
    /// position is inside a message.
    record: Option<Record>,
}

impl Unlocated {
    /// Whether [`Subscriptions::locate`] reads storage, and so may block.
    pub fn needs_storage(&self) -> bool {
        !self.lookups.is_empty()
    }

    fn add_lookup(&mut self, stream: StreamMetadata, record: Option<Record>) {
        self.lookups.push(Lookup { at: self.positions.len() - 1, stream, record });
    }

    fn add_cursor(&mut self, cursor: &SeekCursor, stream: &Stream) -> Result<(), Refusal> {
        let metadata = stream.metadata();
        let (offset, record) = match metadata.start(Some(&cursor.to))? {
            Start::At(offset) => (offset, None),
            Start::Now => (stream.tail, None),
            Start::Record(record) if record == metadata.first => (stream.retained(), None),
            Start::Record(record) => (stream.tail, Some(record).filter(|it| *it < metadata.next)),
            Start::Beyond(_) => (Offset(u64::MAX), None),
        };
        let position = position(&cursor.name, offset, Some(stream));
        self.positions.push(Position {
            expected: cursor.expected,
            alarm: cursor.alarm,
            ..position
        });
        if record.is_some() || is_inside(stream, offset) {
            self.add_lookup(metadata, record);
        }
        Ok(())
    }
}

impl Subscriptions {
    /// Finds the streams of an ack.
    pub fn prepare_ack(
        &self,
        name: &SubscriptionName,
        offsets: &[(StreamName, Offset)],
    ) -> DurableResult<Unlocated> {
        let announced = self.shards.with_subscription(name, |found| {
            let leased = offsets.iter().filter_map(|(name, _)| Some(&found.leases.of(name)?.tail));
            found.announced.iter().chain(leased).map(|tail| (tail.stream, tail.offset)).collect()
        });
        let announced: HashSet<_> = announced.unwrap_or_default();
        let mut unlocated = Unlocated::default();
        for (name, offset) in offsets {
            let shard = self.shards.get(name.shard());
            let stream = shard.state.find(name).filter(|stream| !stream.is_soft_deleted());
            unlocated.positions.push(position(name, *offset, stream));
            if let Some(stream) = stream
                && is_inside(stream, *offset)
                && !announced.contains(&(stream.id, *offset))
            {
                unlocated.add_lookup(stream.metadata(), None);
            }
        }
        self.when_stored(unlocated)
    }

    /// Finds the streams of a seek. A cursor can be set to where a read can begin.
    pub fn prepare_seek(&self, cursors: &[SeekCursor]) -> DurableResult<Unlocated> {
        let mut unlocated = Unlocated::default();
        let added = cursors.iter().try_for_each(|cursor| {
            let shard = self.shards.get(cursor.name.shard());
            unlocated.add_cursor(cursor, shard.state.live(&cursor.name, self.clock.now())?)
        });
        match added {
            Ok(()) => self.when_stored(unlocated),
            Err(refusal) => self.log.after_whole_log(Err(refusal)),
        }
    }

    /// Storage finds only durable messages. A turn that ends early acknowledges such a message, and
    /// must not wait for the newest write of its stream, which would cost a further commit.
    fn when_stored(&self, unlocated: Unlocated) -> DurableResult<Unlocated> {
        let needed = unlocated.lookups.iter().map(|Lookup { at, stream, .. }| {
            match self.log.store.durable_end(stream.id) {
                (lsn, Some(end)) if unlocated.positions[*at].offset < end.offset => {
                    lsn.min(stream.lsn)
                }
                _ => stream.lsn,
            }
        });
        let lsn = needed.max().unwrap_or(Lsn::ZERO);
        self.log.when_durable(Ok(unlocated), lsn)
    }

    /// Looks up the offsets of records, and whether the other offsets are inside messages.
    pub fn locate(&self, unlocated: Unlocated) -> Result<Vec<Position>, Error> {
        let Unlocated { mut positions, lookups } = unlocated;
        for Lookup { at, stream, record } in lookups {
            let position = &mut positions[at];
            match record {
                Some(record) => position.offset = self.start_of(&stream, record)?,
                None => {
                    position.is_inside_message = self.is_in_message(&stream, position.offset)?;
                }
            }
        }
        Ok(positions)
    }

    /// For a record that was discarded meanwhile, this is an offset before it. Workers then get the
    /// same messages, after a gap.
    fn start_of(&self, stream: &StreamMetadata, record: Record) -> Result<Offset, Error> {
        let is_retained = || self.shards.with_stream(stream.id, |it| it.first() <= record);
        match self.log.start_of(stream, record) {
            Err(_) if is_retained() != Some(true) => Ok(stream.retained),
            found => found,
        }
    }

    fn is_in_message(&self, stream: &StreamMetadata, offset: Offset) -> Result<bool, Error> {
        match self.log.record_at(stream, offset) {
            Ok(record) => Ok(record.is_none()),
            Err(error) if self.shards.readable_from(stream.id) < offset => Err(error),
            Err(_discarded_meanwhile) => Ok(false),
        }
    }
}

fn position(name: &StreamName, offset: Offset, stream: Option<&Stream>) -> Position {
    let retained = stream.map_or(Offset::ZERO, Stream::retained);
    Position {
        retained,
        ..Position::new(name.clone(), offset, stream.and_then(Stream::current_tail))
    }
}

/// Whether an offset lies between the ends of a stream, where it may be inside a message.
fn is_inside(stream: &Stream, offset: Offset) -> bool {
    stream.retained() < offset && offset < stream.tail
}
