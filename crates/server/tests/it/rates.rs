//! Limits on what goes on at a time and how often: who is refused, who is not, and what is said.

use std::num::NonZeroU32;

use headwater_server::auth::{RootKey, Rules};
use headwater_server::limits::Rate;

use crate::support::{Answer, Headwater, Request, delete, eventually, get, head, post, put};

fn rate(per_second: u32, burst: u32) -> Rate {
    let number = |n| NonZeroU32::new(n).unwrap();
    Rate { per_second: number(per_second), burst: number(burst) }
}

/// A server that limits each client, its root key, and a key that reads.
fn limited_with_keys() -> (Headwater, String, String) {
    let root = "r".repeat(40);
    let server = Headwater::with(|config| {
        config.limits.rate = Some(rate(1, 8));
        config.auth = Some(Rules { root: RootKey::new(&root), ..Rules::default() });
    });
    let key = post("/-/keys").json("{\"scopes\":[\"demo:read\"]}");
    let made = with_key(&server, key, &root).expect(201).value();
    (server, root, made["token"].as_str().unwrap().to_owned())
}

fn with_key(server: &Headwater, request: Request, key: &str) -> Answer {
    server.send(request.header("Authorization", format!("Bearer {key}")))
}

/// Asks until it is refused.
fn until_limited(mut ask: impl FnMut() -> Answer) -> Answer {
    let limited = (0..100).map(|_| ask()).find(|answer| answer.status == 429);
    limited.expect("a hundred requests are more than may be")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn anonymous_clients_are_limited_per_address_with_429_and_retry_after() {
    let server = Headwater::with(|config| config.limits.rate = Some(rate(1, 5)));
    let refused = until_limited(|| server.send(get("/demo")));
    let refused = refused.problem(429, "RATE_LIMITED");
    assert_eq!(refused.value()["limit"], 1);
    assert_eq!(refused.value()["limit_name"], "max-request-rate");
    assert!((1..=2).contains(&refused.need("retry-after").parse::<u32>().unwrap()));
    // One more address of this machine is one more client.
    server.connect_from([127, 0, 0, 2]).round(&get("/demo")).expect(200);
    // A probe is always answered.
    for _ in 0..20 {
        server.send(get("/-/healthz")).expect(200);
    }
    // After that time there is room again.
    eventually("a token comes back", || server.send(get("/demo")).status == 200);
}

#[test]
fn a_full_burst_is_admitted_before_the_limit_applies() {
    let server = Headwater::with(|config| config.limits.rate = Some(rate(1, 50)));
    let mut connection = server.connect();
    for _ in 0..50 {
        connection.round(&get("/demo")).expect(200);
    }
    until_limited(|| connection.round(&get("/demo")));
}

#[test]
fn rate_limits_are_per_key_and_invalid_keys_count_against_the_address() {
    let (server, root, token) = limited_with_keys();
    let with = |request: Request, key: &str| with_key(&server, request, key);
    with(get("/demo"), &token).expect(200);
    until_limited(|| with(get("/demo"), &token)).problem(429, "RATE_LIMITED");
    // The root key and the address are others.
    with(get("/demo"), &root).expect(200);
    server.send(get("/demo")).problem(401, "UNAUTHORIZED");
    until_limited(|| with(get("/demo"), "not a key"));
    until_limited(|| server.send(get("/demo")));
    with(get("/demo"), &root).expect(200);
}

#[test]
fn forbidden_requests_of_a_key_do_not_count_against_its_address() {
    let (server, _, token) = limited_with_keys();
    let with = |request: Request, key: &str| with_key(&server, request, key);
    until_limited(|| with(get("/-/keys"), &token));
    server.send(get("/demo")).problem(401, "UNAUTHORIZED");
}

#[test]
fn writes_are_shed_with_503_before_reads() {
    let server = Headwater::with(|config| config.limits.requests_max = 4);
    server.create("/demo/s", "text/plain", "");
    let append = post("/demo/s").header("Content-Type", "text/plain").header("Content-Length", 4);
    let mut writers: Vec<_> = (0..3).map(|_| server.connect()).collect();
    for writer in &mut writers {
        // Each is inside once it is told to go on.
        writer.send(&append.clone().header("Expect", "100-continue"));
        assert_eq!(writer.answer_head().status, 100);
    }
    let refused = server.send(post("/demo/s").text("more")).problem(503, "OVERLOADED");
    assert_eq!(refused.need("retry-after"), "1");
    assert_eq!(refused.value()["limit"], 3);
    assert_eq!(refused.value()["limit_name"], "max-requests");
    server.send(get("/demo/s")).expect(200);
    server.send(head("/demo/s")).expect(200);
    server.send(delete("/demo/s")).problem(503, "OVERLOADED");
    for writer in &mut writers {
        writer.write(b"done");
        writer.answer("POST").expect(204);
    }
    server.send(post("/demo/s").text("more")).expect(204);
    assert_eq!(server.send(get("/demo/s")).text(), "donedonedonemore");
}

#[test]
fn live_readers_are_limited_over_all_and_do_not_count_as_requests() {
    let server = Headwater::with(|config| {
        config.limits.requests_max = 2;
        config.limits.live_readers_max = Some(3);
        config.sse_max_duration = std::time::Duration::from_mins(1);
    });
    server.create("/demo/s", "text/plain", "");
    server.create("/demo/t", "text/plain", "");
    // A head that is here means that a place is taken.
    let mut readers = ["/demo/s", "/demo/t", "/demo/s"]
        .map(|at| server.sse(&format!("{at}?offset=now&live=sse")));
    for mode in ["sse", "long-poll"] {
        let refused = server.send(get(format!("/demo/t?offset=0&live={mode}")));
        let refused = refused.problem(503, "OVERLOADED");
        assert_eq!(refused.value()["limit_name"], "max-live-readers");
        assert_eq!(
            (refused.value()["limit"].clone(), refused.need("retry-after")),
            (3.into(), "1")
        );
    }
    // Others are served, more of them than there may be requests at a time.
    server.append("/demo/s", "text/plain", "x");
    for at in [0, 2] {
        assert_eq!(readers[at].control()["upToDate"], true);
        assert_eq!(readers[at].pair().0, "x");
    }
    drop(readers);
    eventually("their places are free", || {
        let mut reader = server.connect();
        reader.send(&get("/demo/s?offset=0&live=sse"));
        reader.answer_head().status == 200
    });
}

#[test]
fn live_readers_of_a_stream_are_limited() {
    let server = Headwater::with(|config| {
        config.limits.stream_readers_max = Some(1);
        config.sse_max_duration = std::time::Duration::from_mins(1);
    });
    server.create("/demo/s", "text/plain", "");
    server.create("/demo/t", "text/plain", "");
    let reader = server.sse("/demo/s?offset=now&live=sse");
    for mode in ["sse", "long-poll"] {
        let refused = server.send(get(format!("/demo/s?offset=now&live={mode}")));
        let refused = refused.problem(429, "TOO_MANY_READERS");
        assert_eq!(refused.value()["limit_name"], "max-stream-readers");
        assert_eq!(
            (refused.value()["limit"].clone(), refused.need("retry-after")),
            (1.into(), "1")
        );
    }
    drop(server.sse("/demo/t?offset=now&live=sse"));
    server.send(get("/demo/s")).expect(200);
    // Appending tells the server that the reader has gone.
    drop(reader);
    eventually("its place is free", || {
        server.append("/demo/s", "text/plain", "x");
        server.send(get("/demo/s?offset=-1&live=long-poll")).status == 200
    });
}

#[test]
fn there_is_no_rate_limit_by_default() {
    let server = Headwater::start();
    server.send(put("/demo/s").text("x")).expect(201);
    let mut connection = server.connect();
    for _ in 0..500 {
        connection.round(&get("/demo/s")).expect(200);
    }
}
