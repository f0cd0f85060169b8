//! The state of one simulation, and its clock.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use headwater_core::ids::WallTime;
use headwater_replication::Settings;
use headwater_replication::failover::Preparedness::{Cold, Prepared};
use headwater_replication::failover::{FullDisk, GiveUps};
use headwater_replication::layout::{Load, Member};
use headwater_testkit::Rng;

use super::oracle::Oracle;
use super::state::{Clients, Disk, Ms, NEVER, Node, Owner, Process, Role, Route, Slowness};
use super::state::{Store, time};
use super::{Bug, Config};
use crate::oracle::{Check, Violation};
use crate::world::Report;

/// How often clients and the load balancer send requests.
const REQUEST_INTERVAL: Ms = 300;

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) now: Ms,
    pub(super) nodes: Vec<Node>,
    /// By the node that connects, and then by its peer.
    pub(super) routes: Vec<Vec<Route>>,
    pub(super) clients: Clients,
    pub(super) store: Store,
    /// The longest time of a request to the store.
    pub(super) store_delay: Ms,
    pub(super) slowness: Option<Slowness>,
    pub(super) oracle: Oracle,
    requests_at: Ms,
    /// A slow owner commits nothing before this time.
    commits_at: Ms,
    config: Config,
    trace: DefaultHasher,
    lines: Vec<String>,
    coverage: BTreeMap<&'static str, u64>,
}

impl World {
    pub(super) fn new(seed: u64, config: Config) -> Self {
        let mut rng = Rng::new(seed);
        let (count, kind) = (*rng.pick(&[2, 3, 5]), rng.below(6));
        let node = |no| {
            let seconds = if kind == 0 { *rng.pick(&[2, 8, 20]) } else { 8 };
            Node {
                proxies: [1, 5].contains(&kind) && rng.one_in(3),
                settings: Settings {
                    takeover_after: Duration::from_secs(seconds),
                    ..Settings::default()
                },
                has_clients: true,
                disk: Disk::HasRoom,
                preparedness: if no == 2 && seed.is_multiple_of(2) { Cold } else { Prepared },
                claimed: None,
                paused_until: 0,
                process: None,
                member: None,
                wakes_at: NEVER,
            }
        };
        Self {
            nodes: (0..count).map(node).collect(),
            routes: vec![vec![Route::Open; count]; count],
            oracle: Oracle::new(count),
            rng,
            now: 0,
            clients: Clients::Idle,
            store: Store::default(),
            store_delay: 0,
            slowness: None,
            requests_at: 0,
            commits_at: 0,
            config,
            trace: DefaultHasher::new(),
            lines: Vec::new(),
            coverage: BTreeMap::new(),
        }
    }

    pub(super) fn into_report(self, violation: Option<Violation>) -> Report {
        let Self { trace, lines, coverage, .. } = self;
        Report { trace: trace.finish(), lines, coverage, happened: false, violation }
    }

    pub(super) fn has_bug(&self, bug: Bug) -> bool {
        self.config.bug == Some(bug)
    }

    pub(super) fn log(&mut self, line: fmt::Arguments<'_>) {
        (self.now, self.store.epoch).hash(&mut self.trace);
        if self.config.lines {
            self.lines.push(format!("{:9} ms, epoch {}: {line}", self.now, self.store.epoch));
        }
    }

    /// Counts one of [`super::EVENTS`].
    pub(super) fn event(&mut self, node: usize, event: &'static str) {
        self.log(format_args!("node {node}: {event}"));
        *self.coverage.entry(event).or_default() += 1;
    }

    /// The time of one request to the store.
    pub(super) fn request_time(&mut self) -> Ms {
        1 + self.rng.below(self.store_delay + 1)
    }

    /// The time of one PUT of the owner.
    pub(super) fn put_time(&mut self) -> Ms {
        match self.slowness {
            Some(slow) => slow.shortest + self.rng.below(slow.longest - slow.shortest + 1),
            None => self.request_time(),
        }
    }

    pub(super) fn run_for(&mut self, duration: Ms) -> Check {
        self.run_until(duration, |_| false).map(drop)
    }

    /// Returns whether `is_done` within `limit`.
    pub(super) fn run_until(&mut self, limit: Ms, is_done: impl Fn(&Self) -> bool) -> Check<bool> {
        let end = self.now + limit;
        while !is_done(self) {
            let (mut due, mut next) = (self.requests_at, None);
            for (no, node) in self.nodes.iter().enumerate() {
                if node.wakes_at < due && node.paused_until < due {
                    (due, next) = (node.wakes_at.max(node.paused_until), Some(no));
                }
            }
            self.now = due.clamp(self.now, end);
            match next {
                _ if due > end => return Ok(false),
                Some(no) => self.step(no)?,
                None => self.send_requests()?,
            }
        }
        Ok(true)
    }

    /// Starts a process as a standby, in place of the one that runs.
    pub(super) fn start(&mut self, no: usize, give_ups: GiveUps) {
        self.start_after_losses(no, give_ups, 0);
    }

    /// Replaces a process that has lost or given up the store.
    fn restart(&mut self, no: usize, ended: &Process, give_ups: GiveUps) {
        let remembers = time(self.now - ended.started_at) < FullDisk::LOSSES_LAST;
        let losses = if remembers { ended.losses + 1 } else { 1 };
        let losses = if self.has_bug(Bug::LossesForgotten) { 0 } else { losses };
        self.start_after_losses(no, give_ups, losses);
    }

