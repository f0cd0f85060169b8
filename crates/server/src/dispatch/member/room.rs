//! Gathers the facts for [`Occupancy`](crate::node::cluster::Occupancy), in either role.
//! Only a full node sends requests for that.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Member;
use crate::common::blocking;
use crate::config::node_url::NodeUrl;
use crate::dispatch::proxy::identity;
use crate::node::cluster::{self, REPORT_LIFETIME, RoomElsewhere};

/// How often a node counts its connections.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);

/// The pause between two reads of the members in the store.
const MEMBERS_PAUSE: Duration = Duration::from_secs(5);

/// A full node asks this many others: those with the fewest connections.
const ASKED_NODES_MAX: usize = 8;

impl Member {
    /// Never returns.
    pub(in crate::dispatch) async fn watch_room(&self, connections_max: usize) {
        // Apart, so that neither a slow store nor a silent node delays the rest.
        let others = watch::Sender::default();
        tokio::select! {
            () = self.count_connections(connections_max as u64) => {}
            () = self.follow_members(&others) => {}
            () = self.ask_for_room(&others) => {}
        }
    }

    async fn count_connections(&self, served_max: u64) {
        let metrics = self.app.telemetry.metrics();
        loop {
            let open = metrics.sum(|it| it.connections.get() + it.waiting_connections.get());
            self.app.occupancy.lock().note_connections(cluster::now(), open, served_max);
            sleep(COUNT_INTERVAL).await;
        }
    }

    async fn until_full(&self) {
        while !self.app.occupancy.lock().is_full() {
            sleep(COUNT_INTERVAL).await;
        }
    }

    async fn follow_members(&self, others: &watch::Sender<Vec<NodeUrl>>) {
        loop {
            self.until_full().await;
            if let Some(urls) = self.other_nodes().await {
                others.send_replace(urls);
            }
            sleep(MEMBERS_PAUSE).await;
        }
    }

    /// `None` if the store does not answer.
    async fn other_nodes(&self) -> Option<Vec<NodeUrl>> {
        let client = self.cluster.client.get().cloned()?;
        let mut members = blocking::upload(move || client.members()).await.ok()?.ok()?;
        let now = self.cluster.own_time().wall;
        members.retain(|(_, member)| member.is_responsive(now));
        members.sort_by_key(|(_, member)| member.load.connections);
        let urls = members.iter().filter_map(|(_, member)| NodeUrl::parse(&member.url));
        Some(urls.filter(|url| *url != self.cluster.url).take(ASKED_NODES_MAX).collect())
    }

    /// Two rounds and the pause between them are shorter than the lifetime of a report.
    async fn ask_for_room(&self, others: &watch::Sender<Vec<NodeUrl>>) {
        loop {
            self.until_full().await;
            let urls = others.borrow().clone();
            let asked_at = cluster::now();
            let asking: Vec<_> = urls
                .iter()
                .map(|url| timeout(REPORT_LIFETIME / 3, self.readiness_of(url)))
                .collect();
            let reports = join_all(asking).await;
            // A node that refuses the connection is gone. One that is silent may be overloaded.
            let reports: Vec<_> = reports
                .into_iter()
                .filter_map(|it| it.map_or(Some(Value::Null), Result::ok))
                .collect();
            let room = RoomElsewhere {
                asked_at,
                among_all: half_have_room(reports.iter()),
                among_standbys: half_have_room(reports.iter().filter(|it| it["recovered"] != true)),
            };
            self.app.occupancy.lock().note_room(room);
            sleep(REPORT_LIFETIME / 4).await;
        }
    }

    async fn readiness_of(&self, url: &NodeUrl) -> io::Result<Value> {
        let mut connection = self.pool.open_unchecked(url, 0).await?;
        Ok(serde_json::from_slice(identity::ask_if_ready(&mut connection, url).await?.body())?)
    }
}

/// Whether at least half of the nodes have room, with this full one. A single node would not do,
/// since the balancer may not use it yet.
fn half_have_room<'a>(reports: impl Iterator<Item = &'a Value>) -> bool {
    let (with_room, without): (Vec<_>, Vec<_>) = reports.partition(|it| it["room"] == true);
    with_room.len() > without.len()
}
