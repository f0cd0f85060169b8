//! What the processes of all clusters share: the stores, the operator's wish, and the answers.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use headwater_core::ids::BucketId;
use headwater_engine::SplitRequest;

use super::config::{Bug, Config};
use super::prefix::{Envs, URLS};
use super::seen::Seen;
use crate::cluster::host::Host;
use crate::cluster::task::Task;
use crate::pools::History;

/// The index of a cluster in [`URLS`].
pub(super) type ClusterNo = usize;

/// A split that the operator has planned.
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) source: ClusterNo,
    pub(super) target: ClusterNo,
    pub(super) buckets: &'static [&'static str],
}

/// What the operator asks each owner of the last move's source for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Wish {
    #[default]
    Nothing,
    Split,
    Cancel,
}

pub(super) struct Shared {
    pub(super) envs: Envs,
    pub(super) config: Config,
    /// New tasks for the scheduler.
    pub(super) spawned: RefCell<Vec<(Host, Task)>>,
    pub(super) moves: RefCell<Vec<Move>>,
    pub(super) wish: Cell<Wish>,
    pub(super) seen: RefCell<Seen>,
    pub(super) has_clients: Cell<bool>,
    pub(super) has_redactions: bool,
    /// Whether a process counts its requests for [`Config::death`].
    pub(super) has_planned_death: Cell<bool>,
    pub(super) pool_history: Rc<RefCell<History>>,
    /// The cluster that has last begun to serve the pool.
    pub(super) pool_home: Cell<ClusterNo>,
}

impl Move {
    pub(super) fn request(self) -> SplitRequest {
        let buckets = self.buckets.iter().map(|it| BucketId::parse(it).expect("a legal id"));
        let [source, target] = [self.source, self.target].map(|it| URLS[it].to_owned());
        SplitRequest { source, target, buckets: buckets.collect(), duplicates_keys: false }
    }
}

impl Shared {
    pub(super) fn new(envs: Envs, config: Config, has_redactions: bool) -> Self {
        let (spawned, moves, wish, seen, has_clients, has_planned_death) = Default::default();
        let (pool_history, pool_home) = Default::default();
        Self {
            envs,
            config,
            spawned,
            moves,
            wish,
            seen,
            has_clients,
            has_redactions,
            has_planned_death,
            pool_history,
            pool_home,
        }
    }

    /// The only cluster that may answer for a bucket now. It follows from the stores alone.
    pub(super) fn home(&self, bucket: &str) -> ClusterNo {
        let moves = self.moves.borrow();
        let last = moves.iter().rfind(|it| it.buckets.contains(&bucket) && self.exists(it.target));
        last.map_or(0, |it| it.target)
    }

    /// Whether a store has a version that a node may claim.
    pub(super) fn exists(&self, cluster: ClusterNo) -> bool {
        let bucket = self.envs[cluster].bucket.lock();
        bucket.newest.as_ref().is_some_and(|it| it.awaited_source().is_none())
    }

    pub(super) fn last_move(&self) -> Option<Move> {
        self.moves.borrow().last().copied()
    }

    pub(super) fn has(&self, bug: Bug) -> bool {
        self.config.bug == Some(bug)
    }

    pub(super) fn set_faults(&self, has_faults: bool) {
        self.envs.iter().for_each(|env| env.set_faults(has_faults));
    }
}
