//! Runs a server inside another program, on a thread of its own.

use std::io;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use headwater_engine::clock::{Clock, SystemClock};
use tokio::sync::oneshot;

use crate::config::Config;
use crate::run::{RunError, ShutdownSignal, join, run_until};

/// A running server. Dropping it starts a drain, without waiting for its end.
///
/// As with [`crate::run()`], a failed write or sync of the log ends the process.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<(), RunError>>,
}

impl Server {
    /// Starts a server and returns once it listens.
    pub fn start(config: Config) -> Result<Self, RunError> {
        Self::start_at(config, Box::new(SystemClock::new()))
    }

    /// Like [`Self::start`], with a clock for the times of the protocol: the expiry of streams and
    /// the time of appends. Timeouts of connections and live reads use real time.
    pub fn start_at(config: Config, clock: Box<dyn Clock>) -> Result<Self, RunError> {
        let (stop, asked) = oneshot::channel();
        let (address_sender, listening) = mpsc::sync_channel(1);
        let thread = thread::Builder::new()
            .name("server".to_owned())
            .spawn(move || {
                let ready = move |address| {
                    let _caller_panicked = address_sender.send(address).is_err();
                };
                run_until(config, Vec::new(), clock, ready, || {
                    Ok(ShutdownSignal::Asked(Some(asked)))
                })
            })
            .map_err(RunError::System)?;
        match listening.recv() {
            Ok(address) => Ok(Self { address, stop, thread }),
            Err(_not_listening) => Err(match join(thread) {
                Err(error) => error,
                Ok(()) => RunError::System(io::Error::other("the server ended while it started")),
            }),
        }
    }

    /// The address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Drains the server, seals its log, and returns when both are done.
    pub fn stop(self) -> Result<(), RunError> {
        drop(self.stop);
        join(self.thread)
    }
}
