//! Response memory: clients that do not read can neither hold much of it nor delay others.

use std::time::Duration;

use socket2::SockRef;

use crate::child::Process;
use crate::support::{Headwater, Wire, request, wait_for};

const MIB: u64 = 1 << 20;
const BINARY: &str = "Content-Type: application/octet-stream\r\n";

/// A client that asks and never reads.
pub(crate) fn stuck(mut wire: Wire, target: &str) -> Wire {
    // What the kernel takes in its place is little.
    SockRef::from(wire.socket()).set_recv_buffer_size(4096).unwrap();
    wire.send(request("GET", target, "", b""));
    wire
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn stalled_readers_use_bounded_memory_and_do_not_block_others() {
    const STREAMS: usize = 48;
    let message = vec![0xA5; 4 << 20];
    let server = Process::start(&format!("answers={} sse=600000", 16 * MIB), "");
    for no in 0..STREAMS {
        server.ask("PUT", &format!("/demo/{no}"), BINARY, &message).expect(201);
    }
    server.ask("PUT", "/demo/news", "Content-Type: text/plain\r\n", b"").expect(201);
    let mut live = server.connect();
    live.send(request("GET", "/demo/news?offset=-1&live=sse", "", b""));
    live.until("event: control");
    let before = server.memory();
    // Without a limit, the events alone would take 256 MiB.
    let readers: Vec<Wire> = (0..STREAMS)
        .flat_map(|no| [format!("/demo/{no}?offset=-1&live=sse"), format!("/demo/{no}")])
        .map(|target| stuck(server.connect(), &target))
        .collect();
    let mut most = before;
    for no in 0..40 {
        let text = format!("<{no}>");
        server.ask("POST", "/demo/news", "Content-Type: text/plain\r\n", text.as_bytes());
        live.until(&text);
        most = most.max(server.memory());
        std::thread::sleep(Duration::from_millis(50));
    }
    // The limit; as much of the newest messages as the ring has; and what is in the making.
    let may = (16 + 64 + 48) * MIB;
    assert!(most < before + may, "{} MiB more", (most - before) / MIB);
    // Whoever needs much gets it, too, since the slow are cut for it.
    for no in 0..3 {
        let answer = server.ask("GET", &format!("/demo/{no}"), "", b"").expect(200);
        assert!(answer.body == message, "a message is whole");
    }
    drop(readers);
}

#[test]
fn a_read_refused_for_response_memory_names_the_limit() {
    let server = Headwater::with(|config| {
        config.answer_bytes_in_flight_max = MIB;
        // They are not cut while this test runs.
        config.slow_reader_timeout = Duration::from_hours(1);
        config.drain_timeout = Duration::ZERO;
    });
    server.ask("PUT", "/demo/x", BINARY, &vec![7; 8 << 20]).expect(201);
    server.ask("PUT", "/demo/small", BINARY, b"small").expect(201);
    let taken = || {
        let metrics = server.ask("GET", "/-/metrics", "", b"").expect(200).text();
        let name = "headwater_answer_memory_bytes ";
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        value.parse::<f64>().unwrap()
    };
    let readers = [stuck(server.connect(), "/demo/x?offset=-1&live=sse")];
    wait_for("it has all there is", Duration::from_secs(20), || taken() >= 1e6);
    // Whoever speaks of the connection is not sent what the system could send by itself.
    let refused = server.ask("GET", "/demo/x", "Connection: close\r\n", b"").expect(503);
    let text = refused.text();
    assert!(text.contains("OVERLOADED") && text.contains("max-answer-memory"), "{text}");
    // What is small needs none of it, and neither does what need not come here to be sent.
    assert_eq!(server.content("/demo/small"), "small");
    // The system sends only what was written or verified in the last seconds.
    server.ask("PUT", "/demo/recent", BINARY, &vec![7; 8 << 20]).expect(201);
    server.ask("GET", "/demo/recent", "", b"").expect(200);
    drop(readers);
    wait_for("it comes back", Duration::from_secs(20), || taken() < 1.0);
    server.ask("GET", "/demo/x", "Connection: close\r\n", b"").expect(200);
}
