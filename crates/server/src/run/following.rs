//! A node with `--split-from` before the split. It passes all requests on to the owner of the
//! source, prepares its state, and waits until its own store is ready. All calls block.

use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use headwater_replication::layout::Version;
use headwater_replication::split::Follower;
use headwater_replication::takeover::{self, Candidate};
use headwater_replication::{Client, Position};
use headwater_storage::{Disk, Kind};
use headwater_store_client::StoreUrl;

use super::error::RunError;
use super::store::Store;
use crate::config::node_url::NodeUrl;
use crate::node::cluster::{Claim, Cluster, Listing, Role};

/// How often the node looks for the ready version. The clients of the moving buckets wait for that.
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The prepared state is at least this far behind the source. The source publishes versions also
/// between its fence and the decision, and a state that has read one of these is of no use.
const PREPARATION_LAG: Duration = Duration::from_secs(1);

/// How long the node waits for its own object in the store, which a split requires.
const REGISTRATION_WAIT: Duration = Duration::from_secs(2);

/// What the wait for a split needs.
pub(super) struct Following<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) source: &'a StoreUrl,
    pub(super) store: &'a Store,
    pub(super) client: &'a Arc<Client>,
    pub(super) local: &'a dyn Disk,
}

impl Following<'_> {
    /// Probes and reserves the store. `None` if the store or the directory has data.
    pub(super) fn join(
        &self,
        node: &mut impl Candidate<Error = RunError>,
    ) -> Result<Option<Follower>, RunError> {
        if !Position::load(self.local).map_err(RunError::open)?.is_empty() {
            return Ok(None);
        }
        let source = self.client.sibling(Some(Store::connect(self.source, self.local)?.objects));
        let join = || {
            self.store.probe_for_owner()?;
            self.store.probe_for_first_owner()?;
            let id = self.cluster.identity.node_id;
            Follower::join(&source, &self.source.to_string(), self.client, id)
        };
        Ok(takeover::join(node, self.client, false, join)?.flatten())
    }

    /// Returns after the split, or after a stop signal. Until then, `prepare` gets the source and
    /// its versions, or `None` while the store does not answer.
    pub(super) fn wait(
        &self,
        node: &mut impl Candidate<Error = RunError>,
        follower: Follower,
        prepare: impl Fn(&Arc<Client>, Option<Version>),
    ) -> Result<(), RunError> {
        self.register();
        self.follow(node, follower, prepare)?;
        self.cluster.set_role(&Role::Starting);
        Ok(())
    }

    fn register(&self) {
        self.cluster.set_listing(Listing::default());
        let until = Instant::now() + REGISTRATION_WAIT;
        while !self.cluster.has_tried_to_register.initialized() && Instant::now() < until {
            sleep(READY_CHECK_INTERVAL / 10);
        }
    }

    fn follow(
        &self,
        node: &mut impl Candidate<Error = RunError>,
        mut follower: Follower,
        prepare: impl Fn(&Arc<Client>, Option<Version>),
    ) -> Result<(), RunError> {
        let (interval, mut polled_at) = (self.client.settings().poll_interval(), Instant::now());
        let mut lagging = follower.followed().clone();
        let mut prepared_at = Instant::now();
        prepare(follower.source(), Some(lagging.clone()));
        while !node.is_stopping() {
            self.proxy_to(follower.followed());
            sleep(READY_CHECK_INTERVAL);
            let polled = match follower.is_ready() {
                Ok(true) => break,
                Ok(false) if polled_at.elapsed() >= interval => {
                    polled_at = Instant::now();
                    follower.poll_source()
                }
                waiting => waiting.map(drop),
            };
            node.report(polled.as_ref().err());
            if prepared_at.elapsed() >= PREPARATION_LAG {
                let version = std::mem::replace(&mut lagging, follower.followed().clone());
                prepare(follower.source(), polled.is_ok().then_some(version));
                prepared_at = Instant::now();
            }
            match polled {
                Err(error) if matches!(error.kind, Kind::Unavailable | Kind::Corrupt) => {
                    tracing::warn!(%error, "the object store is unavailable");
                }
                polled => polled.map_err(|error| node.store_error(error))?,
            }
        }
        Ok(())
    }

    fn proxy_to(&self, Version { store_id, epoch, owner, url, .. }: &Version) {
        let claim = Claim { store: *store_id, epoch: *epoch, owner: *owner, is_of_source: true };
        if self.cluster.set_role(&Role::Standby { claim, owner: NodeUrl::parse(url) }) {
            tracing::info!(source = %self.source, owner = url, epoch, "waiting for a split");
        }
    }
}

/// Warns a node that does not follow `source`, unless a split of that has made its store. It is no
/// error, since a restored target keeps its flags but has no origin.
pub(super) fn warn_if_ignored(source: &StoreUrl, newest: Option<&Version>) {
    match newest.and_then(|version| version.origin.as_ref()) {
        Some(origin) if origin.url == source.to_string() => {}
        Some(origin) => tracing::warn!(
            "--split-from {source} is ignored, because a split of {} has made this cluster \
             already; each split needs an empty prefix",
            origin.url
        ),
        None => tracing::warn!(
            "--split-from {source} is ignored, because a node has used this prefix or data \
             directory without it. This is a separate cluster: route no bucket of {source} to it. \
             For a split, use an empty prefix and an empty data directory"
        ),
    }
}
