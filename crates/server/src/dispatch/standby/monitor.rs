//! Checks that the owner can be reached while no request or uplink shows that. Readiness depends on
//! it. Also asks the owner whether its disk is full.

use std::error::Error;
use std::io;
use std::time::Duration;

use headwater_replication::failover::FullDisk;
use tokio::time::{Instant, sleep, timeout};

use super::Standby;
use crate::config::node_url::NodeUrl;
use crate::dispatch::proxy::connection::Connection;
use crate::dispatch::proxy::identity;
use crate::node::cluster::{self, Claim, Role};

/// How often the monitor wakes.
const INTERVAL: Duration = Duration::from_millis(500);

/// How long the owner may take to say whether its disk is full.
const DISK_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Checks also fail in each failover. Their cause is logged when they have failed for this long,
/// or as soon as the heartbeat shows that the owner serves.
const LOG_CAUSE_AFTER: Duration = Duration::from_secs(10);

/// Checks that have failed in a row.
struct Failures {
    since: Instant,
    logged_cause: Option<String>,
}

impl Standby {
    /// Returns when this node is the owner.
    pub(crate) async fn monitor(&self) {
        tokio::select! {
            () = self.watch_route() => {}
            () = self.watch_owners_disk() => {}
        }
    }

    async fn watch_route(&self) {
        let cluster = &self.cluster;
        let mut failures = None;
        loop {
            let role = cluster.role();
            match &role {
                Role::Owner => return,
                Role::Standby { claim, owner } if cluster.contact().needs_check(cluster::now()) => {
                    if let Some(url) = owner.as_ref().filter(|url| **url != cluster.url) {
                        failures = match Box::pin(self.check_owner(url, *claim)).await {
                            Ok(_) => None,
                            Err(error) => Some(self.note_failure(url, &error, failures)),
                        };
                    }
                    cluster.note_checked();
                }
                _ => failures = None,
            }
            let _unchanged = timeout(INTERVAL, cluster.wait_for(|now| *now != role)).await.is_err();
        }
    }

    /// Adds a failed check to those `before`, and logs each new cause.
    fn note_failure(&self, url: &NodeUrl, error: &io::Error, before: Option<Failures>) -> Failures {
        let mut failures = before.unwrap_or(Failures { since: Instant::now(), logged_cause: None });
        let lasts =
            self.cluster.contact().is_cut_off() || failures.since.elapsed() >= LOG_CAUSE_AFTER;
        let cause = describe(error);
        if lasts && failures.logged_cause.as_ref() != Some(&cause) {
            tracing::warn!(owner = %url, cause, "this standby cannot connect to the owner");
            failures.logged_cause = Some(cause);
        }
        failures
    }

    /// Never returns.
    async fn watch_owners_disk(&self) {
        let mut kept = None;
        loop {
            sleep(FullDisk::CHECK_INTERVAL).await;
            let idle = kept.take();
            let Role::Standby { claim, owner: Some(url) } = self.cluster.role() else { continue };
            if url == self.cluster.url || self.cluster.contact().is_cut_off() {
                continue;
            }
            let asking = Box::pin(self.ask_about_disk(idle, &url, claim));
            kept = timeout(DISK_ANSWER_TIMEOUT, asking).await.ok().and_then(Result::ok);
        }
    }

    /// Records whether the owner's disk is full. Returns the connection for the next time.
    async fn ask_about_disk(
        &self,
        idle: Option<Connection>,
        url: &NodeUrl,
        claim: Claim,
    ) -> io::Result<Connection> {
        let mut connection = match idle {
            Some(idle) if idle.claim == claim && idle.sender.is_ready() => idle,
            _ => self.pool.connect(url, claim).await?,
        };
        // An owner that stops reports `draining`, and hands over by itself.
        let is_full = identity::readiness(&mut connection, url).await?["status"] == "disk_full";
        self.cluster.note(|contact, now| contact.note_disk(now, claim.epoch, is_full));
        Ok(connection)
    }

    /// Opens a connection to the owner, and records the result.
    pub(super) async fn check_owner(&self, url: &NodeUrl, claim: Claim) -> io::Result<Connection> {
        let connected = self.pool.connect(url, claim).await;
        match &connected {
            Ok(_) => self.cluster.note_owner_reached(),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
            Err(_) => self.cluster.note(|contact, _| contact.note_refusal(claim.epoch)),
        }
        connected
    }
}

/// The error with its causes. That of a TLS alert is wrapped in one that says only "connection
/// error".
fn describe(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
