//! Lifetimes (`protocol.md` §14): a stream is never gone early, and what renews its window.

use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::changes::live::{LONG_POLLS, no_timeouts};
use crate::clock::{SECOND, START, manual_clock};
use crate::metrics::reaches;
use crate::support::{Headwater, eventually, get, head, offset, post, put};

fn with_ttl(server: &Headwater, path: &str, seconds: u32) {
    server.send(put(path).header("Stream-TTL", seconds).json("[1,2]")).expect(201);
}

fn is_alive(server: &Headwater, path: &str) -> bool {
    server.send(head(path)).status == 200
}

/// The moment `ahead` of the start of a manual clock, as `Stream-Expires-At` has it.
fn rfc3339(ahead: Duration) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(START) + ahead).to_string()
}

#[test]
fn a_ttl_never_expires_early_and_metadata_requests_do_not_renew_it() {
    let server = Headwater::start();
    let begun = Instant::now();
    with_ttl(&server, "/demo/s", 1);
    // These requests would keep it for ever if they renewed it.
    eventually("it expires", || {
        let gone = !is_alive(&server, "/demo/s");
        server.send(get("/demo/streams"));
        server.send(get("/demo"));
        server.send(get("/demo/s/attrs"));
        gone
    });
    assert!(begun.elapsed() >= Duration::from_secs(1));
    // The first access that finds it expired is final; the name is free.
    server.send(get("/demo/s")).problem(404, "STREAM_NOT_FOUND");
    server.send(post("/demo/s").json("1")).problem(404, "STREAM_NOT_FOUND");
    server.create("/demo/s", "text/plain", "new");
}

#[test]
fn reads_and_writes_renew_a_ttl_but_metadata_and_refused_requests_do_not() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let etag = |path: &str| server.send(get(path)).expect(200).need("etag").to_owned();
    let (renewing, other) = (
        [
            "read",
            "not-modified",
            "empty-read",
            "snapshot",
            "redirect",
            "bootstrap",
            "append",
            "batch",
            "close",
            "re-put",
            "attrs",
            "publish",
            "retain",
            "fork-read",
            "long-poll",
        ],
        [
            "head",
            "listing",
            "attrs-read",
            "refused-append",
            "refused-read",
            "repeat",
            "head-bootstrap",
            "head-redirect",
            "refused-sse",
            "refused-poll",
        ],
    );
    let path = |name: &str| format!("/demo/{name}");
    let producer = |name: &str| post(path(name)).producer("p", 0, 0).json("3");
    for name in renewing.iter().chain(&other) {
        with_ttl(&server, &path(name), 3);
        server.publish(&format!("/demo/{name}/snapshot/2"), "x");
    }
    server.send(producer("repeat")).expect(200);
    let tag = etag("/demo/not-modified");
    clock.pass(2 * SECOND);
    // Less than three seconds after the creation, so that all of them are alive.
    server.send(get("/demo/read")).expect(200);
    server.send(get("/demo/not-modified").header("If-None-Match", tag)).expect(304);
    server.send(get("/demo/empty-read?offset=now")).expect(200);
    server.send(get("/demo/snapshot/snapshot/2")).expect(200);
    server.send(get("/demo/redirect/snapshot")).expect(307);
    server.send(get("/demo/bootstrap/bootstrap")).expect(200);
    server.append("/demo/append", "application/json", "3");
    let batch = post("/demo/batch/append-batch").json(b"\0\0\0\x011");
    server.send(batch).expect(200);
    server.send(post("/demo/close").header("Stream-Closed", "true")).expect(204);
    server.send(put("/demo/re-put").header("Stream-TTL", 3).json("[1,2]")).expect(200);
    server.send(put("/demo/attrs/attrs").json("{\"a\":1}")).expect(204);
    server.publish("/demo/publish/snapshot/4", "y");
    server.send(put("/demo/retain/retention/2")).expect(204);
    server.send(get("/demo/fork-read?record=1")).expect(200);
    server.send(get("/demo/long-poll?offset=0&live=long-poll")).expect(200);
    server.send(head("/demo/head")).expect(200);
    server.send(get("/demo/streams?prefix=listing")).expect(200);
    server.send(get("/demo/attrs-read/attrs")).expect(200);
    server.send(post("/demo/refused-append").json("{")).expect(400);
    server.send(get("/demo/refused-read?offset=1")).expect(400);
    server.send(producer("repeat")).expect(204);
    server.send(head("/demo/head-bootstrap/bootstrap")).expect(200);
    server.send(head("/demo/head-redirect/snapshot")).expect(307);
    server.send(get("/demo/refused-sse?offset=1&live=sse")).expect(400);
    server.send(get("/demo/refused-poll?offset=1&live=long-poll")).expect(400);
    clock.pass(2 * SECOND);
    for name in renewing {
        assert!(is_alive(&server, &path(name)), "{name} renews");
    }
    for name in other {
        assert!(!is_alive(&server, &path(name)), "{name} does not renew");
    }
}

