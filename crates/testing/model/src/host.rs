//! The server under test: in this process, on loopback, with a clock that the test controls.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use headwater_engine::clock::{Clock as _, ManualClock};
use headwater_server::Server;
use headwater_server::config::Config;
use tempfile::TempDir;

use crate::model::{EPOCH_MS, PAGE_BYTES};

/// Long-poll timeout in real time. Every long-poll here ends by this timeout.
const LONG_POLL: Duration = Duration::from_millis(10);

/// Maximum duration of an SSE response in real time, if it never becomes up to date.
const SSE_MAX: Duration = Duration::from_secs(2);

/// If this variable has the URL of an object store, three nodes run below it.
const STORE_VARIABLE: &str = "MODEL_DURABLE_IN";

/// A server. Dropping it stops it and deletes its directory.
pub struct Host {
    /// One server, or three nodes of which the first one is the owner.
    servers: Vec<Server>,
    clock: ManualClock,
    config: Config,
    /// Number of names that [`Host::tag`] has returned.
    tags: u32,
    _directory: TempDir,
}

impl Host {
    /// Starts a server on an empty directory.
    pub fn start() -> Self {
        Self::start_with(|_| {})
    }

    /// Like [`Self::start`], with other settings.
    pub fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        let prefix = format!("headwater-model-{}-", std::process::id());
        let directory = TempDir::with_prefix_in(prefix, directory()).expect("a directory");
        let mut config = Config { data_dir: directory.path().join("data"), ..config() };
        change(&mut config);
        if let Ok(url) = std::env::var(STORE_VARIABLE) {
            let name = directory.path().file_name().unwrap_or_default().display();
            config.store.durable_in = Some(format!("{url}/{name}").parse().expect("a store's URL"));
            config.store.window = Some(Duration::from_millis(1));
        }
        let clock = ManualClock::at(EPOCH_MS);
        let mut host = Self { servers: Vec::new(), clock, config, tags: 0, _directory: directory };
        host.start_missing();
        host
    }

    /// Stops the server and starts a new one on the same data. Of three nodes, the owner stays:
    /// a failover would add real time to the clock of the test.
    pub fn restart(&mut self) {
        self.stop_from(usize::from(self.servers.len() > 1));
        self.start_missing();
    }

    fn start_missing(&mut self) {
        let nodes = if self.config.store.durable_in.is_some() { 3 } else { 1 };
        for no in self.servers.len()..nodes {
            let data_dir = self.config.data_dir.join(no.to_string());
            let (config, clock) = (Config { data_dir, ..self.config.clone() }, self.clock.clone());
            self.servers.push(Server::start_at(config, Box::new(clock)).expect("a server starts"));
        }
    }

    fn stop_from(&mut self, first: usize) {
        for server in self.servers.drain(first..).rev() {
            server.stop().expect("the server can seal its log");
        }
    }

    /// Its address.
    pub fn address(&self) -> SocketAddr {
        self.address_for(0)
    }

    /// The address for a case. Cases use different nodes.
    pub fn address_for(&self, case: u64) -> SocketAddr {
        let node = usize::try_from(case % self.servers.len() as u64).expect("an index");
        self.servers[node].address()
    }

    /// The time of its clock, in milliseconds.
    pub fn now(&self) -> u64 {
        self.clock.wall().0
    }

    /// Advances its clock.
    pub fn pass(&self, ms: u64) {
        self.clock.pass(ms);
    }

    /// A unique prefix for names on this server.
    pub fn tag(&mut self) -> String {
        self.tags += 1;
        format!("r{}", self.tags)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop_from(0);
    }
}

/// The settings of all servers under test.
pub(crate) fn config() -> Config {
    Config {
        listen: SocketAddr::from(([127, 0, 0, 1], 0)),
        long_poll_timeout: LONG_POLL,
        sse_max_duration: SSE_MAX,
        producer_wait: Duration::from_millis(1),
        drain_timeout: Duration::from_millis(5),
        header_timeout: Duration::from_mins(5),
        read_page_bytes: PAGE_BYTES,
        log_file_bytes: 4 * 1024 * 1024,
        replay_bytes_max: Some(2 * 1024 * 1024),
        disk_reserve: Some(0),
        ..Config::default()
    }
}

/// A directory in memory if available, since these tests do not test the disk.
fn directory() -> PathBuf {
    let memory = PathBuf::from("/dev/shm");
    if memory.is_dir() { memory } else { std::env::temp_dir() }
}
