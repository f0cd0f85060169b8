//! The wait of a request while no owner can serve it.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::wire::problem::Effect;

use crate::config::Config;
use crate::http::response::signals::ConnectionSignals;
use crate::http::{Failure, Head, Shutdown};

/// How long a request waits for an owner. A live read should outlast a failover, because a
/// browser does not reconnect after a 503.
pub(in crate::dispatch) fn time(config: &Config, is_live: bool) -> Duration {
    let (timeout, live) = (config.store.timeout, config.long_poll_timeout);
    if is_live { timeout.max(live) } else { timeout }
}

/// Resolves when this node drains, or the client of a live read has left.
pub(in crate::dispatch) async fn cancelled(shutdown: &Shutdown, head: &Head) -> Failure {
    tokio::select! {
        () = shutdown.drain() => Failure::connection_closing().closing(),
        failure = client_left(head) => failure,
    }
}

/// Resolves when the client of a live read has left.
pub(in crate::dispatch) async fn client_left(head: &Head) -> Failure {
    match head.extensions.get::<Arc<ConnectionSignals>>() {
        Some(signals) => signals.closed().await,
        None => pending().await,
    }
    Failure::connection_closing().closing()
}

/// The response at the end of the wait.
pub(in crate::dispatch) fn expired(reason: &str) -> Failure {
    tracing::warn!(reason, "cannot pass a request on to the owner");
    Failure::owner_unavailable(reason, Effect::NotApplied).named("store-timeout")
}