#[test]
fn a_ttl_does_not_run_while_a_live_reader_is_connected() {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), no_timeouts);
    let wait_for_readers = |path: &str, count: u64| {
        let info = format!("{path}/info");
        eventually(path, || server.send(get(&info)).expect(200).value()["live_readers"] == count);
    };
    with_ttl(&server, "/demo/sse", 10);
    with_ttl(&server, "/demo/poll", 10);
    let mut sse = server.sse("/demo/sse?offset=now&live=sse");
    sse.control();
    let mut polling = server.connect();
    polling.send(&get(format!("/demo/poll?offset={}&live=long-poll", offset(4))));
    wait_for_readers("/demo/sse", 1);
    wait_for_readers("/demo/poll", 1);
    clock.pass(60 * SECOND);
    drop((sse, polling));
    wait_for_readers("/demo/sse", 0);
    wait_for_readers("/demo/poll", 0);
    clock.pass(10 * SECOND - 1);
    assert!(is_alive(&server, "/demo/poll"), "the window begins anew when the reader leaves");
    assert!(is_alive(&server, "/demo/sse"));
    eventually("both expire", || {
        clock.pass(SECOND);
        !is_alive(&server, "/demo/sse") && !is_alive(&server, "/demo/poll")
    });
}

#[test]
fn reads_and_writes_do_not_extend_expires_at() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let at = rfc3339(Duration::from_millis(1500));
    server.send(put("/demo/s").header("Stream-Expires-At", &at).text("a")).expect(201);
    let reply = server.send(head("/demo/s")).expect(200);
    reply.has(&[("stream-expires-at", &at)]);
    eventually("it expires", || {
        clock.pass(200);
        server.send(post("/demo/s").text("b"));
        server.send(get("/demo/s"));
        !is_alive(&server, "/demo/s")
    });
}

#[test]
fn live_readers_end_when_their_stream_expires() {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), no_timeouts);
    let at = rfc3339(Duration::from_secs(1));
    server.send(put("/demo/s").header("Stream-Expires-At", &at).text("a")).expect(201);
    let mut sse = server.sse("/demo/s?offset=now&live=sse");
    let mut polling = server.connect();
    polling.send(&get("/demo/s?offset=1&live=long-poll"));
    assert_eq!(sse.control()["upToDate"], true);
    reaches(&server, LONG_POLLS, 1.0);
    clock.pass(60 * SECOND);
    polling.answer("GET").problem(404, "STREAM_NOT_FOUND");
    sse.ends();
}

#[test]
fn malformed_stream_ttl_and_expires_at_are_400() {
    let server = Headwater::start();
    let create = |name: &str, value: &str| server.send(put("/demo/s").header(name, value).text(""));
    for bad in ["", "x", "-1", "060", "+60", "60.5", "1e3", "9007199254740992", "1 "] {
        if bad != "1 " {
            create("Stream-TTL", bad).problem(400, "INVALID_LIFETIME");
        }
    }
    for bad in ["", "x", "2030-01-01", "2030-01-01T00:00:00", "2030-13-01T00:00:00Z", "1893456000"]
    {
        create("Stream-Expires-At", bad).problem(400, "INVALID_LIFETIME");
    }
    let both = put("/demo/s")
        .header("Stream-TTL", "1")
        .header("Stream-Expires-At", "2030-01-01T00:00:00Z");
    server.send(both.text("")).problem(400, "INVALID_LIFETIME");
    create("Stream-TTL", "9007199254740991").expect(201);
    create("Stream-TTL", "60").problem(409, "STREAM_EXISTS");
    create("Stream-Expires-At", "2030-01-01T00:00:00Z").problem(409, "STREAM_EXISTS");
    server.send(put("/demo/s").text("")).problem(409, "STREAM_EXISTS");
    // Instants are compared, not their spelling.
    let spelled =
        |text: &str| server.send(put("/demo/t").header("Stream-Expires-At", text).text(""));
    spelled("2040-01-01T00:00:00Z").expect(201);
    spelled("2040-01-01T01:00:00.000+01:00").expect(200);
    spelled("2040-01-01T00:00:01Z").problem(409, "STREAM_EXISTS");
}

#[test]
fn head_returns_the_configured_ttl() {
    let server = Headwater::start();
    with_ttl(&server, "/demo/s", 3600);
    server.append("/demo/s", "application/json", "3");
    server.send(head("/demo/s")).expect(200).has(&[("stream-ttl", "3600")]);
}

#[test]
fn a_restart_does_not_shorten_a_ttl() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    with_ttl(&server, "/demo/s", 2);
    clock.pass(SECOND);
    server.send(get("/demo/s")).expect(200);
    server.restart();
    clock.pass(2 * SECOND - 1);
    assert!(is_alive(&server, "/demo/s"), "the read has renewed it");
    clock.pass(SECOND);
    assert!(!is_alive(&server, "/demo/s"));
}
