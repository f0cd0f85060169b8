//! The faults of a seed: random ones that add up, and then a drill. A drill is one fault in a
//! healthy cluster with default settings, and has the bound of `docs/reference/take-overs.md`.

use headwater_replication::Settings;
use headwater_replication::failover::GiveUps;

use super::state::{Clients, Disk, Ms, Role, Route, SECOND};
use super::world::World;
use crate::oracle::{Check, violation};

const FAULTS: usize = 4;

const CUTS: [Route; 3] = [Route::Silent, Route::Reset, Route::NoReplies];

/// The longest time of a request to a store that is not slow.
const FAST_STORE: Ms = 30;

/// How long a cluster without faults may take to become healthy.
const HEALING_MAX: Ms = 120 * SECOND;

pub(super) fn run(world: &mut World) -> Check {
    world.heal()?;
    for _ in 0..FAULTS {
        world.draw_clients();
        if world.rng.one_in(4) {
            world.store_delay = *world.rng.pick(&[FAST_STORE, 300, 1_500]);
            world.log(format_args!("the store takes up to {} ms", { world.store_delay }));
        }
        if world.rng.one_in(4) {
            world.draw_disks();
        }
        match world.rng.below(8) {
            0..4 => world.cut()?,
            4 | 5 => world.kill()?,
            6 => world.pause()?,
            _ => world.restart_all(false)?,
        }
    }
    world.heal()?;
    let is_default =
        world.nodes.iter().all(|node| !node.proxies && node.settings == Settings::default());
    if !is_default {
        return Ok(());
    }
    match world.rng.below(12) {
        0 => world.drill_killed_owner(),
        1 => world.drill_unreachable_owner(),
        2 => world.drill_cut_off_standby(),
        3 => world.drill_rolling_restart(),
        4 => world.drill_full_owner(),
        5 => world.drill_full_standby(),
        6 => world.drill_all_disks_full(),
        7 => world.drill_small_disks(),
        8 => world.drill_silent_owner(),
        9 => world.drill_short_pauses(),
        10 => world.drill_slow_store(),
        _ => world.drill_partition_and_slow_store(),
    }
}

impl World {
    /// Lets the faults stay as they are.
    pub(super) fn hold(&mut self, duration: Ms) -> Check {
        let epoch = self.store.epoch;
        self.oracle.note_change(self.now);
        self.wake_all();
        self.run_for(duration)?;
        self.check_moves(self.store.epoch - epoch, duration)
    }

    pub(super) fn hold_up_to(&mut self, seconds: u64) -> Check {
        let duration = self.rng.below(seconds * SECOND);
        self.hold(duration)
    }

    /// Ends all faults, and waits until all nodes serve.
    pub(super) fn heal(&mut self) -> Check {
        self.log(format_args!("all faults end"));
        self.routes.iter_mut().for_each(|routes| routes.fill(Route::Open));
        (self.clients, self.store_delay, self.slowness) = (Clients::Writers, FAST_STORE, None);
        for no in 0..self.nodes.len() {
            (self.nodes[no].has_clients, self.nodes[no].paused_until) = (true, 0);
            self.nodes[no].disk = Disk::HasRoom;
            if self.nodes[no].process.is_none() {
                self.start(no, GiveUps::default());
            }
        }
        // Claims and give-ups that are under way take effect.
        self.hold(7 * SECOND)?;
        if !self.run_until(HEALING_MAX, Self::is_healthy)? {
            return violation!("the cluster does not heal");
        }
        self.hold(3 * SECOND)?;
        self.hold_up_to(2)
    }

    fn is_healthy(&self) -> bool {
        self.is_served() && self.standbys().all(|no| self.is_connected(no))
    }

    pub(super) fn standbys(&self) -> impl Iterator<Item = usize> + use<> {
        let owner = self.store.owner;
        (0..self.nodes.len()).filter(move |no| *no != owner)
    }

    /// A stopping owner waits for such a standby, and so does the procedure of an upgrade.
    fn has_loading_standby(&self) -> bool {
        self.nodes.iter().filter_map(|node| node.process.as_ref()).any(|process| {
            matches!(&process.role, Role::Standby(standby) if self.now < standby.prepared_at)
        })
    }

    /// The owner, or any node.
    pub(super) fn victim(&mut self) -> usize {
        if self.rng.one_in(2) { self.store.owner } else { self.rng.index(self.nodes.len()) }
    }

    fn draw_clients(&mut self) {
        self.clients = *self.rng.pick(&[Clients::Idle, Clients::Writers, Clients::Readers]);
        let one_in = self.rng.within(1, 4);
        self.nodes.iter_mut().for_each(|node| node.has_clients = self.rng.one_in(one_in));
        let reached: Vec<_> = self.nodes.iter().map(|node| node.has_clients).collect();
        self.log(format_args!("clients: {:?} at {reached:?}", { self.clients }));
    }

    fn cut(&mut self) -> Check {
        let (victim, shape) = (self.victim(), self.rng.below(5));
        for from in 0..self.nodes.len() {
            for to in 0..self.nodes.len() {
                let is_cut = match shape {
                    0 => to == victim,
                    1 => to == victim || from == victim,
                    2 => self.rng.one_in(2),
                    3 => true,
                    _ => false,
                };
                self.routes[from][to] = if is_cut { *self.rng.pick(&CUTS) } else { Route::Open };
            }
        }
        self.log(format_args!("routes: {:?}", self.routes.clone()));
        if shape == 3 && self.rng.one_in(4) { self.hold(600 * SECOND) } else { self.hold_up_to(90) }
    }

