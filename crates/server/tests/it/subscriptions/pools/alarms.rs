//! When alarms ring, and what removes them (`protocol.md` §25.10).

use headwater_engine::clock::ManualClock;
use serde_json::{Value, json};

use super::{
    SUB, ack_body, alarm_body, claim, finish, finish_with_alarm, next_wake, pending, release,
    seek_alarm, streams, waiting, wakes,
};
use crate::clock::{HOUR, MINUTE, SECOND, START};
use crate::metrics::{check, reaches};
use crate::rules::apply_rules;
use crate::subscriptions::with;
use crate::support::{Headwater, RESTARTS, delete, has_members, post, put};

const ALARMS: &str = "headwater_pool_alarms";
const LATE: &str = "headwater_pool_alarm_late_seconds";
const EXPIRED: &str = "headwater_pool_expired_alarms_total";
const STALLS: &str = "headwater_pool_stalls_total";

const AT: u64 = START + HOUR;

/// A server on which `in.a` has no pending message, and an alarm at [`AT`].
fn with_alarm() -> (Headwater, ManualClock) {
    let (server, clock) = pending(&["in.a"]);
    let [wake] = claim(&server);
    has_members(&wake, &json!({ "alarm_at_ms": null, "alarm_due": false }));
    assert!(!finish_with_alarm(&server, &wake, 3, AT));
    (server, clock)
}

#[test]
fn an_alarm_rings_at_its_time_until_it_is_cleared() {
    let (server, clock) = with_alarm();
    clock.pass(HOUR - 1);
    claim::<0>(&server);
    let shown = SUB.show(&server);
    has_members(&shown, &json!({ "alarms": 1, "alarm_late_ms": null, "pending_streams": 0 }));
    assert_eq!(shown["streams"][0]["alarm_at_ms"], AT);
    let [mut connection] = waiting(&server, 1);
    clock.pass(1);
    let wake = wakes(connection.answer("POST")).remove(0);
    has_members(&wake, &json!({ "alarm_at_ms": AT, "alarm_due": true, "attempt": 1 }));
    assert_eq!(wake["streams"][0]["has_pending"], false);
    server.send(release(&wake)).expect(204);
    clock.pass(2 * SECOND);
    has_members(&SUB.show(&server), &json!({ "alarm_late_ms": 2000, "pending_streams": 1 }));
    check(&server, &[(ALARMS, 1.0), (LATE, 2.0)]);
    let [wake] = claim(&server);
    assert!(!finish_with_alarm(&server, &wake, 3, 0));
    claim::<0>(&server);
    check(&server, &[(ALARMS, 0.0), (LATE, 0.0), (STALLS, 0.0)]);
}

#[test]
fn a_turn_for_a_message_keeps_the_alarm_which_gets_the_next_turn_if_it_falls_due() {
    let (server, clock) = with_alarm();
    clock.pass(HOUR - SECOND);
    server.write("in.a", "two");
    let [wake] = claim(&server);
    has_members(&wake, &json!({ "alarm_at_ms": AT, "alarm_due": false }));
    clock.pass(SECOND);
    claim::<0>(&server);
    assert!(finish(&server, &wake, Some(6)));
    has_members(&claim::<1>(&server)[0], &json!({ "alarm_due": true, "attempt": 1 }));
}

#[test]
fn only_clearing_or_postponing_a_due_alarm_is_progress() {
    let (server, clock) = with_alarm();
    clock.pass(2 * HOUR);
    let attempt_after = |alarm: Value, meanwhile: &dyn Fn()| {
        let wake = next_wake(&server);
        server.send(SUB.post("ack", &alarm_body(&wake, 3, alarm, false))).expect(200);
        meanwhile();
        assert!(finish(&server, &wake, None));
        SUB.send_patch(&server, &json!({ "retry_now": true }));
        SUB.show(&server)["streams"][0]["attempt"].as_u64().unwrap()
    };
    // A worker of version 0.13.0 sends the first of these.
    for (alarm, attempt) in [(Value::Null, 2), (AT.into(), 3), ((AT - 1).into(), 4)] {
        assert_eq!(attempt_after(alarm, &|| {}), attempt);
    }
    let shown = SUB.show(&server);
    assert_eq!(
        (&shown["status"], &shown["streams"][0]["last_worker"]),
        (&"failed".into(), &"first".into())
    );
    assert_eq!(attempt_after(AT.into(), &|| {}), 1);
    assert_eq!(attempt_after(0.into(), &|| server.write("in.a", "two")), 1);
    assert_eq!(attempt_after((AT + 9 * HOUR).into(), &|| {}), 2);
}

