//! Many subscriptions, streams and deliveries, and the limits on them (§25.2 to §25.4).

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::{Value, json};

use super::receiver::{Receiver, in_flight};
use super::{
    BASE_SUB, FIRST_RETRY, LEASE, SUB, Subscription, pending_webhook, pull, ranges, start,
    start_with, wake_events, webhook, with,
};
use crate::clock::MINUTE;
use crate::metrics::check;
use crate::support::{Headwater, column, delete, eventually, get, put};

/// Creates subscriptions with numbers as ids.
fn subscribe(server: &Headwater, ids: Range<usize>, config: impl Fn(usize) -> Value) {
    let create = |no| put(format!("/-/subscriptions/demo/{no}")).json(config(no).to_string());
    server.create_all(ids.map(create));
}

/// Creates streams of one byte, with names of `len` bytes.
fn create_streams(server: &Headwater, count: usize, len: usize) {
    server.create_all((0..count).map(|no| put(format!("/demo/s{no:0>0$}", len - 1)).text("x")));
}

fn paths(wake: &Value) -> BTreeSet<&str> {
    column(&wake["streams"], "path").into_iter().collect()
}

#[test]
fn a_thousand_webhooks_are_in_progress_at_once() {
    let (server, _) = start();
    let receivers: Vec<_> = (0..10).map(|_| Receiver::new()).collect();
    subscribe(&server, 0..1_000, |no| webhook(&receivers[no % 10].url()));
    server.write("a", "one");
    let requests: Vec<_> = receivers.iter().cycle().take(1_000).map(Receiver::next).collect();
    in_flight(&server, 1_000);
    for request in requests {
        request.done();
    }
    in_flight(&server, 0);
    let listing = server.send(get("/-/subscriptions/demo")).value();
    let is_done = |sub: &&Value| sub["generation"] == 1 && sub["pending_streams"] == 0;
    assert_eq!(listing["subscriptions"].as_array().unwrap().iter().filter(is_done).count(), 1_000);
}

#[test]
fn a_receiver_that_hangs_gets_half_of_the_slots_and_delays_no_other() {
    let (server, _) = start_with(|config| config.limits.subscriptions.deliveries_max = 8);
    let (hanging, healthy) = (Receiver::new(), Receiver::new());
    subscribe(&server, 0..20, |_| webhook(&hanging.url()));
    server.write("a", "x");
    let _unanswered: Vec<_> = (0..4).map(|_| hanging.next()).collect();
    SUB.create(&server, &webhook(&healthy.url()));
    for generation in 1..=3 {
        server.write("a", "x");
        assert_eq!(healthy.next().done()["generation"], generation);
    }
    hanging.gets_no_connection();
}

#[test]
fn a_webhook_waits_for_a_slot_before_its_lease_begins() {
    let (server, clock) = start_with(|config| config.limits.subscriptions.deliveries_max = 1);
    let (first, second) = (Receiver::new(), Receiver::new());
    subscribe(&server, 0..1, |_| with(webhook(&first.url()), "lease_ttl_ms", 10 * MINUTE));
    server.write("a", "one");
    let running = first.next();
    SUB.create(&server, &webhook(&second.url()));
    server.write("a", "two");
    second.gets_no_connection();
    clock.pass(2 * LEASE);
    running.answer(202, "");
    let waited = second.next();
    assert_eq!(waited.wake["generation"], 1);
    SUB.heartbeat(&server, &waited.wake).expect(200);
}

#[test]
fn a_wake_names_500_streams_and_the_others_come_first_in_the_next() {
    let (mut server, _) = start();
    SUB.create(&server, &pull("*"));
    create_streams(&server, 700, 4);
    server.restart();
    let first = SUB.claim(&server);
    server.send(SUB.release(&first)).expect(204);
    let second = SUB.claim(&server);
    assert_eq!((paths(&first).len(), paths(&second).len()), (500, 500));
    assert_eq!((&paths(&first) | &paths(&second)).len(), 700);
    let acks: Vec<_> = paths(&second).into_iter().map(|path| (path, 1)).collect();
    assert!(SUB.finish(&server, &second, &acks));
    assert_eq!(paths(&SUB.claim(&server)), &paths(&first) - &paths(&second));
}

