//! The lease of a wake: acknowledgements, extension and release.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use super::{AsyncSubscription, SubscriptionInfo};
use crate::cancellation::{CancelOnDrop, Cancellation};
use crate::error::{HeadwaterError, Result};
use crate::request::Request;
use crate::response;
use crate::retry::Patience;

/// The wake is over, and another worker may have its streams.
const LOST_CODES: [&str; 3] = ["FENCED", "TOKEN_INVALID", "TOKEN_EXPIRED"];
/// The shortest lease that the server allows.
const MIN_LEASE: Duration = Duration::from_secs(1);
const EXTENSIONS_PER_LEASE: u32 = 3;

/// What a claim or a webhook grants.
pub(super) struct Grant {
    pub(super) subscription: AsyncSubscription,
    pub(super) wake_id: String,
    pub(super) generation: u64,
    pub(super) token: String,
    /// A webhook does not say how long its lease is.
    pub(super) claimed_for: Option<Duration>,
}

/// A task extends it, even while a blocking handler runs. Dropping a claim releases it.
pub(super) struct Lease {
    state: Arc<State>,
    runtime: Handle,
    _extension: CancelOnDrop,
}

struct State {
    grant: Grant,
    length: Mutex<Duration>,
    /// `None` before the first callback of a webhook, which may have waited for a long time.
    extended_at: Mutex<Option<Instant>>,
    ended: Cancellation,
}

#[derive(Deserialize)]
pub(super) struct Acknowledged {
    /// Whether the wake has ended, and streams are pending.
    #[serde(default)]
    pub(super) next_wake: bool,
    /// The streams that were deleted, replaced or unlinked.
    #[serde(default)]
    pub(super) skipped: Vec<String>,
}

impl Lease {
    pub(super) fn new(grant: Grant) -> Self {
        let length = Mutex::new(grant.claimed_for.unwrap_or_default().max(MIN_LEASE));
        let extended_at = Mutex::new(grant.claimed_for.map(|_| Instant::now()));
        let state = Arc::new(State { grant, length, extended_at, ended: Cancellation::new() });
        let extension = CancelOnDrop::spawn(state.clone().extend());
        Self { state, runtime: Handle::current(), _extension: extension }
    }

    pub(super) async fn acknowledge(&self, ack: Value) -> Result<Acknowledged> {
        self.state.send(&[ack], false).await
    }

    /// Fails if the lease is lost. Asks the server if the lease may have run out.
    pub(super) async fn check(&self) -> Result<()> {
        let State { length, extended_at, ended, .. } = &*self.state;
        let is_certain = extended_at.lock().is_some_and(|at| at.elapsed() < *length.lock())
            && !ended.is_cancelled();
        if is_certain { Ok(()) } else { self.state.send(&[], false).await.map(drop) }
    }

    pub(super) async fn lost(&self) -> HeadwaterError {
        self.state.ended.cancelled().await;
        HeadwaterError::refused(409, LOST_CODES[0], "the wake has ended".to_owned())
    }

    /// Ends the wake. Returns whether streams may be pending.
    pub(super) async fn finish(self) -> Result<bool> {
        let result = self.state.send(&[], true).await;
        self.state.ended.cancel();
        match result {
            // This is also the answer to a retry whose first attempt has ended the wake.
            Err(error) if is_lost(&error) => Ok(true),
            result => result.map(|acknowledged| acknowledged.next_wake),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.state.grant.claimed_for.is_some() && !self.state.ended.is_cancelled() {
            let release = self.state.request("/release", json!({})).patience(Patience::NONE);
            self.runtime.spawn(async move { drop(release.send().await) });
        }
    }
}

pub(super) fn is_lost(error: &HeadwaterError) -> bool {
    error.has_code(&LOST_CODES)
}

impl State {
    async fn extend(self: Arc<Self>) {
        let interval = || *self.length.lock() / EXTENSIONS_PER_LEASE;
        let extend = async {
            while !self.ended.is_cancelled() {
                sleep(interval()).await;
                // A request without a response must not use up the lease.
                drop(timeout(interval(), self.send(&[], false)).await);
            }
        };
        // If the credential cannot show the subscription, the shortest lease is assumed.
        let learn_length = async {
            if self.grant.claimed_for.is_none() {
                sleep(interval()).await;
                if let Ok(SubscriptionInfo { lease_ttl_ms, .. }) =
                    self.grant.subscription.info().await
                {
                    *self.length.lock() = MIN_LEASE.max(Duration::from_millis(lease_ttl_ms));
                }
            }
        };
        tokio::join!(extend, learn_length);
    }

    async fn send(&self, acks: &[Value], is_done: bool) -> Result<Acknowledged> {
        let resource = if self.grant.claimed_for.is_some() { "/ack" } else { "/callback" };
        let request = self.request(resource, json!({ "acks": acks, "done": is_done }));
        let began = Instant::now();
        let request = request.patience(Patience::Unlimited);
        // A receipt has no body.
        let parse = |body: &[u8]| response::json(if body.is_empty() { b"{}" } else { body });
        let result = request.send_and(|response| parse(response.body())).await;
        match &result {
            Ok(_) => *self.extended_at.lock() = Some(began),
            Err(error) if is_lost(error) => self.ended.cancel(),
            Err(_) => {}
        }
        result
    }

    fn request(&self, resource: &str, mut body: Value) -> Request {
        let Grant { subscription, wake_id, generation, token, .. } = &self.grant;
        body["wake_id"] = wake_id.as_str().into();
        body["generation"] = (*generation).into();
        subscription.request(Method::POST, resource).token(token).json_body(&body)
    }
}
