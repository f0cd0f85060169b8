//! The memory for the state under the limit of a container or unit, without `--memory`.
//!
//! The operator has asked for no refusals. So they begin only shortly before the kernel would kill
//! this process and each successor.

use std::time::Duration;

use headwater_engine::{MemoryQuota, Usage};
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
    }
}

/// Fits such a quota to the present limit with its swap, and to the real memory of the process.
pub(crate) fn update_quota(usage: &Usage, config: &Config) {
    if !has_quota(config) {
        return;
    }
    let platform = platform::current();
    let estimate = usage.state_memory_bytes();
    let real =
        platform.anonymous_bytes().map(|bytes| bytes + platform.swapped_bytes().unwrap_or(0));
    // The state cannot take more than the whole process.
    let overestimate = real.map_or(0, |real| estimate.saturating_sub(real));
    let has_store = config.store.url().is_some();
    let limit = platform.memory_and_swap_limit();
    usage.set_memory_quota(limit.map(|limit| quota(limit, has_store, overestimate)));
}

/// Repeats [`update_quota`], since an operator can resize a container while it runs.
pub(crate) async fn follow_limit(usage: &Usage, config: &Config) {
    while has_quota(config) {
        tokio::time::sleep(UPDATE_INTERVAL).await;
        update_quota(usage, config);
    }
}

fn has_quota(config: &Config) -> bool {
    config.limits.quotas.memory.is_some_and(|quota| quota.covers_all_state)
}
