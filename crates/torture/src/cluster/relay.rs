//! A TCP relay between one node and the object store, whose connections can be cut.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

const BUFFER_BYTES: usize = 64 * 1024;

/// What a relay does with the bytes that it receives, in both directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Forward,
    /// Closes their connection. The store may have executed a request whose response is lost.
    Close,
    /// Holds them back. The store gets requests long after the node has given them up.
    Delay,
}

/// The parts of an `http://` URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    host_and_port: String,
    path: String,
}

impl Endpoint {
    pub(super) fn parse(url: &str) -> Option<Self> {
        let rest = url.strip_prefix("http://")?;
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let port = if host.contains(':') && !host.ends_with(']') { "" } else { ":80" };
        Some(Self { host_and_port: format!("{host}{port}"), path: path.to_owned() })
    }
}

/// A relay on loopback. It listens until the process ends.
#[derive(Debug)]
pub(super) struct Relay {
    address: SocketAddr,
    store: Endpoint,
    mode: Mutex<Mode>,
    changed: Condvar,
}

impl Relay {
    pub(super) fn start(store: Endpoint) -> io::Result<Arc<Self>> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, mode) = (listener.local_addr()?, Mutex::new(Mode::Forward));
        let relay = Arc::new(Self { address, store, mode, changed: Condvar::new() });
        let shared = Arc::clone(&relay);
        thread::spawn(move || {
            for node in listener.incoming().flatten() {
                let relay = Arc::clone(&shared);
                thread::spawn(move || relay.serve(&node));
            }
        });
        Ok(relay)
    }

    /// The endpoint for the node.
    pub(super) fn url(&self) -> String {
        format!("http://{}{}", self.address, self.store.path)
    }

    pub(super) fn set(&self, mode: Mode) {
        *self.mode.lock().expect("nothing panics under this lock") = mode;
        self.changed.notify_all();
    }

    fn serve(&self, node: &TcpStream) -> io::Result<()> {
        let store = &TcpStream::connect(&self.store.host_and_port)?;
        let one_way = |from, to| {
            if self.copy(from, to).is_err() {
                // This also ends the other direction. Either socket may be closed already.
                node.shutdown(Shutdown::Both).ok();
                store.shutdown(Shutdown::Both).ok();
            }
        };
        thread::scope(|scope| {
            scope.spawn(|| one_way(node, store));
            one_way(store, node);
        });
        Ok(())
    }

    fn copy(&self, mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let len = from.read(&mut buffer)?;
            if self.mode_after_delay() == Mode::Close {
                return Err(ErrorKind::ConnectionAborted.into());
            }
            if len == 0 {
                return to.shutdown(Shutdown::Write);
            }
            to.write_all(&buffer[..len])?;
        }
    }

    fn mode_after_delay(&self) -> Mode {
        let wait = |mode| self.changed.wait_while(mode, |mode| *mode == Mode::Delay);
        *self.mode.lock().and_then(wait).expect("nothing panics under this lock")
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Sends a request through a relay and disconnects. Returns the store's socket.
    fn send(mode: Mode) -> (Arc<Relay>, TcpStream) {
        let store = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let url = format!("http://{}", store.local_addr().unwrap());
        let relay = Relay::start(Endpoint::parse(&url).unwrap()).unwrap();
        relay.set(mode);
        TcpStream::connect(relay.address).unwrap().write_all(b"request").unwrap();
        (relay, store.accept().unwrap().0)
    }

    #[test]
    fn a_closed_connection_delivers_nothing() {
        assert_eq!(io::read_to_string(send(Mode::Close).1).unwrap(), "");
    }

    #[test]
    fn a_delayed_request_arrives_after_its_sender_has_left() {
        let (relay, store) = send(Mode::Delay);
        store.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        assert_eq!(store.peek(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        relay.set(Mode::Forward);
        store.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
        assert_eq!(io::read_to_string(store).unwrap(), "request");
    }

    #[test]
    fn only_http_endpoints_are_relayed() {
        let parts = |url| Endpoint::parse(url).map(|it| [it.host_and_port, it.path]);
        assert_eq!(parts("http://localhost:9000/s3").unwrap(), ["localhost:9000", "/s3"]);
        assert_eq!(parts("http://[::1]").unwrap(), ["[::1]:80", ""]);
        assert_eq!(parts("https://localhost"), None);
    }
}
