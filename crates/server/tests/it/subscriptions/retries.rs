//! Webhooks that fail, and their backoff (§25.3, §25.4).

use std::io::Write as _;
use std::time::Duration;

use headwater_engine::clock::Clock as _;
use headwater_engine::clock::ManualClock;
use serde_json::json;

use super::receiver::{DONE, Receiver, in_flight};
use super::{FIRST_RETRY, LEASE, SUB, pending_webhook, ranges, start, start_with, webhook, with};
use crate::clock::{DAY, HOUR, SECOND};
use crate::metrics::check;
use crate::support::{Headwater, delete, has_members};

const FAILURES: &str = "headwater_subscription_delivery_failures_total{type=\"webhook\"}";

/// Checks that the next attempt is in `seconds` ±20 %. Returns the delay in milliseconds.
#[track_caller]
pub(super) fn backoff(server: &Headwater, clock: &ManualClock, seconds: u64) -> u64 {
    in_flight(server, 0);
    let shown = SUB.show(server);
    let (_, time) = shown["next_attempt_at"].as_str().unwrap().split_once('T').unwrap();
    let parts = time.split([':', '.', 'Z']).zip([HOUR, 60 * SECOND, SECOND, 1]);
    let at: u64 = parts.map(|(part, unit)| part.parse::<u64>().unwrap() * unit).sum();
    let delay = at - clock.wall().0 % DAY;
    assert!((seconds * 800..=seconds * 1_200).contains(&delay), "{delay} ms for {seconds} s");
    delay
}

#[test]
fn a_retry_repeats_the_wake_with_a_new_signature() {
    let (server, clock, receiver) = pending_webhook();
    let request = receiver.next();
    let signature = request.headers["webhook-signature"].clone();
    let first = request.answer(503, DONE);
    assert_eq!(SUB.failure(&server), "the receiver answered 503");
    server.write("a", "two");
    server.write("b", "x");
    receiver.gets_no_connection();
    clock.pass(FIRST_RETRY);
    let retry = receiver.next();
    assert_ne!(retry.headers["webhook-signature"], signature);
    let second = retry.answer(200, "");
    for member in ["wake_id", "generation", "streams"] {
        assert_eq!(first[member], second[member]);
    }
    in_flight(&server, 0);
    let active = json!({ "status": "active", "next_attempt_at": null, "last_error": null });
    has_members(&SUB.show(&server), &active);
    let attempts = "headwater_subscription_deliveries_total{type=\"webhook\"}";
    check(&server, &[(attempts, 2.0), (FAILURES, 1.0)]);
}

#[test]
fn the_delay_doubles_up_to_a_minute_and_a_success_resets_it() {
    let (server, clock, receiver) = pending_webhook();
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
        receiver.next().answer(500, "");
        clock.pass(backoff(&server, &clock, seconds));
    }
    receiver.next().done();
    server.write("a", "two");
    receiver.next().answer(500, "");
    backoff(&server, &clock, 1);
}

#[test]
fn the_end_of_a_lease_does_not_shorten_the_delay() {
    let ((server, clock), receiver) = (start(), Receiver::new());
    SUB.create(&server, &with(webhook(&receiver.url()), "lease_ttl_ms", SECOND));
    server.write("a", "one");
    for seconds in [1, 2, 4] {
        receiver.next().answer(500, "");
        clock.pass(backoff(&server, &clock, seconds) - 10);
        receiver.gets_no_connection();
        clock.pass(10);
    }
    let _only_one = receiver.next();
    receiver.gets_no_connection();
}

#[test]
fn a_broken_answer_is_a_failure() {
    let (server, clock, receiver) = pending_webhook();
    let answers = [
        String::new(),
        DONE.to_owned(),
        "HTTP/1.1 200 OK\r\nContent-Le".to_owned(),
        format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\n{DONE}", "x".repeat(100_000)),
        format!("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\n{DONE}"),
    ];
    for (failures, answer) in answers.iter().enumerate() {
        receiver.next().answer_raw(answer);
        clock.pass(backoff(&server, &clock, 1 << failures));
    }
    assert_eq!(SUB.ranges(&server), ["a -1..3"]);
}

#[test]
fn after_a_2xx_the_bytes_that_have_arrived_count() {
    for (rest, is_closed, expected) in [
        (format!("Content-Length: 100\r\n\r\n{DONE}"), true, "a 3..3"),
        (format!("Transfer-Encoding: chunked\r\n\r\nd\r\n{DONE}\r\n"), true, "a 3..3"),
        (format!("\r\n{DONE}"), false, "a 3..3"),
        (format!("Content-Length: 13\r\n\r\n{}", &DONE[..12]), true, "a -1..3"),
    ] {
        let (server, _, receiver) = pending_webhook();
        let mut request = receiver.next();
        write!(request.socket, "HTTP/1.1 200 OK\r\n{rest}").unwrap();
        let _open = (!is_closed).then_some(request);
        in_flight(&server, 0);
        assert_eq!(SUB.ranges(&server), [expected], "{rest}");
        check(&server, &[(FAILURES, 0.0)]);
    }
}

