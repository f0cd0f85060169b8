//! The permissions that depend on the content of a subscription (`docs/access.md`). Those of the
//! routes themselves are in `rights.rs`.

use super::{BASE_SUB, SUB, pull, with};
use crate::auth::{ROOT, bearer, key, server, stream, token};
use crate::support::{column, delete, get};

#[test]
fn a_subscription_needs_to_read_its_streams_and_to_append_its_wakes() {
    let server = server();
    let needed = ["demo/sub*:subscribe", "demo/a-*:read", "demo/b:read", "demo/wakes:append"];
    let create = |pattern, scopes: &[&str]| {
        let request = SUB.put(&with(pull(pattern), "streams", ["b"]));
        server.send(bearer(request, &token(&server, scopes)))
    };
    for missing in 0..needed.len() {
        create("a-*", &[&needed[..missing], &needed[missing + 1..]].concat()).expect(403);
    }
    for wider in ["a*", "*", "*a-"] {
        create(wider, &needed).expect(403);
    }
    create("a-*", &needed).expect(201);
}

#[test]
fn two_stars_need_the_permission_for_the_path_before_them() {
    let server = server();
    for (read, status) in [("/orders/*:read", 403), ("/orders*:read", 201)] {
        let token = token(&server, &["/*:subscribe", "/wakes:append", read]);
        server.send(bearer(BASE_SUB.put(&pull("orders/**")), &token)).expect(status);
    }
}

#[test]
fn a_link_that_a_credential_may_not_read_is_neither_added_nor_shown() {
    let server = server();
    let narrow = token(&server, &["demo:subscribe", "demo/a*:read", "demo/wakes:append"]);
    let send = |request| server.send(bearer(request, &narrow));
    send(SUB.put(&pull("a*"))).expect(201);
    send(SUB.link(&["a", "secret"])).expect(403);
    server.send(bearer(SUB.link(&["secret"]), ROOT)).expect(204);
    stream(&server, "/demo/a");
    for request in [get(SUB.0), SUB.put(&pull("a*")), SUB.claim_by("w")] {
        let refused = send(request).expect(403);
        assert!(!refused.text().contains("secret"), "{}", refused.text());
    }
    server.send(bearer(SUB.unlink("secret"), ROOT)).expect(204);
    send(SUB.claim_by("w")).expect(200);
}

#[test]
fn subscribe_alone_lists_its_own_ids_and_reveals_no_stream() {
    let server = server();
    server.send(bearer(SUB.put(&with(pull(""), "streams", ["secret"])), ROOT)).expect(201);
    let token = token(&server, &["demo/su*:subscribe"]);
    for request in [get(SUB.0), SUB.claim_by("w"), get("/-/subscriptions/demo")] {
        assert!(!server.send(bearer(request, &token)).expect(403).text().contains("secret"));
    }
    let listed = server.send(bearer(get("/-/subscriptions/demo?prefix=su"), &token)).expect(200);
    assert_eq!(column(&listed.value()["subscriptions"], "id"), ["sub"]);
}

#[test]
fn the_token_of_a_wake_is_all_that_an_ack_needs_and_allows_nothing_else() {
    let server = server();
    let creator = key(&server, &["demo:admin"]);
    server.send(bearer(SUB.put(&pull("*")), creator["token"].as_str().unwrap())).expect(201);
    let revoke = delete(format!("/-/keys/{}", creator["key_id"].as_str().unwrap()));
    server.send(bearer(revoke, ROOT)).expect(204);
    stream(&server, "/demo/a");
    let wake = server.send(bearer(SUB.claim_by("w"), ROOT)).expect(200).value();
    for request in [get("/demo/a"), get(SUB.0), SUB.claim_by("w")] {
        server.send(bearer(request, wake["token"].as_str().unwrap())).expect(401);
    }
    SUB.heartbeat(&server, &with(wake.clone(), "token", ROOT)).problem(401, "TOKEN_INVALID");
    BASE_SUB.heartbeat(&server, &wake).problem(401, "TOKEN_INVALID");
    assert!(!SUB.finish(&server, &wake, &[("a", 5)]));
}
