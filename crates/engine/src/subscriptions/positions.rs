//! Collects the facts about the offsets of an ack or a seek. Most offsets are tails, which need
//! neither a wait for the log nor a lookup in storage.

use std::collections::HashSet;

use headwater_core::ids::{Lsn, Offset, StreamName, SubscriptionName};
use headwater_core::position::{OffsetToken, ReadStart};
use headwater_core::refusal::Refusal;
use headwater_core::state::Stream;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_core::subscription::Position;
use headwater_storage::Error;

use super::Subscriptions;
use crate::DurableResult;

/// Offsets that [`Subscriptions::locate`] turns into positions.
#[derive(Debug, Clone, Default)]
pub struct Unlocated {
    positions: Vec<Position>,
    /// The positions that may be inside a message, each with its stream.
    lookups: Vec<(usize, StreamMetadata)>,
}

impl Unlocated {
    /// Whether [`Subscriptions::locate`] reads storage, and so may block.
    pub fn needs_storage(&self) -> bool {
        !self.lookups.is_empty()
    }

    /// `is_boundary` says that the offset is known to be a message boundary of the stream.
    fn add(
        &mut self,
        name: &StreamName,
        offset: Offset,
        stream: Option<&Stream>,
        is_boundary: bool,
    ) {
        let is_unknown = |it: &&Stream| !is_boundary && it.retained() < offset && offset < it.tail;
        self.lookups
            .extend(stream.filter(is_unknown).map(|it| (self.positions.len(), it.metadata())));
        let (name, tail) = (name.clone(), stream.and_then(Stream::current_tail));
        self.positions.push(Position { name, offset, tail, is_inside_message: false });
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
            let is_boundary = stream.is_some_and(|it| announced.contains(&(it.id, *offset)));
            unlocated.add(name, *offset, stream, is_boundary);
        }
        self.when_stored(unlocated)
    }

    /// Finds the streams of a seek. A cursor can be set to where a read can begin.
    pub fn prepare_seek(&self, cursors: &[(StreamName, OffsetToken)]) -> DurableResult<Unlocated> {
        let mut unlocated = Unlocated::default();
        let added = cursors.iter().try_for_each(|(name, token)| -> Result<(), Refusal> {
            let shard = self.shards.get(name.shard());
            let stream = shard.state.live(name, self.clock.now())?;
            let offset = match stream.metadata().start(Some(&ReadStart::Offset(token.clone())))? {
                Start::At(offset) => offset,
                Start::Now => stream.tail,
                Start::Beyond(_) | Start::Record(_) => Offset(u64::MAX),
            };
            unlocated.add(name, offset, Some(stream), false);
            Ok(())
        });
        match added {
            Ok(()) => self.when_stored(unlocated),
            Err(refusal) => self.log.after_whole_log(Err(refusal)),
        }
    }

    /// Storage finds only durable messages.
    fn when_stored(&self, unlocated: Unlocated) -> DurableResult<Unlocated> {
        let lsn = unlocated.lookups.iter().map(|(_, stream)| stream.lsn).max();
        self.log.when_durable(Ok(unlocated), lsn.unwrap_or(Lsn::ZERO))
    }

    /// Looks up whether the offsets are inside messages.
    pub fn locate(&self, unlocated: Unlocated) -> Result<Vec<Position>, Error> {
        let Unlocated { mut positions, lookups } = unlocated;
        for (at, stream) in lookups {
            let position = &mut positions[at];
            position.is_inside_message = match self.log.record_at(&stream, position.offset) {
                Ok(record) => record.is_none(),
                Err(error) if self.shards.readable_from(stream.id) < position.offset => {
                    return Err(error);
                }
                Err(_discarded_meanwhile) => false,
            };
        }
        Ok(positions)
    }
}
