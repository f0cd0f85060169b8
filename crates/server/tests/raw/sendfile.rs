//! Long pages, which the kernel sends with `sendfile` where it can. The response is the same either
//! way, and the connection stays usable.

use crate::support::{Headwater, Wire, request};

const BYTES: &str = "Content-Type: application/octet-stream\r\n";
const JSON: &str = "Content-Type: application/json\r\n";

/// A message that differs from its neighbours.
fn message(seed: usize, len: usize) -> Vec<u8> {
    (0..len).map(|at| b"0123456789abcdefghijk"[(at * (seed + 3) + at / 977) % 21]).collect()
}

/// A stream of long messages and short ones; all its bytes.
fn fill(server: &Headwater, path: &str) -> Vec<u8> {
    server.ask("PUT", path, BYTES, b"").expect(201);
    let lens = [50_000, 3, 1_000_000, 32_768, 10, 300_000];
    let messages = lens.iter().enumerate().map(|(seed, len)| message(seed, *len));
    messages.fold(Vec::new(), |mut all, message| {
        server.ask("POST", path, BYTES, &message).expect(204);
        all.extend(message);
        all
    })
}

#[test]
fn long_pages_and_other_answers_follow_each_other_on_one_connection() {
    let server = Headwater::start();
    let all = fill(&server, "/demo/x");
    let mut wire = server.connect();
    for _ in 0..3 {
        let page = wire.ask("GET", "/demo/x", "", b"").expect(200);
        assert!(page.whole && page.body == all);
        assert_eq!(page.need("content-length"), all.len().to_string());
        assert!(!page.closes());
        wire.ask("POST", "/demo/none", BYTES, b"x").expect(404);
        wire.ask("HEAD", "/demo/x", "", b"").expect(200);
        let part = wire.ask("GET", "/demo/x?offset=00000000000000050003", "", b"").expect(200);
        assert!(part.body == all[50_003..]);
    }
}

#[test]
fn requests_pipelined_after_a_long_page_are_answered_in_order() {
    let server = Headwater::start();
    let all = fill(&server, "/demo/x");
    let mut wire = server.connect();
    let page = request("GET", "/demo/x", "", b"");
    let append = request("POST", "/demo/y", BYTES, b"GET /demo/none HTTP/1.1\r\n\r\n");
    server.ask("PUT", "/demo/y", BYTES, b"").expect(201);
    wire.send([&page[..], &page, &append, &page, &append].concat());
    for method in ["GET", "GET", "POST", "GET", "POST"] {
        let answer = wire.answer(method);
        match method {
            "GET" => assert!(answer.expect(200).body == all),
            _ => assert_eq!(answer.status, 204),
        }
    }
    assert_eq!(server.content("/demo/y").len(), 2 * 27);
}

#[test]
fn long_json_pages_are_complete_arrays() {
    let server = Headwater::start();
    server.ask("PUT", "/demo/j", JSON, b"").expect(201);
    let mut expected = Vec::new();
    for (seed, len) in [60_000, 5, 400_000, 40_000].into_iter().enumerate() {
        let text = String::from_utf8(message(seed, len)).unwrap();
        server.ask("POST", "/demo/j", JSON, format!("[\"{text}\",{seed}]").as_bytes()).expect(204);
        expected.extend([format!("\"{text}\""), seed.to_string()]);
    }
    let mut wire = server.connect();
    for _ in 0..2 {
        let page = wire.ask("GET", "/demo/j", "", b"").expect(200);
        assert!(page.text() == format!("[{}]", expected.join(",")));
    }
}

#[test]
fn connection_close_and_http_1_0_close_after_a_long_page() {
    let server = Headwater::start();
    let all = fill(&server, "/demo/x");
    let mut wire = server.connect();
    let page = wire.ask("GET", "/demo/x", "Connection: close\r\n", b"").expect(200);
    assert!(page.closes() && page.body == all);
    wire.ended();
    let mut wire = server.connect();
    wire.send("GET /demo/x HTTP/1.0\r\nHost: test\r\n\r\n");
    assert!(wire.answer("GET").expect(200).body == all);
    wire.ended();
}

#[test]
fn a_request_with_a_body_is_read_to_its_end_before_the_next() {
    let server = Headwater::start();
    let all = fill(&server, "/demo/x");
    let mut wire: Wire = server.connect();
    let hidden = request("DELETE", "/demo/x", "", b"");
    wire.send(request("GET", "/demo/x", "", &hidden));
    assert!(wire.answer("GET").expect(200).body == all);
    assert!(server.ask("GET", "/demo/x", "", b"").expect(200).body == all);
}
