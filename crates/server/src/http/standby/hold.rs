//! The wait of a request while no owner can serve it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use headwater_core::wire::problem::Effect;
use http::request::Parts;

use crate::http::App;
use crate::http::response::respond::Failure;
use crate::http::response::signals::ConnectionSignals;

/// The pause between two attempts with the same owner.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

impl App {
    /// How long a request waits for an owner. A live read should outlast a take-over, because a
    /// browser does not reconnect after a 503.
    pub(super) fn hold_time(&self, is_live: bool) -> Duration {
        let (timeout, live) = (self.config.store.timeout, self.config.long_poll_timeout);
        if is_live { timeout.max(live) } else { timeout }
    }

    /// Resolves when this node drains, or the client of a live read has left.
    pub(super) async fn cancelled(&self, head: &Parts) -> Failure {
        let signals = head.extensions.get::<Arc<ConnectionSignals>>();
        let mut draining = self.draining.clone();
        tokio::select! {
            _ = draining.wait_for(|draining| *draining) => {}
            Some(()) = OptionFuture::from(signals.map(|signals| signals.closed())) => {}
        }
        Failure::connection_closing().closing()
    }
}

/// The response at the end of the wait.
pub(super) fn expired(reason: &str) -> Failure {
    tracing::warn!(reason, "cannot pass a request on to the owner");
    Failure::owner_unavailable(reason, Effect::NotApplied).named("store-timeout")
}
