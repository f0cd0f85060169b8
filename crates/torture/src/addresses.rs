//! The addresses of the running servers, which clients use in turn.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use headwater_plain_http::{Connection, Lost};

/// Where clients connect, and how long they wait. Clones share the addresses.
#[derive(Debug, Clone)]
pub struct Addresses {
    servers: Arc<Mutex<Servers>>,
    /// Longer waits for a response are reported as a hang of the server.
    pub timeout: Duration,
    /// The pause of a client after a failure, which avoids a busy loop during an outage.
    pub backoff: Duration,
    /// The pause of a worker before each request, which lowers the load.
    pub think_time: Duration,
}

#[derive(Debug, Default)]
struct Servers {
    listening: VecDeque<SocketAddr>,
    unreachable: Vec<SocketAddr>,
}

impl Addresses {
    /// No server listens yet.
    pub fn new(timeout: Duration, backoff: Duration, think_time: Duration) -> Self {
        Self { servers: Arc::default(), timeout, backoff, think_time }
    }

    /// Connects to the next of the running servers.
    pub fn connect(&self) -> Result<Connection, Lost> {
        Connection::with_timeout(self.next().ok_or(Lost::NotSent)?, self.timeout)
    }

    /// Adds a server that has started.
    pub fn add(&self, address: SocketAddr) {
        self.lock().listening.push_back(address);
    }

    /// Removes a server that has ended. Another program may get its port.
    pub fn remove(&self, address: SocketAddr) {
        self.lock().listening.retain(|other| *other != address);
    }

    /// Lets clients send no further request to these servers, until the next call.
    pub fn set_unreachable(&self, addresses: impl IntoIterator<Item = SocketAddr>) {
        self.lock().unreachable = addresses.into_iter().collect();
    }

    /// Whether clients may send a request to this server.
    pub fn is_reachable(&self, address: SocketAddr) -> bool {
        !self.lock().unreachable.contains(&address)
    }

    /// The address for the next connection.
    pub fn next(&self) -> Option<SocketAddr> {
        let Servers { listening, unreachable } = &mut *self.lock();
        let skipped = listening.iter().position(|address| !unreachable.contains(address))?;
        listening.rotate_left(skipped + 1);
        listening.back().copied()
    }

    fn lock(&self) -> MutexGuard<'_, Servers> {
        self.servers.lock().expect("no client panics while it has the lock")
    }
}
