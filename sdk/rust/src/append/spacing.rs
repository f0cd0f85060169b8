//! The pause between two append requests of a bucket, in which appends collect.

use std::time::Duration;

/// So many requests start without a pause.
const IMMEDIATE_REQUESTS: u32 = 2;
/// Further ones must not wait for a response, or they would miss the next commit of a cluster.
const MIN_SPACING: Duration = Duration::from_millis(2);
const SPACING_PER_REQUEST: Duration = Duration::from_micros(500);
/// So many open requests mean that the server has stalled. Each further one doubles the pause.
const STALLED_REQUESTS: u32 = 24;
const STALLED_SPACING: Duration = Duration::from_millis(250);
/// The open requests may be lost, so each pause ends.
const MAX_SPACING: Duration = Duration::from_secs(10);

/// How many requests of a backlog begin together after a pause.
pub(super) fn burst(in_flight: usize) -> usize {
    (STALLED_REQUESTS as usize).saturating_sub(in_flight).max(1)
}

pub(super) fn spacing(in_flight: usize) -> Duration {
    match u32::try_from(in_flight).unwrap_or(u32::MAX) {
        0..IMMEDIATE_REQUESTS => Duration::ZERO,
        open @ IMMEDIATE_REQUESTS..STALLED_REQUESTS => MIN_SPACING.max(SPACING_PER_REQUEST * open),
        open => MAX_SPACING.min(STALLED_SPACING * 2_u32.saturating_pow(open - STALLED_REQUESTS)),
    }
}
