//! The memory for the state under the limit of a container or unit, without `--memory`.
//!
//! The quota ends shortly before the kernel would kill this process and each successor. That moment
//! is an estimate, and a server can run beyond it. So refusals need `--container-quota refuse`.

use std::time::Duration;

use headwater_engine::{Engine, MemoryQuota};
use headwater_os::platform;

use super::FIXED_BYTES;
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
    let has_store = config.store.url().is_some();
    let limit = platform.memory_and_swap_limit();
    let is_enforced = config.enforces_container_quota;
    let fitted = |limit| MemoryQuota { is_enforced, ..quota(limit, has_store, overestimate) };
    engine.usage.set_memory_quota(limit.map(fitted));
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
