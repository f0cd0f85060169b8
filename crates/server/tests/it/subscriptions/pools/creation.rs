//! Where a new pool starts, and what a repeated `PUT` compares.

use serde_json::json;

use super::{SUB, claim, config, pending, server_with, streams};
use crate::subscriptions::{pull, with};
use crate::support::get;

#[test]
fn a_pool_can_start_now_and_a_repeated_put_moves_no_cursor() {
    let (server, _) = server_with(|_| {});
    server.write("in.old", "one");
    server.write("named", "one");
    let now = with(with(config(), "start", "now"), "streams", json!(["named"]));
    assert_eq!(SUB.create(&server, &now).get("start"), None);
    claim::<0>(&server);
    server.write("in.old", "two");
    server.write("in.new", "one");
    for repeated in [now, config()] {
        server.send(SUB.put(&repeated)).expect(200);
    }
    assert_eq!(SUB.ranges(&server), ["in.new -1..3", "in.old 3..6", "named 3..3"]);
}

#[test]
fn another_start_is_refused() {
    let (server, _) = server_with(|_| {});
    for start in [json!("oldest"), json!("NOW"), json!(0), json!(true)] {
        server.send(SUB.put(&with(config(), "start", start))).problem(400, "INVALID_REQUEST");
    }
    server.send(get(SUB.0)).expect(404);
}

#[test]
fn a_repeated_put_of_a_pool_compares_only_the_members_that_it_names() {
    let (server, _) = pending(&[]);
    SUB.send_patch(&server, &json!({ "lease_ttl_ms": 5_000, "description": "changed" }));
    assert_eq!(server.send(SUB.put(&config())).expect(200).value()["lease_ttl_ms"], 5_000);
    server.send(SUB.put(&with(config(), "lease_ttl_ms", 5_000))).expect(200);
    for other in [
        with(config(), "lease_ttl_ms", 60_000),
        with(config(), "description", "other"),
        with(config(), "pattern", "out.*"),
        with(config(), "streams", json!(["named"])),
        pull("in.*"),
    ] {
        let refusal = server.send(SUB.put(&other));
        assert!(!refusal.text().contains("delete"), "{}", refusal.text());
        refusal.problem(409, "SUBSCRIPTION_ALREADY_EXISTS");
    }
}

#[test]
fn beyond_the_link_limit_a_pool_fails_for_the_other_streams_unless_it_starts_now() {
    let (server, _) = server_with(|config| config.limits.subscriptions.links_max = 2);
    for stream in ["in.a", "in.b", "in.c"] {
        server.write(stream, "one");
    }
    let now = with(config(), "start", "now");
    server.send(SUB.put(&now)).problem(409, "SUBSCRIPTION_LINK_LIMIT");
    SUB.create(&server, &config());
    assert!(SUB.failure(&server).contains("--max-subscription-links"));
    assert_eq!(streams(&claim::<2>(&server)).len(), 2);
}
