//! Several requests on one connection: answers in order, and each message where it belongs.

use std::time::Duration;

use crate::support::{Headwater, request, wait_for};

const TEXT: &str = "Content-Type: text/plain\r\n";

#[test]
fn ten_requests_in_one_write_are_answered_in_order() {
    let server = Headwater::start();
    let chunked = "Content-Type: text/plain\r\nTransfer-Encoding: chunked\r\n";
    let mut post = request("POST", "/demo/x", chunked, b"");
    post.extend(b"3\r\ntwo\r\n0\r\nX-Trailer: 1\r\n\r\n");
    let all = [
        ("PUT", 201, request("PUT", "/demo/x", TEXT, b"")),
        ("POST", 204, request("POST", "/demo/x", TEXT, b"one")),
        ("HEAD", 200, request("HEAD", "/demo/x", "", b"")),
        ("GET", 404, request("GET", "/demo/none", "", b"")),
        ("POST", 204, post),
        ("PATCH", 405, request("PATCH", "/demo/x", "", b"ignored")),
        ("GET", 200, request("GET", "/demo/x", "", b"")),
        ("HEAD", 404, request("HEAD", "/demo/none", "", b"")),
        ("PUT", 400, request("PUT", "/demo/x%zz", TEXT, b"ignored")),
        ("GET", 200, request("GET", "/-/version", "Connection: close\r\n", b"")),
    ];
    let mut wire = server.connect();
    let bytes: Vec<u8> = all.iter().flat_map(|(_, _, bytes)| bytes.clone()).collect();
    wire.send(&bytes);
    for (number, (method, status, _)) in all.iter().enumerate() {
        let answer = wire.answer(method);
        assert_eq!(answer.status, *status, "answer {number}: {answer:?}");
        if number == 6 {
            assert_eq!(answer.text(), "onetwo");
        }
    }
    wire.ended();
}

/// What comes while an answer waits is taken out of the way, to see whether the client is there.
#[test]
fn requests_pipelined_after_a_long_poll_wait_and_a_disconnect_is_detected() {
    let server = Headwater::start();
    server.create("/demo/x");
    let waiting = |count: &str| {
        let metrics = server.connect().ask("GET", "/-/metrics", "", b"").text();
        metrics.contains(&format!("headwater_live_readers{{kind=\"long_poll\"}} {count}\n"))
    };
    for leaves in [false, true] {
        let mut wire = server.connect();
        wire.send(request("GET", "/demo/x?offset=now&live=long-poll", "", b""));
        wait_for("it waits", Duration::from_secs(10), || waiting("1"));
        // More than one read takes, in two parts.
        let behind = request("POST", "/demo/y", TEXT, &[b'y'; 5_000]);
        for part in behind.chunks(3_000) {
            wire.send(part);
            std::thread::sleep(Duration::from_millis(20));
        }
        if leaves {
            drop(wire);
            wait_for("it is gone", Duration::from_secs(10), || waiting("0"));
        } else {
            server.connect().ask("POST", "/demo/x", TEXT, b"news").expect(204);
            assert_eq!(wire.answer("GET").expect(200).text(), "news");
            wire.answer("POST").expect(404);
            wire.ask("GET", "/demo/x", "", b"").expect(200);
        }
    }
}

#[test]
fn a_body_that_looks_like_a_request_is_a_body() {
    let server = Headwater::start();
    server.create("/demo/x");
    let inner = request("PUT", "/demo/inner", "", b"");
    let mut wire = server.connect();
    for _ in 0..3 {
        wire.send(request("POST", "/demo/x", TEXT, &inner));
    }
    for _ in 0..3 {
        wire.answer("POST").expect(204);
    }
    let content = wire.ask("GET", "/demo/x", "", b"").text();
    assert_eq!(content.as_bytes(), inner.repeat(3));
    wire.ask("GET", "/demo/inner", "", b"").expect(404);
}

