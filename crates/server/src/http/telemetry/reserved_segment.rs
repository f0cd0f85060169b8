//! Logs new streams with the path segment `__ds`. The official clients put their subscriptions at
//! `__ds/subscriptions/…` below their base URL. If that URL is longer than `/v1/stream`, such a
//! `PUT` succeeds by creating a stream, so the client sees no error and nothing ever wakes.

use headwater_core::ids::{NodeTime, StreamName};

use super::Telemetry;

impl Telemetry {
    /// Logs a stream that a request has created, if its name has that segment.
    pub(crate) fn report_reserved_segment(&self, name: &StreamName) {
        if !name.local().split('/').any(|segment| segment == "__ds") {
            return;
        }
        let age_ms = u64::try_from(self.metrics.age().as_millis()).unwrap_or(u64::MAX);
        if !self.reserved_segments.lock().is_due(name.key(), NodeTime(age_ms)) {
            return;
        }
        tracing::warn!(
            stream = name.key(),
            "a stream was created with the path segment __ds; if the client meant a subscription, \
             its base URL has an extra segment, such as a service id: let that URL end with \
             /v1/stream, and delete this stream"
        );
    }
}
