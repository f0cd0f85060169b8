//! Acks that also claim.

use std::num::NonZeroU32;

use headwater_server::limits::Rate;
use serde_json::{Value, json};

use super::{
    LEASE, LEASED, SUB, ack_and_claim, ack_body, claim, heartbeat, next_wake, pending, streams,
    waiting, wakes,
};
use crate::metrics::{check, measured};
use crate::support::{Headwater, delete, put};

/// Ends a wake at `at`, and returns the wakes that the same request claims.
#[track_caller]
fn finish_and_claim(server: &Headwater, wake: &Value, at: Option<u64>, limit: usize) -> Vec<Value> {
    wakes(server.send(ack_and_claim(&[ack_body(wake, at, true)], limit)))
}

#[test]
fn an_ack_and_its_claim_take_one_commit_which_outlasts_a_restart() {
    const COMMITS: &str = "headwater_commit_groups_count";
    let (mut server, _) = pending(&["in.a", "in.b", "in.c", "in.d"]);
    let (first, before) = (next_wake(&server), measured(&server, COMMITS).unwrap());
    let answer = server.send(ack_and_claim(&[ack_body(&first, Some(3), true)], 2));
    assert_eq!(
        answer.value()["results"],
        json!([{ "status": 200, "ok": true, "next_wake": false }])
    );
    let claimed = wakes(answer);
    assert_eq!(streams(&claimed), ["in.b -1..3", "in.c -1..3"]);
    check(&server, &[(COMMITS, before + 1.0), (LEASED, 2.0)]);
    server.restart();
    server.send(heartbeat(&first)).problem(409, "FENCED");
    SUB.heartbeat(&server, &claimed[0]).expect(200);
    assert_eq!(streams(&[next_wake(&server)]), ["in.d -1..3"]);
}

#[test]
fn a_stream_that_stays_pending_comes_after_the_others_in_the_same_response() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    server.write("in.a", "two");
    server.write("in.b", "one");
    let claimed = finish_and_claim(&server, &wake, Some(3), 5);
    assert_eq!(streams(&claimed), ["in.b -1..3", "in.a 3..6"]);
    assert_eq!(finish_and_claim(&server, &claimed[1], Some(6), 5), [] as [Value; 0]);
    server.send(delete("/demo/in.b")).expect(204);
    server.write("in.b", "new one");
    assert_eq!(streams(&finish_and_claim(&server, &claimed[0], Some(3), 5)), ["in.b -1..7"]);
}

#[test]
fn a_stream_that_stalls_comes_again_unless_it_is_delayed() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    let again = finish_and_claim(&server, &wake, None, 5);
    assert_eq!(again[0]["attempt"], 2);
    assert!(finish_and_claim(&server, &again[0], None, 5).is_empty());
    server.write("in.b", "one");
    let mut asks_for_delay = ack_body(&next_wake(&server), None, true);
    asks_for_delay["retry_after_ms"] = 1_000.into();
    assert!(wakes(server.send(ack_and_claim(&[asks_for_delay], 5))).is_empty());
    check(&server, &[(LEASED, 0.0)]);
}

#[test]
fn the_claim_shares_the_ready_streams_with_a_waiting_one() {
    let (server, _) = pending(&["in.a", "in.b"]);
    let both: [_; 2] = claim(&server);
    server.write("in.a", "two");
    server.write("in.b", "two");
    let [mut other] = waiting(&server, 5);
    let bodies = both.map(|wake| ack_body(&wake, Some(3), true));
    assert_eq!(streams(&wakes(server.send(ack_and_claim(&bodies, 5)))), ["in.a 3..6"]);
    assert_eq!(streams(&wakes(other.answer("POST"))), ["in.b 3..6"]);
}

#[test]
fn a_paused_pool_or_server_takes_the_ack_and_gives_no_wake() {
    for pauses_server in [false, true] {
        let (mut server, _) = pending(&["in.a", "in.b"]);
        let wake = next_wake(&server);
        if pauses_server {
            server.restart_with(|config| config.paused = true);
        } else {
            SUB.send_patch(&server, &json!({ "paused": true }));
        }
        assert!(finish_and_claim(&server, &wake, Some(3), 5).is_empty());
        assert_eq!(SUB.ranges(&server), ["in.a 3..3", "in.b -1..3"]);
    }
}

