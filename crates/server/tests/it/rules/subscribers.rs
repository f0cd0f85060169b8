//! `max-unacked-age`: a rule waits for the slowest subscription.

use super::{Log, RULE};
use crate::clock::{DAY, HOUR, MINUTE};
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
fn without_the_directive_a_rule_does_not_wait() {
    subscribed("max-messages=1", &["a", "b"]).after(0).keeps("b").waits_for(None);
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
