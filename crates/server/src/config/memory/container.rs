//! The state of all streams is in memory. If it outgrows the memory limit of a container or systemd
//! unit, the kernel kills the server, and then each successor that loads the same state.
//!
//! For a server without `--memory`, this module derives a quota for the state from that limit. The
//! quota is reached shortly before the kernel would kill the process. It is computed again each
//! second, since an operator can resize a running container, and is raised if the process uses less
//! memory than was estimated for the state.
//!
//! The point of the kill is only an estimate, and a server can run beyond it. So with
//! `--container-quota warn`, the quota refuses nothing, and the server just warns.

use std::time::Duration;

use headwater_engine::{Engine, MemoryQuota};
use headwater_os::platform;

use super::FIXED_BYTES;
use super::system_limits::SystemLimits;
use crate::config::Config;

/// Like [`super::FIXED_BYTES_WITH_STORE`], without a margin for connections.
const FIXED_BYTES_WITH_STORE: u64 = 40 << 20;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// Subtracts the fixed memory from `limit`. Creates are refused when the state takes 16/20 of the
/// rest, and its growth at 17/20. The state takes `overestimate` bytes less than its estimate.
pub(super) fn quota(limit: u64, has_store: bool, overestimate: u64) -> MemoryQuota {
    let fixed = if has_store { FIXED_BYTES_WITH_STORE } else { FIXED_BYTES };
    let twentieth = limit.saturating_sub(fixed).max(limit / 4) / 20;
    MemoryQuota {
        limit,
        create_max: 16 * twentieth + overestimate,
        enlarge_max: 17 * twentieth + overestimate,
        covers_all_state: true,
        is_enforced: true,
    }
}

/// Fits such a quota to the present limit with its swap, and to the real memory of the process.
pub(crate) fn update_quota(engine: &Engine, config: &Config) {
    if !has_quota(config) {
        return;
    }
    let platform = platform::current();
    let estimate = engine.usage.state_memory_bytes();
    let real =
        platform.anonymous_bytes().map(|bytes| bytes + platform.swapped_bytes().unwrap_or(0));
    // The state cannot take more than the whole process.
    let overestimate = real.map_or(0, |real| estimate.saturating_sub(real));
    let limits = SystemLimits::read(platform.memory_and_swap_limit());
    engine.usage.set_memory_quota(quota_within(limits, config, overestimate));
}

fn quota_within(limits: SystemLimits, config: &Config, overestimate: u64) -> Option<MemoryQuota> {
    let quota = quota(limits.lowest()?, config.store.url().is_some(), overestimate);
    Some(MemoryQuota { is_enforced: config.enforces_container_quota, ..quota })
}

/// Repeats [`update_quota`], since an operator can resize a container while it runs.
pub(crate) async fn follow_limit(engine: &Engine, config: &Config) {
    while has_quota(config) {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        update_quota(engine, config);
    }
}

fn has_quota(config: &Config) -> bool {
    config.limits.quotas.memory.is_some_and(|quota| quota.covers_all_state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_refuses_streams_unless_the_server_only_warns() {
        for (container, high, refuses, expected) in [
            (None, None, true, Some((3, true))),
            (Some(2), None, true, Some((2, true))),
            (Some(2), Some(1), true, Some((1, true))),
            (Some(2), Some(1), false, Some((1, false))),
        ] {
            let limits = SystemLimits { container, high, machine: Some(3) };
            let config = Config { enforces_container_quota: refuses, ..Config::default() };
            let quota = quota_within(limits, &config, 0);
            assert_eq!(quota.map(|it| (it.limit, it.is_enforced)), expected, "{limits:?}");
        }
    }
}
