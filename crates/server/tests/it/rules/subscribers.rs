//! A rule waits for the slowest subscription: a limit of size by default, and every directive with
//! `max-unacked-age`.

use super::{Log, RULE};
use crate::clock::{DAY, HOUR, MINUTE, SECOND};
use crate::subscriptions::{SUB, Subscription, pull};
use crate::support::{RESTARTS, delete, put};

/// A stream whose messages [`SUB`] has not acknowledged.
fn subscribed(rule: &str, messages: &[&str]) -> Log {
    let log = Log::new(rule, &[]);
    SUB.create(&log.server, &pull("*"));
    log.append(messages);
    log
}

fn ack(log: &Log, subscription: Subscription, offset: u64) {
    subscription.finish(&log.server, &subscription.claim(&log.server), &[("log", offset)]);
}

#[test]
fn a_limit_of_size_waits_for_the_ack() {
    for rule in ["max-messages=1", "max-bytes=1"] {
        let log = subscribed(rule, &["a", "b", "c"]);
        log.after(0).keeps("abc").waits_for(Some("subscription=sub"));
        ack(&log, SUB, 1);
        log.after(MINUTE).keeps("bc");
    }
}

#[test]
fn the_default_wait_ends_for_each_message_after_an_hour_despite_restarts() {
    for restart in RESTARTS {
        let mut log = subscribed("max-messages=1", &["a"]);
        log.after(30 * MINUTE).append(&["b", "c"]);
        restart(&mut log.server);
        log.after(29 * MINUTE).keeps("abc").after(2 * MINUTE).keeps("bc");
        log.after(30 * MINUTE).keeps("c").waits_for(None);
    }
}

#[test]
fn the_default_wait_delays_no_age() {
    let log = subscribed("max-age=1m, max-messages=1", &["a", "b"]);
    log.after(50 * SECOND).keeps("ab").after(10 * SECOND).keeps("").waits_for(None);
    let log = subscribed("max-messages=1, delete-after=1m", &["a", "b"]);
    log.after(50 * SECOND).keeps("ab").after(10 * SECOND).is_gone();
}

#[test]
fn only_the_default_wait_ends_in_a_bucket_that_is_nearly_full() {
    for (rule, kept) in
        [("max-messages=1", "h"), ("max-messages=1, max-unacked-age=1h", "abcdefgh")]
    {
        let log = subscribed(rule, &["a", "b", "c", "d", "e", "f", "g"]);
        log.server.send(put("/-/limits/demo").json(r#"{"max_bytes":10}"#)).expect(200);
        log.after(0).keeps("abcdefg").append(&["h"]);
        log.after(0).keeps(kept);
    }
}

#[test]
fn a_long_default_wait_ends_within_a_second_when_another_stream_fills_the_quota() {
    let log = subscribed("max-messages=1", &["a", "b", "c"]);
    log.server.send(put("/-/limits/demo").json(r#"{"max_bytes":100}"#)).expect(200);
    log.after(0).after(30 * MINUTE).keeps("abc");
    log.server.create("/demo/other", "text/plain", "x".repeat(80));
    log.after(SECOND).keeps("c").waits_for(None);
}

#[test]
fn the_boundary_follows_the_slowest_subscription_that_links_the_stream() {
    let log = subscribed("max-messages=1, max-unacked-age=7d", &[]);
    let mail = Subscription("/-/subscriptions/demo/e%20mail");
    mail.create(&log.server, &pull("log"));
    Subscription("/-/subscriptions/demo/unrelated").create(&log.server, &pull("l*x"));
    log.append(&["a", "b", "c", "d"]);
    ack(&log, SUB, 2);
    log.after(0).after(DAY).keeps("abcd").waits_for(Some("subscription=e%20mail"));
    ack(&log, mail, 4);
    log.after(MINUTE).keeps("cd").waits_for(Some("subscription=sub"));
    log.server.send(delete(SUB.0)).expect(204);
    log.after(MINUTE).keeps("d").waits_for(None);
}

#[test]
fn the_wait_outlives_restarts_and_ends_for_each_message_at_its_limit() {
    let mut log = subscribed("max-age=1h, max-unacked-age=1d", &["a"]);
    log.after(12 * HOUR).append(&["b"]);
    for restart in RESTARTS {
        restart(&mut log.server);
        log.after(6 * HOUR - MINUTE).keeps("ab").waits_for(Some("subscription=sub"));
    }
    log.after(2 * MINUTE).keeps("b").after(12 * HOUR).keeps("").waits_for(None);
}

#[test]
fn a_stream_that_is_newer_than_the_subscription_waits_from_its_beginning() {
    let log = subscribed("none", &[]);
    let create = put("/demo/new").header(RULE, "max-messages=1, max-unacked-age=1d");
    log.server.send(create.json("[1,2]")).expect(201);
    assert_eq!(log.after(HOUR).content("/demo/new"), "[1,2]");
}

#[test]
fn delete_after_waits_for_the_ack_or_the_limit() {
    let [acked, unacked] = [(); 2].map(|()| {
        let log = subscribed("delete-after=1h, max-unacked-age=1d", &["a"]);
        log.after(23 * HOUR).keeps("a").waits_for(Some("subscription=sub"));
        log
    });
    ack(&acked, SUB, 1);
    acked.after(MINUTE).is_gone();
    unacked.after(HOUR).is_gone();
    unacked.after(0).waits_for(None);
}
