//! Wakes that end without progress: attempts, delays, and what resets them.

use headwater_engine::clock::ManualClock;
use serde_json::{Value, json};

use super::{LEASE, SUB, ack, claim, finish, heartbeat, next_wake, pending, release, streams};
use crate::clock::{MINUTE, SECOND};
use crate::metrics::check;
use crate::support::{Headwater, delete, has_members};

const STALLS: &str = "headwater_pool_stalls_total";
const FAILING: &str = "headwater_pool_failing_streams";

/// A server on which the stream `in.bad` is delayed after two stalls.
fn delayed() -> (Headwater, ManualClock) {
    let (server, clock) = pending(&["in.bad"]);
    for attempt in 1..=2 {
        let [wake] = claim(&server);
        assert_eq!(wake["attempt"], attempt);
        assert!(finish(&server, &wake, None));
    }
    claim::<0>(&server);
    (server, clock)
}

#[test]
fn the_second_stall_delays_only_its_stream_and_the_status_names_that() {
    let (server, clock) = delayed();
    let shown = SUB.show(&server);
    let error = "the stream \"in.bad\" has failed 2 times in a row: its last worker has \
        acknowledged nothing";
    has_members(&shown, &json!({ "status": "failed", "last_error": error }));
    assert!(shown["next_attempt_at"].is_string());
    check(&server, &[(STALLS, 2.0), (FAILING, 1.0)]);
    server.write("in.bad", "two");
    server.write("in.good", "one");
    assert_eq!(streams(&claim::<1>(&server)), ["in.good -1..3"]);
    clock.pass(2 * SECOND);
    let wake = next_wake(&server);
    assert_eq!(wake["attempt"], 3);
    finish(&server, &wake, Some(3));
    has_members(&SUB.show(&server), &json!({ "status": "active", "last_error": null }));
    assert_eq!(claim::<1>(&server)[0]["attempt"], 1);
}

#[test]
fn delays_grow_to_about_a_minute_and_no_message_is_skipped() {
    let (server, clock) = delayed();
    for attempt in 3..=11 {
        clock.pass(MINUTE + 12 * SECOND);
        let wake = next_wake(&server);
        assert_eq!(wake["attempt"], attempt);
        finish(&server, &wake, None);
        assert_eq!(streams(&[wake]), ["in.bad -1..3"]);
    }
    clock.pass(45 * SECOND);
    // A change of the pool ends the delays that are over.
    SUB.send_patch(&server, &json!({ "description": "agents" }));
    claim::<0>(&server);
}

#[test]
fn an_expiry_is_a_stall_even_after_progress_which_resets_the_count() {
    let (server, clock) = pending(&["in.a"]);
    server.write("in.a", "two");
    let expire = || {
        clock.pass(LEASE);
        next_wake(&server)
    };
    claim::<1>(&server);
    let second = expire();
    assert_eq!(second["attempt"], 2);
    server.send(ack(&second, Some(3), false)).expect(200);
    assert_eq!(expire()["attempt"], 2);
    clock.pass(LEASE);
    assert!(SUB.failure(&server).ends_with("its last lease has expired"));
    let expired = json!({ "last_error": "its last lease has expired", "last_worker": "first" });
    has_members(&SUB.show(&server)["streams"][0], &expired);
}

#[test]
fn a_release_is_no_stall() {
    let (server, _) = pending(&["in.a"]);
    for _ in 0..3 {
        let [wake] = claim(&server);
        assert_eq!(wake["attempt"], 1);
        server.send(release(&wake)).expect(204);
    }
    check(&server, &[(STALLS, 0.0)]);
}

#[test]
fn retry_now_ends_the_delays_and_keeps_the_attempts() {
    let (server, _) = delayed();
    SUB.send_patch(&server, &json!({ "retry_now": true }));
    assert_eq!(claim::<1>(&server)[0]["attempt"], 3);
}

#[test]
fn a_seek_a_deletion_and_a_restart_reset_attempts_and_delays() {
    let resets: [fn(&mut Headwater); 3] = [
        |server| drop(server.send(SUB.seek(&[("in.bad", "-1")])).expect(204)),
        |server| {
            server.send(delete("/demo/in.bad")).expect(204);
            server.write("in.bad", "new");
        },
        Headwater::restart,
    ];
    for reset in resets {
        let (mut server, _) = delayed();
        reset(&mut server);
        assert_eq!(next_wake(&server)["attempt"], 1);
        assert_eq!(SUB.show(&server)["last_error"], Value::Null);
        check(&server, &[(FAILING, 0.0)]);
    }
}

#[test]
fn unlinking_resets_attempts_and_delays() {
    let (server, _) = pending(&[]);
    server.write("linked", "one");
    server.send(SUB.link(&["linked"])).expect(204);
    for _ in 0..2 {
        finish(&server, &next_wake(&server), None);
    }
    server.send(SUB.unlink("linked")).expect(204);
    server.send(SUB.link(&["linked"])).expect(204);
    assert_eq!(claim::<1>(&server)[0]["attempt"], 1);
}

#[test]
fn a_seek_ends_only_the_lease_of_its_stream() {
    let (server, _) = pending(&["in.a", "in.b"]);
    let [a, b] = claim(&server);
    server.send(ack(&a, Some(3), false)).expect(200);
    server.send(SUB.seek(&[("in.a", "-1")])).expect(204);
    server.send(ack(&a, Some(3), true)).problem(409, "FENCED");
    server.send(heartbeat(&b)).expect(200);
    assert_eq!(claim::<1>(&server)[0]["streams"][0]["path"], "in.a");
}
