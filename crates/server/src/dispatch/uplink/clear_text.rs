//! Reports a link between two nodes that has no TLS.

use crate::common::metrics::WorkerMetrics;

/// Counts such a link while it exists.
pub(in crate::dispatch) struct ClearTextLink<'a>(&'a WorkerMetrics);

impl<'a> ClearTextLink<'a> {
    pub(in crate::dispatch) fn new(metrics: &'a WorkerMetrics) -> Self {
        tracing::warn!("a link to another node has no TLS: one of both has --insecure-peers");
        metrics.clear_text_links.rise();
        Self(metrics)
    }
}

impl Drop for ClearTextLink<'_> {
    fn drop(&mut self) {
        self.0.clear_text_links.fall();
    }
}
