//! The network between the nodes. Each node advertises a relay, which cuts the connections of
//! chosen other nodes, and looks for clear text.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::thread;
use std::time::Duration;

use memchr::memmem::find;

use super::relay::{self, Action, Direction, Faults};
use crate::message::MESSAGE_MARK;
use crate::world::World;

/// The beginning of each root key.
pub(super) const KEY_MARK: &str = "torture-root-key-";

/// How often the end of a connection is sent again during a cut.
const END_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// What happens to the connections that one node makes to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cut {
    Close,
    /// Nothing arrives.
    Silent,
    /// Nothing arrives in this direction.
    OneWay(Direction),
}

impl Cut {
    pub(super) const ALL: [Self; 4] = [
        Self::Close,
        Self::Silent,
        Self::OneWay(Direction::Request),
        Self::OneWay(Direction::Response),
    ];
}

/// A running node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Peer {
    pub(super) name: &'static str,
    pub(super) pid: u32,
    pub(super) address: SocketAddr,
}

/// The names of the node that connects and of the one that accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) from: &'static str,
    pub(super) to: &'static str,
}

/// Clones share the network.
#[derive(Debug, Clone, Default)]
pub(super) struct Peers(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    running: BTreeMap<&'static str, Peer>,
    cuts: BTreeMap<Route, Cut>,
    /// The first clear text since the last check.
    leak: Option<String>,
}

/// The relay in front of the node `to`.
struct PeerFaults {
    peers: Peers,
    to: &'static str,
}

struct Connection {
    to: Peer,
    /// The ports of the node that has connected and of the relay.
    ports: [u16; 2],
    /// Looked up when it is first needed. `None` if the system does not tell.
    from: OnceLock<Option<Peer>>,
    has_lost_bytes: AtomicBool,
    has_leaked: AtomicBool,
}

impl Peers {
    /// Starts the relay in front of a node, and returns its address.
    pub(super) fn relay(&self, to: &'static str) -> io::Result<SocketAddr> {
        relay::start(Arc::new(PeerFaults { peers: self.clone(), to }))
    }

    pub(super) fn add(&self, peer: Peer) {
        self.lock().running.insert(peer.name, peer);
    }

    /// Removes a node that ends. Another program may get its port.
    pub(super) fn remove(&self, name: &str) {
        self.lock().running.remove(name);
    }

    /// Replaces all cuts.
    pub(super) fn set_cuts(&self, cuts: impl IntoIterator<Item = (Route, Cut)>) {
        self.lock().cuts = cuts.into_iter().collect();
    }

    /// Reports the clear text that the relays have seen since the last call.
    pub(super) fn check_privacy(&self, world: &World) {
        if let Some(leak) = self.lock().leak.take() {
            world.breach(leak);
        }
    }

    /// Without a known origin, a connection has each cut of its target.
    fn cut_of(&self, connection: &Connection) -> Option<Cut> {
        let mut cuts = self.lock().cuts.clone();
        cuts.retain(|route, _| {
            route.to == connection.to.name
                && self.origin(connection).is_none_or(|from| from.name == route.from)
        });
        cuts.into_values().next()
    }

    fn look_for_clear_text(&self, connection: &Connection, bytes: &[u8]) {
        let marks = [("a message", MESSAGE_MARK), ("a root key", KEY_MARK)];
        let Some((what, _)) = marks.iter().find(|(_, mark)| find(bytes, mark.as_bytes()).is_some())
        else {
            return;
        };
        if connection.has_leaked.swap(true, Ordering::SeqCst) {
            return;
        }
        let from = self.origin(connection).map_or("a node", |from| from.name);
        let to = connection.to.name;
        self.lock().leak.get_or_insert(format!("{what} is readable between {from} and {to}"));
    }

