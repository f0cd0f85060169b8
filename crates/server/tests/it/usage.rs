//! `/-/usage/{bucket}`: what a bucket stores, and the totals of its appends and reads.

use serde_json::{Value, json};

use crate::clock::manual_clock;
use crate::support::{
    Headwater, RESTARTS, delete, eventually, get, has_members, head, offset, post, put,
};

fn usage(server: &Headwater) -> Value {
    server.send(get("/-/usage/demo")).expect(200).value()
}

#[track_caller]
fn has(server: &Headwater, [streams, stored, appended]: [u64; 3]) {
    let counts = json!({ "streams": streams, "stored_bytes": stored, "appended_bytes": appended });
    has_members(&usage(server), &counts);
}

#[test]
fn appended_bytes_stay_when_data_is_discarded_deleted_or_expired() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    server.text_stream("/demo/a", &["0123", "456789"]);
    server.create("/v1/stream/demo/a", "text/plain", "in no bucket");
    server.send(put("/demo/ttl").header("Stream-TTL", 60).text("12345")).expect(201);
    has(&server, [2, 15, 15]);
    server.publish(&format!("/ds/demo/a/snapshot/{}", offset(4)), "S");
    has(&server, [2, 12, 15]);
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a").text("xy")).expect(201);
    server.send(put("/demo/copy").header("Stream-Start-Offset", 900).text("abc")).expect(201);
    server.send(delete("/demo/a")).expect(204);
    clock.pass(61_000);
    server.send(head("/demo/ttl")).expect(404);
    for restart in RESTARTS {
        has(&server, [3, 12, 20]);
        restart(&mut server);
    }
    for path in ["/demo/fork", "/demo/copy"] {
        server.send(delete(path)).expect(204);
    }
    for restart in RESTARTS {
        restart(&mut server);
        has(&server, [0, 0, 20]);
    }
}

#[test]
fn a_source_counts_the_bytes_that_forks_inherit_after_a_trim_and_after_its_deletion() {
    let mut server = Headwater::start();
    server.text_stream("/demo/a", &["0123", "456789"]);
    for fork in ["/demo/one", "/demo/two"] {
        server.send(put(fork).header("Stream-Forked-From", "/demo/a")).expect(201);
    }
    server.send(post("/demo/a").text("xyz")).expect(204);
    server.publish(&format!("/ds/demo/a/snapshot/{}", offset(13)), "S");
    server.send(post("/demo/a").text("later")).expect(204);
    for restart in RESTARTS {
        has(&server, [3, 10 + 1 + 5, 18]);
        restart(&mut server);
    }
    for (path, left) in [("/demo/a", [3, 10, 18]), ("/demo/one", [2, 10, 18])] {
        server.send(delete(path)).expect(204);
        has(&server, left);
    }
    server.send(delete("/demo/two")).expect(204);
    has(&server, [0, 0, 18]);
}

#[test]
fn only_bytes_that_a_fork_can_read_are_stored_and_a_purge_names_that_fork() {
    let mut server = Headwater::start();
    let fork = |name: &str, source: &str, at| {
        let request = put(name).header("Stream-Forked-From", source);
        server.send(request.header("Stream-Fork-Offset", offset(at))).expect(201);
    };
    server.text_stream("/demo/a", &["01", "2345", "6789"]);
    fork("/demo/b", "/demo/a", 10);
    fork("/demo/c", "/demo/b", 2);
    fork("/demo/d", "/demo/a", 10);
    for (stream, at) in [("a", 10), ("b", 6), ("d", 10)] {
        server.publish(&format!("/ds/demo/{stream}/snapshot/{}", offset(at)), "");
    }
    let keeping = |server: &Headwater| {
        let hold = server.send(get("/-/purge/forks")).value()["streams"][0].take();
        json!([hold["path"], hold["bytes"], hold["forks"], hold["has_more_forks"]])
    };
    for restart in RESTARTS {
        has(&server, [4, 2 + 4, 10]);
        restart(&mut server);
    }
    server.send(delete("/demo/b")).expect(204);
    has(&server, [4, 2, 10]);
    server.send(delete("/demo/d")).expect(204);
    assert_eq!(keeping(&server), json!(["/demo/a", 2, ["/demo/c"], false]));
    server.create_all(
        (0..10).map(|no| put(format!("/demo/{no}")).header("Stream-Forked-From", "/demo/c")),
    );
    assert_eq!(keeping(&server)[3], true);
}

