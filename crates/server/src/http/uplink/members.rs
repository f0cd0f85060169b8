//! Who may open an uplink: a node that has written the hash of its token to the store. So joining
//! needs write access to the store, and no further secret.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use headwater_remote::Owner;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::blocking;

/// The most concurrent lookups in the store, and the pause after one that has found nothing.
const LOOKUPS_MAX: usize = 4;
const PAUSE_AFTER_MISS: Duration = Duration::from_millis(250);

/// The most remembered tokens. Beyond it, all are looked up again.
const KNOWN_MAX: usize = 4096;

/// The nodes that the owner has found in the store.
pub(in crate::http) struct Members {
    known: Mutex<HashSet<blake3::Hash>>,
    lookups: Arc<Semaphore>,
}

impl Default for Members {
    fn default() -> Self {
        Self { known: Mutex::default(), lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)) }
    }
}

impl Members {
    /// Whether the node with this id and token is a member.
    pub(in crate::http) async fn contains(
        &self,
        owner: &Arc<Owner>,
        id: u128,
        token: &[u8; 32],
    ) -> bool {
        let (hash, owner) = (blake3::hash(token), Arc::clone(owner));
        if self.known.lock().contains(&hash) {
            return true;
        }
        let Ok(permit) = Arc::clone(&self.lookups).acquire_owned().await else { return false };
        let lookup = blocking::upload(move || {
            let _until_done = permit;
            let member = owner.client().member(id).ok().flatten();
            let is_member = member.is_some_and(|member| hash == member.token_hash);
            if !is_member {
                std::thread::sleep(PAUSE_AFTER_MISS);
            }
            is_member
        });
        let is_member = lookup.await.unwrap_or(false);
        if is_member {
            let mut known = self.known.lock();
            if known.len() >= KNOWN_MAX {
                known.clear();
            }
            known.insert(hash);
        }
        is_member
    }
}
