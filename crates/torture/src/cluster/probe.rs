//! Requests that go to one chosen node, and show whether it acts as the owner.

use std::net::SocketAddr;
use std::time::Duration;

use headwater_plain_http::{Connection, Lost, Request, Response};

use crate::world::World;

const STREAM: &str = "/v1/stream/probe";

/// The only client of its stream.
#[derive(Debug)]
pub(super) struct Probe {
    timeout: Duration,
    /// The acknowledged tail. `None` before the stream is created.
    tail: Option<u64>,
}

/// Requests for an owner after its successor has acknowledged a write. Their connections are opened
/// before the fault, so they cannot reach the standby that the node becomes.
pub(super) struct LateRequests(Vec<(Request, Connection)>);

impl Probe {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, tail: None }
    }

    /// Whether the node is ready and acknowledges a write. A standby is never ready.
    pub(super) fn is_owner(&mut self, world: &World, node: SocketAddr) -> Result<bool, String> {
        if self.call(node, &Request::new("GET", "/-/readyz")).is_none() {
            return Ok(false);
        }
        let request = write(if self.tail.is_some() { "POST" } else { "PUT" });
        let Some(answer) = self.call(node, &request) else { return Ok(false) };
        let Some(tail) = answer.number("stream-next-offset").filter(|_| answer.status < 300) else {
            return Err(format!("{}: unexpected response: {}", request.brief(), answer.brief()));
        };
        if let Some(before) = self.tail.replace(tail).filter(|before| tail <= *before) {
            world.breach(format!("{STREAM}: the tail went back from {before} to below {tail}"));
        }
        Ok(true)
    }

    /// Whether the node serves clients, as the owner or through it.
    pub(super) fn is_in_service(&self, node: SocketAddr) -> bool {
        self.call(node, &Request::new("GET", "/-/readyz?role=any")).is_some()
    }

    /// Whether the node accepts a root key, in a request that a standby serves and in one that it
    /// proxies. A request without a response has no result.
    pub(super) fn accepts(&self, node: SocketAddr, key: &str) -> Vec<bool> {
        let requests = [Request::new("HEAD", STREAM), Request::new("GET", "/-/keys")];
        let requests = requests.map(|it| it.header("Authorization", format!("Bearer {key}")));
        requests.iter().filter_map(|it| Some(self.call(node, it)?.status == 200)).collect()
    }

    /// The values of the series with these names and labels, from one response.
    pub(super) fn metrics<const N: usize>(&self, node: SocketAddr, series: [&str; N]) -> [u64; N] {
        let body = self.call(node, &Request::new("GET", "/-/metrics")).map(|answer| answer.body);
        let text = String::from_utf8(body.unwrap_or_default()).unwrap_or_default();
        let value =
            |name| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        series.map(|name| value(name).unwrap_or(0))
    }

    /// Opens connections for reads and a write, on which the node has answered as the owner.
    pub(super) fn prepare_late(&self, node: SocketAddr) -> LateRequests {
        let reads = [
            STREAM.to_owned(),
            format!("{STREAM}?offset=-1&live=long-poll"),
            format!("{STREAM}?offset=-1&live=sse"),
            format!("{STREAM}-missing"),
        ];
        let reads = reads.into_iter().map(|path| Request::new("GET", path));
        let requests = reads.chain([Request::new("HEAD", STREAM), write("POST")]);
        let connected = |request| {
            let mut connection = self.send(node, &Request::new("GET", "/-/readyz")).ok()?;
            (connection.receive("GET").ok()?.status == 200).then_some((request, connection))
        };
        LateRequests(requests.filter_map(connected).collect())
    }

    /// The response, unless the node is unavailable.
    fn call(&self, node: SocketAddr, request: &Request) -> Option<Response> {
        let answer = self.send(node, request).ok()?.receive(request.method());
        answer.ok().filter(|answer| answer.status != 503)
    }

    fn send(&self, node: SocketAddr, request: &Request) -> Result<Connection, Lost> {
        let mut connection = Connection::with_timeout(node, self.timeout)?;
        connection.send(request)?;
        Ok(connection)
    }
}

impl LateRequests {
    /// Sends them without waiting. The kernel accepts them for a paused node.
    pub(super) fn send(&mut self) {
        self.0.retain_mut(|(request, connection)| connection.send(request).is_ok());
    }

    /// Checks that each got 503 or no response.
    pub(super) fn check(self, world: &World) {
        for (request, mut connection) in self.0 {
            world.count("late requests", 1);
            if let Ok((Response { status, .. }, _)) = connection.receive_head()
                && status != 503
            {
                world.breach(format!("a fenced owner answered {} with {status}", request.brief()));
            }
        }
    }
}

fn write(method: &'static str) -> Request {
    Request::new(method, STREAM).body("text/plain", vec![b'.'])
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    #[test]
    fn each_answer_of_a_fenced_owner_but_503_is_found() {
        let (world, node) = (World::new(0), TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let connect = || Connection::open(node.local_addr().unwrap()).unwrap();
        let mut late = LateRequests((0..4).map(|_| (write("POST"), connect())).collect());
        late.send();
        for status in ["200 OK", "503 Service Unavailable", "404 Not Found"] {
            Connection::accept(&node).unwrap().0.respond(status, "");
        }
        drop(node);
        late.check(&world);
        assert_eq!(world.breaches().len(), 2, "{:?}", world.breaches());
    }
}
