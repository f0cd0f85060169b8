//! Who may open an uplink: a node that has written the hash of its token to the store. So joining
//! needs write access to the store, and no further secret. [`headwater_uplink::trust`] decides.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_engine::{Engine, Remote};
use headwater_replication::layout::Member;
use headwater_replication::{Client, Owner};
use headwater_uplink::trust::{Policy, Proof};
use http::HeaderName;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::common::blocking;
use crate::http::Head;

/// With this header, a standby tells the owner the address of a client for the audit log.
pub(crate) const CLIENT: HeaderName = HeaderName::from_static("headwater-client");

/// The same from a node of another cluster.
pub(crate) const FORWARDED_CLIENT: HeaderName =
    HeaderName::from_static("headwater-forwarded-client");

/// How long the owner waits for the store's answer about a node that it does not know yet.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The most concurrent lookups in the store, and the pause after one that has found nothing.
const LOOKUPS_MAX: usize = 4;
const PAUSE_AFTER_MISS: Duration = Duration::from_millis(250);

/// The most remembered secrets. Beyond it, all are looked up again.
const KNOWN_MAX: usize = 4096;

/// The nodes that the owner has found in the store.
pub(crate) struct Members {
    /// The hashes of their secrets. A token is looked up each time, so that a recorded one ends
    /// with the object of its node.
    known: Mutex<HashSet<blake3::Hash>>,
    lookups: Arc<Semaphore>,
    /// The stores of the placement in which a node was looked up.
    other_stores: Arc<Mutex<HashMap<Arc<str>, Arc<Client>>>>,
}

impl Default for Members {
    fn default() -> Self {
        Self {
            known: Mutex::default(),
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            other_stores: Arc::default(),
        }
    }
}

impl Members {
    /// The address of the client, if a standby of this owner has passed the request on, or a node
    /// of a cluster on the other side of a split.
    pub(super) async fn address_behind_node(
        &self,
        engine: &Engine,
        policy: Policy,
        head: &Head,
    ) -> Option<IpAddr> {
        let Some(Remote::Owner(owner)) = engine.remote() else { return None };
        let value = head.headers.get(CLIENT).or_else(|| head.headers.get(FORWARDED_CLIENT))?;
        let mut words = str::from_utf8(value.as_bytes()).ok()?.splitn(4, ' ');
        let (address, member) = (words.next()?.parse().ok()?, words.next()?);
        let member = u128::from_str_radix(member, 16).ok()?;
        let proof = blake3::Hash::from_hex(words.next()?).ok()?;
        let Some(named) = words.next() else {
            return self.admit(owner, policy, member, proof.into()).await.map(|_| address);
        };
        let placement = engine.placement()?;
        let source = placement.received.iter().map(|received| &received.source);
        let store = source.chain(placement.moved.values()).find(|store| ***store == *named)?;
        let store = Arc::clone(store);
        let owner = Arc::clone(owner);
        let clients = Arc::clone(&self.other_stores);
        let read = move || {
            let known = clients.lock().get(&store).cloned();
            let client = known.or_else(|| other_store(owner.client(), &store).ok())?;
            clients.lock().insert(store, Arc::clone(&client));
            client.member(member).ok()?
        };
        self.check(policy, named, proof.into(), read).await.map(|_| address)
    }

    /// What `proof` is, if it shows that its sender is the member `id`.
    pub(crate) async fn admit(
        &self,
        owner: &Arc<Owner>,
        policy: Policy,
        id: u128,
        proof: [u8; 32],
    ) -> Option<Proof> {
        let owner = Arc::clone(owner);
        self.check(policy, "", proof, move || owner.client().member(id).ok()?).await
    }

    /// The same for the member that `read` finds in `store`, which is empty for the own one.
    async fn check(
        &self,
        policy: Policy,
        store: &str,
        proof: [u8; 32],
        read: impl FnOnce() -> Option<Member> + Send + 'static,
    ) -> Option<Proof> {
        let hash = blake3::keyed_hash(&proof, store.as_bytes());
        if self.known.lock().contains(&hash) {
            return Some(Proof::Secret);
        }
        let lookup = async {
            let permit = Arc::clone(&self.lookups).acquire_owned().await.ok()?;
            let lookup = blocking::upload(move || {
                let _until_done = permit;
                let admitted = read().and_then(|member| policy.admit(&proof, &member.token_hash));
                if admitted.is_none() {
                    std::thread::sleep(PAUSE_AFTER_MISS);
                }
                admitted
            });
            lookup.await.ok()?
        };
        let admitted = timeout(LOOKUP_TIMEOUT, lookup).await.ok()??;
        if admitted == Proof::Secret {
            let mut known = self.known.lock();
            if known.len() >= KNOWN_MAX {
                known.clear();
            }
            known.insert(hash);
        }
        Some(admitted)
    }
}

/// A client like `own`, for the store of another cluster.
pub(crate) fn other_store(own: &Client, url: &str) -> Result<Arc<Client>, String> {
    let store = headwater_store_client::connect(&url.parse()?);
    Ok(own.sibling(Some(store.map_err(|error| error.to_string())?)))
}
