//! The end of a server: what is open ends cleanly and soon.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::child::Process;
use crate::support::{Wire, request, wait_for};

const TEXT: &str = "Content-Type: text/plain\r\n";

/// Guards against hanging. A drain that must end by itself has a longer timeout than this.
const GUARD: Duration = Duration::from_mins(1);

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_drain_with_a_thousand_live_readers_ends_each_with_a_control_event() {
    let mut server = Process::start("drain=600000 sse=600000", "");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let mut readers: Vec<Wire> = (0..1000).map(|_| server.connect()).collect();
    for reader in &mut readers {
        reader.send(request("GET", "/demo/x?offset=now&live=sse", "", b""));
    }
    for reader in &mut readers {
        assert_eq!(reader.head().status, 200);
        reader.until("event: control");
        reader.until("\n\n");
    }
    server.terminate();
    for reader in &mut readers {
        let last = reader.until("\r\n0\r\n\r\n");
        assert!(last.contains("event: control") && last.contains("streamNextOffset"), "{last:?}");
    }
    drop(readers);
    assert!(server.ended(GUARD).success());
}

#[test]
fn a_drain_finishes_requests_in_flight_and_refuses_new_connections() {
    let mut server = Process::start("drain=600000", "");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let mut poll = server.connect();
    poll.send(request("GET", "/demo/x?offset=now&live=long-poll", "", b""));
    let mut append = server.connect();
    append.send(request(
        "POST",
        "/demo/x",
        "Content-Type: text/plain\r\nContent-Length: 8\r\nExpect: 100-continue\r\n",
        b"",
    ));
    assert_eq!(append.head().status, 100);
    append.send(b"half");
    let mut idle = server.connect();
    idle.ask("GET", "/demo/x", "", b"").expect(200);
    let mut silent = server.connect();
    wait_for("the long-poll waits", GUARD, || {
        let metrics = server.ask("GET", "/-/metrics", "", b"").text();
        metrics.contains("headwater_live_readers{kind=\"long_poll\"} 1\n")
    });
    server.terminate();
    poll.answer("GET").expect(204);
    idle.ended();
    silent.ended();
    let refused = || TcpStream::connect(server.address()).is_err();
    wait_for("new connections are refused", GUARD, refused);
    append.send(b"half");
    let done = append.answer("POST").expect(204);
    assert!(done.closes());
    append.ended();
    assert!(server.ended(GUARD).success());
}

#[test]
fn a_drain_ends_at_its_timeout_despite_stalled_clients() {
    let mut server = Process::start("drain=1000 body=600000 slow=600000", "");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    server.ask("PUT", "/demo/x/snapshot/4", TEXT, &vec![b'b'; 64 << 20]).expect(204);
    // A head, a body, and a reader that stop half-way.
    let mut stopped: Vec<Wire> = (0..3).map(|_| server.connect()).collect();
    stopped[0].send(b"GET /demo HTTP/1.1\r\nHost: te");
    let fields = "Content-Type: text/plain\r\nContent-Length: 8\r\n";
    stopped[1].send(request("POST", "/demo/x", fields, b""));
    stopped[2].send(request("GET", "/demo/x/snapshot/4", "", b""));
    assert_eq!(stopped[2].head().status, 200);
    server.terminate();
    assert!(server.ended(GUARD).success());
}

#[test]
fn a_second_signal_ends_the_process_at_once() {
    let mut server = Process::start("drain=600000", "");
    let mut stuck = server.connect();
    stuck.send(request("PUT", "/demo/x", "Content-Length: 8\r\nExpect: 100-continue\r\n", b""));
    assert_eq!(stuck.head().status, 100);
    server.terminate();
    let refused = || TcpStream::connect(server.address()).is_err();
    wait_for("the drain has begun", GUARD, refused);
    server.terminate();
    assert!(server.ended(GUARD).success());
    drop(stuck.socket().write_all(b"x"));
}

#[test]
fn readyz_fails_during_the_shutdown_delay_while_requests_are_served() {
    let mut server = Process::start("delay=1500 drain=600000", "");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let mut idle = server.connect();
    idle.ask("GET", "/-/readyz", "", b"").expect(200);
    server.terminate();
    wait_for("it is not ready", GUARD, || server.ask("GET", "/-/readyz", "", b"").status == 503);
    let reply = server.ask("GET", "/-/readyz", "", b"").expect(503);
    assert!(reply.text().contains("\"status\":\"draining\""), "{}", reply.text());
    // Whoever has not noticed yet is served, on new connections and on old ones.
    assert!(!idle.ask("POST", "/demo/x", TEXT, b"more").expect(204).closes());
    server.ask("POST", "/demo/x", TEXT, b"more").expect(204);
    // Then all are told that their connections end, while others may still be opened.
    let mut busy = server.connect();
    wait_for("an answer is the last of its connection", GUARD, || {
        let closes = busy.ask("POST", "/demo/x", TEXT, b"more").expect(204).closes();
        if closes {
            busy.ended();
        }
        closes
    });
    server.ask("POST", "/demo/x", TEXT, b"more").expect(204);
    let refused = || TcpStream::connect(server.address()).is_err();
    wait_for("new connections are refused", GUARD, refused);
    idle.ended();
    assert!(server.ended(GUARD).success());
}

/// A request may cross the end of the server; none that was there before is lost.
#[test]
fn requests_sent_before_the_drain_are_answered() {
    let mut server = Process::start("drain=600000", "");
    server.ask("PUT", "/demo/x", TEXT, b"").expect(201);
    let mut wires: Vec<Wire> = (0..50).map(|_| server.connect()).collect();
    for wire in wires.iter_mut().take(25) {
        wire.ask("GET", "/demo/x", "", b"").expect(200);
    }
    // It cannot take anything while it is stopped, and finds the signal and the requests together.
    server.signal("-STOP");
    for wire in &mut wires {
        wire.send(request("POST", "/demo/x", TEXT, b"."));
    }
    let mut late = server.connect();
    late.send(request("POST", "/demo/x", TEXT, b"."));
    server.terminate();
    server.signal("-CONT");
    for (number, wire) in wires.iter_mut().chain([&mut late]).enumerate() {
        assert_eq!(wire.next("POST").map(|answer| answer.status), Some(204), "{number}");
    }
    assert!(server.ended(GUARD).success());
}

/// As systemd does for a unit with a socket: it goes on to listen while no server runs.
#[test]
fn inherited_sockets_refuse_no_connection_during_a_restart() {
    let listeners = ["127.0.0.1:0", "[::1]:0"].map(|any| TcpListener::bind(any).unwrap());
    let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
    let mut server = Process::on(listeners.each_ref(), "drain=600000");
    assert_eq!(server.address(), addresses[0]);
    server.ask("PUT", "/demo/x", TEXT, b"").expect(201);
    server.terminate();
    assert!(server.ended(GUARD).success());
    let waiting = addresses.map(|address| {
        let mut waits = Wire::open(address);
        waits.send(request("POST", "/demo/x", TEXT, b"all the while "));
        waits
    });
    server.restart();
    for mut waits in waiting {
        waits.answer("POST").expect(204);
    }
    assert_eq!(server.ask("GET", "/demo/x", "", b"").text(), "all the while all the while ");
}
