//! Lets the tail cache grow only into memory that nothing else needs.
//!
//! The growth ends far from any limit, so that it causes neither a refusal nor a kill.

use std::time::Duration;

use headwater_engine::Engine;
use headwater_os::platform;

use crate::config::Config;

/// With less available memory, the cache has its usual size.
const RESERVE_BYTES: u64 = 1 << 30;

/// The cache gets the memory beyond the reserve divided by this number. Its frames and their
/// indexes use that memory up, so a larger share would make its size oscillate.
const SPARE_DIVISOR: u64 = 4;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// Never returns.
pub(crate) async fn follow_available_memory(engine: &Engine, config: &Config) {
    loop {
        let available = available_bytes(config.memory_limit).unwrap_or(0);
        engine.store().limit_cache_growth(available.saturating_sub(RESERVE_BYTES) / SPARE_DIVISOR);
        tokio::time::sleep(UPDATE_INTERVAL).await;
    }
}

fn available_bytes(limit: Option<u64>) -> Option<u64> {
    let platform = platform::current();
    let below_limit = limit.unwrap_or(u64::MAX).saturating_sub(platform.anonymous_bytes()?);
    Some(platform.available_memory()?.min(below_limit))
}
