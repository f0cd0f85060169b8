//! Three nodes on one object store. Workers use all nodes before, during and after a [`Fault`].
//!
//! Only the owner runs during an audit. An audit needs a response to each request, and on a slow
//! machine a standby can take over at any time.

mod fault;
mod node;
mod peers;
mod prefix;
mod probe;
mod relay;
mod soak;
mod split;
mod store_relay;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use rustix::process::Signal;

pub use self::fault::Fault;
use self::node::{ENDPOINT_VARIABLES, Node};
use self::peers::Peers;
pub use self::prefix::Prefix;
use self::probe::{LateRequests, Probe};
pub use self::split::Splits;
use self::store_relay::{Endpoint, Mode};
use crate::addresses::Addresses;
use crate::process::Launch;
use crate::rng::Rng;
use crate::run::{Deployment, Settings};
use crate::world::World;

/// Longer waits are reported as a hang. The planned duration of a fault is added.
const TIMEOUT: Duration = Duration::from_mins(2);

/// See [`Addresses::backoff`].
const BACKOFF: Duration = Duration::from_millis(100);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Minimum number of acknowledged appends before a fault, and again after it.
const APPENDS_MIN: u64 = 100;

/// Flags for frequent commits, evictions and deletions.
const FLAGS: [&str; 4] = [
    "--store-window=5ms",
    "--store-cache-size=256KiB",
    "--store-delete-after=1s",
    "--shutdown-delay=0s",
];

/// The settings that only a run with three nodes has.
#[derive(Debug, Clone)]
pub struct Options {
    /// The store, with a prefix of its own.
    pub url: String,
    /// The nodes' `--takeover-after`.
    pub takeover_after: Duration,
    /// Adds [`Fault::SOAK`]. The nodes then have a root key, and relays between them.
    pub is_soak: bool,
    /// In a soak, two nodes begin with this binary. Each rolling restart upgrades one.
    pub old_binary: Option<PathBuf>,
}

impl Options {
    fn flags(&self) -> impl Iterator<Item = String> + use<> {
        let (url, after) = (&self.url, self.takeover_after.as_millis());
        let own = [format!("--durable-in={url}"), format!("--takeover-after={after}ms")];
        FLAGS.map(String::from).into_iter().chain(own)
    }
}

/// Three nodes.
#[derive(Debug)]
pub struct Cluster {
    settings: Settings,
    takeover_after: Duration,
    faults: Vec<Fault>,
    addresses: Addresses,
    /// The node that was last seen as the owner.
    owner: Node,
    /// After a failover, the first one is the former owner.
    standbys: [Node; 2],
    peers: Peers,
    /// The number of completed rotations of the root key.
    key_rotations: u32,
    probe: Probe,
    outages: BTreeMap<Fault, Vec<Duration>>,
}

impl Cluster {
    /// Prepares three nodes, with folders in the data directory of `launch`.
    pub fn new(settings: Settings, mut launch: Launch, options: Options) -> io::Result<Self> {
        launch.flags.extend(options.flags());
        let Options { url, takeover_after, is_soak, old_binary } = options;
        let endpoint = http_endpoint().filter(|_| url.starts_with("s3://"));
        let mut faults = Fault::BASIC.to_vec();
        faults.extend(Fault::SOAK.iter().filter(|_| is_soak));
        faults.retain(|fault| endpoint.is_some() || !fault.needs_relay());

        let round = Duration::from_millis(*settings.round_ms.end());
        let timeout = takeover_after.saturating_mul(2).saturating_add(round + TIMEOUT);
        let (addresses, peers) =
            (Addresses::new(timeout, BACKOFF, settings.think_time), Peers::default());
        let node = |name| {
            Node::new(name, launch.clone(), addresses.clone(), endpoint.clone(), peers.clone())
        };
        let (owner, standbys) = (node("node-a")?, [node("node-b")?, node("node-c")?]);
        let (probe, outages) = (Probe::new(timeout), BTreeMap::new());
        let mut cluster = Self {
            settings,
            takeover_after,
            faults,
            addresses,
            owner,
            standbys,
            peers,
            key_rotations: 0,
            probe,
            outages,
        };
        if is_soak {
            cluster.prepare_soak(old_binary)?;
        }
        Ok(cluster)
    }

    /// Whether connections to the store can be cut.
    pub fn has_relays(&self) -> bool {
        self.faults.iter().any(|fault| fault.needs_relay())
    }