    /// Kills a process or its machine, and mostly starts it again.
    fn kill(&mut self) -> Check {
        let (no, is_machine) = (self.victim(), self.rng.one_in(3));
        self.log(format_args!("node {no} is killed; with its machine: {is_machine}"));
        self.nodes[no].process = None;
        self.nodes[no].paused_until = if is_machine { self.now + 15 * SECOND } else { 0 };
        self.hold_up_to(15)?;
        if !self.rng.one_in(4) {
            self.start_again(no);
        }
        self.hold_up_to(15)
    }

    /// Starts a node with its data directory, or with an empty one.
    fn start_again(&mut self, no: usize) {
        self.nodes[no].claimed.take_if(|_| self.rng.one_in(2));
        self.nodes[no].paused_until = 0;
        self.start(no, GiveUps::default());
        self.oracle.note_change(self.now);
    }

    fn pause(&mut self) -> Check {
        let (no, duration) = (self.victim(), self.rng.below(20 * SECOND));
        self.log(format_args!("node {no} pauses for {duration} ms"));
        self.nodes[no].paused_until = self.now + duration;
        self.hold(duration)?;
        self.hold_up_to(10)
    }

    /// Restarts the nodes in a random order. An orderly restart begins with a standby, and waits
    /// for each node. Any other may stop the next node while one is in its shutdown delay.
    pub(super) fn restart_all(&mut self, is_orderly: bool) -> Check {
        let mut order: Vec<_> = (0..self.nodes.len()).collect();
        order.sort_by_cached_key(|_| self.rng.number());
        if is_orderly && order[0] == self.store.owner {
            order.swap(0, 1);
        }
        while !order.is_empty() {
            let count = if is_orderly { 1 } else { 1 + self.rng.index(order.len().min(2)) };
            let stopping: Vec<_> = order.drain(..count).collect();
            for no in &stopping {
                self.stop(*no);
            }
            let have_ended = |it: &Self| stopping.iter().all(|no| it.nodes[*no].process.is_none());
            if !self.run_until(HEALING_MAX, have_ended)? {
                return violation!("nodes {stopping:?} do not stop");
            }
            // The successor claims before a new process has read the store.
            self.hold(SECOND)?;
            for no in stopping {
                self.start_again(no);
            }
            let is_ready = |it: &Self| it.is_healthy() && !it.has_loading_standby();
            if is_orderly && !self.run_until(HEALING_MAX, is_ready)? {
                return violation!("a restarted node does not serve");
            }
            self.hold_up_to(4)?;
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, no: usize) {
        let delay = *self.rng.pick(&[0, 5 * SECOND]);
        self.log(format_args!("node {no} stops in {delay} ms"));
        self.nodes[no].process.iter_mut().for_each(|it| it.drains_at = self.now + delay);
        self.oracle.note_change(self.now);
        self.wake_all();
    }

    /// Clients must be served again within `limit`, by the next owner, which then stays.
    pub(super) fn expect_successor(&mut self, limit: Ms) -> Check {
        let (began, epoch) = (self.now, self.store.epoch);
        self.wake_all();
        if !self.run_until(limit, |it| it.oracle.served_at > began)? {
            return violation!("writers have waited for more than {limit} ms");
        }
        self.hold(15 * SECOND)?;
        self.expect_epoch(epoch + 1)
    }

    pub(super) fn expect_epoch(&self, epoch: u64) -> Check {
        if self.store.epoch != epoch {
            return violation!("the epoch is {}, not {epoch}", self.store.epoch);
        }
        Ok(())
    }

    fn drill_killed_owner(&mut self) -> Check {
        // Recent slow requests to the store extend the wait.
        self.hold(15 * SECOND)?;
        let (owner, began) = (self.store.owner, self.now);
        self.event(owner, "drill: killed owner");
        self.nodes[owner].process = None;
        self.wake_all();
        let standbys: Vec<_> = self.standbys().collect();
        if self.run_until(4 * SECOND, |it| !standbys.iter().all(|no| it.is_ready(*no)))? {
            return violation!("a standby leaves the load balancer during a failover");
        }
        if !self.run_until(SECOND, |it| it.oracle.served_at > began)? {
            return violation!("writers have waited for more than 5 s");
        }
        Ok(())
    }

    fn drill_unreachable_owner(&mut self) -> Check {
        let owner = self.store.owner;
        self.event(owner, "drill: unreachable owner");
        self.nodes[owner].has_clients = false;
        for no in self.standbys() {
            self.routes[no][owner] = *self.rng.pick(&[Route::Silent, Route::Reset]);
        }
        self.expect_successor(20 * SECOND)
    }

    fn drill_cut_off_standby(&mut self) -> Check {
        let (owner, epoch) = (self.store.owner, self.store.epoch);
        let standby = (owner + 1) % self.nodes.len();
        self.event(standby, "drill: cut-off standby");
        self.clients = *self.rng.pick(&[Clients::Writers, Clients::Readers]);
        self.routes[standby][owner] = *self.rng.pick(&CUTS);
        self.wake_all();
        if !self.run_until(6 * SECOND, |it| !it.is_ready(standby))? {
            return violation!("a standby that is cut off stays ready");
        }
        self.hold(30 * SECOND)?;
        self.routes[standby][owner] = Route::Open;
        if !self.run_until(4 * SECOND, |it| it.is_ready(standby))? {
            return violation!("a standby that reaches the owner again stays unready");
        }
        self.expect_epoch(epoch)
    }

    fn drill_rolling_restart(&mut self) -> Check {
        let epoch = self.store.epoch;
        self.event(self.store.owner, "drill: rolling restart");
        self.restart_all(true)?;
        self.expect_epoch(epoch + 1)
    }
}
