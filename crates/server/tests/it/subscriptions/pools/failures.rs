//! Turns that end early: what their workers report, and what an operator then sees.

use serde_json::{Value, json};

use super::{SUB, ack_body, claim, finish, heartbeat, next_wake, pending, seek_alarm, streams};
use crate::clock::{HOUR, MINUTE, SECOND, START};
use crate::metrics::{check, measured};
use crate::support::{Headwater, Request, eventually, get, has_members, post, put};

const ERROR: &str = "ValueError: no such customer";
const OLDEST_PENDING: &str = "headwater_subscription_oldest_pending_seconds";

/// The last ack of a turn, with `members`.
fn last_ack(wake: &Value, at: Option<u64>, members: &Value) -> Value {
    let mut body = ack_body(wake, at, true);
    body.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    body
}

fn failed(wake: &Value, at: Option<u64>, members: &Value) -> Request {
    SUB.post("ack", &last_ack(wake, at, members))
}

/// Claims the next stream, and ends its turn with an error.
fn fail(server: &Headwater, at: Option<u64>, error: &str) {
    server.send(failed(&next_wake(server), at, &json!({ "error": error }))).expect(200);
}

fn first_stream(server: &Headwater) -> Value {
    SUB.show(server)["streams"][0].take()
}

#[test]
fn an_error_is_a_stall_even_after_progress_and_shows_where_and_why() {
    let (server, clock) = pending(&[]);
    server.create("/demo/in.a", "application/json", "[1]");
    clock.pass(SECOND);
    server.append("/demo/in.a", "application/json", "[2,3,4]");
    clock.pass(SECOND);
    fail(&server, None, "first");
    fail(&server, Some(2), "second");
    has_members(&first_stream(&server), &json!({ "attempt": 2, "last_error": "second" }));
    assert_eq!(SUB.show(&server)["status"], "active");
    fail(&server, None, ERROR);
    let blocked = json!({
        "attempt": 3, "last_error": ERROR, "last_worker": "first", "acked_record": 1,
        "pending_messages": 3, "pending_since": "2026-12-01T00:00:01.000Z",
    });
    has_members(&first_stream(&server), &blocked);
    let quoted = format!("the stream \"in.a\" has failed 2 times in a row: {ERROR}");
    assert_eq!(SUB.failure(&server), quoted);
    check(
        &server,
        &[("headwater_pool_failing_streams", 1.0), ("headwater_pool_stalls_total", 3.0)],
    );

    clock.pass(MINUTE);
    finish(&server, &next_wake(&server), Some(4));
    let cleared = json!({ "attempt": 1, "last_error": null, "last_worker": null });
    has_members(&first_stream(&server), &cleared);
    finish(&server, &next_wake(&server), Some(8));
    assert_eq!(first_stream(&server).get("pending_messages"), None);
}

#[test]
fn retry_after_ms_lengthens_even_a_first_delay_to_at_most_an_hour() {
    for (asked, delay) in [(10 * MINUTE, 10 * MINUTE), (u64::MAX, HOUR)] {
        let (server, clock) = pending(&["in.a"]);
        server.write("in.a", "two");
        let members = json!({ "retry_after_ms": asked });
        server.send(failed(&next_wake(&server), Some(3), &members)).expect(200);
        clock.pass(delay - 1);
        // A change of the pool ends the delays that are over.
        SUB.send_patch(&server, &json!({ "description": "agents" }));
        claim::<0>(&server);
        clock.pass(1);
        assert_eq!(streams(&[next_wake(&server)]), ["in.a 3..6"]);
    }
}

#[test]
fn a_stream_is_not_failing_while_its_last_stall_has_asked_for_a_delay() {
    let (server, _) = pending(&["in.a"]);
    let error = json!({ "error": ERROR });
    let delay = json!({ "error": ERROR, "retry_after_ms": MINUTE });
    for (members, failing) in [(&delay, 0), (&delay, 0), (&error, 1), (&delay, 0), (&error, 1)] {
        SUB.send_patch(&server, &json!({ "retry_now": true }));
        server.send(failed(&next_wake(&server), None, members)).expect(200);
        let shown = SUB.show(&server);
        assert_eq!(shown["status"], if failing == 0 { "active" } else { "failed" });
        assert_eq!(shown["last_error"].is_null(), failing == 0);
        assert_eq!(shown["streams"][0].get("retry_after_ms"), Some(&members["retry_after_ms"]));
        check(&server, &[("headwater_pool_failing_streams", f64::from(failing))]);
        assert_eq!(server.send(get("/-/stats")).value()["failing_streams"], failing);
        let bucket = server.send(get("/-/buckets")).value()["buckets"][0].take();
        assert_eq!(bucket["failing_streams"], json!((failing > 0).then_some(failing)));
    }
}

#[test]
fn retry_after_ms_shortens_no_delay() {
    let (server, clock) = pending(&["in.a"]);
    fail(&server, None, ERROR);
    server.send(failed(&next_wake(&server), None, &json!({ "retry_after_ms": 1 }))).expect(200);
    clock.pass(SECOND / 2);
    SUB.send_patch(&server, &json!({ "description": "agents" }));
    claim::<0>(&server);
}

