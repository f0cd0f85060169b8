//! Which streams a claim gets, and in which order.

use serde_json::json;

use super::{
    LEASED, SUB, ack, claim, config, finish, pending, release, server_with, streams, waiting, wakes,
};
use crate::clock::SECOND;
use crate::metrics::{check, reaches};
use crate::subscriptions::BASE_SUB;
use crate::support::{column, get, has_members};

#[test]
fn streams_are_leased_in_the_order_of_their_arrival_up_to_the_limit() {
    let (server, _) = pending(&["in.c", "in.a", "other", "in.b"]);
    assert_eq!(streams(&wakes(server.send(SUB.claim_ready(2)))), ["in.c -1..3", "in.a -1..3"]);
    let [last] = claim(&server);
    has_members(&last, &json!({ "generation": 3, "attempt": 1, "lease_ttl_ms": 60_000 }));
    assert_eq!(streams(&[last]), ["in.b -1..3"]);
    claim::<0>(&server);
}

#[test]
fn a_stream_that_is_still_pending_after_its_wake_goes_last() {
    let (server, _) = pending(&["in.busy"]);
    let [wake] = claim(&server);
    server.write("in.busy", "two");
    server.write("in.other", "one");
    assert!(finish(&server, &wake, Some(3)));
    server.write("in.late", "one");
    let all: [_; 3] = claim(&server);
    assert_eq!(streams(&all), ["in.other -1..3", "in.busy 3..6", "in.late -1..3"]);
}

#[test]
fn a_leased_stream_gets_no_second_wake_even_after_it_was_fully_acknowledged() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    server.send(ack(&wake, Some(3), false)).expect(200);
    server.write("in.a", "two");
    claim::<0>(&server);
    server.send(release(&wake)).expect(204);
    let [wake] = claim(&server);
    assert!(!finish(&server, &wake, Some(6)));
    assert_eq!(streams(&[wake]), ["in.a 3..6"]);
    claim::<0>(&server);
}

#[test]
fn waiting_claims_share_the_ready_streams() {
    let (server, _) = pending(&["in.1", "in.2", "in.3", "in.4", "in.5", "in.6", "in.7"]);
    SUB.send_patch(&server, &json!({ "paused": true }));
    let connections: [_; 3] = waiting(&server, 100);
    SUB.send_patch(&server, &json!({ "paused": false }));
    let mut shares = connections.map(|mut it| wakes(it.answer("POST")).len());
    shares.sort_unstable();
    // A claim that has just got its share can still count when the next one gets its own.
    assert!(matches!(shares, [1 | 2, 2, 3]), "{shares:?}");
}

#[test]
fn streams_that_exist_or_are_linked_later_start_at_their_oldest_message() {
    for (pool, root) in [(SUB, "/demo"), (BASE_SUB, "/v1/stream")] {
        let (server, _) = server_with(|_| {});
        for name in ["in.old", "in.skipped", "linked"] {
            server.text_stream(&format!("{root}/{name}"), &["one", "two"]);
        }
        server.create(&format!("{root}/in.empty"), "text/plain", "");
        assert_eq!(pool.create(&server, &config())["pending_streams"], 2);
        server.send(pool.seek(&[("in.skipped", "now")])).expect(204);
        server.send(pool.link(&["linked"])).expect(204);
        let claimed = wakes(server.send(pool.claim_ready(9)));
        assert_eq!(streams(&claimed), ["in.old -1..6", "linked 0..6"]);
        let active = server.send(get(format!("{}?active=true&after=in.old", pool.0))).value();
        assert_eq!(column(&active["streams"], "path"), ["linked"]);
    }
}

#[test]
fn the_status_and_the_metrics_show_who_holds_what_and_what_waits() {
    let (server, clock) = pending(&["in.a"]);
    let [wake] = claim(&server);
    has_members(&SUB.show(&server), &json!({ "leased_streams": 1, "pending_since": null }));
    clock.pass(2 * SECOND);
    server.write("in.b", "one");
    clock.pass(3 * SECOND);
    let shown = SUB.show(&server);
    let since = "2026-12-01T00:00:02.000Z";
    has_members(&shown, &json!({ "type": "pool", "pending_streams": 2, "pending_since": since }));
    let held =
        json!({ "holder": "first", "leased_since": "2026-12-01T00:00:00.000Z", "attempt": 1 });
    has_members(&shown["streams"][0], &held);
    has_members(&shown["streams"][1], &json!({ "holder": null, "leased_since": null }));
    check(
        &server,
        &[
            (LEASED, 1.0),
            ("headwater_pool_ready_streams", 1.0),
            ("headwater_pool_oldest_lease_seconds", 5.0),
            ("headwater_pool_leases_total", 1.0),
        ],
    );
    finish(&server, &wake, Some(3));
    reaches(&server, "headwater_pool_oldest_lease_seconds", 0.0);
}

#[test]
fn active_lists_the_leased_and_the_stalled_streams_in_pages() {
    let (server, _) = pending(&["in.a", "in.b", "in.c", "in.d"]);
    let [_, finished, stalled, _] = claim(&server);
    finish(&server, &finished, Some(3));
    finish(&server, &stalled, None);
    server.write("in.0", "one");
    let page = |query: &str| server.send(get(format!("{}?active=true{query}", SUB.0))).value();
    let first = page("&limit=2");
    assert_eq!(column(&first["streams"], "path"), ["in.a", "in.c"]);
    has_members(&first["streams"][1], &json!({ "holder": null, "attempt": 2 }));
    has_members(&first, &json!({ "has_more": true, "next_cursor": "in.c" }));
    assert_eq!(column(&page("&after=in.c")["streams"], "path"), ["in.d"]);
    server.send(get(format!("{}?active=yes", SUB.0))).expect(400);
}