    fn start_after_losses(&mut self, no: usize, give_ups: GiveUps, losses: u32) {
        self.log(format_args!("node {no} starts"));
        let node = &mut self.nodes[no];
        node.process = Some(Process::standby(&node.settings, self.now, give_ups, losses));
        self.wake_all();
    }

    /// Lets the standbys notice at once that a connection was closed.
    pub(super) fn wake_all(&mut self) {
        for node in &mut self.nodes {
            node.wakes_at = self.now;
            if let Some(Process { role: Role::Standby(standby), .. }) = &mut node.process
                && standby.uplink.is_some()
            {
                standby.sends_at = self.now;
            }
        }
    }

    pub(super) fn is_running(&self, no: usize) -> bool {
        self.nodes[no].process.is_some() && self.nodes[no].paused_until <= self.now
    }

    /// Whether the owner of the newest epoch answers requests.
    pub(super) fn is_served(&self) -> bool {
        let (Store { epoch, owner: no, .. }, now) = (self.store, self.now);
        let Some(Process { role: Role::Owner(owner), .. }) = &self.nodes[no].process else {
            return false;
        };
        self.is_running(no)
            && owner.epoch == epoch
            && owner.serves_at <= now
            && owner.ending.is_none()
    }

    /// That owner, if it does.
    pub(super) fn serving(&mut self) -> Option<&mut Owner> {
        let is_served = self.is_served();
        match &mut self.nodes[self.store.owner].process {
            Some(Process { role: Role::Owner(owner), .. }) if is_served => Some(owner),
            _ => None,
        }
    }

    /// Whether a standby gets requests to the owner of the newest epoch.
    pub(super) fn is_connected(&self, no: usize) -> bool {
        let (node, Store { epoch, owner, .. }) = (&self.nodes[no], self.store);
        let proxies = node.proxies && node.as_standby().is_some_and(|it| it.known.epoch == epoch);
        (node.has_uplink(epoch) || proxies)
            && self.routes[no][owner] == Route::Open
            && self.is_running(no)
    }

    pub(super) fn is_ready(&self, no: usize) -> bool {
        self.nodes[no].process.as_ref().is_some_and(|it| it.contact.is_ready(time(self.now)))
    }

    /// Writes the member object of a node if it has changed, or is due.
    pub(super) fn report(&mut self, no: usize, epoch: u64, uplinks: u64) {
        let (member, wall) = (&mut self.nodes[no].member, WallTime(self.now));
        let is_current = |it: &Member| {
            (it.epoch, it.uplinks) == (epoch, uplinks) && it.age(wall) < Member::INTERVAL
        };
        if !member.as_ref().is_some_and(is_current) {
            let (url, token_hash, version, commit) = Default::default();
            let load = Load::default();
            *member = Some(Member { url, token_hash, version, commit, wall, epoch, uplinks, load });
        }
    }

    /// Runs the timers of a node that are due.
    fn step(&mut self, no: usize) -> Check {
        self.nodes[no].wakes_at = NEVER;
        let Some(mut process) = self.nodes[no].process.take() else { return Ok(()) };
        let next = match process.role {
            Role::Standby(_) => self.step_standby(no, &mut process)?,
            Role::Owner(_) => self.step_owner(no, &mut process)?,
        };
        match next {
            Next::WakeAt(at) => {
                (self.nodes[no].process, self.nodes[no].wakes_at) = (Some(process), at);
            }
            Next::Restart(give_ups) if !process.is_stopping() => {
                self.restart(no, &process, give_ups);
            }
            Next::Restart(_) | Next::Exit => {
                self.log(format_args!("node {no} exits"));
                self.nodes[no].member = None;
                self.wake_all();
            }
        }
        Ok(())
    }

    fn send_requests(&mut self) -> Check {
        self.requests_at = self.now + REQUEST_INTERVAL;
        let (clients, no) = (self.clients, self.store.owner);
        let is_direct = clients != Clients::Idle && self.nodes[no].has_clients;
        let is_passed_on = clients != Clients::Idle
            && (0..self.nodes.len()).any(|it| self.nodes[it].has_clients && self.is_connected(it));
        let health_checks = u64::from(self.has_bug(Bug::HealthCheckCountsAsClient));
        let writes = clients == Clients::Writers && self.nodes[no].disk == Disk::HasRoom;
        if self.nodes[no].disk != Disk::HasRoom {
            self.oracle.owner.full_at = Some(self.now);
        }
        if let Some(owner) = self.serving() {
            let sends = clients == Clients::Writers || !owner.has_readers;
            let reconnects = sends && is_direct && clients == Clients::Readers;
            owner.has_readers = is_direct && clients == Clients::Readers;
            owner.arrivals.from_clients += u64::from(is_direct && sends) + health_checks;
            if is_direct || is_passed_on {
                if writes && self.now >= self.commits_at {
                    self.commits_at = self.now + self.slowness.map_or(0, |slow| slow.longest);
                    self.store.log_end += 1;
                    self.oracle.written_at = self.now;
                }
                self.oracle.note_served(self.now);
            }
            if reconnects {
                self.event(no, "readers reconnect");
            }
        }
        self.check_wait()
    }
}

/// What becomes of a process after a step.
pub(super) enum Next {
    WakeAt(Ms),
    Restart(GiveUps),
    Exit,
}
