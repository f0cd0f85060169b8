//! Reads from a time (`protocol.md` §18.2).

use headwater_engine::clock::Clock as _;
use headwater_engine::clock::ManualClock;
use serde_json::{Value, json};

use crate::clock::manual_clock;
use crate::support::{Headwater, eventually, get, head, put};

const JSON: &str = "application/json";

/// A stream with the messages 0 to 59, of which each three share a time. Returns that of the first.
fn filled(server: &Headwater, clock: &ManualClock) -> u64 {
    let began = clock.wall().0;
    server.create("/demo/a", JSON, "");
    for no in (0..60).step_by(3) {
        server.append("/demo/a", JSON, json!([no, no + 1]).to_string());
        server.append("/demo/a", JSON, (no + 2).to_string());
        clock.pass(10);
    }
    began
}

#[test]
fn since_begins_at_the_first_message_of_that_time_even_in_a_fork_and_after_a_restart() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    let began = filled(&server, &clock);
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a")).expect(201);
    for path in ["/demo/a", "/demo/fork"] {
        for ms in [0_u64, 1, 9, 10, 11, 100, 189, 190, 191, 5_000] {
            let page = server.send(get(format!("{path}?since={}", began + ms))).expect(200);
            assert_eq!(page.value(), (ms.div_ceil(10) * 3..60).collect::<Value>(), "{path} {ms}");
            page.has(&[("cache-control", "no-store")]);
        }
        server.restart_from_checkpoint();
    }
    let first = server.send(get("/demo/a?since=1970-01-01T00:00:00Z&max_records=2")).expect(200);
    assert_eq!(first.value(), json!([0, 1]));
    let mut live = server.sse(&format!("/demo/a?since={}&live=sse", began + 190));
    assert_eq!(live.pair().0, "[57,58,59]");
}

#[test]
fn since_is_410_if_messages_of_that_time_may_be_discarded() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let began = filled(&server, &clock);
    let since = |ms| server.send(get(format!("/demo/a?since={}", began + ms)));
    server.send(put("/ds/demo/a/snapshot?record=31").json("0")).expect(204);
    for ms in [0, 99, 100] {
        since(ms).problem(410, "OFFSET_TRIMMED");
    }
    assert_eq!(since(101).expect(200).value()[0], 33);
    server.send(put("/ds/demo/a/snapshot?record=60").json("0")).expect(204);
    since(190).problem(410, "OFFSET_TRIMMED");
    assert_eq!(since(191).expect(200).value(), json!([]));
}

/// Creates a stream with two messages, and appends a third 100 ms later. Returns the first time.
fn quiet(server: &Headwater, clock: &ManualClock, path: &str) -> u64 {
    let began = clock.wall().0;
    server.create(path, JSON, "[1,2]");
    clock.pass(100);
    server.append(path, JSON, "3");
    clock.pass(100);
    began
}

#[test]
fn since_is_410_only_up_to_the_time_of_the_last_discarded_message() {
    let clock = manual_clock();
    let mut server = Headwater::at(clock.clone());
    // Too little to be recorded as a step, so the times of messages differ from node time.
    clock.jump(clock.wall().0 + 800);
    let mut streams = Vec::new();
    for name in ["published", "republished", "retained", "counted"] {
        let path = format!("/demo/{name}");
        streams.push((quiet(&server, &clock, &path), path));
    }
    for path in
        ["/ds/demo/published", "/demo/republished", "/ds/demo/republished", "/demo/retained"]
    {
        server.send(put(format!("{path}/snapshot/4")).json("0")).expect(204);
    }
    server.send(put("/demo/retained/retention?record=2")).expect(204);
    let rule = put("/demo/counted/retention-rule").header("Stream-Retention", "max-messages=1");
    server.send(rule).expect(204);
    streams.push((clock.wall().0, "/demo/aged".into()));
    server
        .send(put("/demo/aged").json("[1,2]").header("Stream-Retention", "max-age=1s"))
        .expect(201);
    for path in ["/demo/counted", "/demo/aged"] {
        eventually("the rule has discarded two messages", || {
            clock.pass(1_000);
            server.send(head(path)).need("stream-record-first") == "2"
        });
    }
    server.append("/demo/aged", JSON, "3");
    server.send(put("/demo/aged/retention-rule").header("Stream-Retention", "none")).expect(204);
    for (began, source) in streams.clone() {
        let fork = format!("{source}-fork");
        server.send(put(&fork).header("Stream-Forked-From", source)).expect(201);
        streams.push((began, fork));
    }
    let check = |server: &Headwater| {
        for (began, path) in &streams {
            let since = |ms| server.send(get(format!("{path}?since={}", began + ms)));
            since(0).problem(410, "OFFSET_TRIMMED");
            assert_eq!(since(1).expect(200).value(), json!([3]), "{path}");
        }
    };
    check(&server);
    server.restart();
    check(&server);
    server.restart_from_checkpoint();
    check(&server);
}

#[test]
fn since_needs_a_time_and_a_json_stream() {
    let server = Headwater::start();
    server.create("/demo/a", JSON, "1");
    server.create("/demo/text", "text/plain", "x");
    server.send(get("/demo/text?since=0")).problem(400, "RECORDS_NEED_JSON");
    for query in [
        "since=",
        "since=-1",
        "since=15m",
        "since=1767225600",
        "since=2026-01-01",
        "since=1&offset=-1",
    ] {
        server.send(get(format!("/demo/a?{query}"))).problem(400, "INVALID_QUERY");
    }
}
