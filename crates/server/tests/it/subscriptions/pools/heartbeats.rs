//! Heartbeats extend a lease in memory, whatever else the server refuses.

use std::num::NonZeroU32;

use headwater_server::limits::Rate;
use serde_json::json;

use super::{LEASE, LEASED, SUB, ack, ack_body, claim, heartbeat, pending, release, streams};
use crate::clock::SECOND;
use crate::metrics::{check, measured, reaches};
use crate::support::Request;

const LOG_BYTES: &str = "headwater_replay_bytes";

#[test]
fn a_heartbeat_extends_only_its_own_lease_and_commits_nothing() {
    let (server, clock) = pending(&["in.alive", "in.dead"]);
    let [alive, dead] = claim(&server);
    clock.pass(LEASE - SECOND);
    let before = measured(&server, LOG_BYTES).unwrap();
    server.send(heartbeat(&alive)).expect(200);
    check(&server, &[(LOG_BYTES, before)]);
    clock.pass(SECOND);
    reaches(&server, LEASED, 1.0);
    server.send(heartbeat(&dead)).problem(409, "FENCED");
    assert!(measured(&server, LOG_BYTES).unwrap() > before, "the expiry is in the log");
    server.send(ack(&dead, Some(3), true)).problem(409, "FENCED");
    server.send(release(&dead)).problem(409, "FENCED");
    server.send(heartbeat(&alive)).expect(200);
    assert_eq!(streams(&claim::<1>(&server)), ["in.dead -1..3"]);
    check(&server, &[("headwater_pool_expired_leases_total", 1.0)]);
}

#[test]
fn a_lease_keeps_the_duration_of_its_claim() {
    let (server, clock) = pending(&["in.long"]);
    let [long] = claim(&server);
    SUB.send_patch(&server, &json!({ "lease_ttl_ms": SECOND }));
    server.write("in.short", "one");
    assert_eq!(claim::<1>(&server)[0]["lease_ttl_ms"], SECOND);
    server.send(heartbeat(&long)).expect(200);
    clock.pass(SECOND);
    reaches(&server, LEASED, 1.0);
    server.send(heartbeat(&long)).expect(200);
}

#[test]
fn a_rate_limit_refuses_acks_but_no_heartbeat() {
    let (mut server, _) = pending(&["in.a", "in.b"]);
    let [a, b] = claim(&server);
    let rate = Rate { per_second: NonZeroU32::MIN, burst: NonZeroU32::MIN };
    server.restart_with(|config| config.limits.rate = Some(rate));
    let both = |at| json!({ "wakes": [ack_body(&a, None, false), ack_body(&b, at, false)] });
    let is_limited =
        |request: Request| (0..100).any(|_| server.send(request.clone()).status == 429);
    assert!(is_limited(ack(&a, Some(3), false)));
    assert!(is_limited(SUB.post("ack", &both(Some(3)))));
    assert!(is_limited(SUB.post("ack", &json!({ "lease": "malformed" }))));
    for _ in 0..10 {
        server.send(heartbeat(&a)).expect(200);
        server.send(SUB.post("ack", &both(None))).expect(200);
    }
}

#[test]
fn a_full_disk_refuses_claims_and_acks_but_no_heartbeat() {
    let (mut server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    server.write("in.b", "one");
    server.restart_with(|config| config.disk_reserve = Some(u64::MAX));
    server.send(SUB.claim_up_to(1)).problem(507, "DISK_FULL");
    server.send(ack(&wake, Some(3), true)).problem(507, "DISK_FULL");
    server.send(heartbeat(&wake)).expect(200);
    assert_eq!(SUB.ranges(&server), ["in.a -1..3", "in.b -1..3"]);
    check(&server, &[(LEASED, 1.0), ("headwater_pool_ready_streams", 1.0)]);
}
