//! The server under test: in this process, on loopback, with a clock that the test controls.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headwater_core::ids::WallTime;
use headwater_engine::clock::Clock;
use headwater_server::Server;
use headwater_server::config::Config;
use tempfile::TempDir;

use crate::model::{EPOCH_MS, PAGE_BYTES};

/// Long-poll timeout in real time. Every long-poll here ends by this timeout.
const LONG_POLL: Duration = Duration::from_millis(10);

/// Maximum duration of an SSE response in real time, if it never becomes up to date.
const SSE_MAX: Duration = Duration::from_secs(2);

/// The clock that the test controls.
#[derive(Debug, Clone)]
pub(crate) struct TestClock(pub(crate) Arc<AtomicU64>);

impl Clock for TestClock {
    fn wall(&self) -> WallTime {
        WallTime(self.0.load(Ordering::SeqCst))
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// A server. Dropping it stops it and deletes its directory.
pub struct Host {
    server: Option<Server>,
    clock: TestClock,
    config: Config,
    /// Number of names that [`Host::tag`] has returned.
    tags: u32,
    _directory: TempDir,
}

impl Host {
    /// Starts a server on an empty directory.
    pub fn start() -> Self {
        let prefix = format!("headwater-model-{}-", std::process::id());
        let directory = TempDir::with_prefix_in(prefix, directory()).expect("a directory");
        let config = Config { data_dir: directory.path().join("data"), ..config() };
        let clock = TestClock(Arc::new(AtomicU64::new(EPOCH_MS)));
        let server = serve(&config, &clock);
        Self { server: Some(server), clock, config, tags: 0, _directory: directory }
    }

    /// Stops the server and starts a new one on the same data.
    pub fn restart(&mut self) {
        self.stop();
        self.server = Some(serve(&self.config, &self.clock));
    }

    fn stop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().expect("the server can seal its log");
        }
    }

    /// Its address.
    pub fn address(&self) -> SocketAddr {
        self.server.as_ref().expect("it runs while it is not restarted").address()
    }

    /// The time of its clock, in milliseconds.
    pub fn now(&self) -> u64 {
        self.clock.wall().0
    }

    /// Advances its clock.
    pub fn pass(&self, ms: u64) {
        self.clock.0.fetch_add(ms, Ordering::SeqCst);
    }

    /// A unique prefix for names on this server.
    pub fn tag(&mut self) -> String {
        self.tags += 1;
        format!("r{}", self.tags)
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop();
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
        replay_bytes_max: 2 * 1024 * 1024,
        disk_reserve: Some(0),
        ..Config::default()
    }
}

fn serve(config: &Config, clock: &TestClock) -> Server {
    Server::start_at(config.clone(), Box::new(clock.clone())).expect("a server starts")
}

/// A directory in memory if available, since these tests do not test the disk.
fn directory() -> PathBuf {
    let memory = PathBuf::from("/dev/shm");
    if memory.is_dir() { memory } else { std::env::temp_dir() }
}
