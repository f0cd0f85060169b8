//! What a node with `--durable-in` knows about the owner of the store. The election writes it, and
//! the requests to a standby read it.
//!
//! ```text
//! starting ─► standby ─► taking over ─► owner
//!     └──────────────────────▲
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use headwater_remote::Client;
use tokio::sync::watch;

use crate::engine::Engine;
use crate::node_url::NodeUrl;

/// This node's view of its cluster.
pub(crate) struct Cluster {
    /// The URL of this node.
    pub(crate) url: NodeUrl,
    /// Set when the store has passed its probe.
    pub(crate) client: OnceLock<Arc<Client>>,
    role: watch::Sender<Role>,
    reaches_store: AtomicBool,
    engine: OnceLock<Arc<Engine>>,
}

/// The role of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Role {
    /// It has not read the store yet.
    Starting,
    /// Another node has claimed `epoch`. `owner` is `None` if there is no valid URL.
    Standby { epoch: u64, owner: Option<NodeUrl> },
    /// It has claimed `epoch`, and restores the state.
    TakingOver { epoch: u64 },
    /// It serves. This is final.
    Owner,
}

impl Role {
    /// The newest epoch that a node knows before it serves.
    pub(crate) fn epoch(&self) -> Option<u64> {
        match self {
            Self::Standby { epoch, .. } | Self::TakingOver { epoch } => Some(*epoch),
            Self::Starting | Self::Owner => None,
        }
    }
}

impl Cluster {
    pub(crate) fn new(url: NodeUrl) -> Arc<Self> {
        let (role, reaches_store) = (watch::Sender::new(Role::Starting), AtomicBool::new(true));
        let (client, engine) = Default::default();
        Arc::new(Self { url, client, role, reaches_store, engine })
    }

    pub(crate) fn role(&self) -> Role {
        self.role.borrow().clone()
    }

    /// Returns whether the role has changed.
    pub(crate) fn set_role(&self, new: &Role) -> bool {
        self.role.send_if_modified(|role| std::mem::replace(role, new.clone()) != *new)
    }

    /// Resolves when the role meets `condition`.
    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Role) -> bool) {
        let _self_has_the_sender = self.role.subscribe().wait_for(condition).await.is_ok();
    }

    /// Whether the store has answered the last call of the election.
    pub(crate) fn reaches_store(&self) -> bool {
        self.reaches_store.load(Ordering::Relaxed)
    }

    pub(crate) fn set_reaches_store(&self, reaches: bool) {
        self.reaches_store.store(reaches, Ordering::Relaxed);
    }

    /// The engine, once this node is the owner.
    pub(crate) fn engine(&self) -> Option<&Arc<Engine>> {
        self.engine.get()
    }

    /// Makes this node the owner.
    pub(crate) fn promote(&self, engine: &Arc<Engine>) {
        self.engine.get_or_init(|| Arc::clone(engine));
        self.set_role(&Role::Owner);
    }
}
