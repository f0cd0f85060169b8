//! Acknowledgements, fences and tokens (§25.6, §25.7).

use serde_json::json;

use super::{LEASE, SUB, Subscription, pending_pull, pull, ranges, start, with};
use crate::clock::{HOUR, MINUTE};
use crate::metrics::{check, measured};
use crate::support::{delete, put};

#[test]
fn wakes_follow_each_other_until_all_is_acknowledged() {
    let (server, _) = pending_pull();
    assert!(SUB.finish(&server, &SUB.claim(&server), &[]), "done alone moves no cursor");
    let wake = SUB.claim(&server);
    assert_eq!(ranges(&wake), ["a -1..3"]);
    server.write("b", "x");
    assert!(SUB.finish(&server, &wake, &[("a", 3)]), "a stream was written during the wake");
    let wake = SUB.claim(&server);
    server.write("a", "two");
    server.write("c", "x");
    // A worker may read further than the wake has said.
    assert!(!SUB.finish(&server, &wake, &[("a", 6), ("a", 3), ("b", 1), ("c", 1)]));
    assert_eq!(SUB.ranges(&server), ["a 6..6", "b 1..1", "c 1..1"]);
}

#[test]
fn one_bad_offset_refuses_the_whole_ack() {
    let (server, _) = pending_pull();
    server.write("b", "x");
    let wake = SUB.claim(&server);
    server.send(SUB.ack(&wake, &[("a", 3)], false)).expect(200);
    for bad in [("a", 0), ("a", 4), ("wakes", 1)] {
        server.send(SUB.ack(&wake, &[("b", 1), bad], true)).problem(409, "INVALID_OFFSET");
    }
    for offset in ["-1", "now", ""] {
        let body = json!({ "acks": [{ "stream": "b", "offset": offset }] });
        server.send(SUB.as_worker("ack", &wake, body)).problem(409, "INVALID_OFFSET");
    }
    for body in [json!({ "done": "true" }), json!({ "acks": [{ "stream": "b", "offset": 1 }] })] {
        server.send(SUB.as_worker("ack", &wake, body)).problem(400, "INVALID_REQUEST");
    }
    assert_eq!(SUB.ranges(&server), ["a 3..3", "b -1..1"]);
    SUB.heartbeat(&server, &wake).expect(200);
}

#[test]
fn an_offset_of_a_deleted_stream_skips_nothing_of_its_successor() {
    let (mut server, _) = start();
    server.write("idle", "one");
    SUB.create(&server, &pull("*"));
    server.write("pending", "one");
    let wake = SUB.claim(&server);
    assert_eq!(ranges(&wake), ["idle 3..3", "pending -1..3"]);
    for id in ["pending", "idle"] {
        server.send(delete(format!("/demo/{id}"))).expect(204);
        server.write(id, "new");
        server.restart();
        let answer = server.send(SUB.ack(&wake, &[(id, 3)], false)).expect(200);
        assert_eq!(answer.value()["skipped"], json!([id]));
    }
    assert_eq!(SUB.ranges(&server), ["idle -1..3", "pending -1..3"]);
}

#[test]
fn an_ack_with_a_stale_token_wake_id_or_generation_is_409() {
    let (server, _) = pending_pull();
    let old = SUB.claim(&server);
    SUB.finish(&server, &old, &[]);
    let current = SUB.claim(&server);
    for member in ["token", "wake_id", "generation"] {
        let mixed = with(current.clone(), member, old[member].clone());
        server.send(SUB.ack(&mixed, &[("a", 3)], true)).problem(409, "FENCED");
        server.send(SUB.release(&mixed)).problem(409, "FENCED");
    }
    assert_eq!(SUB.ranges(&server), ["a -1..3"]);
    SUB.finish(&server, &current, &[("a", 3)]);
    server.send(SUB.ack(&current, &[("a", 3)], true)).problem(409, "FENCED");
}

#[test]
fn a_missing_changed_or_foreign_token_is_invalid() {
    let (server, _) = pending_pull();
    let other = Subscription("/-/subscriptions/demo/other");
    other.create(&server, &pull("*"));
    server.write("a", "two");
    let (wake, foreign) = (SUB.claim(&server), other.claim(&server));
    let changed = wake["token"].as_str().unwrap().replacen('1', "2", 1);
    for token in ["x", &changed, foreign["token"].as_str().unwrap()] {
        SUB.heartbeat(&server, &with(wake.clone(), "token", token)).problem(401, "TOKEN_INVALID");
    }
    // The token in the body does not count.
    let refused = server.send(SUB.post("ack", &wake)).problem(401, "TOKEN_INVALID");
    assert!(refused.need("www-authenticate").starts_with("Bearer"));
}