#[test]
fn retry_after_lengthens_the_delay_up_to_an_hour_until_retry_now() {
    let dates = "Sun, 06 Nov 1994 08:05:00 GMT\r\nDate: Sun, 06 Nov 1994 08:00:00 GMT";
    let (mut server, clock, receiver) = pending_webhook();
    let refuse = |status: u16, value: &str| {
        receiver.next().answer_raw(&format!("HTTP/1.1 {status} X\r\nRetry-After: {value}\r\n\r\n"));
    };
    let past = "Sun, 06 Nov 1994 08:05:00 GMT";
    for (status, ignored, seconds) in
        [(500, "90", 1), (429, "-9", 2), (503, "0", 4), (503, past, 8)]
    {
        refuse(status, ignored);
        backoff(&server, &clock, seconds);
        SUB.send_patch(&server, &json!({ "retry_now": true }));
    }
    let endless = "9".repeat(30);
    for (status, value, seconds) in [(429, "90", 90), (503, dates, 300), (429, &endless, 3_600)] {
        refuse(status, value);
        backoff(&server, &clock, seconds);
        server.restart();
        assert!(backoff(&server, &clock, seconds) >= seconds * SECOND);
        SUB.send_patch(&server, &json!({ "retry_now": true }));
    }
    receiver.next().done();
}

#[test]
fn a_request_without_a_whole_head_fails_at_the_timeout() {
    let (server, _) = start_with(|config| config.webhooks.timeout = Duration::from_secs(2));
    let receiver = Receiver::new();
    SUB.create(&server, &webhook(&receiver.url()));
    server.write("a", "one");
    let mut request = receiver.next();
    write!(request.socket, "HTTP/1.1 200 OK\r\nContent-Le").unwrap();
    assert_eq!(SUB.failure(&server), "no response within 2s");
    in_flight(&server, 0);
}

#[test]
fn a_request_that_hangs_beyond_its_lease_is_followed_by_a_new_wake() {
    let (server, clock, receiver) = pending_webhook();
    let _hanging = receiver.next();
    server.write("a", "two");
    clock.pass(LEASE);
    assert!(SUB.failure(&server).contains("lease"));
    receiver.gets_no_connection();
    clock.pass(FIRST_RETRY);
    assert_eq!(ranges(&receiver.next().wake), ["a -1..6"]);
}

#[test]
fn a_request_that_breaks_after_a_callback_has_not_failed() {
    let (server, clock, receiver) = pending_webhook();
    let request = receiver.next();
    SUB.heartbeat(&server, &request.wake).expect(200);
    request.answer(504, "");
    in_flight(&server, 0);
    clock.pass(FIRST_RETRY);
    receiver.gets_no_connection();
    check(&server, &[(FAILURES, 0.0)]);
}

#[test]
fn retries_end_with_the_stream_or_the_subscription() {
    for path in ["/demo/a", SUB.0] {
        let (server, clock, receiver) = pending_webhook();
        receiver.next().answer(500, "");
        in_flight(&server, 0);
        server.send(delete(path)).expect(204);
        clock.pass(FIRST_RETRY);
        receiver.gets_no_connection();
    }
}

#[test]
fn retry_now_repeats_the_wake_without_its_delay_unless_the_subscription_is_paused() {
    let (server, clock, receiver) = pending_webhook();
    let first = receiver.next().answer(500, "");
    backoff(&server, &clock, 1);
    SUB.send_patch(&server, &json!({ "retry_now": true }));
    assert_eq!(receiver.next().answer(500, "")["wake_id"], first["wake_id"]);
    backoff(&server, &clock, 2);
    SUB.send_patch(&server, &json!({ "paused": true }));
    server.send(SUB.patch(&json!({ "retry_now": true }))).problem(409, "SUBSCRIPTION_PAUSED");
}

#[test]
fn last_response_has_the_beginning_of_the_body_of_the_last_failure() {
    let (server, _, receiver) = pending_webhook();
    let long = "x".repeat(100_000);
    for (status, body, shown) in [
        (400, "unknown key\n", json!("unknown key")),
        (500, "", json!(null)),
        (502, &long, json!(long[..512])),
        (202, "accepted", json!(null)),
    ] {
        receiver.next().answer(status, body);
        in_flight(&server, 0);
        assert_eq!(SUB.show(&server)["last_response"], shown, "{status}");
        SUB.send_patch(&server, &json!({ "retry_now": true }));
    }
}
