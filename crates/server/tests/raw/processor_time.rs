//! A server that waits uses no processor time. On a busy machine, a server that spins gets too
//! little time to fail these tests, so `./test processor_time` runs them alone.

use std::time::Duration;

use crate::child::Process;
use crate::support::{Wire, request};

const TEXT: &str = "Content-Type: text/plain\r\n";

/// Sends a `GET` on each of `count` new connections.
fn send_gets(server: &Process, count: usize, target: &str) -> Vec<Wire> {
    let mut wires: Vec<Wire> = (0..count).map(|_| server.connect()).collect();
    for wire in &mut wires {
        wire.send(request("GET", target, "", b""));
    }
    wires
}

fn assert_idle(server: &Process) {
    let before = server.ticks();
    std::thread::sleep(Duration::from_millis(500));
    let ticks = server.ticks() - before;
    assert!(ticks < 25, "the server has run for {ticks} of 50 ticks");
}

#[test]
#[ignore = "runs without other load"]
fn a_server_with_a_thousand_waiting_readers_is_idle() {
    let server = Process::start("sse=600000", "");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let mut readers = send_gets(&server, 1000, "/demo/x?offset=now&live=sse");
    for reader in &mut readers {
        assert_eq!(reader.head().status, 200);
        reader.until("event: control");
    }
    assert_idle(&server);
}

#[test]
#[ignore = "runs without other load"]
fn a_server_that_lacks_descriptors_for_new_connections_is_idle() {
    let server = Process::start("", "ulimit -n 64");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let mut clients = send_gets(&server, 200, "/demo/x");
    clients[0].answer("GET").expect(200);
    assert_idle(&server);
}
