//! Webhooks that reach their receiver, and what its answers do (§25.4).

use std::io::Write as _;
use std::thread;

use serde_json::json;

use super::receiver::{DONE, Receiver, Webhook, in_flight};
use super::{BASE_SUB, LEASE, SUB, Subscription, pending_webhook, ranges, start, webhook};
use crate::clock::SECOND;
use crate::metrics::check;
use crate::support::{delete, has_members};

#[test]
fn a_webhook_names_its_subscription_its_streams_and_its_callback() {
    let ((server, _), receiver) = (start(), Receiver::new());
    let encoded = Subscription("/-/subscriptions/demo/a%20b");
    for (sub, id, bucket, stream) in
        [(encoded, "a b", Some(json!("demo")), "/demo/a"), (BASE_SUB, "sub", None, "/v1/stream/a")]
    {
        sub.create(&server, &webhook(&receiver.url()));
        server.create(stream, "text/plain", "one");
        let request = receiver.next();
        assert_eq!(request.request_line, "POST /hook?a=1 HTTP/1.1");
        assert_eq!(request.headers["host"], receiver.host());
        assert_eq!(request.headers["content-type"], "application/json");
        let (wake, url) = (request.done(), format!("http://{}{}/callback", server.host(), sub.0));
        has_members(&wake, &json!({ "subscription_id": id, "generation": 1, "callback_url": url }));
        assert_eq!(wake.get("bucket_id"), bucket.as_ref());
        assert_eq!(ranges(&wake)[0], "a -1..3");
    }
}

#[test]
fn done_acknowledges_the_tails_of_its_own_wake() {
    let (server, _, receiver) = pending_webhook();
    let first = receiver.next();
    server.write("a", "two");
    server.write("b", "x");
    receiver.gets_no_connection();
    first.done();
    assert_eq!(ranges(&receiver.next().done()), ["a 3..6", "b -1..1"]);
    in_flight(&server, 0);
    assert_eq!(SUB.ranges(&server), ["a 6..6", "b 1..1"]);
    receiver.gets_no_connection();
}

#[test]
fn after_another_success_the_server_waits_for_callbacks() {
    let (server, clock, receiver) = pending_webhook();
    let wake = receiver.next().answer(202, "");
    for _ in 0..3 {
        clock.pass(LEASE - SECOND);
        SUB.heartbeat(&server, &wake).expect(200);
    }
    let ack = SUB.as_worker("ack", &wake, json!({}));
    for request in [SUB.claim_by("w"), ack, SUB.release(&wake)] {
        server.send(request).problem(400, "INVALID_REQUEST");
    }
    assert!(!SUB.finish(&server, &wake, &[("a", 3)]));
    receiver.gets_no_connection();
}

#[test]
fn a_2xx_without_done_true_moves_no_cursor() {
    let (server, clock, receiver) = pending_webhook();
    let long = DONE.to_owned() + &" ".repeat(32 * 1024);
    let acks = r#"{"acks":[{"stream":"a","offset":"00000000000000000003"}]}"#;
    for body in [r#"{"done":"true"}"#, r#"{"done":1}"#, r#"[{"done":true}]"#, "done", acks, &long] {
        receiver.next().answer(200, body);
        in_flight(&server, 0);
        has_members(&SUB.show(&server), &json!({ "status": "active", "pending_streams": 1 }));
        SUB.send_patch(&server, &json!({ "paused": true }));
        clock.pass(LEASE);
        // Resuming ends the delay after wakes without an ack.
        SUB.send_patch(&server, &json!({ "paused": false }));
    }
    assert_eq!(receiver.next().wake["generation"], 7);
}

#[test]
fn an_endless_answer_is_cut_off() {
    let (server, _, receiver) = pending_webhook();
    let mut request = receiver.next();
    write!(request.socket, "HTTP/1.1 200 OK\r\n\r\n{DONE}").unwrap();
    let is_cut = (0..10_000).any(|_| request.socket.write_all(&[b' '; 8_192]).is_err());
    assert!(is_cut);
    in_flight(&server, 0);
    has_members(&SUB.show(&server), &json!({ "status": "active", "pending_streams": 1 }));
}

#[test]
fn a_late_done_does_not_acknowledge_the_next_wake() {
    let (server, _, receiver) = pending_webhook();
    let late = receiver.next();
    server.write("a", "two");
    assert!(SUB.finish(&server, &late.wake, &[("a", 3)]));
    let next = receiver.next();
    late.done();
    in_flight(&server, 1);
    assert_eq!(SUB.ranges(&server), ["a 3..6"]);
    SUB.heartbeat(&server, &next.wake).expect(200);
}

#[test]
fn a_done_after_the_lease_changes_nothing() {
    let (server, clock, receiver) = pending_webhook();
    let late = receiver.next();
    clock.pass(LEASE);
    late.done();
    in_flight(&server, 0);
    assert!(SUB.failure(&server).contains("lease"));
    assert_eq!(SUB.ranges(&server), ["a -1..3"]);
}

#[test]
fn a_done_does_not_move_a_cursor_back() {
    let (server, _, receiver) = pending_webhook();
    let request = receiver.next();
    server.write("a", "two");
    server.send(SUB.ack(&request.wake, &[("a", 6)], false)).expect(200);
    request.done();
    in_flight(&server, 0);
    assert_eq!(SUB.ranges(&server), ["a 6..6"]);
}

#[test]
fn a_done_for_a_deleted_stream_skips_nothing_of_its_successor() {
    let (server, _, receiver) = pending_webhook();
    let request = receiver.next();
    server.send(delete("/demo/a")).expect(204);
    server.write("a", "longer");
    request.done();
    assert_eq!(ranges(&receiver.next().wake), ["a -1..6"]);
    check(&server, &[("headwater_subscription_links", 1.0)]);
}

#[test]
fn a_done_for_a_deleted_subscription_does_not_reach_its_successor() {
    let (server, _, receiver) = pending_webhook();
    let old = receiver.next();
    server.send(delete(SUB.0)).expect(204);
    SUB.create(&server, &webhook(&receiver.url()));
    server.write("a", "two");
    let new = receiver.next();
    assert_eq!(old.done()["generation"], new.wake["generation"]);
    in_flight(&server, 1);
    assert_eq!(SUB.ranges(&server), ["a 3..6"]);
}

#[test]
fn no_append_stays_unannounced_while_writers_and_wakes_race() {
    let (server, _, receiver) = &pending_webhook();
    thread::scope(|scope| {
        for id in ["b", "c", "d"] {
            scope.spawn(move || (0..100).for_each(|_| server.write(id, "x")));
        }
        // A lost wake ends this loop with a timeout.
        let at_end = |ranges: Vec<String>| ranges.iter().filter(|r| r.ends_with("..100")).count();
        while at_end(ranges(&receiver.next().done())) < 3 {}
    });
    in_flight(server, 0);
    assert_eq!(SUB.ranges(server), ["a 3..3", "b 100..100", "c 100..100", "d 100..100"]);
}

#[test]
fn deliveries_share_a_connection_and_replace_it_without_a_failure() {
    let (server, _, receiver) = pending_webhook();
    let mut socket = receiver.next().socket;
    for _ in 0..3 {
        server.write("a", "more");
        write!(socket, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{DONE}", DONE.len()).unwrap();
        socket = Webhook::read(socket).socket;
    }
    drop(socket);
    assert_eq!(receiver.next().done()["generation"], 4);
    check(&server, &[("headwater_subscription_delivery_failures_total{type=\"webhook\"}", 0.0)]);
}
