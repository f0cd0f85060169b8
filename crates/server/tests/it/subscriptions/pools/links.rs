//! Streams that are deleted, unlinked, forked or trimmed.

use serde_json::json;

use super::{SUB, ack, claim, config, finish, leased, next_wake, pending, server_with, streams};
use crate::clock::SECOND;
use crate::metrics::check;
use crate::rules::apply_rules;
use crate::support::{column, delete, get, has_members, head, offset, put};

#[test]
fn a_recreated_stream_waits_for_the_lease_of_its_name() {
    let (server, _) = pending(&["in.a"]);
    let [old] = claim(&server);
    server.send(delete("/demo/in.a")).expect(204);
    let active = server.send(get(format!("{}?active=true", SUB.0))).value();
    assert_eq!(column(&active["streams"], "holder"), ["first"]);
    server.write("in.a", "a new one");
    claim::<0>(&server);
    server.send(leased(put("/demo/session").text(""), &old)).expect(201);
    let result = server.send(ack(&old, Some(3), true)).expect(200).value();
    assert_eq!(result, json!({ "ok": true, "next_wake": true, "skipped": ["in.a"] }));
    let [new] = claim(&server);
    assert_eq!(new["attempt"], 1);
    assert_eq!(streams(&[new]), ["in.a -1..9"]);
}

#[test]
fn an_unlinked_stream_keeps_its_lease_and_its_acks_are_skipped() {
    let (server, _) = pending(&[]);
    server.write("linked", "one");
    server.send(SUB.link(&["linked"])).expect(204);
    let [wake] = claim(&server);
    server.send(SUB.unlink("linked")).expect(204);
    assert_eq!(server.send(ack(&wake, Some(3), false)).value()["skipped"], json!(["linked"]));
    server.send(SUB.link(&["linked"])).expect(204);
    claim::<0>(&server);
    server.send(SUB.unlink("linked")).expect(204);
    assert!(!finish(&server, &wake, None));
    claim::<0>(&server);
    check(&server, &[("headwater_pool_stalls_total", 0.0)]);
}

#[test]
fn a_stream_that_is_deleted_while_it_waits_gets_no_wake() {
    let (server, _) = pending(&["in.a", "in.b"]);
    assert_eq!(SUB.show(&server)["pending_streams"], 2);
    server.send(delete("/demo/in.a")).expect(204);
    assert_eq!(streams(&claim::<1>(&server)), ["in.b -1..3"]);
}

#[test]
fn a_fork_is_pending_from_its_start() {
    let (server, _) = pending(&["in.a"]);
    finish(&server, &next_wake(&server), Some(3));
    server.send(put("/demo/in.fork").header("Stream-Forked-From", "/demo/in.a")).expect(201);
    let [wake] = claim(&server);
    assert!(!finish(&server, &wake, Some(3)));
    assert_eq!(streams(&[wake]), ["in.fork -1..3"]);
}

#[test]
fn a_trimmed_stream_starts_at_its_oldest_message_and_only_later_trims_are_gaps() {
    let (server, _) = server_with(|_| {});
    server.text_stream("/demo/in.a", &["one", "two", "six"]);
    server.text_stream("/demo/in.emptied", &["one"]);
    for path in ["in.a", "in.emptied"] {
        server.publish(&format!("/ds/demo/{path}/snapshot/3"), "state");
    }
    SUB.create(&server, &config());
    let [wake] = claim(&server);
    assert!(wake["streams"][0]["discarded"].is_null());
    finish(&server, &wake, None);
    assert_eq!(streams(&[wake]), ["in.a 3..9"]);
    server.publish("/ds/demo/in.a/snapshot/9", "state");
    let [wake] = claim(&server);
    let gap = json!({ "from_offset": offset(3), "to_offset": offset(9) });
    has_members(&wake["streams"][0], &json!({ "discarded": gap }));
    assert!(!finish(&server, &wake, Some(9)));
}

#[test]
fn a_retention_rule_waits_for_the_cursor() {
    let (server, clock) = pending(&[]);
    let rule = "max-messages=1, max-unacked-age=1d";
    server.send(put("/demo/in.a").header("Stream-Retention", rule).json("[1,2,3]")).expect(201);
    let [wake] = claim(&server);
    apply_rules(&server, &clock, SECOND);
    server.send(head("/demo/in.a")).has(&[("stream-retention-waits-for", "subscription=sub")]);
    assert_eq!(server.send(get("/demo/in.a")).text(), "[1,2,3]");
    finish(&server, &wake, Some(6));
    apply_rules(&server, &clock, 60 * SECOND);
    server.send(head("/demo/in.a")).has(&[("stream-retained-offset", &offset(4))]);
}

#[test]
fn a_stream_beyond_the_limit_of_links_gets_its_wake_when_a_link_is_free() {
    let (server, clock) = server_with(|config| config.limits.subscriptions.links_max = 1);
    SUB.create(&server, &config());
    server.write("in.a", "one");
    let [wake] = claim(&server);
    server.write("in.b", "one");
    claim::<0>(&server);
    finish(&server, &wake, Some(3));
    server.send(delete("/demo/in.a")).expect(204);
    assert_eq!(SUB.show(&server)["pending_streams"], 0);
    clock.pass(600 * SECOND);
    assert_eq!(streams(&[next_wake(&server)]), ["in.b -1..3"]);
}