#[test]
fn a_token_expires_after_an_hour_unless_its_wake_lasts() {
    let (server, clock) = start();
    SUB.create(&server, &with(pull("*"), "lease_ttl_ms", 10 * MINUTE));
    server.write("a", "one");
    let ended = SUB.claim(&server);
    SUB.finish(&server, &ended, &[]);
    let lasting = SUB.claim(&server);
    for _ in 0..7 {
        SUB.heartbeat(&server, &ended).problem(409, "FENCED");
        clock.pass(9 * MINUTE);
        SUB.heartbeat(&server, &lasting).expect(200);
    }
    SUB.heartbeat(&server, &ended).problem(401, "TOKEN_EXPIRED");
}

#[test]
fn the_oldest_pending_time_grows_until_a_cursor_moves() {
    let (server, clock) = pending_pull();
    let oldest =
        || measured(&server, "headwater_subscription_oldest_pending_seconds").map(f64::round);
    server.write("a", "two");
    clock.pass(HOUR);
    let wake = SUB.claim(&server);
    assert_eq!(oldest(), Some(3_600.0));
    server.send(SUB.ack(&wake, &[("a", 3)], false)).expect(200);
    clock.pass(LEASE / 2);
    // A worker that is stuck repeats its position in each heartbeat.
    server.send(SUB.ack(&wake, &[("a", 3)], false)).expect(200);
    assert_eq!(oldest(), Some(15.0));
    SUB.finish(&server, &wake, &[("a", 6)]);
    clock.pass(HOUR);
    assert_eq!(oldest(), Some(0.0));
    check(&server, &[("headwater_subscriptions", 1.0), ("headwater_subscription_links", 1.0)]);
}

#[test]
fn a_deleted_or_unlinked_stream_does_not_block_the_acks_of_others() {
    let (server, _) = start();
    SUB.create(&server, &with(pull("a*"), "streams", ["b"]));
    for id in ["a1", "a2", "b"] {
        server.write(id, "one");
    }
    let wake = SUB.claim(&server);
    server.send(delete("/demo/a1")).expect(204);
    server.send(SUB.unlink("b")).expect(204);
    let answer = server.send(SUB.ack(&wake, &[("a1", 3), ("a2", 3), ("b", 3)], true)).expect(200);
    assert_eq!(answer.value(), json!({ "ok": true, "next_wake": false, "skipped": ["a1", "b"] }));
    assert_eq!(SUB.ranges(&server), ["a2 3..3"]);
}

#[test]
fn an_ack_inside_a_message_is_refused_and_one_between_messages_is_accepted() {
    let (server, _) = pending_pull();
    server.write("a", "two");
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a")).expect(201);
    let wake = SUB.claim(&server);
    for id in ["a", "fork"] {
        server.send(SUB.ack(&wake, &[(id, 4)], false)).problem(400, "OFFSET_NOT_A_BOUNDARY");
        server.send(SUB.ack(&wake, &[(id, 3)], false)).expect(200);
    }
    assert_eq!(SUB.ranges(&server), ["a 3..6", "fork 3..6"]);
}

#[test]
fn an_offset_of_a_stream_that_was_empty_or_missing_at_the_claim_skips_nothing_of_its_successor() {
    let (server, _) = pending_pull();
    server.write("empty", "");
    let wake = SUB.claim(&server);
    server.write("empty", "old");
    let later = server.create("/demo/later", "text/plain", "old");
    for id in ["empty", "later"] {
        server.send(delete(format!("/demo/{id}"))).expect(204);
        server.write(id, "new");
    }
    let incarnation = later.need("stream-incarnation");
    let pinned = json!({ "stream": "later", "offset": "3", "incarnation": incarnation });
    let acks = json!({ "acks": [pinned, { "stream": "empty", "offset": "3" }] });
    let answer = server.send(SUB.as_worker("ack", &wake, acks)).expect(200);
    assert_eq!(answer.value()["skipped"], json!(["later", "empty"]));
    server.send(SUB.post("seek", &json!({ "cursors": [pinned] }))).problem(409, "STREAM_REPLACED");
    assert_eq!(SUB.ranges(&server), ["a -1..3", "empty -1..3", "later -1..3"]);
}
