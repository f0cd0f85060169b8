//! A node of a cluster. It begins as a [`Standby`], and may be promoted to the owner. Both roles
//! have the same limits, so connections stay open then.

mod room;

use std::sync::{Arc, OnceLock};

use headwater_engine::Engine;
use http::StatusCode;

use super::owner::OwnerService;
use super::proxy::pool::ConnectionPool;
use super::standby::Standby;
use crate::api::App;
use crate::http::{Head, Peer, Reply, RequestBody};
use crate::node::cluster::Cluster;
use crate::node::owner_handle::OwnerState;

/// What a worker needs in a cluster, in either role.
pub(super) struct Member {
    pub(super) app: Arc<App>,
    pub(super) cluster: Arc<Cluster>,
    /// The connections to other nodes of the cluster.
    pub(super) pool: Arc<ConnectionPool>,
    pub(super) standby: Arc<Standby>,
    owner_state: Arc<OwnerState>,
    owner: OnceLock<Arc<OwnerService>>,
}

impl Member {
    pub(super) fn new(
        app: &Arc<App>,
        cluster: Arc<Cluster>,
        pool: Arc<ConnectionPool>,
        owner_state: Arc<OwnerState>,
    ) -> Arc<Self> {
        let (app, standby) = (Arc::clone(app), Standby::new(app, &cluster, &pool));
        Arc::new(Self { app, cluster, pool, standby, owner_state, owner: OnceLock::new() })
    }

    /// The same node for another worker, which has connections of its own.
    pub(super) fn for_worker(&self, app: &Arc<App>) -> Arc<Self> {
        let cluster = Arc::clone(&self.cluster);
        Self::new(app, cluster, self.pool.for_worker(), Arc::clone(&self.owner_state))
    }

    /// `None` while this node is a standby.
    #[inline]
    pub(super) fn owner(&self) -> Option<&Arc<OwnerService>> {
        self.cluster.engine().map(|engine| self.owner_with(engine))
    }

    fn owner_with(&self, engine: &Arc<Engine>) -> &Arc<OwnerService> {
        self.owner.get_or_init(|| OwnerService::new(&self.app, engine, &self.owner_state))
    }

    /// Answers a request as a standby, or as the owner if the promotion comes while it waits.
    pub(super) async fn answer_as_standby(
        self: Arc<Self>,
        mut head: Head,
        mut body: RequestBody,
        peer: Option<Peer>,
    ) -> Reply {
        if let Some(peer) = peer {
            head.extensions.insert(peer);
        }
        let Some(mut reply) = self.standby.answer(&mut head, &mut body).await else {
            let owner = Arc::clone(self.owner_with(self.cluster.promoted().await));
            return Box::pin(owner.answer(head, body, peer)).await;
        };
        if !body.is_end() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
            Box::pin(self.app.discard_and_delay(body, &head, &mut reply)).await;
        }
        reply
    }
}
