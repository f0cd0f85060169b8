//! The messages that an ack sends with the wakes of its claim.

use headwater_server::config::Config;
use serde_json::{Value, json};

use super::{SUB, ack_and_claim, ack_body, config, finish, next_wake, server_with, streams, wakes};
use crate::support::{Headwater, column, offset, post, put};

/// A server with a pool, and a wake whose heartbeats carry the claims of a test.
fn with_carrier(change: impl FnOnce(&mut Config)) -> (Headwater, Value) {
    let (server, _) = server_with(change);
    SUB.create(&server, &config());
    server.write("in.carrier", "one");
    let carrier = next_wake(&server);
    (server, carrier)
}

/// Claims all ready streams. Returns their number, and the member `streams`.
fn claim_all(server: &Headwater, carrier: &Value) -> (usize, Value) {
    let answer = server.send(ack_and_claim(&[ack_body(carrier, None, false)], 500));
    let entries = answer.value()["streams"].clone();
    (wakes(answer).len(), entries)
}

#[test]
fn the_entries_are_those_of_a_read_from_each_cursor() {
    let (server, carrier) = with_carrier(|_| {});
    server.create("/demo/in.json", "application/json", "[1,2]");
    let wake = next_wake(&server);
    server.append("/demo/in.json", "application/json", "3");
    finish(&server, &wake, Some(4));
    server.write("in.text", "one");
    let (_, entries) = claim_all(&server, &carrier);
    assert_eq!(entries[0]["messages"], json!([3]));
    let read = json!({ "streams": { "in.json": offset(4), "in.text": "-1" } });
    assert_eq!(
        entries,
        server.send(post("/-/read/demo").json(read.to_string())).value()["streams"]
    );
}

#[test]
fn a_retry_a_gap_and_a_backlog_have_no_entry() {
    let (server, carrier) = with_carrier(|_| {});
    server.write("in.retry", "one");
    finish(&server, &next_wake(&server), None);
    server.write("in.gap", "one");
    server.write("in.gap", "two");
    server.send(put(format!("/demo/in.gap/snapshot/{}", offset(3))).text("state")).expect(204);
    server.send(put(format!("/demo/in.gap/retention/{}", offset(3)))).expect(204);
    server.write("in.backlog", &"x".repeat((64 << 10) + 1));
    server.write("in.largest", &"x".repeat(64 << 10));
    let (claimed, entries) = claim_all(&server, &carrier);
    assert_eq!((claimed, column(&entries, "stream")), (4, vec!["in.largest"]));
}

#[test]
fn the_entries_fit_into_one_page() {
    let (server, carrier) = with_carrier(|config| config.read_page_bytes = 1_000);
    for (name, bytes) in [("in.a", 600), ("in.b", 600), ("in.c", 400)] {
        server.write(name, &"x".repeat(bytes));
    }
    let (claimed, entries) = claim_all(&server, &carrier);
    assert_eq!((claimed, column(&entries, "stream")), (3, vec!["in.a", "in.c"]));
}

#[test]
fn without_memory_for_their_messages_the_wakes_leave_alone() {
    let (server, carrier) = with_carrier(|config| config.answer_bytes_in_flight_max = 64 << 10);
    server.write("in.a", &"x".repeat(60_000));
    let answer = server.send(ack_and_claim(&[ack_body(&carrier, None, false)], 1));
    assert_eq!(answer.value()["streams"], json!([]));
    assert_eq!(streams(&wakes(answer)), ["in.a -1..60000"]);
}
