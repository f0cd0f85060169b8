//! A standby watches the heartbeat of the owner, and takes over when it stops.
//!
//! A take-over is safe at any time, also while the owner is alive:
//!
//! 1. Read the newest manifest version `v`.
//! 2. Seal the last log of its tail. The old owner can commit nothing after the seal.
//! 3. Claim: create version `v + 1`. If it exists, begin again.
//!
//! The claim also proves the seal. Slots of the tail of `v` are deleted only after a newer version
//! exists. There was none, so the slot that looked free had never been written.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::NodeTime;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};

use crate::claim::{self, Claim};
use crate::client::Client;
use crate::layout::{Heartbeat, LogName, Mode, TailLog, Version};
use crate::owner::Owner;
use crate::position::Position;
use crate::settings::Node;
use crate::{log, versions};

/// A node that does not own the store.
pub struct Standby {
    client: Arc<Client>,
    local: Arc<dyn Disk>,
    node: Node,
    position: Position,
    /// `None` if the store was never used.
    newest: Option<Version>,
    heartbeat: Option<Heartbeat>,
    /// The node time in the last heartbeat of any owner, and when that was first read.
    node_time: Option<(NodeTime, Duration)>,
    /// For how long the owner has written nothing while the store was answering.
    silence: Duration,
    polled_at: Duration,
}

impl Standby {
    /// Reads the state of the store. `local` is the disk for the cache, which this process has
    /// locked. A take-over removes the files of a data directory from it.
    ///
    /// # Errors
    /// Like [`Self::poll`].
    pub fn new(client: Arc<Client>, local: Arc<dyn Disk>, node: Node) -> Result<Self> {
        let mut standby = Self {
            position: Position::load(&*local)?,
            newest: versions::newest(&client)?,
            heartbeat: None,
            node_time: None,
            silence: Duration::ZERO,
            polled_at: client.now(),
            client,
            local,
            node,
        };
        standby.read_heartbeat()?;
        Ok(standby)
    }

    /// The newest manifest version, which names the owner. `None` if the store was never used.
    pub fn newest(&self) -> Option<&Version> {
        self.newest.as_ref()
    }

    /// Reads the newest version and the heartbeat. To be called at each
    /// [`crate::Settings::poll_interval`].
    ///
    /// # Errors
    /// `Unavailable`, which is temporary. `Format` or `Corrupt` if the store cannot be used.
    pub fn poll(&mut self) -> Result<()> {
        self.read_newest()?;
        self.read_heartbeat()
    }

    /// Whether the store has no owner that seems to be alive.
    pub fn should_take_over(&self) -> bool {
        let Some(newest) = &self.newest else { return true };
        // This process has the lock of the directory, so an owner that ran in it has ended.
        self.position.has_owner_of(newest)
            || newest.mode == Mode::Replica
            || self.heartbeat.is_some_and(|heartbeat| heartbeat.has_stopped)
            || self.silence >= self.client.settings().takeover_after
    }

    /// Fences the owner and claims the store. `None` if another node was faster.
    ///
    /// # Errors
    /// Like [`Self::poll`]. Also `Full` and `Io` for the local disk.
    pub fn take_over(&mut self) -> Result<Option<Arc<Owner>>> {
        let epoch = |newest: Option<&Version>| newest.map(|newest| newest.epoch);
        let suspected = epoch(self.newest());
        // The old owner may create a version after the seal. Its content is still true.
        while epoch(self.newest()) == suspected {
            if let Some(owner) = self.seal_and_claim()? {
                return Ok(Some(owner));
            }
            self.read_newest()?;
        }
        Ok(None)
    }

    fn seal_and_claim(&mut self) -> Result<Option<Arc<Owner>>> {
        self.refuse_incomplete_replica()?;
        let mut version = claim::after(self.newest(), &self.node, Mode::Durable);
        let own = self.newest().filter(|newest| self.position.has_owner_of(newest));
        Position::save(&*self.local, own, &version)?;
        self.position = Position::load(&*self.local)?;

        let mut must_wait = false;
        if let Some(last) = version.tail.last_mut() {
            let (end, is_clean) = log::seal(&self.client, *last)?;
            (last.end, must_wait) = (Some(end), !is_clean);
        }
        version.tail.retain(|log| log.end != Some(log.first));
        let name = LogName { epoch: version.epoch, id: self.node.id };
        version.tail.push(TailLog { name, first: 0, end: None });

        let Some(claim) = Claim::make(&self.client, version)? else { return Ok(None) };
        Owner::new(claim, Arc::clone(&self.local), must_wait, self.node_time).map(Some)
    }

    /// The disk of a server that replicates may have more than the store, unless it has stopped
    /// cleanly.
    fn refuse_incomplete_replica(&self) -> Result<()> {
        let Some(replica) = self.newest().filter(|newest| newest.mode == Mode::Replica) else {
            return Ok(());
        };
        match replica.tail.last().filter(|last| last.name.epoch == replica.epoch) {
            Some(last) if log::has_clean_seal(&self.client, *last)? => Ok(()),
            _ => Err(Error::format(
                "",
                "the store is the replica of a server that runs or did not stop cleanly: stop that \
                 server with SIGTERM, or get the data with `headwater restore`",
            )),
        }
    }

    fn read_newest(&mut self) -> Result<()> {
        let next = self.newest().map_or(0, |newest| newest.number + 1);
        if let Some(newer) = versions::newest_from(&self.client, next)? {
            (self.newest, self.heartbeat, self.silence) = (Some(newer), None, Duration::ZERO);
        }
        Ok(())
    }

    fn read_heartbeat(&mut self) -> Result<()> {
        let Some(newest) = &self.newest else { return Ok(()) };
        let heartbeat = versions::heartbeat(&self.client, newest)?;
        let now = self.client.now();
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.polled_at, now));
        if heartbeat == self.heartbeat {
            // During a long gap between two polls, the store may have been away for the owner too.
            self.silence += elapsed.min(self.client.settings().heartbeat_interval());
        } else {
            (self.heartbeat, self.silence) = (heartbeat, Duration::ZERO);
            self.node_time = heartbeat.map(|heartbeat| (heartbeat.time, now)).or(self.node_time);
        }
        Ok(())
    }
}
