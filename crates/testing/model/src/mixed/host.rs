//! The server of one mixed case. It does background work only when the case asks for it.

use std::net::SocketAddr;
use std::sync::Arc;

use headwater_core::access::Scopes;
use headwater_core::split::SplitStep;
use headwater_datadir::Capture;
use headwater_engine::clock::ManualClock;
use headwater_engine::{Dependencies, Engine, MemoryQuota, Quotas, SubscriptionLimits};
use headwater_server::SteppedServer;
use headwater_server::auth::{RootKey, Rules};
use headwater_server::config::Config;
use headwater_storage::{Disk, MemDisk, Options};

use crate::host::config;
use crate::model::{Access, EPOCH_MS, Settings};

/// The credential of each request that is not an editor's.
pub(super) const ROOT_KEY: &str = "the-root-key-of-the-servers-of-mixed-cases";

/// Background work that takes more steps at one instant is an endless loop.
const STEPS_MAX: usize = 2_000;

/// How a server ends before the next one starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Clean,
    /// The log is not sealed.
    Crash,
}

/// What outlasts a restart.
struct Machine {
    disk: Arc<MemDisk>,
    clock: ManualClock,
    settings: Settings,
    /// Also the seed of the server's jitter.
    log_id: u128,
    replay_bytes_max: u64,
}

impl Machine {
    fn start(&mut self) -> (Arc<Engine>, Option<SteppedServer>) {
        self.log_id += 1;
        let Self { settings, log_id, replay_bytes_max, .. } = *self;
        let (disk, clock) = (Arc::clone(&self.disk), Box::new(self.clock.clone()));
        let options = Options {
            log_file_bytes: 256 << 10,
            disk_reserve: Some(0),
            replay_bytes_max,
            ..Options::default()
        };
        let engine =
            Engine::open(Dependencies { disk, clock, log_id, directory_id: u128::MAX }, options);
        let engine = engine.expect("the engine recovers");
        engine.rules.set_snapshot_grace(settings.snapshot_grace_ms);
        engine.usage.set_quotas(Quotas {
            bucket_streams_max: settings.bucket_streams,
            bucket_bytes_max: settings.bucket_bytes,
            producers_max: settings.producers,
            ..Quotas::default()
        });
        let subscriptions_max = settings.subscriptions;
        engine
            .subscriptions
            .start(SubscriptionLimits { subscriptions_max, ..SubscriptionLimits::default() });
        let editors = Scopes::parse("*:append").expect("a valid scope");
        let rules = Rules { root: RootKey::new(ROOT_KEY), anonymous: editors, ..Rules::default() };
        let mut config =
            Config { auth: (settings.access != Access::Open).then_some(rules), ..config() };
        config.webhooks.loopback = Some(true);
        let server = SteppedServer::start(&config, &engine).expect("a server starts");
        (engine, Some(server))
    }
}

/// A server on a disk in memory. Dropping it stops it.
pub(super) struct SteppedHost {
    machine: Machine,
    engine: Arc<Engine>,
    server: Option<SteppedServer>,
}

impl SteppedHost {
    /// A checkpoint is written after each `replay_bytes_max` of the log.
    pub(super) fn start(settings: Settings, seed: u64, replay_bytes_max: u64) -> Self {
        let (disk, clock) = (Arc::new(MemDisk::new()), ManualClock::at(EPOCH_MS));
        let mut machine = Machine { disk, clock, settings, log_id: seed.into(), replay_bytes_max };
        let (engine, server) = machine.start();
        Self { machine, engine, server }
    }

    pub(super) fn restart(&mut self, stop: Stop) {
        self.server.take().expect("it runs").stop().expect("the server stops");
        if stop == Stop::Clean {
            self.engine.seal().expect("the server can seal its log");
        }
        (self.engine, self.server) = self.machine.start();
    }

    /// Makes a backup of the running server.
    pub(super) fn backup(&self) -> MemDisk {
        let out = MemDisk::new();
        let target: Arc<dyn Disk> = Arc::new(out.clone());
        let blobs = self.engine.blobs().list().expect("the disk does not fail");
        // No request runs meanwhile, so no snapshot changes.
        let copied = Capture::new(&*self.machine.disk, |_| None, usize::MAX)
            .and_then(|it| it.copy_to(&target, |_| Ok(blobs.into_iter().collect())));
        copied.and_then(|(backup, _)| backup.publish(&out)).expect("the backup succeeds");
        out
    }

    /// Replaces the server by one on a restore of `backup`.
    pub(super) fn restore(&mut self, backup: &MemDisk) {
        let (disk, directory_id) = (MemDisk::new(), self.machine.log_id << 64);
        headwater_datadir::restore(backup, &disk, directory_id).expect("the restore succeeds");
        self.machine.disk = Arc::new(disk);
        self.restart(Stop::Crash);
        // As the command `restore` does, before the server that clients use starts.
        self.engine.mark_restored().expect("the disk does not fail");
        self.restart(Stop::Clean);
    }

    fn server(&self) -> &SteppedServer {
        self.server.as_ref().expect("it runs while it is not restarted")
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.server().address()
    }

    pub(super) fn pass(&self, ms: u64) {
        self.machine.clock.pass(ms);
    }

    /// Sets the quota of a container that only warns, such that the streams take `percent` of it.
    pub(super) fn fill_memory_to(&self, percent: u64) {
        let bytes = self.engine.usage.memory_bytes() * 100 / percent;
        self.engine.usage.set_memory_quota(Some(MemoryQuota {
            limit: 1 << 30,
            create_max: bytes,
            enlarge_max: bytes,
            covers_all_state: false,
            is_enforced: false,
        }));
    }

    /// The number of groups in the log.
    pub(super) fn writes(&self) -> u64 {
        self.engine.enqueued_lsn().0
    }

    /// Takes the steps of a split, without a store.
    pub(super) fn split(&self, steps: impl IntoIterator<Item = SplitStep>) {
        for step in steps {
            drop(self.engine.step_split(step, None).expect("the disk does not fail"));
        }
    }

    /// Whether it has no bucket, no stream and no open split.
    pub(super) fn is_empty(&self) -> bool {
        let (engine, contents) = (&self.engine, self.engine.contents());
        (contents.buckets, contents.snapshots) == (0, 0)
            && engine.names().is_empty()
            && engine.open_split().is_none()
    }

    /// Applies the rules that are due, and does all other maintenance.
    pub(super) fn maintain(&self) -> Result<(), String> {
        self.until_idle(|| self.engine.maintain().expect("the disk does not fail"))
    }

    /// Appends the wake events that are due, then sends the webhooks.
    pub(super) fn deliver(&self) -> Result<(), String> {
        self.until_idle(|| {
            let before = self.writes();
            let is_busy = (0..STEPS_MAX).all(|_| self.engine.subscriptions.drive());
            is_busy || self.writes() > before || self.server().send_webhook()
        })
    }

    fn until_idle(&self, step: impl Fn() -> bool) -> Result<(), String> {
        let is_endless = (0..STEPS_MAX).all(|_| {
            while self.engine.commit().expect("the disk does not fail") {}
            self.engine.distribute_changes();
            step()
        });
        if is_endless { Err("the background work does not end".to_owned()) } else { Ok(()) }
    }
}
