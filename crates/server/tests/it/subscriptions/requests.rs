//! Creating, showing, listing and deleting subscriptions (§25.1).

use serde_json::{Value, json};

use super::{BASE_SUB, SUB, pending_pull, pull, ranges, start, with};
use crate::metrics::check;
use crate::support::{column, delete, get, has_members, offset, put};

#[test]
fn a_subscription_has_the_same_members_in_a_bucket_and_on_the_base_surface() {
    let (server, _) = start();
    let expected = json!({
        "id": "sub", "subscription_id": "sub", "type": "pull-wake", "pattern": "a*",
        "webhook": null, "wake_stream": "wakes", "lease_ttl_ms": 30_000, "description": null,
        "created_at": "2026-12-01T00:00:00.000Z", "status": "active", "generation": 0,
        "holder": null, "pending_streams": 0, "next_attempt_at": null, "last_error": null,
        "next_cursor": null, "has_more": false, "paused": false, "pending_since": null,
        "streams": [{
            "path": "b", "link_type": "explicit", "has_pending": false,
            "acked_offset": offset(0), "tail_offset": offset(0),
        }],
    });
    for sub in [SUB, BASE_SUB] {
        let created = server.send(sub.put(&with(pull("a*"), "streams", ["b"]))).expect(201);
        assert_eq!(created.need("location"), format!("http://{}{}", server.host(), sub.0));
        assert_eq!(created.value(), expected);
        assert_eq!(sub.show(&server), expected);
    }
}

#[test]
fn a_repeated_put_needs_the_same_configuration_and_moves_no_cursor() {
    let (server, _) = start();
    let config = with(pull("a*"), "streams", ["b", "c"]);
    SUB.create(&server, &config);
    server.write("a", "one");
    server.send(SUB.unlink("c")).expect(204);
    let respelled = with(with(pull("/a*/"), "streams", ["c", "/b/", "c"]), "lease_ttl_ms", 30_000);
    let confirmed = server.send(SUB.put(&respelled)).expect(200).value();
    assert_eq!(ranges(&confirmed), ["a -1..3", "b 0..0"]);
    for (member, other) in [
        ("pattern", json!("b*")),
        ("streams", json!(["b"])),
        ("wake_stream", json!("other")),
        ("lease_ttl_ms", json!(1_000)),
        ("description", json!("other")),
    ] {
        let request = SUB.put(&with(config.clone(), member, other));
        server.send(request).problem(409, "SUBSCRIPTION_ALREADY_EXISTS");
    }
}

#[test]
fn a_malformed_configuration_creates_nothing() {
    let (server, _) = start();
    let members = [
        ("type", Value::Null),
        ("type", json!("push")),
        ("type", json!("webhook")),
        ("pattern", Value::Null),
        ("pattern", json!(7)),
        ("pattern", json!("a/*")),
        ("streams", json!("a")),
        ("streams", json!([""])),
        ("streams", json!(["wakes"])),
        ("wake_stream", Value::Null),
        ("lease_ttl_ms", json!("1000")),
    ];
    let bodies = members.map(|(member, value)| with(pull("*"), member, value).to_string());
    for body in bodies.iter().map(String::as_str).chain(["", "[]", "{"]) {
        let problem = server.send(put(SUB.0).json(body)).problem(400, "INVALID_REQUEST").value();
        let error = json!({ "code": "INVALID_REQUEST", "message": problem["detail"] });
        assert_eq!(problem["error"], error);
    }
    server.send(get(SUB.0)).problem(404, "SUBSCRIPTION_NOT_FOUND");
}

#[test]
fn each_member_of_a_configuration_is_accepted_up_to_its_limit() {
    let (server, _) = start();
    let text = |len| json!("x".repeat(len));
    let names = |count: usize| (0..count).map(|no| no.to_string()).collect();
    for (member, last, beyond) in [
        ("lease_ttl_ms", json!(1_000), json!(999)),
        ("lease_ttl_ms", json!(600_000), json!(600_001)),
        ("description", text(1_024), text(1_025)),
        ("pattern", text(256), text(257)),
        ("streams", names(1_000), names(1_001)),
    ] {
        server.send(SUB.put(&with(pull("*"), member, beyond))).problem(400, "INVALID_REQUEST");
        SUB.create(&server, &with(pull("*"), member, last));
        server.send(delete(SUB.0)).expect(204);
    }
}

