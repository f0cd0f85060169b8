//! The identity, times and limits of a node.

use std::time::Duration;

/// Google Cloud Storage and R2 accept one write to a key in this time.
const KEY_WRITE_LIMIT: Duration = Duration::from_secs(1);

/// That time with a margin, since requests take different times to arrive.
const KEY_WRITE_INTERVAL: Duration = Duration::from_millis(1_200);

/// The default of [`Settings::file_slots_max`].
pub(crate) const FILE_SLOTS_MAX: u64 = 500;

/// One start of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// A random number, new at each start.
    pub id: u128,
    /// The URL at which other nodes reach it.
    pub url: String,
    /// The URL of the store, which the local directory remembers.
    pub store_url: String,
    /// Identifies the local directory until the machine starts again. A copy has another id.
    pub location_id: Option<u128>,
}

/// The times and limits of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// How long a request of a client may wait for the store.
    pub timeout: Duration,
    /// A standby takes over when the heartbeat has not changed for this long.
    pub takeover_after: Duration,
    /// The time between two batches of a replica.
    pub window: Duration,
    /// How long unused objects are kept for a restore to an earlier time, or a running backup.
    pub delete_after: Duration,
    /// Whether `delete_after` is only a default, which gives way to a longer time that an operator
    /// has set on an earlier server of the store.
    pub inherits_delete_after: bool,
    /// The most bytes of stored files that are cached on the local disk.
    pub cache_bytes: u64,
    /// The most bytes of the newest downloads that stay in memory too.
    pub memory_cache_bytes: u64,
    /// The cache shrinks to keep this many bytes of the local disk free.
    pub free_bytes_min: u64,
    /// A log file ends after this many slots. A failover needs one request for each slot of the
    /// last file.
    pub file_slots_max: u64,
    /// A store gets segment lists once it has this many segments. Fewer fit into the body.
    pub lists_from_segments: usize,
    /// The most segments in one list. Not 0.
    pub list_segments_max: usize,
    /// The most concurrent requests of one task. All readers together have twice as many. With
    /// 1, only [`crate::Clock::spawn`] starts a thread.
    pub concurrency: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(10),
            takeover_after: Duration::from_secs(8),
            window: Duration::ZERO,
            delete_after: Duration::from_mins(10),
            inherits_delete_after: false,
            cache_bytes: 8 << 30,
            memory_cache_bytes: 32 << 20,
            free_bytes_min: 0,
            file_slots_max: FILE_SLOTS_MAX,
            lists_from_segments: 4_096,
            list_segments_max: 1_024,
            concurrency: 32,
        }
    }
}

impl Settings {
    /// The longest default of `delete_after`. Only an operator can have set a longer time.
    pub const DEFAULT_DELETE_AFTER_MAX: Duration = Duration::from_hours(21);

    /// The `delete_after` of a server whose predecessor has `recorded` its own.
    pub(crate) fn delete_after_following(&self, recorded: Duration) -> Duration {
        let inherits = self.inherits_delete_after && recorded > Self::DEFAULT_DELETE_AFTER_MAX;
        if inherits { recorded.max(self.delete_after) } else { self.delete_after }
    }

    /// False in the simulator, whose runs have to be reproducible.
    pub(crate) fn allows_threads(&self) -> bool {
        self.concurrency != 1
    }

    /// How often the owner writes its heartbeat. Each one is billed, so a replica writes at most
    /// one in each window.
    pub fn heartbeat_interval(&self) -> Duration {
        (self.takeover_after / 4).max(self.window)
    }

    /// How often an owner writes its heartbeat. A standby that loses its uplink waits for one
    /// heartbeat, so an owner with uplinks writes up to twice as many, as far as all stores
    /// accept that.
    pub fn owner_heartbeat_interval(&self, has_uplinks: bool) -> Duration {
        let usual = self.heartbeat_interval();
        if has_uplinks { (usual / 2).max(self.overwrite_pause()) } else { usual }
    }

    /// The shortest time from the response to one heartbeat to the request for the next. The store
    /// may have applied a slow write just before its response.
    pub fn heartbeat_gap(&self) -> Duration {
        let keeps_limit = self.heartbeat_interval() >= KEY_WRITE_LIMIT;
        if keeps_limit { KEY_WRITE_LIMIT } else { Duration::ZERO }
    }

    /// The pause after the store has throttled the write of a heartbeat or a member.
    pub(crate) fn overwrite_pause(&self) -> Duration {
        self.heartbeat_interval().min(KEY_WRITE_INTERVAL)
    }

    /// How often a standby reads the heartbeat.
    pub fn poll_interval(&self) -> Duration {
        self.heartbeat_interval().min(Duration::from_millis(500))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uplinks_do_not_raise_the_heartbeats_to_one_a_second() {
        let interval_ms = |seconds| {
            let takeover_after = Duration::from_secs(seconds);
            let settings = Settings { takeover_after, ..Settings::default() };
            settings.owner_heartbeat_interval(true).as_millis()
        };
        assert_eq!([2, 5, 8, 16].map(interval_ms), [500, 1_200, 1_200, 2_000]);
    }
}
