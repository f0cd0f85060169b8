//! Pull-wakes: events, claims, leases and releases (§25.3, §25.5).

use std::thread;

use headwater_engine::clock::Clock as _;
use serde_json::json;

use super::{FIRST_RETRY, LEASE, SUB, pending_pull, pull, ranges, start, start_with, wake_events};
use crate::clock::SECOND;
use crate::metrics::check;
use crate::support::{delete, eventually, has_members, post};

#[test]
fn a_wake_has_one_event_until_its_deadline() {
    let (server, clock) = pending_pull();
    let event = json!({
        "type": "wake", "subscription_id": "sub", "stream": "a", "generation": 1,
        "ts": clock.wall().0,
    });
    assert_eq!(wake_events(&server, 1), [event]);
    clock.pass(LEASE - 1);
    server.write("a", "two");
    server.write("b", "x");
    let wake = SUB.claim(&server);
    has_members(&wake, &json!({ "generation": 1, "lease_ttl_ms": LEASE }));
    assert_eq!(ranges(&wake), ["a -1..6", "b -1..1"]);
    has_members(&SUB.show(&server), &json!({ "holder": "first", "pending_streams": 2 }));
    wake_events(&server, 1);
}

#[test]
fn a_claim_sees_the_append_that_was_just_answered() {
    let (server, _) = start();
    server.write("a", "");
    SUB.create(&server, &pull("*"));
    for tail in 1..=30 {
        server.write("a", "x");
        let wake = SUB.claim(&server);
        assert_eq!(ranges(&wake), [format!("a {}..{tail}", tail - 1)]);
        assert!(!SUB.finish(&server, &wake, &[("a", tail)]));
    }
    wake_events(&server, 30);
}

#[test]
fn exactly_one_of_concurrent_claims_gets_the_lease() {
    let server = &pending_pull().0;
    let mut answers = thread::scope(|scope| {
        let claim = |worker| scope.spawn(move || (server.send(SUB.claim_by(worker)), worker));
        ["a", "b", "c", "d", "e"].map(claim).map(|worker| worker.join().unwrap())
    });
    answers.sort_by_key(|(answer, _)| answer.status);
    let [(won, holder), lost @ ..] = answers;
    won.expect(200);
    for (answer, _) in lost {
        let problem = answer.problem(409, "ALREADY_CLAIMED").value();
        has_members(&problem["error"], &json!({ "current_holder": holder, "generation": 1 }));
    }
}

#[test]
fn a_release_moves_no_cursor_and_begins_the_next_wake() {
    let (server, _) = pending_pull();
    let first = SUB.claim(&server);
    server.send(SUB.release(&first)).expect(204);
    assert_eq!(wake_events(&server, 2)[1]["generation"], 2);
    let second = SUB.claim(&server);
    assert_ne!(first["wake_id"], second["wake_id"]);
    assert_eq!(ranges(&second), ["a -1..3"]);
    server.send(SUB.release(&first)).problem(409, "FENCED");
}

#[test]
fn heartbeats_extend_a_lease_and_its_end_begins_the_next_wake() {
    let (server, clock) = pending_pull();
    let wake = SUB.claim(&server);
    for _ in 0..3 {
        clock.pass(LEASE - SECOND);
        server.send(SUB.claim_by("second")).problem(409, "ALREADY_CLAIMED");
        let answer = SUB.heartbeat(&server, &wake).expect(200).value();
        assert_eq!(answer, json!({ "ok": true, "next_wake": false }));
    }
    clock.pass(LEASE);
    wake_events(&server, 2);
    server.send(SUB.ack(&wake, &[("a", 3)], true)).problem(409, "FENCED");
    assert_eq!(ranges(&SUB.claim(&server)), ["a -1..3"]);
}

#[test]
fn a_wake_that_is_claimed_right_after_a_lease_has_its_event() {
    let (server, clock) = pending_pull();
    for generation in 1..=10 {
        let wake = SUB.claim(&server);
        assert_eq!(wake["generation"], generation);
        server.write("a", "one");
        server.send(SUB.ack(&wake, &[("a", 3 * generation)], false)).expect(200);
        clock.pass(LEASE);
    }
    wake_events(&server, 11);
}

#[test]
fn a_lease_that_ends_with_nothing_pending_begins_no_wake() {
    let (server, clock) = pending_pull();
    server.send(SUB.ack(&SUB.claim(&server), &[("a", 3)], false)).expect(200);
    clock.pass(LEASE);
    eventually("the lease ends", || SUB.show(&server)["holder"].is_null());
    server.send(SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
    wake_events(&server, 1);
}

#[test]
fn after_a_claim_that_found_nothing_the_next_append_has_an_event() {
    let (server, _) = pending_pull();
    wake_events(&server, 1);
    server.send(delete("/demo/a")).expect(204);
    server.send(SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
    server.write("b", "x");
    assert_eq!(wake_events(&server, 2)[1]["stream"], "b");
}

#[test]
fn creating_an_empty_stream_closing_and_deleting_cause_no_wake() {
    let (server, _) = start();
    server.write("closed", "x");
    server.write("deleted", "x");
    SUB.create(&server, &pull("*"));
    server.write("empty", "");
    server.send(post("/demo/closed").header("Stream-Closed", "true")).expect(204);
    server.send(delete("/demo/deleted")).expect(204);
    server.send(SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
    wake_events(&server, 0);
}

#[test]
fn the_event_for_a_missing_wake_stream_is_retried() {
    let (server, clock) = start();
    server.send(delete("/demo/wakes")).expect(204);
    SUB.create(&server, &pull("*"));
    server.write("a", "one");
    assert!(SUB.failure(&server).contains("wake stream"));
    server.create("/demo/wakes", "application/json", "");
    clock.pass(FIRST_RETRY);
    assert_eq!(wake_events(&server, 1)[0]["generation"], 1);
    assert_eq!(SUB.show(&server)["status"], "active");
    check(
        &server,
        &[
            ("headwater_subscription_deliveries_total{type=\"pull-wake\"}", 2.0),
            ("headwater_subscription_delivery_failures_total{type=\"pull-wake\"}", 1.0),
        ],
    );
}

#[test]
fn claims_work_with_a_closed_wake_stream() {
    let (server, _) = start();
    server.send(post("/demo/wakes").header("Stream-Closed", "true")).expect(204);
    SUB.create(&server, &pull("*"));
    server.write("a", "one");
    assert!(SUB.failure(&server).contains("closed"));
    assert!(!SUB.finish(&server, &SUB.claim(&server), &[("a", 3)]));
}

#[test]
fn events_pause_at_twice_the_quota_of_the_bucket() {
    let (server, clock) = start_with(|config| config.limits.quotas.bucket_bytes_max = Some(500));
    server.write("a", "");
    server.write("big", "");
    SUB.create(&server, &pull("a"));
    server.write("a", "one");
    wake_events(&server, 1);
    server.write("big", &"x".repeat(870));
    server.send(SUB.release(&SUB.claim(&server))).expect(204);
    wake_events(&server, 2);
    server.send(SUB.release(&SUB.claim(&server))).expect(204);
    clock.pass(FIRST_RETRY);
    eventually("a refused event", || SUB.failure(&server) == "the bucket is over its quota");
    wake_events(&server, 2);
    server.send(delete("/demo/big")).expect(204);
    clock.pass(FIRST_RETRY);
    wake_events(&server, 3);
}