#[test]
fn duplicates_and_refused_appends_are_not_counted() {
    let server = Headwater::start();
    server.create("/demo/a", "text/plain", "");
    for (seq, status) in [(0, 200), (0, 204), (5, 409)] {
        server.send(post("/demo/a").producer("p", 0, seq).text("abc")).expect(status);
    }
    has(&server, [1, 3, 3]);
}

#[test]
fn a_whole_read_is_counted_as_far_as_it_is_sent() {
    const MESSAGES: u64 = 48;
    let mut server = Headwater::start();
    let message = json!("x".repeat((1 << 20) - 3)).to_string();
    server.create("/demo/a", "application/json", "");
    for _ in 0..MESSAGES {
        server.append("/demo/a", "application/json", &message);
    }
    let read_bytes = |server: &Headwater| usage(server)["read_bytes"].as_u64().unwrap();
    for _from_memory_then_from_files in 0..2 {
        let before = read_bytes(&server);
        server.send(get("/demo/a")).expect(200);
        assert_eq!(read_bytes(&server) - before, MESSAGES << 20);
        let mut paused = server.connect();
        paused.send(&get("/demo/a"));
        paused.answer_head().expect(200);
        assert!(read_bytes(&server) - before < (2 * MESSAGES) << 20);
        drop(paused);
        server.restart();
    }
}

#[test]
fn each_kind_of_read_is_counted_and_a_clean_stop_loses_none() {
    let mut server = Headwater::start();
    server.text_stream("/demo/a", &["0123", "456789"]);
    let snapshot = format!("/demo/a/snapshot/{}", offset(4));
    server.publish(&snapshot, "S");
    let etag = server.send(get("/demo/a?offset=-1")).need("etag").to_owned();
    let mut total = 10;
    for (read, bytes) in [
        (get("/demo/a?offset=-1").header("If-None-Match", etag), 0),
        (head("/demo/a/bootstrap"), 0),
        (get("/demo/a?offset=-1&live=long-poll"), 10),
        (get(&snapshot), 1),
        (get("/demo/a/bootstrap"), 7),
        (head("/demo/a/download"), 0),
        (get("/demo/a/download"), 10),
        (get("/demo/a?offset=tail-1"), 6),
        (post("/-/read/demo").json(r#"{"streams":{"a":"-1"}}"#), 10),
    ] {
        assert!(server.send(read).status < 400);
        total += bytes;
        assert_eq!(usage(&server)["read_bytes"], total);
    }
    let mut readers = [(); 2].map(|()| server.sse("/demo/a?offset=-1&live=sse"));
    for reader in &mut readers {
        reader.pair();
    }
    drop(readers);
    server.restart();
    assert_eq!(usage(&server)["read_bytes"], total + 20);
}

#[test]
fn reads_are_logged_after_an_interval_and_an_idle_server_logs_nothing() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let logged = || {
        let metrics = server.send(get("/-/metrics"));
        metrics
            .text()
            .lines()
            .find(|it| it.starts_with("headwater_replay_bytes "))
            .map(String::from)
    };
    server.create("/demo/a", "text/plain", "abc");
    let before = logged();
    server.send(get("/demo/a?offset=-1")).expect(200);
    assert_eq!(logged(), before);
    clock.pass(10_000);
    eventually("the reads are logged", || logged() != before);
    let after = logged();
    clock.pass(60_000);
    assert_eq!(usage(&server)["read_bytes"], 3);
    assert_eq!(logged(), after);
}

#[test]
fn live_readers_are_counted_while_they_are_connected() {
    let server = Headwater::start();
    server.create("/demo/a", "text/plain", "");
    let readers =
        ["/demo/a?offset=now&", "/-/changes/demo?"].map(|it| server.sse(&format!("{it}live=sse")));
    assert_eq!(usage(&server)["live_readers"], 2);
    drop(readers);
    eventually("the readers have left", || usage(&server)["live_readers"] == 0);
}

#[test]
fn a_recreated_bucket_begins_at_zero() {
    let mut server = Headwater::start();
    server.create("/demo/a", "text/plain", "abc");
    server.send(get("/demo/a?offset=-1")).expect(200);
    for path in ["/demo/a", "/demo"] {
        server.send(delete(path)).expect(204);
    }
    server.send(get("/-/usage/demo")).problem(404, "BUCKET_NOT_FOUND");
    server.send(put("/demo")).expect(201);
    server.create("/demo/a", "text/plain", "x");
    for restart in RESTARTS {
        has(&server, [1, 1, 1]);
        assert_eq!(usage(&server)["read_bytes"], 0);
        restart(&mut server);
    }
}