#[test]
fn a_malformed_or_misplaced_failure_is_refused_and_changes_nothing() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    let ack = |members| failed(&wake, Some(3), &members);
    for request in [
        ack(json!({ "error": { "message": ERROR } })),
        ack(json!({ "retry_after_ms": -1 })),
        ack(json!({ "retry_after_ms": 1.5 })),
        ack(json!({ "retry_after_ms": "1000" })),
        ack(json!({ "error": ERROR, "done": false })),
        ack(json!({ "retry_after_ms": 1, "done": false })),
        SUB.post("ack", &json!({ "wakes": [ack_body(&wake, Some(3), true)], "error": ERROR })),
        SUB.post("release", &json!({ "lease": wake["lease"], "error": ERROR })),
    ] {
        server.send(request).problem(400, "INVALID_REQUEST");
    }
    server.send(heartbeat(&wake)).expect(200);
    assert_eq!(SUB.ranges(&server), ["in.a -1..3"]);
}

#[test]
fn an_error_is_cut_between_characters_and_dropped_by_a_purge() {
    let (server, _) = pending(&["in.a"]);
    for _ in 0..2 {
        fail(&server, None, &"€".repeat(1_000));
    }
    assert_eq!(first_stream(&server)["last_error"], "€".repeat(170));
    assert!(server.send(post("/-/purge")).status < 300);
    eventually("the purge", || !SUB.show(&server).to_string().contains('€'));
    assert_eq!(SUB.failure(&server), "the stream \"in.a\" has failed 2 times in a row");
}

#[test]
fn a_pool_keeps_the_errors_of_a_thousand_streams() {
    let (server, _) = pending(&[]);
    server.create_all((0..1_001).map(|no| put(format!("/demo/in.{no}")).text("one")));
    let wakes = [&claim::<500>(&server)[..], &claim::<500>(&server), &claim::<1>(&server)].concat();
    for part in wakes.chunks(500) {
        let acks = part.iter().map(|wake| last_ack(wake, None, &json!({ "error": ERROR })));
        server.send(SUB.post("ack", &json!({ "wakes": acks.collect::<Value>() }))).expect(200);
    }
    let first = SUB.show(&server);
    let rest =
        server.send(get(format!("{}?after={}", SUB.0, first["next_cursor"].as_str().unwrap())));
    let with_errors = |page: &Value| {
        page["streams"].as_array().unwrap().iter().filter(|it| it["last_error"] == ERROR).count()
    };
    assert_eq!(with_errors(&first) + with_errors(&rest.value()), 1_000);
}

#[test]
fn pending_since_outlasts_the_attempts_of_a_stream_even_while_it_is_leased() {
    let (server, clock) = pending(&["in.a"]);
    server.write("in.a", "two");
    let since = SUB.show(&server)["pending_since"].take();
    for at in [None, Some(3)] {
        clock.pass(10 * SECOND);
        fail(&server, at, ERROR);
        assert_eq!(SUB.show(&server)["pending_since"], since);
    }
    let wake = next_wake(&server);
    assert_eq!(SUB.show(&server)["pending_since"], since);
    assert_eq!(measured(&server, OLDEST_PENDING), Some(20.0));
    server.write("in.a", "new");
    finish(&server, &wake, Some(6));
    assert_eq!(measured(&server, OLDEST_PENDING), Some(0.0));
}

#[test]
fn pending_since_follows_a_busy_stream_that_never_catches_up() {
    let (server, clock) = pending(&["in.a"]);
    for turn in 1..=10 {
        server.write("in.a", "one");
        finish(&server, &next_wake(&server), Some(3 * turn));
        clock.pass(SECOND);
    }
    assert_eq!(measured(&server, OLDEST_PENDING), Some(2.0));
}

#[test]
fn the_error_of_an_alarm_is_not_shown_for_a_later_message() {
    let (server, _) = pending(&["in.a"]);
    assert!(server.send(seek_alarm("in.a", 1)).status < 300);
    fail(&server, None, "of the alarm");
    assert_eq!(first_stream(&server)["last_error"], "of the alarm");
    server.write("in.a", "two");
    assert_eq!(first_stream(&server)["last_error"], Value::Null);
    fail(&server, None, "of the message");
    assert_eq!(first_stream(&server)["last_error"], "of the message");
}

#[test]
fn the_active_streams_include_those_of_the_hundred_oldest_due_alarms() {
    let (server, clock) = pending(&[]);
    let active = || server.send(get(format!("{}?active=true", SUB.0))).value()["streams"].take();
    server.create_all((0..=100).map(|no| put(format!("/demo/in.{no}")).text("one")));
    let time = |no: u64| START + HOUR + 100 - no;
    let cursor =
        |no| json!({ "stream": format!("in.{no}"), "offset": "now", "alarm_at_ms": time(no) });
    let cursors: Value = (0..=100).map(cursor).collect();
    assert!(server.send(SUB.post("seek", &json!({ "cursors": cursors }))).status < 300);
    assert_eq!(active(), json!([]));
    clock.pass(HOUR);
    eventually("the first alarm is listed", || active()[0]["path"] == "in.100");
    clock.pass(SECOND);
    eventually("all alarms are due", || SUB.show(&server)["pending_streams"] == 101);
    let active = active();
    let times = active.as_array().unwrap().iter().map(|link| link["alarm_at_ms"].as_u64());
    assert_eq!((times.len(), times.max()), (100, Some(Some(time(1)))));
}
