//! Claims: a node begins an epoch by creating the next manifest version with its own name.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::state::Now;
use headwater_format::error::{Error, Result};

use crate::client::Client;
use crate::layout::{Heartbeat, Lag, Mode, Version};
use crate::settings::Node;
use crate::versions;

/// An epoch that this process has won.
pub(crate) struct Claim {
    pub(crate) client: Arc<Client>,
    /// The first version of the epoch.
    pub(crate) version: Version,
    /// All versions from the claim up to this one are known to be of this epoch.
    confirmed: AtomicU64,
    heartbeats: AtomicU64,
}

/// The version with which `node` claims the store after `newest`. It names the same body, so
/// nothing is uploaded for an epoch that is not won yet.
pub(crate) fn after(newest: Option<&Version>, node: &Node, mode: Mode) -> Version {
    Version {
        number: newest.map_or(0, |newest| newest.number + 1),
        store_id: newest.map_or(node.id, |newest| newest.store_id),
        mode,
        epoch: newest.map_or(1, |newest| newest.epoch + 1),
        owner: node.id,
        url: node.url.clone(),
        body: newest.and_then(|newest| newest.body),
        tail: newest.map(|newest| newest.tail.clone()).unwrap_or_default(),
    }
}

impl Claim {
    /// Creates `version`. `None` if another node has written this number.
    pub(crate) fn make(client: &Arc<Client>, version: Version) -> Result<Option<Arc<Self>>> {
        let (confirmed, heartbeats) = (AtomicU64::new(version.number), AtomicU64::new(0));
        let is_won = versions::create(client, &version)?;
        let client = Arc::clone(client);
        Ok(is_won.then(|| Arc::new(Self { client, version, confirmed, heartbeats })))
    }

    /// Records that this process has created version `number`.
    pub(crate) fn advance(&self, number: u64) {
        self.confirmed.fetch_max(number, Ordering::AcqRel);
    }

    /// Checks that no other node had claimed the store when this call began. Versions are never
    /// deleted, so a missing version has never existed.
    ///
    /// # Errors
    /// `Fenced` if there is a later claim.
    pub(crate) fn confirm(&self) -> Result<()> {
        loop {
            let next = self.confirmed.load(Ordering::Acquire) + 1;
            let key = Version::key(next);
            let Some(bytes) = self.client.get(&key, None)? else { return Ok(()) };
            // The claim of a newer program may have a format that this one cannot decode.
            if !Version::decode(next, &bytes).is_ok_and(|next| next.epoch == self.version.epoch) {
                return Err(Error::fenced(&key));
            }
            self.advance(next);
        }
    }

    pub(crate) fn write_heartbeat(&self, now: Now, lag: Lag, has_stopped: bool) -> Result<()> {
        let count = self.heartbeats.fetch_add(1, Ordering::Relaxed);
        let heartbeat = Heartbeat { count, time: now.node, wall: now.wall, lag, has_stopped };
        self.client.put(&Heartbeat::key(self.version.epoch), &heartbeat.encode())
    }
}
