//! Warns in the log before the memory limit or `--max-streams` refuses creates, and when the
//! segments or the process exceed their memory.

use std::time::Duration;

use headwater_engine::{Engine, MEMORY_WARNING_PERCENT, MemoryQuota, Quotas};
use headwater_os::platform;

use crate::config::memory::BYTES_A_SEGMENT;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const SEGMENTS_CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// The share of a quota at which a warning is logged.
const WARN_PERCENT: u128 = 80;

/// A warning is logged again only after a fall below this share of its limit.
const RESET_PERCENT: u128 = 75;

/// Never returns.
pub(super) async fn watch(engine: &Engine, quotas: Quotas) {
    let mut memory = Warning::at_percent(MEMORY_WARNING_PERCENT.into());
    let mut streams = Warning::at_percent(WARN_PERCENT);
    while quotas.memory.is_some() || quotas.streams_max.is_some() {
        let bytes = engine.usage.memory_bytes();
        if let Some(limit) =
            engine.usage.memory_bytes_max().filter(|max| memory.is_due(bytes, *max))
        {
            let consequence = if engine.usage.is_memory_quota_enforced() {
                "creates will get MEMORY_FULL at the limit"
            } else {
                "with `--container-quota warn`, they can grow until no node can start"
            };
            tracing::warn!(
                bytes,
                limit,
                "the streams take 80 % of their memory, and {consequence}: delete streams, or \
                 raise --memory or the limit of the container"
            );
        }
        let count = engine.usage.stream_count();
        if let Some(limit) = quotas.streams_max.filter(|limit| streams.is_due(count, *limit)) {
            tracing::warn!(
                streams = count,
                limit,
                "the server has 80 % of --max-streams, and creates will get STREAM_LIMIT at the \
                 limit: delete streams, or raise it"
            );
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    std::future::pending::<()>().await;
}

/// Also counts the segments in the quota. Never returns.
/// `segments_max` is that of [`crate::MemoryPlan`].
pub(super) async fn watch_segments(engine: &Engine, segments_max: Option<usize>) {
    let Some((remote, limit)) = engine.remote().zip(segments_max) else {
        return std::future::pending().await;
    };
    let mut warning = Warning::at_percent(100);
    loop {
        let segments = remote.segment_count();
        engine.usage.other_memory.set_segment_bytes(segments as u64 * BYTES_A_SEGMENT);
        if warning.is_due(segments as u64, limit as u64) {
            tracing::warn!(
                segments,
                limit,
                "the segments of the store take more than their part of the memory: raise \
                 --memory, or discard old messages"
            );
        }
        tokio::time::sleep(SEGMENTS_CHECK_INTERVAL).await;
    }
}

/// Never returns. Connections and live readers can take more than `--memory` allows.
pub(super) async fn watch_process(quota: Option<MemoryQuota>, is_strict: bool) {
    let Some(MemoryQuota { limit, .. }) = quota else { return std::future::pending().await };
    let for_readers = if is_strict { "" } else { ", or turn on --strict-memory for live readers" };
    let platform = platform::current();
    let mut warning = Warning::at_percent(100);
    loop {
        let bytes = platform.anonymous_bytes().or_else(|| platform.usage().resident_bytes);
        if bytes.is_some_and(|bytes| warning.is_due(bytes, limit)) {
            tracing::warn!(
                bytes,
                limit,
                "the process takes more than --memory: raise that, or lower \
                 --max-connections{for_readers}"
            );
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns at once if the control group has no `memory.high`.
pub(super) async fn watch_memory_high() {
    let platform = platform::current();
    let mut warning = Warning::at_percent(WARN_PERCENT);
    while let Some(limit) = platform.memory_high() {
        let bytes = platform.anonymous_bytes();
        if bytes.is_some_and(|bytes| warning.is_due(bytes, limit)) {
            tracing::warn!(
                bytes,
                limit,
                "the process takes 80 % of memory.high, above which the kernel throttles it: raise \
                 MemoryHigh= of its unit"
            );
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The warning about one limit.
struct Warning {
    /// The share of the limit at which it is logged.
    percent: u128,
    is_logged: bool,
}

impl Warning {
    fn at_percent(percent: u128) -> Self {
        Self { percent, is_logged: false }
    }

    fn is_due(&mut self, used: u64, limit: u64) -> bool {
        let percent = if self.is_logged { RESET_PERCENT } else { self.percent };
        let is_near = u128::from(used) * 100 >= u128::from(limit) * percent;
        let was_logged = std::mem::replace(&mut self.is_logged, is_near);
        is_near && !was_logged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_that_wavers_around_the_threshold_is_logged_once() {
        let mut warning = Warning::at_percent(WARN_PERCENT);
        let due = [79, 80, 79, 100, 74, 79, 85].map(|used| warning.is_due(used, 100));
        assert_eq!(due, [false, true, false, false, false, false, true]);
    }
}
