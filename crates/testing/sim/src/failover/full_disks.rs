//! The faults and drills with full disks. The drills begin with new processes, since a node that
//! has lost the store pauses before it replaces a full owner.

use super::state::{Disk, Ms, SECOND};
use super::world::World;
use crate::oracle::{Check, violation};

/// How long writers wait for a standby with room to replace a full owner.
const WRITES_RESUME_WITHIN: Ms = 15 * SECOND;

impl World {
    pub(super) fn draw_disks(&mut self) {
        for no in 0..self.nodes.len() {
            self.nodes[no].disk = *self.rng.pick(&[Disk::HasRoom, Disk::Full]);
        }
        let disks: Vec<_> = self.nodes.iter().map(|node| node.disk).collect();
        self.log(format_args!("disks: {disks:?}"));
    }

    pub(super) fn drill_full_owner(&mut self) -> Check {
        self.restart_all(true)?;
        self.event(self.store.owner, "drill: full owner");
        let successor = self.fill_all_disks_but_one();
        self.expect_writes_at(successor)
    }

    /// The owner stops or dies, and only one standby has room.
    pub(super) fn drill_full_standby(&mut self) -> Check {
        self.restart_all(true)?;
        let owner = self.store.owner;
        self.event(owner, "drill: full standby");
        let successor = self.fill_all_disks_but_one();
        if self.rng.one_in(2) {
            self.stop(owner);
        } else {
            self.nodes[owner].process = None;
        }
        self.expect_writes_at(successor)
    }

    /// Reads go on and the owner stays, until a standby has room.
    pub(super) fn drill_all_disks_full(&mut self) -> Check {
        self.restart_all(true)?;
        let epoch = self.store.epoch;
        self.event(self.store.owner, "drill: all disks full");
        let successor = self.fill_all_disks_but_one();
        self.nodes[successor].disk = Disk::Full;
        if self.run_until(60 * SECOND, |world| world.now > world.oracle.served_at + SECOND)? {
            return violation!("reads pause while all disks are full");
        }
        self.expect_epoch(epoch)?;
        self.nodes[successor].disk = Disk::HasRoom;
        self.expect_writes_at(successor)
    }

    /// Each owner's disk fills up, and ownership moves ever more rarely.
    pub(super) fn drill_small_disks(&mut self) -> Check {
        self.event(self.store.owner, "drill: small disks");
        self.nodes.iter_mut().for_each(|node| node.disk = Disk::Small);
        self.hold(300 * SECOND)
    }

    /// Returns the standby that keeps its room.
    fn fill_all_disks_but_one(&mut self) -> usize {
        let standbys: Vec<_> = self.standbys().collect();
        let spared = *self.rng.pick(&standbys);
        self.nodes.iter_mut().for_each(|node| node.disk = Disk::Full);
        self.nodes[spared].disk = Disk::HasRoom;
        spared
    }

    /// `successor` must be the next owner, accept writes in time, and stay.
    fn expect_writes_at(&mut self, successor: usize) -> Check {
        let began = self.now;
        let epoch = self.store.epoch;
        self.wake_all();
        if !self.run_until(WRITES_RESUME_WITHIN, |world| world.oracle.written_at > began)? {
            return violation!("node {successor} has room, but writes are refused");
        }
        self.hold(20 * SECOND)?;
        self.expect_epoch(epoch + 1)
    }
}
