//! The addresses of the running servers, which clients use in turn.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Where clients connect, and how long they wait. Clones share the addresses.
#[derive(Debug, Clone)]
pub struct Addresses {
    listening: Arc<Mutex<VecDeque<SocketAddr>>>,
    /// Longer waits for a response are reported as a hang of the server.
    pub timeout: Duration,
    /// The pause of a client after a failure, which avoids a busy loop during an outage.
    pub backoff: Duration,
}

impl Addresses {
    /// No server listens yet.
    pub fn new(timeout: Duration, backoff: Duration) -> Self {
        Self { listening: Arc::default(), timeout, backoff }
    }

    /// Adds a server that has started.
    pub fn add(&self, address: SocketAddr) {
        self.lock().push_back(address);
    }

    /// Removes a server that has ended. Another program may get its port.
    pub fn remove(&self, address: SocketAddr) {
        self.lock().retain(|other| *other != address);
    }

    /// The address for the next connection.
    pub fn next(&self) -> Option<SocketAddr> {
        let mut listening = self.lock();
        listening.pop_front().inspect(|address| listening.push_back(*address))
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<SocketAddr>> {
        self.listening.lock().expect("no client panics while it has the lock")
    }
}