    fn origin(&self, connection: &Connection) -> Option<Peer> {
        *connection.from.get_or_init(|| {
            let socket = socket_name(connection.ports)?;
            let running = self.lock().running.clone();
            running.into_values().find(|peer| has_file(peer.pid, &socket))
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl Faults for PeerFaults {
    type Connection = Connection;

    fn connect(&self, client: &TcpStream) -> io::Result<(TcpStream, Connection)> {
        let to = *self.peers.lock().running.get(self.to).ok_or(ErrorKind::ConnectionRefused)?;
        let ports = [client.peer_addr()?.port(), client.local_addr()?.port()];
        let (from, has_lost_bytes, has_leaked) = Default::default();
        let connection = Connection { to, ports, from, has_lost_bytes, has_leaked };
        Ok((TcpStream::connect(to.address)?, connection))
    }

    /// Bytes are not held back for the end of a cut. An append would then be stored after later
    /// ones of its client, which is legal, but which the checkers report as reordering.
    fn decide(&self, connection: &Connection, direction: Direction, bytes: &[u8]) -> Action {
        self.peers.look_for_clear_text(connection, bytes);
        loop {
            return match self.peers.cut_of(connection) {
                Some(Cut::Close) => Action::Close,
                Some(Cut::OneWay(lost)) if lost != direction => Action::Forward,
                // TCP repeats the end of a connection, so the other node gets it after the cut.
                Some(_) if bytes.is_empty() => {
                    thread::sleep(END_RETRY_PAUSE);
                    continue;
                }
                Some(_) => {
                    connection.has_lost_bytes.store(true, Ordering::SeqCst);
                    Action::Discard
                }
                None if connection.has_lost_bytes.load(Ordering::SeqCst) => Action::Close,
                None => Action::Forward,
            };
        }
    }
}

/// How Linux names the socket with this local and remote port among the files of a process. All
/// nodes have the same IP address, so only this shows which one has connected.
fn socket_name(ports: [u16; 2]) -> Option<String> {
    let [local, remote] = ports.map(|port| format!(":{port:04X}"));
    std::fs::read_to_string("/proc/net/tcp").ok()?.lines().find_map(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        let is_wanted = columns.get(1)?.ends_with(&local) && columns.get(2)?.ends_with(&remote);
        is_wanted.then_some(columns.get(9)?).map(|inode| format!("socket:[{inode}]"))
    })
}

fn has_file(pid: u32, name: &str) -> bool {
    let mut files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.any(|file| file.path().read_link().is_ok_and(|target| target.as_os_str() == name))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::{Ipv4Addr, Shutdown, TcpListener};

    use super::*;
    use crate::message::{Key, Recipe};

    /// Sends `bytes` from this process, which is node "a", to node "b". Returns what arrives.
    fn send(peers: &Peers, bytes: &[u8]) -> String {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        peers.add(Peer { name: "a", pid: std::process::id(), address });
        peers.add(Peer { name: "b", pid: 0, address });
        let mut client = TcpStream::connect(peers.relay("b").unwrap()).unwrap();
        client.write_all(bytes).unwrap();
        // After a cut, the connection may be closed already.
        client.shutdown(Shutdown::Write).ok();
        io::read_to_string(listener.accept().unwrap().0).unwrap()
    }

    #[test]
    fn a_cut_affects_only_its_route() {
        let arrives = |from, to, cut| {
            let peers = Peers::default();
            peers.set_cuts([(Route { from, to }, cut)]);
            send(&peers, b"call") == "call"
        };
        assert!(!arrives("a", "b", Cut::Close));
        assert!(arrives("a", "b", Cut::OneWay(Direction::Response)));
        assert!(arrives("b", "a", Cut::Close));
        assert_eq!(arrives("c", "b", Cut::Close), cfg!(target_os = "linux"));
    }

    #[test]
    fn the_end_of_a_connection_is_never_discarded() {
        let (peers, route) = (Peers::default(), Route { from: "a", to: "b" });
        let to = Peer { name: "b", pid: 0, address: (Ipv4Addr::LOCALHOST, 0).into() };
        let (has_lost_bytes, has_leaked) = Default::default();
        let connection =
            Connection { to, ports: [0; 2], from: None.into(), has_lost_bytes, has_leaked };
        let faults = PeerFaults { peers: peers.clone(), to: "b" };
        let decide = |bytes: &[u8]| faults.decide(&connection, Direction::Response, bytes);
        peers.set_cuts([(route, Cut::Silent)]);
        assert_eq!(decide(b"event"), Action::Discard);
        thread::scope(|scope| {
            let end = scope.spawn(|| decide(b""));
            thread::sleep(END_RETRY_PAUSE / 4);
            peers.set_cuts([]);
            assert_eq!(end.join().unwrap(), Action::Close);
        });
    }

    #[test]
    fn clear_text_is_a_violation() {
        let message = Recipe::new(0).message(1, Key { writer: 1, n: 1 });
        for (bytes, violations) in
            [(&message[..], 1), (KEY_MARK.as_bytes(), 1), (b"OPTIONS / HTTP/1.1", 0)]
        {
            let (peers, world) = (Peers::default(), World::new(0));
            send(&peers, bytes);
            peers.check_privacy(&world);
            assert_eq!(world.breaches().len(), violations);
        }
    }
}