#[test]
fn requests_after_a_malformed_request_are_not_executed() {
    let server = Headwater::start();
    server.create("/demo/x");
    let mut bytes = request("POST", "/demo/x", TEXT, b"one");
    bytes.extend(b"BROKEN\r\n\r\n");
    bytes.extend(request("POST", "/demo/x", TEXT, b"two"));
    let mut wire = server.connect();
    wire.send(&bytes);
    wire.answer("POST").expect(204);
    // The parser's own refusal: the only kind without a body.
    let refused = wire.answer("GET").expect(400);
    assert!(refused.closes() && refused.body.is_empty(), "{refused:?}");
    wire.ended();
    assert_eq!(server.content("/demo/x"), "one");
}

#[test]
fn the_connection_stays_open_after_4xx_responses() {
    let server = Headwater::start();
    server.create("/demo/x");
    let mut wire = server.connect();
    for _ in 0..5 {
        wire.ask("GET", "/demo/none", "", b"").expect(404);
        wire.ask("POST", "/demo/none", TEXT, b"body").expect(404);
        wire.ask("POST", "/demo/x", "Content-Type: text/html\r\n", b"body").expect(409);
        wire.ask("POST", "/demo/x", "Content-Type: nonsense\r\n", b"body").expect(400);
        wire.ask("POST", "/demo/x", TEXT, b"").expect(400);
        wire.ask("GET", "/demo/x?offset=bad", "", b"").expect(400);
        wire.ask("DELETE", "/demo", "", b"").expect(409);
        wire.ask("HEAD", "/demo/none", "", b"").expect(404);
        wire.ask("OPTIONS", "/demo/x", "", b"").expect(204);
    }
    wire.ask("GET", "/demo/x", "", b"").expect(200);
}

#[test]
fn bodiless_responses_keep_the_framing() {
    let server = Headwater::start();
    server.ask("PUT", "/demo/x", TEXT, b"content").expect(201);
    server.ask("PUT", "/demo/x/snapshot/7", TEXT, b"blob").expect(204);
    let mut wire = server.connect();
    let etag = wire.ask("GET", "/demo/x", "", b"").need("etag").to_owned();
    let known = format!("If-None-Match: {etag}\r\n");
    for _ in 0..3 {
        for path in [
            "/",
            "/-/healthz",
            "/-/readyz",
            "/-/buckets",
            "/demo",
            "/demo/streams",
            "/demo/x",
            "/demo/x?offset=now",
            "/demo/x/snapshot",
            "/demo/x/snapshot/7",
            "/demo/x/snapshot/3",
            "/demo/x/bootstrap",
            "/demo/x/attrs",
            "/demo/none",
            "/demo/x%zz",
        ] {
            let head = wire.ask("HEAD", path, "", b"");
            let get = wire.ask("GET", path, "", b"");
            assert_eq!(head.status, get.status, "{path}");
            let (head, get) = (head.get("content-length"), get.get("content-length"));
            assert!(head.is_none() || get.is_none() || head == get, "{path}: {head:?} {get:?}");
        }
        let unchanged = wire.ask("GET", "/demo/x", &known, b"").expect(304);
        assert_eq!(unchanged.get("content-length"), None);
        wire.ask("OPTIONS", "/demo/x", "", b"").expect(204);
    }
}

#[test]
fn a_pipelined_request_does_not_delay_sse_events() {
    let server = Headwater::start();
    server.ask("PUT", "/demo/x", TEXT, b"first").expect(201);
    let mut wire = server.connect();
    let mut bytes = request("GET", "/demo/x?offset=-1&live=sse", "", b"");
    bytes.extend(request("GET", "/-/version", "Connection: close\r\n", b""));
    wire.send(&bytes);
    let head = wire.head();
    assert_eq!(head.status, 200);
    // Nothing is answered behind it, and it says so.
    assert!(head.closes());
    wire.until("data:first");
    server.ask("POST", "/demo/x", TEXT, b"second").expect(204);
    wire.until("data:second");
    server.ask("POST", "/demo/x", "Stream-Closed: true\r\n", b"").expect(204);
    wire.until("\r\n0\r\n\r\n");
    wire.ended();
}
