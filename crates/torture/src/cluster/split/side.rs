//! One cluster of a run with splits. It has two nodes.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use headwater_plain_http::{Connection, Request, Response};
use rustix::process::Signal;

use crate::addresses::Addresses;
use crate::client::Client;
use crate::cluster::node::Node;
use crate::cluster::peers::Peers;
use crate::cluster::{BACKOFF, Options, POLL_INTERVAL, TIMEOUT};
use crate::process::Launch;
use crate::run::check_log;
use crate::world::World;

/// After this time, a client of a paused node sends its request again.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Side {
    /// Its folder in the prefix of the run.
    pub(super) folder: String,
    pub(super) url: String,
    addresses: Addresses,
    nodes: [Node; 2],
    /// The address of each node alone. A restart changes it.
    each_node: [Addresses; 2],
}

impl Side {
    /// Starts the cluster with this number. It waits for a split of the one before it.
    pub(super) fn start(
        world: &World,
        number: u32,
        launch: &Launch,
        options: &Options,
        think_time: Duration,
    ) -> Result<Self, String> {
        let folder_of = |number: u32| format!("cluster-{number}");
        let url_of = |number| format!("{}/{}", options.url, folder_of(number));
        let (folder, url, mut launch) = (folder_of(number), url_of(number), launch.clone());
        launch.flags.extend(Options { url: url.clone(), ..options.clone() }.flags());
        launch.flags.extend(number.checked_sub(1).map(|it| format!("--split-from={}", url_of(it))));
        launch.flags.push("--forward-moved".into());
        launch.data_dir.push(&folder);
        launch.log = launch.data_dir.join("server.log");
        let addresses = Addresses::new(TIMEOUT, BACKOFF, think_time);
        let node = |name| {
            std::fs::create_dir_all(&launch.data_dir)?;
            Node::new(name, launch.clone(), addresses.clone(), None, Peers::default())
        };
        let node = |name| node(name).map_err(|error| format!("cannot prepare {folder}: {error}"));
        let mut nodes = [node("node-a")?, node("node-b")?];
        let each_node = [(); 2].map(|()| Addresses::new(PATIENCE, BACKOFF, think_time));
        for (node, alone) in nodes.iter_mut().zip(&each_node) {
            alone.add(node.ensure_running(world)?);
        }
        Ok(Self { folder, url, addresses, nodes, each_node })
    }

    /// The addresses for clients that repeat their requests at one node.
    pub(super) fn each_node(&self) -> &[Addresses] {
        &self.each_node
    }

    /// The first response other than 503.
    pub(super) fn call(&self, request: &Request) -> Result<Response, String> {
        self.repeat_until(request, |answer| answer.status != 503)
    }

    pub(super) fn repeat_until(
        &self,
        request: &Request,
        is_done: impl Fn(&Response) -> bool,
    ) -> Result<Response, String> {
        let (began, mut client) = (Instant::now(), Client::with_read_retries(&self.addresses, 0));
        loop {
            match client.call(request) {
                Ok(answer) if is_done(&answer) => return Ok(answer),
                last if began.elapsed() > TIMEOUT => {
                    let last = last.map_or_else(|_| "no response".to_owned(), |it| it.brief());
                    return Err(format!(
                        "{} at {}: {last} after {TIMEOUT:?}",
                        request.brief(),
                        self.url
                    ));
                }
                _ => thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Pauses the owner for this long, or else kills and restarts it. Without one, any node.
    pub(super) fn interrupt_owner(
        &mut self,
        world: &World,
        pause: Option<Duration>,
    ) -> Result<(), String> {
        let index = usize::from(self.nodes[1].address().is_some_and(is_owner));
        let node = &mut self.nodes[index];
        if let Some(pause) = pause {
            world.count("pauses", 1);
            node.signal(Signal::STOP);
            thread::sleep(pause);
            node.signal(Signal::CONT);
            return Ok(());
        }
        world.count("kills", 1);
        if let Some(address) = node.address() {
            self.each_node[index].remove(address);
        }
        node.stop(world, Signal::KILL)?;
        node.ensure_running(world).map(|address| self.each_node[index].add(address))
    }

    /// Waits until all earlier deletions are erased.
    pub(super) fn purge(&self) -> Result<(), String> {
        loop {
            let requested = self.call(&Request::new("POST", "/-/purge"))?.json();
            let is_erased = |answer: &Response| {
                answer.json()["erased_before_ms"].as_u64() > requested["requested_at_ms"].as_u64()
            };
            // A failover forgets the request.
            let is_forgotten = |answer: &Response| {
                let status = answer.json();
                status["phase"].is_null() && status["requested"] == false
            };
            let has_ended = |answer: &Response| is_erased(answer) || is_forgotten(answer);
            if is_erased(&self.repeat_until(&Request::new("GET", "/-/purge"), has_ended)?) {
                return Ok(());
            }
        }
    }

    pub(super) fn stop(mut self, world: &World) -> Result<(), String> {
        self.nodes.iter_mut().try_for_each(|node| {
            // This also finds an unexpected exit.
            node.ensure_running(world)?;
            node.stop(world, Signal::KILL).inspect(|()| check_log(world, &node.launch))
        })
    }
}

fn is_owner(node: SocketAddr) -> bool {
    let Ok(mut connection) = Connection::with_timeout(node, PATIENCE) else { return false };
    let sent = connection.send(&Request::new("GET", "/-/readyz"));
    sent.and_then(|()| connection.receive("GET")).is_ok_and(|answer| answer.status == 200)
}
