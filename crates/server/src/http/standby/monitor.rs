//! Checks that the owner can be reached while no request or uplink shows that. Readiness depends on
//! it.

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use super::Standby;
use super::connection::Connection;
use crate::cluster::{self, Claim, Role};
use crate::node_url::NodeUrl;

/// How often the monitor wakes.
const INTERVAL: Duration = Duration::from_millis(500);

impl Standby {
    pub(crate) async fn monitor(&self) {
        let cluster = &self.cluster;
        loop {
            let role = cluster.role();
            match &role {
                Role::Owner => return,
                Role::Standby { claim, owner } if cluster.contact().needs_check(cluster::now()) => {
                    if let Some(url) = owner.as_ref().filter(|url| **url != cluster.url) {
                        let _recorded = Box::pin(self.check_owner(url, *claim)).await;
                    }
                    cluster.note_checked();
                }
                _ => {}
            }
            let _unchanged = timeout(INTERVAL, cluster.wait_for(|now| *now != role)).await.is_err();
        }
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