#[test]
fn the_delay_of_a_failed_alarm_holds_no_message_back() {
    let (server, clock) = with_alarm();
    clock.pass(HOUR);
    let fail_at = |wake: &Value, at: u64| {
        let ack = with(ack_body(wake, Some(at), true), "retry_after_ms", HOUR);
        server.send(SUB.post("ack", &ack)).expect(200);
    };
    fail_at(&next_wake(&server), 3);
    claim::<0>(&server);
    server.write("in.a", "two");
    let [wake] = claim(&server);
    server.write("in.a", "six");
    fail_at(&wake, 6);
    let [wake] = claim(&server);
    // The delay of a failed message stays.
    fail_at(&wake, 6);
    server.write("in.a", "ten");
    claim::<0>(&server);
}

#[test]
fn an_alarm_stores_a_cursor_which_is_no_progress_and_ends_with_its_stream() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    assert!(finish_with_alarm(&server, &wake, 0, AT));
    let [wake] = claim(&server);
    assert_eq!(wake["attempt"], 2);
    server.send(delete("/demo/in.a")).expect(204);
    server.write("in.a", "new");
    let skipped = server.send(SUB.post("ack", &alarm_body(&wake, 3, AT, true))).expect(200);
    assert_eq!(skipped.value()["skipped"], json!(["in.a"]));
    assert_eq!(SUB.show(&server)["alarms"], 0);
    assert_eq!(claim::<1>(&server)[0]["alarm_at_ms"], Value::Null);
    check(&server, &[(EXPIRED, 0.0)]);
}

#[test]
fn a_due_alarm_joins_the_end_of_the_queue() {
    let (server, clock) = with_alarm();
    clock.pass(MINUTE);
    server.write("in.b", "one");
    clock.pass(MINUTE);
    server.send(seek_alarm("in.a", 1)).expect(204);
    assert_eq!(SUB.show(&server)["pending_since"], "2026-12-01T00:01:00.000Z");
    assert_eq!(streams(&claim::<2>(&server)), ["in.b -1..3", "in.a 3..3"]);
}

#[test]
fn an_ack_claims_its_own_stream_only_if_its_new_alarm_is_due() {
    let (server, _) = pending(&["in.a"]);
    let ack_and_claim = |wake: &Value, alarm: u64| {
        let claim = json!({ "worker": "first", "limit": 5 });
        let body = json!({ "wakes": [alarm_body(wake, 3, alarm, true)], "claim": claim });
        let answer = server.send(SUB.post("ack", &body));
        assert_eq!(answer.value()["streams"], json!([]));
        wakes(answer)
    };
    let [mut wake] = claim(&server);
    for alarm in [START - 1, START] {
        [wake] = ack_and_claim(&wake, alarm).try_into().unwrap();
        has_members(&wake, &json!({ "alarm_at_ms": alarm, "alarm_due": true, "attempt": 1 }));
    }
    assert!(ack_and_claim(&wake, START + 1).is_empty());
    has_members(&SUB.show(&server), &json!({ "alarms": 1, "leased_streams": 0 }));
}

#[test]
fn alarms_follow_the_wall_clock_when_it_is_set() {
    let (server, clock) = with_alarm();
    clock.jump(AT);
    // The tracker looks at the wall clock each second.
    clock.pass(SECOND);
    reaches(&server, "headwater_pool_ready_streams", 1.0);
    clock.jump(START);
    claim::<0>(&server);
    assert_eq!(SUB.show(&server)["pending_streams"], 0);
    clock.pass(HOUR);
    assert_eq!(next_wake(&server)["alarm_due"], true);
}

