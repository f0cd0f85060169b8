//! Loads shards of a data directory without an engine, for commands that only read streams. Time
//! and memory then follow the chosen shards, except for the log after the checkpoint.

use std::sync::Arc;

use headwater_core::ids::{Lsn, NodeTime, ShardNo};
use headwater_core::state::State;
use headwater_core::stream::read::StreamMetadata;
use headwater_storage::{
    Blobs, DataHead, Disk, Error, InvalidItem, Options, Reader, Start, Store, Visitor,
};

use super::replay::replay;
use crate::log::{self, salt_of};

/// The state of some shards, and the data of all.
pub struct StoredShards {
    store: Store<()>,
    /// By shard. Those that were not chosen are empty. None has listings.
    states: Vec<State>,
}

/// Passes on what belongs to the chosen shards.
struct Filter<'a> {
    is_chosen: &'a dyn Fn(ShardNo) -> bool,
    visitor: &'a mut dyn Visitor,
}

impl StoredShards {
    /// Reads the data directory on `disk`, which must refuse writes.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        is_chosen: &dyn Fn(ShardNo) -> bool,
    ) -> Result<Self, Error> {
        // The ids are those of a new log, which is never written.
        let start = Start { log_id: 0, directory_id: 0, now: NodeTime(0) };
        let (store, replayed) =
            replay(|visitor| Store::open(disk, options, start, &mut Filter { is_chosen, visitor }));
        let mut states: Vec<State> = replayed.shards.into_iter().map(|it| it.state).collect();
        states.iter_mut().for_each(State::index_names);
        Ok(Self { store: store?, states })
    }

    /// The state of a shard.
    pub fn state(&self, shard: ShardNo) -> &State {
        &self.states[shard.index()]
    }

    /// See [`crate::Engine::salt`].
    pub fn salt(&self) -> u64 {
        salt_of(self.store.directory_id())
    }

    /// A reader of all retained messages of a stream. Those of a fork may lie in any shard.
    pub fn messages(&self, stream: &StreamMetadata) -> Reader {
        log::read(&self.store, stream, stream.retained, stream.tail)
    }

    /// The snapshot bodies.
    pub fn blobs(&self) -> &Blobs {
        self.store.blobs()
    }
}

impl Visitor for Filter<'_> {
    fn needs_image(&self, shard: ShardNo) -> bool {
        (self.is_chosen)(shard)
    }

    fn image(&mut self, shard: ShardNo, lsn: Lsn, image: &[u8]) -> Result<(), String> {
        self.visitor.image(shard, lsn, image)
    }

    fn entry(
        &mut self,
        lsn: Lsn,
        shard: ShardNo,
        meta: &[u8],
        data: Option<&DataHead>,
    ) -> Result<(), String> {
        if (self.is_chosen)(shard) { self.visitor.entry(lsn, shard, meta, data) } else { Ok(()) }
    }

    fn end(&mut self) -> Result<(), InvalidItem> {
        self.visitor.end()
    }
}
