//! A standby watches the heartbeat of the owner, and takes over when it stops.
//!
//! A failover is safe at any time, even while the owner is alive:
//!
//! 1. Read the newest manifest version `v`.
//! 2. Seal the last log of its tail. The old owner can commit nothing after the seal.
//! 3. Claim: create version `v + 1`. If it exists, begin again.
//!
//! The claim also proves the seal. Slots of the tail of `v` are deleted only after a newer version
//! exists. There was none, so the slot that looked free had never been written.

mod room;

use std::sync::Arc;

use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::names::{STORE_CACHE, UPLOAD_AGAIN};

use crate::claim::{self, Claim};
use crate::client::Client;
use crate::clock::millis;
use crate::copies::Copies;
use crate::failover::{Silence, UplinkSign};
use crate::layout::{Heartbeat, LogName, Mode, TailLog, Version};
use crate::owner::{InheritedTime, Owner};
use crate::position::Position;
use crate::settings::Node;
use crate::start_repair::StartRepair;
use crate::{tail, versions};

/// A standby takes over from a starting owner whose claim has this many [`Version::crashes`].
const CRASH_LOOP: u64 = 2;

/// A node that does not own the store.
pub struct Standby {
    client: Arc<Client>,
    local: Arc<dyn Disk>,
    node: Node,
    position: Position,
    repair: Arc<StartRepair>,
    /// `None` if the store was never used.
    newest: Option<Version>,
    heartbeat: Option<Heartbeat>,
    /// The node time in the last heartbeat of any owner.
    node_time: Option<InheritedTime>,
    silence: Silence,
    /// Whether the directory has no data of an earlier run any more.
    is_cleared: bool,
}

impl Standby {
    /// Reads the state of the store. `local` is the disk for the cache, which this process has
    /// locked. A failover removes the files of a data directory from it.
    ///
    /// # Errors
    /// Like [`Self::poll`]. Also `Format` if the directory is the cache of another store.
    pub fn new(client: Arc<Client>, local: Arc<dyn Disk>, node: Node) -> Result<Self> {
        let copies = Copies::new(Arc::clone(&local), client.settings());
        let mut standby = Self {
            repair: Arc::new(StartRepair::new(&client, copies)),
            position: Position::load(&*local)?,
            newest: None,
            heartbeat: None,
            node_time: None,
            silence: Silence::new(client.settings(), client.now()),
            is_cleared: false,
            client,
            local,
            node,
        };
        standby.set_newest(standby.repair.newest()?)?;
        standby.read_heartbeat()?;
        Ok(standby)
    }

    /// The client of the store.
    pub fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// The newest manifest version, which names the owner. `None` if the store was never used.
    pub fn newest(&self) -> Option<&Version> {
        self.newest.as_ref()
    }

    /// The last heartbeat of the owner.
    pub fn heartbeat(&self) -> Option<Heartbeat> {
        self.heartbeat
    }

    /// See [`Silence::set_uplink_sign`].
    pub fn set_uplink_sign(&mut self, sign: UplinkSign) {
        self.silence.set_uplink_sign(sign);
    }

    /// See [`Silence::heeds_pings`].
    pub fn heeds_pings(&self) -> bool {
        self.silence.heeds_pings()
    }

    /// Reads the newest version and the heartbeat. To be called at each
    /// [`crate::Settings::poll_interval`].
    ///
    /// # Errors
    /// `Unavailable`, which is temporary. `Corrupt`, which the owner may repair. `Format` if the
    /// store cannot be used. `Io` for the local disk.
    pub fn poll(&mut self) -> Result<()> {
        self.timed(Self::read_newest)?;
        self.timed(Self::read_heartbeat)?;
        self.read_log_end()?;
        if let Some(newest) = self.newest.as_ref().filter(|_| !self.is_cleared)
            && !self.position.has_owner_of(newest)
        {
            self.is_cleared = self.repair.clear_if_replaced(newest)?;
        }
        Ok(())
    }

    /// Whether the store has no owner that makes progress.
    pub fn should_take_over(&self) -> bool {
        let Some(newest) = &self.newest else { return true };
        // This process has the lock of the directory, so an owner that ran in it has ended. After a
        // reboot, only its URL tells the directory from a copy.
        let is_same_node = !self.position.may_be_copy(&self.node) || newest.url == self.node.url;
        (self.position.has_owner_of(newest) && is_same_node)
            || newest.mode == Mode::Replica
            || self.heartbeat.is_some_and(|heartbeat| heartbeat.has_stopped)
            || self.silence.is_too_long()
            || (newest.crashes >= CRASH_LOOP && self.heartbeat.is_none_or(|it| it.serving_ms == 0))
    }