#[test]
fn alarms_outlast_a_restart_and_overdue_ones_ring() {
    for restart in RESTARTS {
        let (mut server, clock) = with_alarm();
        for (stream, alarm) in [("in.later", AT + HOUR), ("in.cleared", AT), ("in.cleared", 0)] {
            server.send(put(format!("/demo/{stream}")).text(""));
            server.send(seek_alarm(stream, alarm)).expect(204);
        }
        server.restart_after(|| clock.pass(HOUR));
        restart(&mut server);
        for name in ["in.a 3..3", "in.later 0..0"] {
            let wake = next_wake(&server);
            let tail = wake["streams"][0]["tail_offset"].as_str().unwrap().parse().unwrap();
            finish_with_alarm(&server, &wake, tail, 0);
            assert_eq!(streams(&[wake]), [name]);
            claim::<0>(&server);
            clock.pass(HOUR);
        }
    }
}

#[test]
fn a_pause_holds_alarms_and_a_close_a_fork_and_a_plain_seek_change_none() {
    let (server, clock) = with_alarm();
    SUB.send_patch(&server, &json!({ "paused": true }));
    server.send(post("/demo/in.a").header("Stream-Closed", "true")).expect(204);
    server.send(put("/demo/in.fork").header("Stream-Forked-From", "/demo/in.a")).expect(201);
    server.send(SUB.seek(&[("in.a", "now"), ("in.fork", "now")])).expect(204);
    clock.pass(2 * HOUR);
    claim::<0>(&server);
    let shown = SUB.show(&server)["streams"].take();
    assert_eq!([&shown[0]["alarm_at_ms"], &shown[1]["alarm_at_ms"]], [&json!(AT), &Value::Null]);
    check(&server, &[(ALARMS, 1.0), (LATE, 0.0)]);
    SUB.send_patch(&server, &json!({ "paused": false }));
    assert_eq!(streams(&claim::<1>(&server)), ["in.a 3..3"]);
}

#[test]
fn an_unlink_and_an_expiry_remove_the_alarm_and_the_expiry_is_counted() {
    let (server, clock) = pending(&[]);
    server.write("linked", "one");
    server.send(SUB.link(&["linked"])).expect(204);
    server.send(put("/demo/in.short").header("Stream-TTL", "60").text("")).expect(201);
    for stream in ["linked", "in.short"] {
        server.send(seek_alarm(stream, AT)).expect(204);
    }
    server.send(SUB.unlink("linked")).expect(204);
    clock.pass(2 * MINUTE);
    reaches(&server, EXPIRED, 1.0);
    clock.pass(HOUR);
    claim::<0>(&server);
    check(&server, &[(ALARMS, 0.0), (LATE, 0.0)]);
}

#[test]
fn an_alarm_that_delete_after_takes_is_counted_but_not_one_of_an_earlier_delete() {
    let (server, clock) = pending(&[]);
    for stream in ["in.deleted", "in.idle"] {
        let create = put(format!("/demo/{stream}")).header("Stream-Retention", "delete-after=1m");
        server.send(create.text("")).expect(201);
        server.send(seek_alarm(stream, AT)).expect(204);
    }
    server.send(delete("/demo/in.deleted")).expect(204);
    reaches(&server, ALARMS, 1.0);
    apply_rules(&server, &clock, 2 * MINUTE);
    reaches(&server, EXPIRED, 1.0);
    claim::<0>(&server);
    check(&server, &[(ALARMS, 0.0), (EXPIRED, 1.0)]);
}

#[test]
fn more_alarms_than_one_step_takes_all_ring() {
    let (server, clock) = pending(&[]);
    let names: Vec<_> = (0..600).map(|no| format!("in.{no}")).collect();
    let each = |of: fn(&String) -> Value| names.iter().map(of).collect::<Value>();
    let appends = each(|name| json!({ "stream": name, "create": true }));
    server.send(post("/-/append/demo").json(json!({ "appends": appends }).to_string())).expect(200);
    let cursors = each(|name| json!({ "stream": name, "offset": "now", "alarm_at_ms": AT }));
    server.send(SUB.post("seek", &json!({ "cursors": cursors }))).expect(204);
    clock.pass(HOUR);
    reaches(&server, "headwater_pool_ready_streams", 600.0);
}
