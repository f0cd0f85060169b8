//! The metrics of the cache of snapshots and replays.

use crate::common::metrics::family::{Family, counter, gauge, one};
use crate::node::read_cache::ReadCache;

pub(super) fn families(cache: &ReadCache) -> [Family; 3] {
    [
        gauge("headwater_snapshot_cache_bytes", one(cache.used_bytes()))
            .help("Memory of the snapshots and replays that are cached."),
        counter("headwater_snapshot_cache_loads", one(cache.loads()))
            .help("Snapshots read into that cache, from storage or from the owner."),
        counter("headwater_snapshot_cache_compressions", one(cache.compressions()))
            .help("Snapshots compressed for that cache."),
    ]
}
