//! The faults that only a soak has: of the network between the nodes, of operations, and delays of
//! the store. They take too long for a short run.

use std::path::PathBuf;
use std::time::Duration;
use std::{io, thread};

use rustix::process::Signal;

use super::node::Node;
use super::peers::{Cut, KEY_MARK, Route};
use super::store_relay::Mode;
use super::{Cluster, Fault};
use crate::rng::Rng;
use crate::world::World;

/// The most time that a slow store adds to a request.
const STORE_DELAY_MAX_MS: u64 = 1_500;

/// A planned fault lasts up to this many times `--takeover-after`.
const DURATION_FACTOR_MAX: u64 = 5;

/// A round with [`Fault::LostCommits`] lasts until this many are lost.
const LOST_COMMITS_MIN: u64 = 3;

/// The workers need no key, so that only [`Fault::KeyRotation`] depends on the current one.
const AUTH_FLAGS: [&str; 2] = ["--auth", "--anonymous=*:admin"];

impl Cluster {
    pub(super) fn prepare_soak(&mut self, old_binary: Option<PathBuf>) -> io::Result<()> {
        self.owner.old_binary.clone_from(&old_binary);
        self.standbys[0].old_binary = old_binary;
        self.nodes_mut().into_iter().try_for_each(|node| {
            node.launch.flags.extend(AUTH_FLAGS.map(String::from));
            node.set_root_keys(&[&root_key(0)]);
            node.advertise_relay()
        })
    }

    /// Runs `fault` to its end, if that does not depend on a failover.
    pub(super) fn run_planned_fault(
        &mut self,
        world: &World,
        fault: Fault,
        rng: &mut Rng,
    ) -> Result<(), String> {
        match fault {
            Fault::Partition | Fault::Idle => {
                // With one node at least, or none.
                let reached = if fault == Fault::Idle { 0 } else { rng.within(1, 0b111) };
                let unreached = (0..).zip(self.nodes()).filter(|(bit, _)| reached >> bit & 1 == 0);
                self.addresses.set_unreachable(unreached.filter_map(|(_, node)| node.address()));
                let mut routes = self.routes();
                routes.retain(|_| rng.one_in(2));
                self.cut(routes, rng);
                thread::sleep(self.draw_fault_duration(rng));
                self.end_cuts();
                Ok(())
            }
            Fault::KeyRotation => self.rotate_root_key(world, rng),
            Fault::RollingRestart => {
                self.nodes_mut().into_iter().find_map(|node| node.old_binary.take());
                self.restart_each(world, rng, &root_key(self.key_rotations))
            }
            Fault::SlowStore => {
                let delay = Duration::from_millis(rng.within(1, STORE_DELAY_MAX_MS));
                self.set_store_relays(Mode::Slow(delay));
                thread::sleep(self.draw_fault_duration(rng));
                self.set_store_relays(Mode::Forward);
                Ok(())
            }
            Fault::LostCommits => self.lose_commits(world),
            _ => Ok(()),
        }
    }

    /// Cuts clients and standbys off from the owner, and waits until a node acknowledges a write.
    pub(super) fn isolate_owner(&mut self, world: &World, rng: &mut Rng) -> Result<(), String> {
        self.addresses.set_unreachable(self.owner.address());
        let mut routes = self.routes();
        routes.retain(|route| route.to == self.owner.name);
        // An owner that still gets calls cannot know that its responses are lost.
        let cut = if rng.one_in(2) { Cut::Close } else { Cut::Silent };
        self.peers.set_cuts(routes.into_iter().map(|route| (route, cut)));
        self.await_takeover(world)
    }

    /// Lets all nodes and clients reach each other again.
    pub(super) fn end_cuts(&self) {
        self.peers.set_cuts([]);
        self.addresses.set_unreachable([]);
    }

    fn routes(&self) -> Vec<Route> {
        let names = self.nodes().map(|node| node.name);
        let routes = names.into_iter().flat_map(|from| names.map(|to| Route { from, to }));
        routes.filter(|route| route.from != route.to).collect()
    }

    fn cut(&self, routes: Vec<Route>, rng: &mut Rng) {
        let with_cut = |route| Some((route, *rng.pick(&Cut::ALL)?));
        self.peers.set_cuts(routes.into_iter().filter_map(with_cut));
    }

    fn draw_fault_duration(&self, rng: &mut Rng) -> Duration {
        let percent = rng.within(50, 100 * DURATION_FACTOR_MAX);
        self.takeover_after / 100 * u32::try_from(percent).expect("a few hundred")
    }

    fn set_store_relays(&self, mode: Mode) {
        self.nodes().iter().for_each(|node| node.set_relay(mode));
    }

    /// Loses some commits. Hedges may add at most 5 % to the PUTs of a process.
    fn lose_commits(&mut self, world: &World) -> Result<(), String> {
        let lost = |cluster: &Self| cluster.nodes().map(Node::lost_commits).iter().sum::<u64>();
        let series =
            ["headwater_store_hedges_total", r#"headwater_store_requests_total{operation="put"}"#];
        let address = self.owner.ensure_running(world)?;
        let (lost_before, [hedges_before, _]) = (lost(self), self.probe.metrics(address, series));
        self.set_store_relays(Mode::LoseCommits);
        self.poll("the workers make no progress", |cluster| {
            Ok(lost(cluster) >= lost_before + LOST_COMMITS_MIN || !world.breaches().is_empty())
        })?;
        self.set_store_relays(Mode::Forward);
        let [hedges, puts] = self.probe.metrics(address, series);
        world.count("lost commits", lost(self) - lost_before);
        world.count("hedges", hedges.saturating_sub(hedges_before));
        if hedges * 20 > puts.saturating_sub(hedges) {
            world.breach(format!("{hedges} of {puts} PUTs are hedges"));
        }
        Ok(())
    }

    fn rotate_root_key(&mut self, world: &World, rng: &mut Rng) -> Result<(), String> {
        let [old, new] = &[0, 1].map(|later| root_key(self.key_rotations + later));
        self.nodes_mut().into_iter().for_each(|node| node.set_root_keys(&[new, old]));
        self.restart_each(world, rng, old)?;
        self.check_key(world, new, true);
        self.key_rotations += 1;
        self.nodes_mut().into_iter().for_each(|node| node.set_root_keys(&[new]));
        self.restart_each(world, rng, new)?;
        self.check_key(world, old, false);
        Ok(())
    }

    /// Restarts the nodes in a random order. All must accept `key` after each restart.
    fn restart_each(&mut self, world: &World, rng: &mut Rng, key: &str) -> Result<(), String> {
        let mut order = [0, 1, 2];
        order.sort_by_cached_key(|_| rng.number());
        for index in order {
            world.count("drains", 1);
            self.nodes_mut()[index].stop(world, Signal::TERM)?;
            self.poll("a restarted node does not serve", |cluster| {
                let address = cluster.nodes_mut()[index].ensure_running(world)?;
                Ok(cluster.probe.is_in_service(address))
            })?;
            self.check_key(world, key, true);
        }
        Ok(())
    }

    fn check_key(&self, world: &World, key: &str, is_valid: bool) {
        for node in self.nodes() {
            let results = node.address().map(|address| self.probe.accepts(address, key));
            if results.unwrap_or_default().contains(&!is_valid) {
                let verb = if is_valid { "refuses the current" } else { "accepts the former" };
                world.breach(format!("{} {verb} root key", node.name));
            }
        }
    }
}

fn root_key(rotations: u32) -> String {
    format!("{KEY_MARK}{rotations:016}")
}
