//! What a stream has besides its metadata: forks, producers and live readers, and the times of its
//! messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_core::ids::{Incarnation, Offset, Record, Revision, StreamId, StreamName, WallTime};
use headwater_core::refusal::Refusal;
use headwater_core::state::{ProducerState, Stream};
use headwater_core::stream::read::StreamMetadata;
use headwater_storage::Error;

use super::{DurableResult, Engine};

/// The other stream of a fork: the fork, or its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relative {
    /// Its incarnation.
    pub id: StreamId,
    /// Its revision, unless it is deleted or has expired.
    pub revision: Revision,
    /// Its name. `None` if it is deleted or has expired.
    pub name: Option<StreamName>,
    /// The offset up to which both streams have the same messages.
    pub offset: Offset,
}

/// See [`Engine::details`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Details {
    /// The source, if the stream is a fork.
    pub source: Option<Relative>,
    /// Whether [`Engine::forks`] has entries.
    pub has_forks: bool,
    /// The number of producers that the stream remembers.
    pub producers: usize,
    /// The number of live readers.
    pub readers: usize,
}

impl Engine {
    /// The details of an incarnation.
    pub fn details(&self, id: StreamId) -> DurableResult<Details> {
        let found = self.with_live(id, |stream| {
            let source = stream.origin().map(|origin| {
                (origin.source_id, origin.lineage.as_ref().map_or(origin.anchor, |it| it.end))
            });
            (source, stream.has_forks(), stream.producer_count())
        });
        self.log.after_whole_log(found.map(|(source, has_forks, producers)| Details {
            source: source.map(|(id, offset)| self.relative(id, offset)),
            has_forks,
            producers,
            readers: self.readers(id),
        }))
    }

    /// The incarnation that has this name, even a deleted or expired one, if it has forks.
    pub fn with_forks(&self, name: &StreamName) -> Option<Incarnation> {
        let shard = self.shards.get(name.shard());
        shard.state.find(name).filter(|it| it.has_forks()).map(Stream::incarnation)
    }

    /// The first `limit` direct forks of an incarnation whose ids follow `after`. For one that is
    /// deleted or has expired, they are the live forks that keep its name.
    pub fn forks(
        &self,
        id: StreamId,
        after: Option<StreamId>,
        limit: usize,
    ) -> DurableResult<Vec<Relative>> {
        let forks = self.with_live(id, |it| it.forks_after(after).take(limit).collect::<Vec<_>>());
        let forks = forks.unwrap_or_else(|_gone| self.forks_of_deleted(id, after, limit));
        let forks = forks.into_iter().map(|(id, offset)| self.relative(id, offset));
        self.log.after_whole_log(Ok(forks.collect()))
    }

    /// The first `limit` producers of an incarnation whose ids begin with `prefix` and follow
    /// `after`.
    pub fn producers(
        &self,
        id: StreamId,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> DurableResult<Vec<(Arc<str>, ProducerState)>> {
        self.log.after_whole_log(self.with_live(id, |stream| {
            let selected = stream.producers(prefix, after);
            selected.take(limit).map(|(id, state)| (id.into(), *state)).collect()
        }))
    }

    /// The most producers that a stream may have now, apart from temporary ones.
    pub fn producer_limit(&self) -> u32 {
        self.usage.now_for_appends().producer_limit
    }

    /// The state of one producer. `None`, without a wait for a commit, if the stream lacks it.
    pub fn producer(&self, id: StreamId, producer: &str) -> Option<DurableResult<ProducerState>> {
        let state = self.with_live(id, |stream| stream.producer(producer)).ok()??;
        Some(self.log.after_whole_log(Ok(state)))
    }

    /// The time of a retained message, if it has one. Reads the disk.
    pub fn time_of(
        &self,
        metadata: &StreamMetadata,
        record: Record,
    ) -> Result<Option<WallTime>, Error> {
        self.log.time_of(metadata, record)
    }

    /// See [`Stream::discarded_until`].
    pub fn discarded_until(&self, id: StreamId) -> Option<WallTime> {
        self.with_live(id, Stream::discarded_until).ok()?
    }

    /// A deleted fork keeps the name too, so its own forks stand in its place.
    fn forks_of_deleted(
        &self,
        id: StreamId,
        after: Option<StreamId>,
        limit: usize,
    ) -> Vec<(StreamId, Offset)> {
        let now = self.now();
        let (mut open, mut found) = (vec![(id, Offset(u64::MAX))], BTreeMap::new());
        while let Some((id, shared)) = open.pop() {
            let shard = self.shards.get(id.shard());
            let Some(stream) = shard.state.stream(id) else { continue };
            if stream.check_live(now).is_err() {
                open.extend(stream.forks_after(None).map(|(fork, end)| (fork, end.min(shared))));
            } else if Some(id) > after {
                found.insert(id, shared);
            }
            if found.len() > limit {
                found.pop_last();
            }
        }
        found.into_iter().collect()
    }

    fn relative(&self, id: StreamId, offset: Offset) -> Relative {
        let live = self.with_live(id, |stream| (stream.name.clone(), stream.revision()));
        let (name, revision) = live.ok().unzip();
        Relative { id, revision: revision.unwrap_or_default(), name, offset }
    }

    fn with_live<T>(&self, id: StreamId, read: impl FnOnce(&Stream) -> T) -> Result<T, Refusal> {
        let (now, shard) = (self.now(), self.shards.get(id.shard()));
        let stream = shard.state.stream(id).ok_or(Refusal::StreamNotFound)?;
        stream.check_live(now).map(|()| read(stream))
    }
}