#[test]
fn a_repeated_request_is_fenced_and_the_wakes_of_the_lost_response_expire() {
    let (server, clock) = pending(&["in.a", "in.b", "in.c"]);
    let request = ack_and_claim(&[ack_body(&next_wake(&server), Some(3), true)], 1);
    server.send(request.clone()).expect(200);
    let repeated = server.send(request);
    assert_eq!(repeated.value()["results"][0]["code"], "FENCED");
    let claimed = wakes(repeated);
    assert_eq!(streams(&claimed), ["in.c -1..3"]);
    assert!(finish_and_claim(&server, &claimed[0], Some(3), 1).is_empty());
    clock.pass(LEASE);
    assert_eq!(streams(&[next_wake(&server)]), ["in.b -1..3"]);
}

#[test]
fn wakes_for_a_client_that_has_left_are_released_and_its_ack_counts() {
    let (server, _) = pending(&["in.a", "in.b"]);
    let mut connection = server.connect();
    connection.send(&ack_and_claim(&[ack_body(&next_wake(&server), Some(3), true)], 1));
    connection.finish_writing();
    // The server notices the end of the connection before or after its response.
    let wake = wakes(connection.answer("POST")).pop().unwrap_or_else(|| next_wake(&server));
    assert_eq!(wake["attempt"], 1);
    assert_eq!(SUB.ranges(&server), ["in.a 3..3", "in.b -1..3"]);
}

#[test]
fn a_malformed_claim_or_one_with_a_token_changes_nothing() {
    let (server, _) = pending(&["in.a", "in.b"]);
    let wake = next_wake(&server);
    let body = ack_body(&wake, Some(3), true);
    let mut without_list = body.clone();
    without_list["claim"] = json!({ "worker": "next", "limit": 1 });
    let token = format!("Bearer {}", wake["token"].as_str().unwrap());
    for request in [
        SUB.post("ack", &without_list),
        SUB.post("ack", &json!({ "wakes": [body], "claim": { "limit": 1 } })),
        SUB.post("ack", &json!({ "wakes": [body], "claim": 1 })),
        ack_and_claim(&[], 1),
        ack_and_claim(std::slice::from_ref(&body), 501),
        ack_and_claim(std::slice::from_ref(&body), 1).header("Authorization", token),
    ] {
        server.send(request).problem(400, "INVALID_REQUEST");
    }
    assert_eq!(SUB.ranges(&server), ["in.a -1..3", "in.b -1..3"]);
    let without_claim = server.send(SUB.post("ack", &json!({ "wakes": [body] }))).value();
    assert_eq!(without_claim.as_object().unwrap().keys().collect::<Vec<_>>(), ["results"]);
}

#[test]
fn a_rate_limit_refuses_a_heartbeat_that_claims() {
    let (mut server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    let rate = Rate { per_second: NonZeroU32::MIN, burst: NonZeroU32::MIN };
    server.restart_with(|config| config.limits.rate = Some(rate));
    let request = ack_and_claim(&[ack_body(&wake, None, false)], 1);
    assert!((0..100).any(|_| server.send(request.clone()).status == 429));
    server.send(heartbeat(&wake)).expect(200);
}

#[test]
fn each_stream_with_messages_counts_in_the_rate_of_the_bucket() {
    let (server, _) = pending(&["in.a", "in.b", "in.c", "in.d"]);
    let request = ack_and_claim(&[ack_body(&next_wake(&server), Some(3), true)], 5);
    let limits = json!({ "max_request_rate": 1, "max_request_burst": 3 });
    server.send(put("/-/limits/demo").json(limits.to_string())).expect(200);
    assert_eq!(wakes(server.send(request.clone())).len(), 3);
    server.send(request).problem(429, "RATE_LIMITED");
}
