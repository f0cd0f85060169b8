//! Warns in the log before `--memory` or `--max-streams` refuses creates, and when the process
//! exceeds `--memory`.

use std::time::Duration;

use headwater_engine::{Engine, MemoryQuota, Quotas};
use headwater_os::platform;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A warning is logged at the first share of a limit. The next one needs a fall below the second.
const WARN_PERCENT: u128 = 80;
const RESET_PERCENT: u128 = 75;

/// Never returns.
pub(super) async fn watch(engine: &Engine, quotas: Quotas) {
    let mut memory = Warning::default();
    let mut streams = Warning::default();
    while quotas.memory.is_some() || quotas.streams_max.is_some() {
        let bytes = engine.usage.memory_bytes();
        if let Some(quota) = quotas.memory.filter(|quota| memory.is_due(bytes, quota.create_max)) {
            tracing::warn!(
                bytes,
                limit = quota.create_max,
                "the streams take 80 % of their memory, and creates will get MEMORY_FULL at the \
                 limit: delete streams, or raise --memory"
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

/// Never returns. Connections and live readers can take more than `--memory` allows.
pub(super) async fn watch_process(quota: Option<MemoryQuota>) {
    let Some(MemoryQuota { limit, .. }) = quota else { return std::future::pending().await };
    let mut is_logged = false;
    loop {
        let bytes = platform::current().usage().resident_bytes.unwrap_or(0);
        if bytes > limit && !is_logged {
            tracing::warn!(
                bytes,
                limit,
                "the process takes more than --memory: raise that, or limit live readers with \
                 --strict-memory and connections with --max-connections"
            );
        }
        is_logged = bytes > limit || (is_logged && bytes > limit / 4 * 3);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The warning about one limit.
#[derive(Default)]
struct Warning {
    is_logged: bool,
}

impl Warning {
    fn is_due(&mut self, used: u64, limit: u64) -> bool {
        let percent = if self.is_logged { RESET_PERCENT } else { WARN_PERCENT };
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
        let mut warning = Warning::default();
        let due = [79, 80, 79, 100, 74, 79, 85].map(|used| warning.is_due(used, 100));
        assert_eq!(due, [false, true, false, false, false, false, true]);
    }
}
