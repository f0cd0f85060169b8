//! The room that a failover needs on the disk of a standby, and what the standby can free for it.

use headwater_format::error::Result;
use headwater_format::names::DIRS;

use super::Standby;
use crate::cache::{BLOCK_DIR, is_block};
use crate::layout::{self, TailLog};
use crate::{parallel, tail};

/// Without a listing, the bytes of a log are estimated from this many of its slots.
const SAMPLE_SLOTS: u64 = 16;

impl Standby {
    /// About how many bytes a failover would copy to the disk now: the slots of the tail. They are
    /// many if the store has refused the uploads of log files.
    pub fn tail_bytes(&self) -> Result<u64> {
        self.newest.iter().flat_map(|newest| &newest.tail).map(|log| self.bytes_of(*log)).sum()
    }

    /// Removes files of an earlier run until it `has_room`: its data directory, which no start
    /// reads, and then cached blocks.
    pub fn free_cache(&self, has_room: impl Fn() -> bool) {
        let disk = &*self.local;
        for dir in DIRS.into_iter().chain([BLOCK_DIR]) {
            let names = disk.list_if_exists(dir).unwrap_or_default();
            for name in names.iter().filter(|name| dir != BLOCK_DIR || is_block(name)) {
                if has_room() {
                    return;
                }
                drop(disk.remove(&format!("{dir}/{name}")));
            }
        }
    }

    /// Removes the copies of slots. They could repair the store, so this is the last resort.
    pub fn free_copies(&self) {
        self.repair.copies.remove_slots();
    }

    fn bytes_of(&self, log: TailLog) -> Result<u64> {
        // The usual case after a clean stop, in which writers should not wait for a listing.
        if !tail::is_intact(&self.client, log.name, log.first + SAMPLE_SLOTS)? {
            return self.estimate_bytes(log);
        }
        let mut after = tail::key_before(log.name, log.first);
        let mut bytes = 0;
        loop {
            let Some(page) = self.client.list_quickly(&log.name.prefix(), &after) else {
                return self.estimate_bytes(log);
            };
            let Some(last) = page.last() else { return Ok(bytes) };
            for object in &page {
                match layout::number_of(&object.key) {
                    Some(slot) if log.end.is_some_and(|end| slot >= end) => return Ok(bytes),
                    Some(_) => bytes += object.len,
                    None => {}
                }
            }
            after.clone_from(&last.key);
        }
    }

    fn estimate_bytes(&self, log: TailLog) -> Result<u64> {
        let client = &*self.client;
        let end = log.end.map_or_else(|| tail::apparent_end(client, log), Ok)?;
        let slots = end.saturating_sub(log.first);
        let samples = slots.min(SAMPLE_SLOTS);
        let keys: Vec<_> =
            (0..samples).map(|no| log.name.key(log.first + no * slots / samples)).collect();
        let lens = parallel::map(&keys, client.settings().concurrency, |key| {
            client.get(key, |slot| Ok(slot.len() as u64))
        })?;
        Ok(lens.into_iter().flatten().sum::<u64>() * slots / samples.max(1))
    }
}
