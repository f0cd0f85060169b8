//! What the owner does about the other nodes. It gives up the store if nobody reaches it
//! ([`Isolation`]), and removes the objects of members that are gone.

use std::sync::Arc;
use std::time::Duration;

use headwater_engine::{Engine, Remote};
use headwater_replication::Owner;
use headwater_replication::failover::{GiveUps, Isolation, Remedy};
use headwater_replication::layout::Member;
use tokio::time::sleep;

use super::restart;
use crate::common::blocking;
use crate::common::metrics::Metrics;
use crate::dispatch::{self, Service};
use crate::http::Shutdown;
use crate::node::cluster::{self, Cluster, Listing};

/// How often the owner looks for members that have not reported for this long.
const MEMBER_AGE_MAX: Duration = Duration::from_hours(1);

/// A node that serves as the owner.
pub(super) struct Ownership {
    owner: Arc<Owner>,
    engine: Arc<Engine>,
    cluster: Arc<Cluster>,
}

impl Ownership {
    /// Starts the task of a node that has just been promoted. It runs until the drain.
    pub(super) fn start(engine: &Arc<Engine>, cluster: Arc<Cluster>, service: Arc<Service>) {
        let Some(Remote::Owner(owner)) = engine.remote() else { return };
        cluster.set_listing(Listing { epoch: owner.epoch(), is_url_claimed: false });
        let (owner, engine) = (Arc::clone(owner), Arc::clone(engine));
        drop(tokio::spawn(Self { owner, engine, cluster }.keep(service)));
    }

    async fn keep(self, service: Arc<Service>) {
        let app = &service.app;
        let (metrics, shutdown) = (app.telemetry.metrics(), &app.shutdown);
        // With redirects, the nodes need no route to each other.
        let may_give_up = !app.config.store.redirect && restart::is_enabled();
        tokio::select! {
            () = self.pace_heartbeat(metrics) => {}
            () = self.remove_old_members() => {}
            () = self.give_up_if_isolated(metrics, shutdown), if may_give_up => {}
            () = shutdown.drain() => {}
        }
    }

    async fn pace_heartbeat(&self, metrics: &Metrics) {
        loop {
            self.owner.set_has_uplinks(metrics.sum(|it| it.uplinks.get()) > 0);
            sleep(Isolation::TICK).await;
        }
    }

    async fn remove_old_members(&self) {
        // After an outage of all nodes, the others report first.
        sleep(4 * Member::INTERVAL).await;
        loop {
            let (owner, now) = (Arc::clone(&self.owner), self.cluster.own_time().wall);
            let removal = move || owner.client().remove_members_older(MEMBER_AGE_MAX, now);
            let _logged_by_the_client = blocking::upload(removal).await;
            sleep(MEMBER_AGE_MAX).await;
        }
    }

    async fn give_up_if_isolated(&self, metrics: &Metrics, shutdown: &Shutdown) {
        let arrivals = || dispatch::arrivals(metrics);
        let (settings, give_ups) =
            (self.owner.client().settings(), restart::give_ups().after(&self.cluster.contact()));
        let mut isolation = Isolation::new(settings, give_ups, cluster::now(), arrivals());
        loop {
            sleep(Isolation::TICK).await;
            if !isolation.tick(cluster::now(), arrivals()) {
                continue;
            }
            let (owner, wall) = (Arc::clone(&self.owner), self.cluster.own_time().wall);
            let Ok(Ok(standbys)) = blocking::upload(move || owner.client().standbys(wall)).await
            else {
                continue;
            };
            match isolation.decide(cluster::now(), arrivals(), standbys, self.owner.epoch()) {
                _ if shutdown.is_stopping() => return,
                None => {}
                Some(Remedy::EndLiveReads) => {
                    tracing::warn!(
                        url = %self.cluster.url,
                        "a standby does not reach this owner; check the network and --advertise-url"
                    );
                    shutdown.end_live_reads();
                }
                Some(Remedy::GiveUp(give_ups)) => return self.give_up(give_ups).await,
            }
        }
    }

    async fn give_up(&self, give_ups: GiveUps) {
        tracing::error!("no standby and no client reaches this owner; restarting as a standby");
        let (owner, now) = (Arc::clone(&self.owner), self.engine.now());
        // If the store does not take the last heartbeat, a standby takes over after the silence.
        restart::after_give_up(give_ups, blocking::upload(move || owner.give_up(now))).await;
    }
}
