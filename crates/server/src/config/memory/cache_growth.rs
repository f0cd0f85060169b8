//! Lets the tail cache grow only into memory that nothing else needs.
//!
//! The growth ends far from any limit, so that the memory is back before another use reaches that.

use std::sync::Arc;
use std::time::Duration;

use headwater_engine::Engine;
use headwater_os::{heap, platform};
use tokio::time::sleep;

use crate::common::blocking;
use crate::config::Config;

/// With less available memory, the cache has its usual size.
const RESERVE_BYTES: u64 = 1 << 30;

/// The cache gets the memory beyond the reserve divided by this number. Its frames and their
/// indexes use that memory up, so a larger share would make its size oscillate.
const SPARE_DIVISOR: u64 = 4;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// The same while the cache has grown. A process needs several of these to fill the reserve.
const UPDATE_INTERVAL_WHEN_GROWN: Duration = Duration::from_millis(100);

/// If the cache frees less at once, that memory waits for the usual trim of the heap.
const TRIMMED_BYTES_MIN: u64 = 4 << 20;

/// Never returns, unless the cache has a fixed size.
pub(crate) async fn follow_available_memory(engine: &Arc<Engine>, config: &Config) {
    let store = engine.store();
    if config.fixed_cache {
        return store.limit_cache_growth(0);
    }
    let cached_bytes = || store.cached_logs().map_or(0, |logs| logs.bytes);
    loop {
        let before = cached_bytes();
        let available = available_bytes(config.memory_limit).unwrap_or(0);
        let growth_max = available.saturating_sub(RESERVE_BYTES) / SPARE_DIVISOR;
        let grown = before.saturating_sub(config.buffers.tail_cache_bytes);
        if grown > growth_max {
            // This task also accepts connections, which must not wait until the frames are freed.
            let engine = engine.clone();
            drop(blocking::spawn(move || engine.store().limit_cache_growth(growth_max)).await);
        } else {
            store.limit_cache_growth(growth_max);
        }
        let has_grown = grown > 0;
        let after = cached_bytes();
        let is_usual_again = has_grown && after <= config.buffers.tail_cache_bytes;
        if is_usual_again || before >= after + TRIMMED_BYTES_MIN {
            heap::request_trim();
        }
        sleep(if has_grown { UPDATE_INTERVAL_WHEN_GROWN } else { UPDATE_INTERVAL }).await;
    }
}

fn available_bytes(limit: Option<u64>) -> Option<u64> {
    let platform = platform::current();
    let available = platform.available_memory()?;
    // `bench/instructions` sets no limit, and valgrind cannot run `anonymous_bytes`.
    let Some(limit) = limit else { return Some(available) };
    Some(available.min(limit.saturating_sub(platform.anonymous_bytes()?)))
}
