//! The drills for missed pings: an owner that falls silent is replaced early, and the faults that
//! look like it cause no failover.

use super::state::{Clients, Ms, Route, SECOND, Slowness};
use super::world::World;
use crate::oracle::Check;

/// How long writers wait for the successor of an owner that has fallen silent.
const REPLACED_WITHIN: Ms = 7 * SECOND;

/// The longest pause of the owner that causes no failover.
const HARMLESS_PAUSE: Ms = 2_400;

/// The longest PUT of a slow store.
const SLOW_PUT: Ms = 2_500;

/// The timeout of a heartbeat while the store is fast.
const FIRST_TIMEOUT: Ms = 700;

/// A partition and slow PUTs cause no failover if they begin at least this far apart.
const FAULTS_APART: Ms = 4 * SECOND;

/// How often a drill repeats a harmless fault, each time at another moment between two heartbeats.
const ROUNDS: usize = 8;

impl World {
    pub(super) fn drill_silent_owner(&mut self) -> Check {
        self.forget_slow_requests()?;
        let owner = self.store.owner;
        self.event(owner, "drill: silent owner");
        self.nodes[owner].paused_until = self.now + 10 * SECOND;
        self.expect_successor(REPLACED_WITHIN)
    }

    /// Pauses the owner briefly, a standby for any time, or all nodes together.
    pub(super) fn drill_short_pauses(&mut self) -> Check {
        self.repeat_harmless("drill: short pauses", |world| {
            let (victim, is_all) = (world.victim(), world.rng.one_in(4));
            let is_owner = victim == world.store.owner;
            let duration = if is_owner { HARMLESS_PAUSE } else { world.rng.below(6 * SECOND) };
            world.log(format_args!("node {victim} pauses for {duration} ms; all do: {is_all}"));
            for no in (0..world.nodes.len()).filter(|no| is_all || *no == victim) {
                // A standby may wake before the owner.
                let head_start = if no == world.store.owner { 0 } else { duration.min(1_500) };
                world.nodes[no].paused_until = world.now + duration - head_start;
            }
            world.hold(duration)
        })
    }

    pub(super) fn drill_slow_store(&mut self) -> Check {
        self.repeat_harmless("drill: slow store", |world| {
            world.slow_down();
            world.hold(12 * SECOND)
        })
    }

    pub(super) fn drill_partition_and_slow_store(&mut self) -> Check {
        self.repeat_harmless("drill: partition and slow store", |world| {
            let mut faults = [Self::slow_down, Self::cut_off_standbys];
            faults.rotate_left(world.rng.index(2));
            let apart = FAULTS_APART + world.rng.below(2) * world.rng.below(6 * SECOND);
            faults[0](world);
            world.hold(apart)?;
            faults[1](world);
            world.hold(12 * SECOND)
        })
    }

    /// Recent slow requests to the store extend the limits of a standby.
    fn forget_slow_requests(&mut self) -> Check {
        self.hold(20 * SECOND)
    }

    /// The owner must keep its role through each `fault`. Its clients keep it from giving up.
    fn repeat_harmless(&mut self, drill: &'static str, fault: fn(&mut Self) -> Check) -> Check {
        self.forget_slow_requests()?;
        let epoch = self.store.epoch;
        self.event(self.store.owner, drill);
        for _ in 0..ROUNDS {
            // Without writers, only the heartbeats show that the owner is alive.
            self.clients = *self.rng.pick(&[Clients::Writers, Clients::Readers]);
            self.hold_up_to(2)?;
            fault(self)?;
            self.heal()?;
            self.expect_epoch(epoch)?;
        }
        Ok(())
    }

    fn slow_down(&mut self) {
        let longest = *self.rng.pick(&[SECOND, 1_500, 2 * SECOND, SLOW_PUT]);
        let shortest = *self.rng.pick(&[longest * 3 / 4, longest]);
        let has_lapses = longest >= 2 * SECOND && self.rng.one_in(2);
        self.slowness = Some(Slowness { shortest, longest, has_lapses, timeout: FIRST_TIMEOUT });
        self.log(format_args!("the owner's requests take {shortest} to {longest} ms"));
    }

    fn cut_off_standbys(&mut self) {
        let (owner, route) = (self.store.owner, *self.rng.pick(&[Route::Silent, Route::NoReplies]));
        self.standbys().for_each(|no| self.routes[no][owner] = route);
        self.log(format_args!("the routes to the owner are {route:?}"));
    }
}