#[test]
fn ids_bodies_workers_and_acks_have_limits() {
    let (server, _) = pending_pull();
    let create = |id_bytes, body_bytes: usize| {
        let body = pull("none").to_string();
        let padding = " ".repeat(body_bytes - body.len());
        let path = format!("/-/subscriptions/demo/{}", "x".repeat(id_bytes));
        server.send(put(path).json(body + &padding))
    };
    create(257, 100).problem(400, "INVALID_REQUEST");
    create(256, 256 * 1024 + 1).expect(413);
    create(256, 256 * 1024).expect(201);
    for len in [0, 257] {
        server.send(SUB.claim_by(&"x".repeat(len))).problem(400, "INVALID_REQUEST");
    }
    let wake = server.send(SUB.claim_by(&"x".repeat(256))).expect(200).value();
    let acks = vec![("a", 3); 1_001];
    server.send(SUB.ack(&wake, &acks, true)).problem(400, "INVALID_REQUEST");
    SUB.finish(&server, &wake, &acks[1..]);
}

#[test]
fn a_host_that_is_too_long_for_a_url_is_not_stored() {
    let (server, _) = start();
    let create = |len| {
        let target = format!("http://{}{}", "h".repeat(len), SUB.0);
        server.send(put(target).json(pull("*").to_string()))
    };
    create(2_048).problem(400, "INVALID_REQUEST");
    create(253).expect(201);
}

#[test]
fn subscriptions_are_listed_in_pages_without_their_streams() {
    let (server, _) = start();
    BASE_SUB.create(&server, &pull("*"));
    let create = |id| put(format!("/-/subscriptions/demo/{id}")).json(pull("*").to_string());
    server.create_all(["c", "b3", "b1", "a", "b2"].into_iter().map(create));
    let page = |path| server.send(get(path)).expect(200).value();
    let first = page("/-/subscriptions/demo?prefix=b&limit=2");
    assert_eq!(column(&first["subscriptions"], "id"), ["b1", "b2"]);
    assert_eq!(first["subscriptions"][0].get("streams"), None);
    has_members(&first, &json!({ "subscription_count": 2, "next_cursor": "b2", "has_more": true }));
    let last = page("/-/subscriptions/demo?prefix=b&after=b2");
    assert_eq!(column(&last["subscriptions"], "id"), ["b3"]);
    has_members(&last, &json!({ "next_cursor": null, "has_more": false }));
    assert_eq!(column(&page("/v1/stream/__ds/subscriptions")["subscriptions"], "id"), ["sub"]);
}

#[test]
fn the_streams_of_a_subscription_are_paginated() {
    let (server, _) = start();
    for id in ["a-log", "b", "d-log", "e"] {
        server.write(id, "x");
    }
    SUB.create(&server, &with(pull("*-log"), "streams", ["c", "e"]));
    let page = |query| server.send(get(format!("{}?limit=2{query}", SUB.0))).expect(200).value();
    let (first, last) = (page(""), page("&after=c"));
    assert_eq!(column(&first["streams"], "path"), ["a-log", "c"]);
    has_members(&first, &json!({ "next_cursor": "c", "has_more": true }));
    assert_eq!(column(&last["streams"], "path"), ["d-log", "e"]);
    has_members(&last, &json!({ "next_cursor": null, "has_more": false }));
}

#[test]
fn a_worker_of_a_deleted_subscription_cannot_touch_its_successor() {
    let (server, _) = pending_pull();
    let old = SUB.claim(&server);
    for _ in 0..2 {
        server.send(delete(SUB.0)).expect(204);
    }
    for request in
        [SUB.ack(&old, &[], true), SUB.release(&old), SUB.claim_by("w"), SUB.link(&["a"])]
    {
        server.send(request).problem(404, "SUBSCRIPTION_NOT_FOUND");
    }
    SUB.create(&server, &pull("*"));
    server.write("a", "two");
    let forged = with(SUB.claim(&server), "token", old["token"].clone());
    assert_eq!(forged["generation"], old["generation"]);
    server.send(SUB.ack(&forged, &[("a", 6)], true)).problem(401, "TOKEN_INVALID");
    assert_eq!(SUB.ranges(&server), ["a 3..6"]);
}

#[test]
fn subscriptions_are_deleted_with_their_bucket() {
    let (mut server, _) = pending_pull();
    server.send(SUB.link(&["b"])).expect(204);
    for path in ["/demo/a", "/demo/wakes", "/demo"] {
        server.send(delete(path)).expect(204);
    }
    server.send(SUB.put(&pull("*"))).problem(404, "BUCKET_NOT_FOUND");
    server.send(put("/demo")).expect(201);
    server.write("b", "new");
    check(&server, &[("headwater_subscriptions", 0.0), ("headwater_subscription_links", 0.0)]);
    server.restart();
    server.send(get(SUB.0)).problem(404, "SUBSCRIPTION_NOT_FOUND");
}
