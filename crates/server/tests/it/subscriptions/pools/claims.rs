//! Claims that wait, and what ends their wait.

use serde_json::json;

use super::{
    LEASED, SUB, WAITING, claim, config, heartbeat, next_wake, pending, release, server_with,
    streams, waiting, wakes,
};
use crate::metrics::{check, reaches};
use crate::support::{delete, get};

#[test]
fn each_new_stream_ends_the_wait_of_one_claim() {
    let (server, _) = pending(&[]);
    let connections: [_; 2] = waiting(&server, 10);
    server.write("in.a", "one");
    reaches(&server, WAITING, 1.0);
    server.write("in.b", "one");
    let mut all = connections.map(|mut it| streams(&wakes(it.answer("POST"))));
    all.sort();
    assert_eq!(all, [["in.a -1..3"], ["in.b -1..3"]]);
}

#[test]
fn a_released_stream_goes_to_a_waiting_claim() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    let [mut connection] = waiting(&server, 1);
    server.send(release(&wake)).expect(204);
    assert_eq!(wakes(connection.answer("POST"))[0]["generation"], 2);
}

#[test]
fn a_claim_has_no_wakes_after_the_timeout_of_the_server_or_its_own() {
    let (mut server, _) = pending(&[]);
    let preferring = server.send(SUB.claim_up_to(1).header("Prefer", "wait=0"));
    assert!(wakes(preferring.has(&[("preference-applied", "wait=0")])).is_empty());
    server.restart_with(|config| config.long_poll_timeout = std::time::Duration::from_millis(20));
    assert_eq!(server.send(SUB.claim_up_to(1)).expect(200).value(), json!({ "wakes": [] }));
}

#[test]
fn a_drain_ends_the_claims_without_wakes() {
    let (mut server, _) = pending(&[]);
    server.restart_with(|config| config.drain_timeout = std::time::Duration::from_secs(10));
    let connections: [_; 2] = waiting(&server, 1);
    server.restart();
    for mut connection in connections {
        assert!(wakes(connection.answer("POST")).is_empty());
    }
}

#[test]
fn a_claim_whose_client_has_left_takes_no_stream() {
    let (server, _) = pending(&[]);
    drop(waiting::<1>(&server, 1));
    reaches(&server, WAITING, 0.0);
    server.write("in.a", "one");
    assert_eq!(claim::<1>(&server)[0]["generation"], 1);
}

#[test]
fn wakes_for_a_client_that_has_left_are_released() {
    let (server, _) = pending(&["in.a"]);
    let mut connection = server.connect();
    connection.send(&SUB.claim_up_to(1));
    connection.finish_writing();
    // The server notices the end of the connection before or after its response.
    let delivered = wakes(connection.answer("POST")).pop();
    let wake = delivered.unwrap_or_else(|| next_wake(&server));
    assert_eq!(wake["attempt"], 1);
    check(&server, &[(LEASED, 1.0)]);
}

#[test]
fn the_deletion_of_the_pool_or_its_bucket_ends_all_claims() {
    for path in [SUB.0, "/demo"] {
        let (server, _) = pending(&[]);
        let connections: [_; 3] = waiting(&server, 1);
        server.send(delete(path)).expect(204);
        for mut connection in connections {
            connection.answer("POST").problem(404, "SUBSCRIPTION_NOT_FOUND");
        }
    }
}

#[test]
fn claims_wait_while_the_pool_is_paused_and_leases_continue() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    SUB.send_patch(&server, &json!({ "paused": true }));
    server.write("in.b", "one");
    claim::<0>(&server);
    check(&server, &[("headwater_pool_ready_streams", 0.0)]);
    let [mut connection] = waiting(&server, 5);
    server.send(heartbeat(&wake)).expect(200);
    SUB.send_patch(&server, &json!({ "paused": false }));
    assert_eq!(streams(&wakes(connection.answer("POST"))), ["in.b -1..3"]);
}

#[test]
fn a_paused_server_gives_no_stream_to_a_claim_and_leases_continue() {
    let (mut server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    server.restart_with(|config| config.paused = true);
    server.write("in.b", "one");
    claim::<0>(&server);
    server.send(heartbeat(&wake)).expect(200);
    server.restart_with(|config| config.paused = false);
    assert_eq!(streams(&[next_wake(&server)]), ["in.b -1..3"]);
}

#[test]
fn waiting_claims_count_as_live_readers() {
    let (server, _) = server_with(|config| config.limits.live_readers_max = Some(2));
    SUB.create(&server, &config());
    server.write("other", "one");
    let _connections: [_; 2] = waiting(&server, 1);
    let refusals = [SUB.claim_up_to(1), get("/demo/other?offset=now&live=long-poll")]
        .map(|request| server.send(request).value()["limit_name"].clone());
    assert_eq!(refusals, ["max-live-readers"; 2]);
}