    /// The times from each fault of this kind until a node acknowledged a write again. They count
    /// from the end of a fault that lasts for a planned time.
    pub fn outages(&self, fault: Fault) -> &[Duration] {
        self.outages.get(&fault).map_or(&[], Vec::as_slice)
    }

    fn nodes(&self) -> [&Node; 3] {
        [&self.owner, &self.standbys[0], &self.standbys[1]]
    }

    fn nodes_mut(&mut self) -> [&mut Node; 3] {
        let [first, second] = &mut self.standbys;
        [&mut self.owner, first, second]
    }

    fn fault(&self, world: &World) -> Fault {
        Fault::draw(&self.faults, self.settings.seed, world.round())
    }

    fn round(&mut self, world: &World) -> Result<(), String> {
        let rng = &mut Rng::of(self.settings.seed, &[3, world.round().into()]);
        let (fault, work) = (self.fault(world), self.settings.draw_duration(rng));
        self.await_appends(world, work)?;
        self.find_owner(world)?;

        let is_replaced_alive = matches!(fault, Fault::Pause | Fault::LongCut);
        let old_owner = self.owner.address().filter(|_| is_replaced_alive);
        let late = old_owner.map(|address| self.probe.prepare_late(address));

        self.run_planned_fault(world, fault, rng)?;
        let began = Instant::now();
        self.inject(world, fault, rng)?;
        self.outages.entry(fault).or_default().push(began.elapsed());

        match fault {
            Fault::Restart => self.signal_standbys(Signal::CONT),
            Fault::Pause | Fault::LongCut => self.resume_old_owner(world, late, work / 2)?,
            Fault::Terminate => self.standbys[0].await_exit(world)?,
            Fault::Isolation => self.end_cuts(),
            _ => {}
        }
        self.await_appends(world, Duration::ZERO)
    }

    /// Causes a fault, and waits until a node acknowledges a write.
    fn inject(&mut self, world: &World, fault: Fault, rng: &mut Rng) -> Result<(), String> {
        match fault {
            Fault::Restart => {
                // Otherwise any node could win.
                self.signal_standbys(Signal::STOP);
                self.kill_owner(world)?;
                self.await_owner(world)
            }
            Fault::Kill => {
                self.kill_owner(world)?;
                self.await_takeover(world)
            }
            Fault::KillAll => {
                self.kill_all(world)?;
                // In this order, any node can win.
                self.prepare_work(world)?;
                self.find_owner(world)
            }
            Fault::DiskLoss => {
                self.kill_all(world)?;
                self.owner.delete_data()?;
                self.standbys.iter().try_for_each(Node::delete_data)?;
                self.await_owner(world)
            }
            Fault::Pause => {
                world.count("pauses", 1);
                self.owner.signal(Signal::STOP);
                self.await_takeover(world)
            }
            Fault::ShortCut => {
                self.owner.set_relay(Mode::Close);
                thread::sleep(self.takeover_after / 4);
                self.owner.set_relay(Mode::Forward);
                self.find_owner(world)
            }
            Fault::LongCut => {
                self.owner.set_relay(if rng.one_in(3) { Mode::Close } else { Mode::Delay });
                self.await_takeover(world)
            }
            Fault::Terminate => {
                world.count("drains", 1);
                self.owner.signal(Signal::TERM);
                self.await_takeover(world)
            }
            Fault::Isolation => self.isolate_owner(world, rng),
            Fault::Partition
            | Fault::Idle
            | Fault::RollingRestart
            | Fault::KeyRotation
            | Fault::SlowStore
            | Fault::LostCommits => self.find_owner(world),
        }
    }

    fn kill_owner(&mut self, world: &World) -> Result<(), String> {
        world.count("kills", 1);
        self.owner.stop(world, Signal::KILL)
    }

    /// The owner dies first. It could otherwise execute a forwarded request after its client has
    /// sent the next one, which the checkers would report as reordering.
    fn kill_all(&mut self, world: &World) -> Result<(), String> {
        self.kill_owner(world)?;
        self.standbys.iter_mut().try_for_each(|node| node.stop(world, Signal::KILL))
    }

    fn signal_standbys(&mut self, signal: Signal) {
        self.standbys.iter_mut().for_each(|node| node.signal(signal));
    }

