//! Keeps this node's object in the store up to date, and removes it at a clean stop.

use std::sync::Arc;
use std::time::Duration;

use headwater_os::platform;
use headwater_replication::Client;
use headwater_replication::layout::{Load, Member, NodeSettings};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::common::blocking;
use crate::common::metrics::{LiveKind, Metrics, WorkerMetrics};
use crate::config::Config;
use crate::config::compared::split;
use crate::http::Shutdown;
use crate::node::cluster::{Cluster, Listing};

/// How often the epoch and the uplinks are checked. A change is reported at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stop waits for the removal, after an owner has released the store.
const REMOVAL_WAIT: Duration = Duration::from_secs(2);

/// The part of a report whose change is reported at once.
#[derive(Clone, Copy, PartialEq, Eq)]
struct State {
    epoch: u64,
    uplinks: u64,
}

/// The counters at the time of a report.
struct Counters {
    at: Instant,
    responses: u64,
    cpu: Duration,
}

/// Runs until this node drains.
pub(super) async fn keep(
    cluster: Arc<Cluster>,
    config: Arc<Config>,
    metrics: Arc<Metrics>,
    shutdown: Arc<Shutdown>,
) {
    let token_hash = cluster.identity.token_hash();
    let settings = split::to_publish(&config).map(|values| NodeSettings { token_hash, values });
    let reporting = Mutex::new(());
    let stop = async {
        shutdown.drain().await;
        // A report in flight cannot be cancelled, and could reach the store after the removal.
        drop(reporting.lock().await);
    };
    tokio::select! {
        () = report(&cluster, settings.as_ref(), &metrics, &reporting) => {}
        () = stop => {}
    }
    if cluster.registered.initialized() {
        let id = cluster.member_id();
        let remove = move |client: &Client| {
            client.remove_member(id)?;
            settings.map_or(Ok(()), |_| client.remove_node_settings(id))
        };
        let _logged_by_the_client = in_store(&cluster, remove).await;
    }
}

/// Gives the task of [`keep`] a short time to end.
pub(super) async fn wait_for_removal(task: JoinHandle<()>) {
    drop(timeout(REMOVAL_WAIT, task).await);
}

async fn report(
    cluster: &Cluster,
    settings: Option<&NodeSettings>,
    metrics: &Metrics,
    reporting: &Mutex<()>,
) {
    let (mut before, mut reported) = (Counters::of(metrics), None);
    let mut warned_at = None::<Instant>;
    loop {
        let Listing { epoch, is_url_claimed } = cluster.listing().await;
        // An uplink without answers stays open for a while, but the owner must know at once.
        let is_cut_off = cluster.contact().is_cut_off();
        let uplinks = if is_cut_off { 0 } else { metrics.sum(|it| it.uplinks.get()) };
        let state = State { epoch, uplinks };
        let is_due = reported != Some(state) || before.at.elapsed() >= Member::INTERVAL;
        let is_overwritten =
            reported.is_some() && (is_due || is_url_claimed) && is_overwritten(cluster).await;
        if is_overwritten && warned_at.is_none_or(|at| at.elapsed() >= Member::INTERVAL) {
            warned_at = Some(Instant::now());
            tracing::warn!(
                url = %cluster.url,
                "another node has the URL of this one: give each node its own --advertise-url"
            );
        }
        if is_due {
            let _in_flight = reporting.lock().await;
            let (id, now) = (cluster.member_id(), Counters::of(metrics));
            let member = describe(cluster, metrics, state, &before, &now);
            // The owner removes the objects of a node that has been silent.
            let was_silent = reported.is_none() || before.at.elapsed() >= 2 * Member::INTERVAL;
            let settings = settings.filter(|_| was_silent || is_overwritten).cloned();
            let write = move |client: &Client| {
                // First, so that no split finds the member without them.
                settings.map_or(Ok(()), |settings| client.put_node_settings(id, &settings))?;
                client.put_member(id, &member)
            };
            let written = in_store(cluster, write).await;
            let has_failed_before = metrics.blockers.note_write(written.is_err());
            if let Some(error) = written.as_ref().err().filter(|_| !has_failed_before) {
                tracing::warn!(error, "this node cannot write to the object store");
            }
            if written.is_ok() {
                let _not_the_first = cluster.registered.set(()).is_err();
                (before, reported) = (now, Some(state));
            }
            let _not_the_first = cluster.has_tried_to_register.set(()).is_err();
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether another process has replaced the object of this one. The key depends only on the URL.
async fn is_overwritten(cluster: &Cluster) -> bool {
    let (Some(client), id) = (cluster.client.get().cloned(), cluster.member_id()) else {
        return false;
    };
    let found = blocking::upload(move || client.member(id)).await;
    matches!(found, Ok(Ok(Some(member))) if member.token_hash != cluster.identity.token_hash())
}

/// Runs a blocking call of the store. The error says why it has failed.
async fn in_store(
    cluster: &Cluster,
    call: impl FnOnce(&Client) -> Result<(), headwater_storage::Error> + Send + 'static,
) -> Result<(), String> {
    let client = cluster.client.get().cloned().ok_or("the store is not connected")?;
    let called = blocking::upload(move || call(&client)).await;
    called.map_err(|_ended| "no thread has made the request")?.map_err(|error| error.to_string())
}

fn describe(
    cluster: &Cluster,
    metrics: &Metrics,
    state: State,
    before: &Counters,
    now: &Counters,
) -> Member {
    let millis = (now.at - before.at).as_millis().max(1);
    let a_second = |count: u128| u64::try_from(count * 1_000 / millis).unwrap_or(u64::MAX);
    Member {
        url: cluster.url.to_string(),
        token_hash: cluster.identity.token_hash(),
        version: Member::OWN_VERSION.into(),
        commit: cluster.commit.into(),
        wall: cluster.own_time().wall,
        epoch: state.epoch,
        uplinks: state.uplinks,
        load: Load {
            connections: metrics.sum(|it| it.connections.get()),
            live_readers: metrics.sum(|it| LiveKind::ALL.iter().map(|of| it.live(*of).get()).sum()),
            requests_per_second: a_second((now.responses - before.responses).into()),
            cpu_percent: a_second(now.cpu.saturating_sub(before.cpu).as_millis()) / 10,
        },
    }
}

impl Counters {
    fn of(metrics: &Metrics) -> Self {
        let cpu = platform::current().usage().cpu_seconds.unwrap_or(0.0);
        let cpu = Duration::try_from_secs_f64(cpu).unwrap_or_default();
        Self { at: Instant::now(), responses: metrics.sum(WorkerMetrics::responses), cpu }
    }
}
