//! Wakes that move no cursor: their deadlines and delays (§25.3, §25.5).

use serde_json::json;

use super::{FIRST_RETRY, LEASE, SUB, Subscription, pending_pull, pull, start, wake_events, with};
use crate::support::{Headwater, delete, eventually, get, has_members, head, put};

#[test]
fn repeated_releases_delay_the_next_event_until_a_cursor_moves() {
    let (mut server, clock) = pending_pull();
    let release = |server: &_| SUB.release(&SUB.claim(server));
    server.send(release(&server)).expect(204);
    assert_eq!(SUB.show(&server)["status"], "active");
    for (events, delay) in [(2, FIRST_RETRY), (3, 2 * FIRST_RETRY), (4, 4 * FIRST_RETRY)] {
        server.send(release(&server)).expect(204);
        server.restart();
        clock.pass(delay / 2);
        assert!(SUB.failure(&server).contains("without acknowledging"));
        wake_events(&server, events);
        clock.pass(delay / 2);
        wake_events(&server, events + 1);
    }
    server.write("a", "two");
    SUB.finish(&server, &SUB.claim(&server), &[("a", 3)]);
    has_members(&SUB.show(&server), &json!({ "status": "active", "last_error": null }));
    wake_events(&server, 6);
}

#[test]
fn a_new_pending_stream_does_not_wait_for_the_delay_of_a_stalled_one() {
    let (server, _) = pending_pull();
    for _ in 0..5 {
        SUB.finish(&server, &SUB.claim(&server), &[]);
    }
    wake_events(&server, 2);
    server.write("b", "x");
    wake_events(&server, 3);
}

#[test]
fn an_unclaimed_wake_is_repeated_after_a_deadline_that_doubles() {
    let (server, clock) = pending_pull();
    wake_events(&server, 1);
    clock.pass(LEASE);
    wake_events(&server, 2);
    clock.pass(2 * LEASE - 1);
    assert_eq!(SUB.send_patch(&server, &json!({}))["status"], "active");
    clock.pass(1);
    assert!(SUB.failure(&server).starts_with("no worker has claimed"));
    clock.pass(FIRST_RETRY);
    wake_events(&server, 3);
}

#[test]
fn an_event_that_is_trimmed_or_deleted_is_appended_again() {
    let (mut server, clock) = pending_pull();
    wake_events(&server, 1);
    server.restart_from_checkpoint();
    let end = server.send(head("/demo/wakes")).next_offset().to_owned();
    server.publish(&format!("/ds/demo/wakes/snapshot/{end}"), "");
    let events = || server.send(get("/demo/wakes?offset=oldest")).value();
    eventually("another event", || events()[0]["generation"] == 2);
    server.send(delete("/demo/wakes")).expect(204);
    server.create("/demo/wakes", "application/json", "");
    assert!(SUB.failure(&server).contains("discarded"));
    clock.pass(FIRST_RETRY);
    assert_eq!(wake_events(&server, 1)[0]["generation"], 3);
}

const OTHER: Subscription = Subscription("/-/subscriptions/demo/other");

/// Two pull-wakes that link each other's wake streams, and the pending stream `a`.
fn linked_to_each_other() -> Headwater {
    let (server, _) = start();
    server.create("/demo/wakes-2", "application/json", "");
    SUB.create(&server, &pull("*"));
    OTHER.create(&server, &with(pull("*"), "wake_stream", "wakes-2"));
    server.write("a", "one");
    server
}

/// Claims a wake, and acknowledges the streams whose names begin with `prefix`. Returns their
/// number.
fn work(server: &Headwater, sub: Subscription, prefix: &str) -> usize {
    let wake = server.send(sub.claim_by("w")).value();
    let Some(links) = wake["streams"].as_array() else { return 0 };
    let acks = links.iter().map(|link| {
        (link["path"].as_str().unwrap(), link["tail_offset"].as_str().unwrap().parse().unwrap())
    });
    let acks: Vec<_> = acks.filter(|(path, _)| path.starts_with(prefix)).collect();
    sub.finish(server, &wake, &acks);
    acks.len()
}

#[test]
fn subscriptions_that_link_each_others_wake_streams_stop_waking() {
    let server = linked_to_each_other();
    let rounds = (0..20).take_while(|_| work(&server, SUB, "") + work(&server, OTHER, "") > 0);
    assert!((1..=3).contains(&rounds.count()));
    server.append("/demo/wakes-2", "application/json", r#""of the application""#);
    assert_ne!(work(&server, SUB, ""), 0);
}

#[test]
fn workers_that_acknowledge_only_each_others_events_are_delayed() {
    let server = linked_to_each_other();
    for sub in [SUB, OTHER].repeat(5) {
        work(&server, sub, "wakes");
    }
    wake_events(&server, 2);
    assert!(SUB.failure(&server).contains("without acknowledging"));
}

#[test]
fn new_streams_are_announced_without_delay_while_workers_stall() {
    let (server, _) = start();
    SUB.create(&server, &pull("*"));
    // A wake has room for 164 of these names.
    server.create_all((0..600).map(|no| put(format!("/demo/{no:0100}")).text("x")));
    for events in 1..=4 {
        wake_events(&server, events);
        work(&server, SUB, "none");
    }
    assert!(SUB.show(&server)["next_attempt_at"].is_string());
    wake_events(&server, 4);
}

#[test]
fn the_statistics_and_the_bucket_show_a_failed_subscription_unless_it_is_paused() {
    let (server, clock) = pending_pull();
    let shown = || {
        let bucket = server.send(get("/-/buckets")).value()["buckets"][0].take();
        let all = server.send(get("/-/stats")).value();
        json!([all["failing_streams"], bucket["failing_streams"], bucket["oldest_pending_ms"]])
    };
    wake_events(&server, 1);
    clock.pass(500);
    assert_eq!(shown(), json!([0, null, 500]));
    for _ in 0..2 {
        SUB.finish(&server, &SUB.claim(&server), &[]);
    }
    assert_eq!(shown(), json!([1, 1, 500]));
    SUB.send_patch(&server, &json!({ "paused": true }));
    assert_eq!(shown(), json!([0, null, null]));
}
