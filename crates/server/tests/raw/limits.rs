//! What the process runs out of: descriptors and connections.

use std::time::Duration;

use crate::child::Process;
use crate::support::{Headwater, Wire, request, wait_for};

const TEXT: &str = "Content-Type: text/plain\r\n";

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_server_with_64_descriptors_serves_200_connections_in_turn() {
    let server = Process::start("", "ulimit -n 64");
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let mut crowd: Vec<Wire> = (0..200).map(|_| server.connect()).collect();
    for wire in &mut crowd {
        wire.send(request("GET", "/demo/x", "", b""));
    }
    let first = crowd[0].answer("GET").expect(200);
    assert_eq!(first.text(), "text");
    // With everything taken, the log can still be written: those inside are served.
    crowd[0].ask("POST", "/demo/x", TEXT, b"more").expect(204);
    let rest = crowd.split_off(100);
    drop(crowd);
    // Those who waited come in as others leave.
    for mut wire in rest {
        wire.answer("GET").expect(200);
    }
    wait_for("all is free", Duration::from_secs(10), || {
        let answer = server.ask("POST", "/demo/x", TEXT, b".");
        answer.status == 204 && server.descriptors() < 40
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn descriptors_do_not_leak_after_abrupt_disconnects() {
    let server = Process::start("slow=300", "");
    server.ask("PUT", "/demo/x", TEXT, &vec![b'x'; 1 << 20]).expect(201);
    server.ask("PUT", "/demo/x/snapshot/0", TEXT, &vec![b'b'; 8 << 20]).expect(204);
    let before = server.settled_descriptors();
    for _ in 0..10 {
        let requests = [
            request("GET", "/demo/x/snapshot/0", "", b""),
            request("GET", "/demo/x/bootstrap", "", b""),
            request("GET", "/demo/x?offset=now&live=sse", "", b""),
            request("GET", "/demo/x?offset=now&live=long-poll", "", b""),
            request("POST", "/demo/x", "Content-Length: 100\r\n", b""),
            b"GET /demo HTT".to_vec(),
            Vec::new(),
        ];
        let wires: Vec<Wire> = requests
            .iter()
            .map(|bytes| {
                let mut wire = server.connect();
                wire.send(bytes);
                wire
            })
            .collect();
        std::thread::sleep(Duration::from_millis(20));
        drop(wires);
    }
    wait_for("as before", Duration::from_secs(10), || server.descriptors() <= before);
}

#[test]
fn connections_beyond_the_limit_wait_and_are_served_in_the_end() {
    let server = Headwater::with(|config| config.connections_max = 4);
    server.create("/demo/x");
    let mut inside: Vec<Wire> = (0..4).map(|_| server.connect()).collect();
    for wire in &mut inside {
        wire.ask("GET", "/demo/x", "", b"").expect(200);
    }
    let mut waiting = server.connect();
    waiting.send(request("GET", "/demo/x", "", b""));
    let time_limit = Some(Duration::from_millis(200));
    waiting.socket().set_read_timeout(time_limit).unwrap();
    assert!(waiting.socket().peek(&mut [0]).is_err(), "a fifth connection was served");
    waiting.socket().set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    inside.pop();
    waiting.answer("GET").expect(200);
}

#[test]
fn a_full_server_answers_monitoring_ahead_of_waiting_clients() {
    let server = Headwater::with(|config| config.connections_max = 1);
    let mut inside = server.connect();
    inside.ask("PUT", "/demo/x", TEXT, b"").expect(201);
    let append = request("POST", "/demo/x", TEXT, b"a");
    let silent = server.connect();
    let mut waiting = server.connect();
    waiting.send(&append);
    // The server stays ready, since no other node has room.
    for (method, path) in
        [("GET", "/-/readyz?role=any"), ("GET", "/-/readyz"), ("HEAD", "/-/healthz")]
    {
        let mut probe = server.connect();
        probe.send([request(method, path, "", b""), append.clone()].concat());
        assert_eq!(probe.answer(method).expect(200).get("connection"), Some("close"));
        probe.ended();
    }
    wait_for("two clients and the scrape wait", Duration::from_mins(1), || {
        let metrics = server.ask("GET", "/-/metrics", "", b"").expect(200).text();
        assert!(metrics.contains("\nheadwater_connections 1\n"), "{metrics}");
        metrics.contains("\nheadwater_connections_waiting 3\n")
    });
    assert_eq!(inside.ask("GET", "/demo/x", "", b"").text(), "");
    drop((inside, silent));
    waiting.answer("POST").expect(204);
    assert_eq!(waiting.ask("GET", "/demo/x", "", b"").text(), "a");
}

#[test]
fn snapshot_downloads_do_not_exhaust_the_descriptors_of_storage() {
    let server = Process::start("slow=60000 log=1048576", "ulimit -n 64");
    server.ask("PUT", "/demo/x", TEXT, b"x").expect(201);
    server.ask("PUT", "/demo/x/snapshot/0", TEXT, &vec![b'b'; 20 << 20]).expect(204);
    let mut readers = Vec::new();
    let refused = loop {
        let mut wire = server.connect();
        wire.send(request("GET", "/demo/x/snapshot/0", "", b""));
        let head = wire.head();
        if head.status != 200 {
            break head;
        }
        assert!(readers.len() < 64, "never refused");
        readers.push(wire);
    };
    assert_eq!((refused.status, refused.get("retry-after")), (503, Some("1")));
    assert!(readers.len() >= 4, "only {} at a time", readers.len());
    // New log files can still be opened: without that the process would end.
    let piece = vec![b'y'; 512 * 1024];
    for _ in 0..8 {
        server.ask("POST", "/demo/x", TEXT, &piece).expect(204);
    }
    drop(readers);
    wait_for("snapshots are served again", Duration::from_secs(10), || {
        let mut wire = server.connect();
        wire.send(request("GET", "/demo/x/snapshot/0", "", b""));
        wire.head().status == 200
    });
}