    /// Ends the pause or the cut of a replaced owner after `delay`. It must refuse the late
    /// requests, and then serve as a standby in the same process and at the same address.
    fn resume_old_owner(
        &mut self,
        world: &World,
        late: Option<LateRequests>,
        delay: Duration,
    ) -> Result<(), String> {
        let Some(mut requests) = late else { return Ok(()) };
        requests.send();
        thread::sleep(delay);
        self.standbys[0].set_relay(Mode::Forward);
        self.standbys[0].signal(Signal::CONT);
        requests.check(world);
        self.poll("the replaced owner has not become a standby", |cluster| {
            let address = cluster.standbys[0].ensure_running(world)?;
            Ok(cluster.probe.is_in_service(address))
        })
    }

    /// Lets the workers run for at least `duration`, and until they have made progress.
    fn await_appends(&mut self, world: &World, duration: Duration) -> Result<(), String> {
        let acked = || world.counted("acked appends");
        let (began, before) = (Instant::now(), acked());
        self.poll("the workers make no progress", |cluster| {
            cluster.owner.ensure_running(world)?;
            for node in cluster.standbys.iter_mut().filter(|node| node.address().is_some()) {
                node.ensure_running(world)?;
            }
            let has_progress = acked() >= before + APPENDS_MIN || !world.breaches().is_empty();
            Ok(has_progress && began.elapsed() >= duration)
        })
    }

    /// Waits until either standby serves, and sends no request to the former owner.
    fn await_takeover(&mut self, world: &World) -> Result<(), String> {
        std::mem::swap(&mut self.owner, &mut self.standbys[0]);
        self.poll("no standby has taken over", |cluster| {
            let serves = cluster.owner_serves(world)?;
            if !serves {
                std::mem::swap(&mut cluster.owner, &mut cluster.standbys[1]);
            }
            Ok(serves)
        })
    }

    /// Waits until `owner` serves, and sends no request to the other nodes.
    fn await_owner(&mut self, world: &World) -> Result<(), String> {
        self.poll("the node has not taken over", |cluster| cluster.owner_serves(world))
    }

    /// Waits until any node serves.
    fn find_owner(&mut self, world: &World) -> Result<(), String> {
        self.poll("no node serves", |cluster| {
            let serves = cluster.owner_serves(world)?;
            if !serves {
                std::mem::swap(&mut cluster.owner, &mut cluster.standbys[0]);
                cluster.standbys.rotate_left(1);
            }
            Ok(serves)
        })
    }

    fn owner_serves(&mut self, world: &World) -> Result<bool, String> {
        let address = self.owner.ensure_running(world)?;
        self.probe.is_owner(world, address)
    }

    fn poll(
        &mut self,
        failure: &str,
        is_done: impl Fn(&mut Self) -> Result<bool, String>,
    ) -> Result<(), String> {
        let (began, timeout) = (Instant::now(), self.addresses.timeout);
        while !is_done(self)? {
            if began.elapsed() > timeout {
                return Err(format!("{failure} after {timeout:?}"));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Deployment for Cluster {
    /// On a slow machine, the owner may lose its lease during a long response.
    const AUDIT_RETRIES: u32 = 5;

    fn addresses(&self) -> Addresses {
        self.addresses.clone()
    }

    fn launches(&self) -> Vec<&Launch> {
        self.nodes().into_iter().map(|node| &node.launch).collect()
    }

    fn has_old_node(&self) -> bool {
        self.nodes().iter().any(|node| node.old_binary.is_some())
    }

    fn prepare_audit(&mut self, world: &World) -> Result<(), String> {
        self.standbys.iter_mut().try_for_each(|node| node.stop(world, Signal::TERM))?;
        // The write of the probe also waits for all earlier writes.
        self.await_owner(world)
    }

    fn prepare_work(&mut self, world: &World) -> Result<(), String> {
        self.standbys.iter_mut().try_for_each(|node| node.ensure_running(world).map(drop))
    }

    fn supervise(&mut self, world: &World) -> Result<Option<&'static str>, String> {
        let name = self.fault(world).name();
        let ended = self.round(world);
        self.peers.check_privacy(world);
        ended.map(|()| Some(name)).map_err(|what| format!("{name}: {what}"))
    }

    fn terminate(&mut self, world: &World) -> Result<(), String> {
        self.owner.stop(world, Signal::TERM)
    }

    fn abort(&mut self) {
        self.nodes_mut().into_iter().for_each(Node::reset);
        self.end_cuts();
    }
}

/// The endpoint of S3 in the environment, unless it needs TLS.
fn http_endpoint() -> Option<Endpoint> {
    let value = |name| env::var(name).ok().filter(|url| !url.is_empty());
    Endpoint::parse(&ENDPOINT_VARIABLES.into_iter().find_map(value)?)
}