#[test]
fn long_names_shorten_a_wake_and_a_retry_takes_no_turn_from_other_streams() {
    let (server, clock, receiver) = pending_webhook();
    let held = receiver.next();
    create_streams(&server, 512, 64);
    SUB.finish(&server, &held.answer(202, ""), &[("a", 3)]);
    let first = receiver.next().answer(500, "");
    assert_eq!(paths(&first).len(), 16 * 1024 / 64);
    in_flight(&server, 0);
    clock.pass(FIRST_RETRY);
    SUB.finish(&server, &receiver.next().answer(202, ""), &[]);
    assert!(paths(&receiver.next().wake).is_disjoint(&paths(&first)));
}

#[test]
fn a_wake_names_streams_that_are_not_pending_only_among_at_most_100() {
    let (server, _) = start();
    create_streams(&server, 99, 3);
    SUB.create(&server, &pull("s*"));
    for (id, named) in [("s100", 100), ("s101", 1)] {
        server.write(id, "x");
        let wake = SUB.claim(&server);
        assert_eq!(paths(&wake).len(), named);
        SUB.finish(&server, &wake, &[(id, 1)]);
    }
}

#[test]
fn the_number_of_subscriptions_is_limited_in_each_bucket() {
    let (mut server, _) = start_with(|config| config.limits.subscriptions.subscriptions_max = 1);
    SUB.create(&server, &pull("*"));
    server.restart();
    BASE_SUB.create(&server, &pull("*"));
    let second = Subscription("/-/subscriptions/demo/second");
    let refused = server.send(second.put(&pull("*"))).problem(409, "SUBSCRIPTION_LIMIT");
    assert_eq!(refused.value()["limit"], 1);
    server.send(SUB.put(&pull("*"))).expect(200);
    server.send(delete(SUB.0)).expect(204);
    second.create(&server, &pull("*"));
}

#[test]
fn a_bucket_at_its_link_limit_shows_that_and_stops_no_other_bucket() {
    let (server, clock) = start_with(|config| config.limits.subscriptions.links_max = 1);
    SUB.create(&server, &pull("*"));
    server.write("a", "one");
    SUB.finish(&server, &SUB.claim(&server), &[("a", 3)]);
    server.write("b", "one");
    assert!(SUB.failure(&server).contains("--max-subscription-links"));
    check(&server, &[("headwater_subscriptions_at_link_limit", 1.0)]);
    let listing = server.send(get("/-/subscriptions/demo")).value();
    assert_eq!(listing["limits"]["links"], json!({ "used": 1, "max": 1 }));
    BASE_SUB.create(&server, &pull("*"));
    server.create("/v1/stream/a", "text/plain", "one");
    assert_eq!(ranges(&BASE_SUB.claim(&server)), ["a -1..3"]);
    server.send(delete("/demo/b")).expect(204);
    clock.pass(LEASE);
    eventually("the end of the failure", || SUB.show(&server)["status"] == "active");
}

#[test]
fn requests_that_exceed_the_limit_of_links_change_nothing() {
    let (server, _) = start_with(|config| config.limits.subscriptions.links_max = 2);
    create_streams(&server, 3, 2);
    for config in [pull("s*"), with(pull("none"), "streams", ["a", "b", "c"])] {
        server.send(SUB.put(&config)).problem(409, "SUBSCRIPTION_LINK_LIMIT");
    }
    SUB.create(&server, &pull("s0"));
    server.send(SUB.link(&["s1", "s2"])).problem(409, "SUBSCRIPTION_LINK_LIMIT");
    for _ in 0..2 {
        server.send(SUB.link(&["s1"])).expect(204);
    }
    assert_eq!(SUB.ranges(&server), ["s0 1..1", "s1 1..1"]);
}

#[test]
fn a_stream_beyond_the_limit_of_links_causes_its_wake_when_a_link_is_free() {
    let (server, clock) = start_with(|config| config.limits.subscriptions.links_max = 1);
    server.write("a", "x");
    SUB.create(&server, &pull("*"));
    server.write("b", "one");
    server.send(SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
    server.send(delete("/demo/a")).expect(204);
    clock.pass(MINUTE);
    wake_events(&server, 1);
    let wake = SUB.claim(&server);
    assert_eq!(ranges(&wake), ["b -1..3"]);
    SUB.finish(&server, &wake, &[("b", 3)]);
    check(&server, &[("headwater_subscription_links", 1.0)]);
}
