//! Lets a claim on pools wait for streams like a long-poll.

use headwater_engine::{EngineError, wait_for_disk};

use super::settle_changes;
use super::unsent::client_left;
use crate::api::App;
use crate::api::handlers::long_poll::Wait;
use crate::auth::CredentialWatch;
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::http::access::admission::principal;
use crate::http::{Failure, Head, Reply};
use crate::node::OwnerHandle;

pub(super) struct Waiting<'a> {
    owner: &'a OwnerHandle,
    app: &'a App,
    head: &'a Head,
    wait: Wait,
    credential: Option<Box<CredentialWatch>>,
    _counted: OpenGuard,
}

impl<'a> Waiting<'a> {
    pub(super) fn begin(owner: &'a OwnerHandle, app: &'a App, head: &'a Head) -> Self {
        Self {
            owner,
            app,
            head,
            wait: Wait::begin(&app.config, head),
            credential: app.access.credential_watch(head),
            _counted: OpenGuard::reader(app.telemetry.worker(), LiveKind::LongPoll, None),
        }
    }

    /// Makes an attempt at once and after each `turn`, until one has a result. `None` at the
    /// deadline, or when the server drains, the credential ends or the client leaves.
    pub(super) async fn repeat<T, F: Future<Output = ()>>(
        &mut self,
        attempt: impl Fn() -> Result<Option<T>, EngineError>,
        turn: impl Fn() -> F,
    ) -> Result<Option<T>, Failure> {
        let (engine, mut draining) = (&self.owner.engine, self.app.shutdown.live_reads_end());
        settle_changes(self.owner).await;
        loop {
            if let Some(result) = wait_for_disk(&attempt).await? {
                return Ok(Some(result));
            }
            tokio::select! {
                biased;
                () = CredentialWatch::over_if_any(&mut self.credential) => break,
                () = client_left(self.head) => break,
                _ = draining.wait_for(|drains| *drains || engine.log.has_lost_lease()) => break,
                () = tokio::time::sleep_until(self.wait.deadline) => break,
                () = turn() => {}
            }
        }
        Ok(None)
    }

    /// Fails if the credential has ended since the claim began.
    pub(super) fn check_credential(&self) -> Result<(), Failure> {
        if self.credential.as_ref().is_some_and(|credential| credential.is_over()) {
            return Err(self.app.access.deny_ended(principal(self.head)));
        }
        Ok(())
    }

    /// See [`Wait::confirm`].
    pub(super) fn confirm(&self, reply: Reply) -> Reply {
        self.wait.confirm(reply)
    }
}
