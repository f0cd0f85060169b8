//! Clients that close their side before they are answered.

use std::time::Duration;

use crate::support::{Headwater, request};

const TEXT: &str = "Content-Type: text/plain\r\n";

#[test]
fn a_half_closed_client_gets_its_response() {
    let server = Headwater::start();
    for (method, body, status) in [("PUT", "a", 201), ("POST", "b", 204), ("GET", "", 200)] {
        let mut wire = server.connect();
        wire.send(request(method, "/demo/x", TEXT, body.as_bytes()));
        wire.half_close();
        wire.answer(method).expect(status);
        wire.ended();
    }
    assert_eq!(server.content("/demo/x"), "ab");
}

#[test]
fn a_half_closed_client_gets_responses_read_from_files() {
    let server = Headwater::start();
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    let snapshot = vec![b's'; 3 << 20];
    server.ask("PUT", "/demo/x/snapshot/4", TEXT, &snapshot).expect(204);
    for path in ["/demo/x/snapshot/4", "/demo/x/bootstrap", "/demo"] {
        let mut wire = server.connect();
        wire.send(request("GET", path, "", b""));
        wire.half_close();
        let answer = wire.answer("GET").expect(200);
        assert!(answer.whole && (path == "/demo" || answer.body.len() >= snapshot.len()), "{path}");
        wire.ended();
    }
}

#[test]
fn a_half_closed_live_reader_gets_the_available_data() {
    let server = Headwater::with(|config| config.long_poll_timeout = Duration::from_mins(5));
    server.ask("PUT", "/demo/x", TEXT, b"text").expect(201);
    for (query, status) in [("offset=-1&live=long-poll", 200), ("offset=now&live=long-poll", 204)] {
        let mut wire = server.connect();
        wire.send(request("GET", &format!("/demo/x?{query}"), "", b""));
        wire.half_close();
        wire.answer("GET").expect(status);
        wire.ended();
    }
    server.ask(
        "PUT",
        "/demo/closed",
        "Stream-Closed: true\r\nContent-Type: text/plain\r\n",
        b"all",
    );
    let mut wire = server.connect();
    wire.send(request("GET", "/demo/closed?offset=-1&live=sse", "", b""));
    wire.half_close();
    let answer = wire.answer("GET").expect(200);
    assert!(answer.text().contains("data:all") && answer.text().contains("event: control"));
}
