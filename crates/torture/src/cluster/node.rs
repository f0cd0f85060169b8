//! One node: its process, and its connections to the store and to the other nodes.

use std::io;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::ExitStatus;

use rustix::process::Signal;

use super::peers::{Peer, Peers};
use super::store_relay::{Endpoint, Mode, StoreRelay};
use crate::addresses::Addresses;
use crate::process::{Launch, Server, Start};
use crate::world::World;

/// The variables for the endpoint of S3. The first one overrides the second.
pub(super) const ENDPOINT_VARIABLES: [&str; 2] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];

const ROOT_KEY_VARIABLE: &str = "HEADWATER_ROOT_KEY";

/// The exit code of a fenced node that was told to stop. A failed log has the same exit code.
const EXIT_FENCED: i32 = 6;

/// What a node logs when it is fenced, when it restarts, and when it serves.
const FENCED: &str = "this node is fenced";
const RESTARTING: &str = "restarting as a standby";
const LISTENING: &str = "listening";

#[derive(Debug)]
pub(super) struct Node {
    pub(super) name: &'static str,
    pub(super) launch: Launch,
    /// Replaces the binary of `launch` in the next starts.
    pub(super) old_binary: Option<PathBuf>,
    peers: Peers,
    addresses: Addresses,
    relay: Option<StoreRelay>,
    server: Option<Server>,
    /// The last signal that `server` got.
    signal: Option<Signal>,
    /// The length of its log before the last start.
    log_start: usize,
}

impl Node {
    /// A node that is not running. With `store`, it connects through a relay.
    pub(super) fn new(
        name: &'static str,
        mut launch: Launch,
        addresses: Addresses,
        store: Option<Endpoint>,
        peers: Peers,
    ) -> io::Result<Self> {
        let relay = store.map(StoreRelay::start).transpose()?;
        launch.data_dir.push(name);
        launch.log.set_file_name(format!("{name}.log"));
        launch.env.extend(relay.iter().map(|relay| (ENDPOINT_VARIABLES[0], relay.url())));
        // A proxy on another machine cannot reach the relay.
        launch.env.extend(relay.iter().map(|_| ("no_proxy", "127.0.0.1".to_owned())));
        std::fs::write(&launch.log, "")?;
        let (old_binary, server, signal) = (None, None, None);
        Ok(Self { name, launch, old_binary, peers, addresses, relay, server, signal, log_start: 0 })
    }

    /// Lets the other nodes reach it only through a relay.
    pub(super) fn advertise_relay(&mut self) -> io::Result<()> {
        self.launch.flags.push(format!("--advertise-url=http://{}", self.peers.relay(self.name)?));
        Ok(())
    }

    /// Sets the root keys of its next starts.
    pub(super) fn set_root_keys(&mut self, keys: &[&str]) {
        self.launch.env.retain(|(name, _)| *name != ROOT_KEY_VARIABLE);
        self.launch.env.push((ROOT_KEY_VARIABLE, keys.join("\n")));
    }

    /// Its address, from its start until its exit is noticed.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.server.as_ref().map(|server| server.address)
    }

    /// Starts it, unless it is running. Returns its address.
    pub(super) fn ensure_running(&mut self, world: &World) -> Result<SocketAddr, String> {
        if let Some(status) = self.server.as_mut().and_then(Server::ended) {
            self.exited(world, status)?;
        }
        if let Some(address) = self.address() {
            return Ok(address);
        }
        self.log_start = self.log()?.len();
        let binary = self.old_binary.as_ref().unwrap_or(&self.launch.binary).clone();
        let launch = Launch { binary, ..self.launch.clone() };
        match launch.start(&self.addresses).map_err(|what| self.named(&what))? {
            Start::Listening(server) => {
                self.peers.add(Peer {
                    name: self.name,
                    pid: server.pid(),
                    address: server.address,
                });
                Ok(self.server.insert(server).address)
            }
            Start::Exited(status) => Err(self.exited_unexpectedly(status)),
        }
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        if let Some(server) = &self.server {
            server.signal(signal);
            self.signal = Some(signal);
        }
    }

    /// Sends a signal, and waits for the exit.
    pub(super) fn stop(&mut self, world: &World, signal: Signal) -> Result<(), String> {
        self.signal(signal);
        self.await_exit(world)
    }

    pub(super) fn await_exit(&mut self, world: &World) -> Result<(), String> {
        let Some(mut server) = self.server.take() else { return Ok(()) };
        let status = server.wait(self.addresses.timeout).map_err(|what| self.named(&what))?;
        self.exited(world, status)
    }

    pub(super) fn set_relay(&self, mode: Mode) {
        if let Some(relay) = &self.relay {
            relay.set(mode);
        }
    }

    /// See [`StoreRelay::lost_commits`].
    pub(super) fn lost_commits(&self) -> u64 {
        self.relay.as_ref().map_or(0, StoreRelay::lost_commits)
    }

    pub(super) fn delete_data(&self) -> Result<(), String> {
        std::fs::remove_dir_all(&self.launch.data_dir)
            .map_err(|error| self.named(&format!("cannot delete the data directory: {error}")))
    }

    /// Ends the process and any fault.
    pub(super) fn reset(&mut self) {
        (self.server, self.signal) = (None, None);
        self.peers.remove(self.name);
        self.set_relay(Mode::Forward);
    }

    /// Checks an exit. Only a signal may cause it: a fenced node restarts in its process. Any owner
    /// may be fenced, since its heartbeat can be late on a slow machine.
    fn exited(&mut self, world: &World, status: ExitStatus) -> Result<(), String> {
        self.server = None;
        self.peers.remove(self.name);
        let log = self.log()?;
        let log = log.get(self.log_start..).unwrap_or_default();
        world.count("fenced", log.matches(FENCED).count() as u64);
        let last_run = log.rsplit(LISTENING).next().unwrap_or_default();
        let was_replaced = last_run.contains(FENCED) || last_run.contains(RESTARTING);
        let is_killed_by = |signal: Signal| status.signal() == Some(signal.as_raw());
        match self.signal.take() {
            Some(Signal::KILL) if is_killed_by(Signal::KILL) => Ok(()),
            Some(Signal::TERM) if status.success() => Ok(()),
            // Right after a restart, the process has no signal handlers yet.
            Some(Signal::TERM)
                if was_replaced
                    && (status.code() == Some(EXIT_FENCED) || is_killed_by(Signal::TERM)) =>
            {
                Ok(())
            }
            _ => Err(self.exited_unexpectedly(status)),
        }
    }

    fn exited_unexpectedly(&self, status: ExitStatus) -> String {
        self.named(&format!("the server exited unexpectedly: {status}"))
    }

    fn log(&self) -> Result<String, String> {
        std::fs::read_to_string(&self.launch.log)
            .map_err(|error| self.named(&format!("cannot read its log: {error}")))
    }

    fn named(&self, what: &str) -> String {
        format!("{}: {what}", self.name)
    }
}
