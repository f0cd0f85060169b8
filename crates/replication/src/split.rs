//! A split moves some buckets from one cluster, the *source*, to a new one, the *target*. The
//! target needs their exact state, and the two must never both serve a bucket, even after a crash.
//!
//! This module does the work in the object store, and the engine calls it. The source copies its
//! objects to the target's store while it serves. Then the engine sets the *fence*, from which on
//! the source refuses requests for the moving buckets, and the rest is copied.
//!
//! ```text
//! a node of the target:     reserve ─► follow the source ────────────────► take over ─► audit
//! the owner of the source:      check ─► copy ─► (fence) ─► copy ─► decide
//! ```
//! A fence can be abandoned, and set again later. Each fence names the target's next manifest
//! version, which can be created only once and so decides the outcome. A *ready* version completes
//! the move: it has the source's files and log, and looks like that of an owner that has stopped
//! cleanly, so the target starts with an ordinary failover. The versions before it are not ready:
//! one that reserves the store, and one for each abandoned fence. In the *audit*, the target checks
//! that no copy is missing.

mod copies;
mod cut;
mod follower;
mod nodes;
mod target;

use std::sync::atomic::Ordering;

use headwater_core::ids::Lsn;
use headwater_format::error::Result;
use headwater_format::manifest::Features;

pub use self::cut::Cut;
pub use self::follower::Follower;
pub use self::nodes::RunningNode;
pub use self::target::{AuditObstacle, Connect, Target};
use crate::client::Client;
use crate::layout::{Audited, OpenSplit, Version};
use crate::owner::Owner;
use crate::versions;

impl Owner {
    /// Pauses or resumes the deletion of unused objects. The source of a split keeps all objects
    /// until the target has audited its copies.
    pub fn keep_garbage(&self, keeps: bool) {
        self.uploader.keeps_garbage.store(keeps, Ordering::SeqCst);
    }

    /// The features that the newest manifest version declares.
    pub fn data_features(&self) -> Features {
        self.uploader.published().map_or(Features::NONE, |(version, ..)| version.data_features)
    }

    /// The first group that a failover from the newest manifest version would replay.
    pub fn replays_from(&self) -> Lsn {
        self.uploader.published().map_or(Lsn::ZERO, |(_, full, _)| full.body.manifest.floor_lsn)
    }

    /// Shows operators the open split, or that there is none.
    pub fn report_split(&self, split: Option<&OpenSplit>) -> Result<()> {
        match split {
            Some(split) => self.client().put(OpenSplit::KEY, &split.encode()),
            None => self.client().delete(OpenSplit::KEY),
        }
    }

    /// Tells the source of the split that has made this store that no object is missing. Returns
    /// false while no audit has shown that.
    pub fn report_audit(&self) -> Result<bool> {
        let health = self.health();
        let is_complete = health.is_audited && health.missing_objects == 0;
        if is_complete {
            self.client().put(Audited::KEY, &Audited { store_id: self.store_id() }.encode())?;
        }
        Ok(is_complete)
    }
}

/// The version with which the `target` of a split has begun, if it still has that.
pub fn ready_version(target: &Client) -> Result<Option<Version>> {
    let mut number = 1;
    loop {
        match versions::read(target, number)? {
            Some(abandoned) if abandoned.awaited_source().is_some() => number += 1,
            ready => return Ok(ready),
        }
    }
}

/// What [`Owner::report_split`] has written to the store with this newest version.
pub(crate) fn read_report(client: &Client, newest: &Version) -> Result<Option<OpenSplit>> {
    if !newest.has_split() {
        return Ok(None);
    }
    let report = client.get(OpenSplit::KEY, |bytes| OpenSplit::decode(&bytes));
    Ok(versions::unless_unreadable(report)?.flatten())
}