    /// Fences the owner and claims the store. `None` if another node was faster.
    ///
    /// # Errors
    /// Like [`Self::poll`]. Also `Full` and `Io` for the local disk.
    pub fn take_over(&mut self) -> Result<Option<Arc<Owner>>> {
        let epoch = |newest: Option<&Version>| newest.map(|newest| newest.epoch);
        let suspected = epoch(self.newest());
        if self.silence.is_too_long() {
            // The store may have lost the version that this node has been watching.
            self.set_newest(versions::newest_with_hint(&self.client, self.newest())?)?;
            if !self.should_take_over() {
                return Ok(None);
            }
            self.silence.log_failover();
        }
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
        let mut version =
            claim::after(&self.client, self.newest(), self.heartbeat, &self.node, Mode::Durable);
        version.crashes = self.crashes();
        self.position.advance(&self.node, &version);
        self.position.save(&*self.local)?;

        let mut must_wait = false;
        if let Some(last) = version.tail.last_mut() {
            // The silence forgets the end of the log with each new version, so it is of this log.
            let rest = tail::skip_to(&self.client, *last, self.silence.log_end())?;
            let tail::Seal { slot, is_clean } = tail::seal(&self.client, rest)?;
            (last.end, must_wait) = (Some(slot), !is_clean);
        }
        version.tail.retain(|log| log.end != Some(log.first));
        self.repair.extend_tail(&mut version)?;
        if let Some(history) = version.history.as_mut().filter(|_| self.repair.uploads() > 0) {
            // The objects of earlier states may be lost too.
            history.kept_from = self.client.clock().wall_time();
        }
        let name = LogName { epoch: version.epoch, id: self.node.id };
        version.tail.push(TailLog { name, first: 0, end: None });

        let claim = Claim::make(&self.client, &self.node, self.newest(), version)?;
        let Some(claim) = claim else { return Ok(None) };
        self.remember_store(&claim.version)?;
        Owner::new(claim, Arc::clone(&self.repair), must_wait, self.node_time, self.heartbeat)
            .map(Some)
    }

    /// The [`Version::crashes`] of this node's claim.
    fn crashes(&self) -> u64 {
        let Some(own) = self.newest().filter(|it| self.position.has_owner_of(it)) else { return 0 };
        let lasting = millis(self.client.settings().takeover_after);
        match self.heartbeat {
            _ if own.owner == self.node.id => own.crashes,
            Some(it) if it.has_stopped || it.serving_ms >= lasting => 0,
            Some(it) if it.serving_ms > 0 => own.crashes + 1,
            _ => own.crashes + 2,
        }
    }

    /// Runs a request, and records how long the store has taken.
    fn timed(&mut self, request: fn(&mut Self) -> Result<()>) -> Result<()> {
        let began = self.client.now();
        let result = request(self);
        self.silence.note_request(self.client.now().saturating_sub(began));
        result
    }

    /// The disk of a server that replicates may have more than the store, unless it has stopped
    /// cleanly.
    fn refuse_incomplete_replica(&self) -> Result<()> {
        let Some(replica) = self.newest().filter(|newest| newest.mode == Mode::Replica) else {
            return Ok(());
        };
        match replica.tail.last().filter(|last| last.name.epoch == replica.epoch) {
            Some(last) if tail::has_clean_seal(&self.client, *last)? => Ok(()),
            _ => Err(Error::format(
                "",
                "the store is the replica of a server that runs or did not stop cleanly: stop that \
                 server with SIGTERM, or get the data with `headwater restore`",
            )),
        }
    }

    fn read_newest(&mut self) -> Result<()> {
        let next = self.newest().map_or(0, |newest| newest.number + 1);
        let newer = versions::newest_from(&self.client, next)?;
        if newer.is_some() { self.set_newest(newer) } else { Ok(()) }
    }

    fn set_newest(&mut self, newest: Option<Version>) -> Result<()> {
        match &newest {
            Some(newest) => {
                versions::refuse_reserved(newest).and_then(|()| self.remember_store(newest))?;
            }
            None if self.newest.is_some() => {
                return Err(Error::corrupt(Version::PREFIX, 0, "the store has lost its manifest"));
            }
            None if self.position.store.is_some() || self.position.next_number() > 1 => {
                let mut error = self.other_store("is empty");
                if self.repair.copies.version()?.is_some() {
                    error.detail = format!(
                        "{}; to upload its cache, if no other node has been the owner since, \
                         create the file {STORE_CACHE}/{UPLOAD_AGAIN} in it",
                        error.detail
                    );
                }
                return Err(error);
            }
            None => {}
        }
        if self.newest != newest {
            (self.newest, self.heartbeat) = (newest, None);
            self.silence.note_version();
        }
        Ok(())
    }

    /// Ties the directory to the store that has `version`.
    fn remember_store(&mut self, version: &Version) -> Result<()> {
        match &self.position.store {
            Some(known) if known.id != version.store_id => Err(self.other_store("has other data")),
            Some(known) if known.url == self.node.store_url => Ok(()),
            _ => {
                self.position.set_store(&self.node, version);
                self.position.save(&*self.local)
            }
        }
    }

    fn other_store(&self, problem: &str) -> Error {
        let known = self.position.store_url().unwrap_or("a store");
        let detail = format!(
            "the store {problem}, but this data directory has served the data of {known}: check \
             the URL and the endpoint, or put the lost objects back; to give up that data and use \
             this store as it is, move the data directory away"
        );
        Error::format("", detail)
    }

    fn read_heartbeat(&mut self) -> Result<()> {
        let Some(newest) = &self.newest else { return Ok(()) };
        let heartbeat = versions::heartbeat(&self.client, newest.epoch)?;
        let now = self.client.now();
        match heartbeat.filter(|it| Some(*it) != self.heartbeat) {
            Some(new) => {
                self.heartbeat = Some(new);
                self.node_time = Some(InheritedTime { time: new.time, read_at: now });
                self.silence.note_heartbeat(now, new.interval());
            }
            None => self.silence.note_no_heartbeat(now),
        }
        Ok(())
    }

    fn read_log_end(&mut self) -> Result<()> {
        let log = self.newest().and_then(|it| it.tail.last());
        let Some(log) = log.filter(|_| self.silence.needs_log_end()) else { return Ok(()) };
        let first = self.silence.log_end().unwrap_or(log.first);
        let end = tail::apparent_end(&self.client, TailLog { first, ..*log })?;
        self.silence.note_log_end(end);
        Ok(())
    }
}
