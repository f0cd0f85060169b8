//! The audit log: which requests get a record, and what a record has (`docs/audit-log.md`).

mod file;
mod limits;
mod pages;

use headwater_core::audit_log::stream_digest;
use headwater_server::forwarded::{Network, Proxies};
use serde_json::{Value, json};

use crate::auth::{ROOT, bearer, key, name, server, token};
use crate::support::{
    Headwater, RESTARTS, Request, SURFACES, delete, get, has_members, offset, post, put, request,
};

fn page(server: &Headwater, query: &str) -> Value {
    server.send(bearer(get(format!("/-/audit-log?{query}")), ROOT)).expect(200).value()
}

fn records(server: &Headwater, query: &str) -> Vec<Value> {
    page(server, query)["records"].as_array().unwrap().clone()
}

pub(crate) fn newest(server: &Headwater) -> Value {
    records(server, "order=newest&limit=1").remove(0)
}

fn actions(records: &[Value]) -> Vec<&str> {
    records.iter().map(|record| record["action"].as_str().unwrap()).collect()
}

fn as_root(server: &Headwater, request: Request) {
    let answer = server.send(bearer(request, ROOT));
    assert!(answer.status < 300, "{}", answer.shown());
}

const SUBSCRIPTION: &str = "/-/subscriptions/shop/mail";

/// One request for each action but those on keys. They name the stream `shop/ada`.
fn changes() -> Vec<(&'static str, Request)> {
    let rule = |path| put(path).header("Stream-Retention", "max-age=7d");
    let below = |verb, body: Value| post(format!("{SUBSCRIPTION}/{verb}")).json(body.to_string());
    let pull = json!({ "type": "pull-wake", "pattern": "ada*", "wake_stream": "ada-wakes" });
    let cursors = json!({ "cursors": [{ "stream": "ada", "offset": "now" }] });
    vec![
        ("set_default_retention_rule", rule("/-/retention-rule/shop")),
        ("set_limits", put("/-/limits/shop").json(r#"{"max_streams":9}"#)),
        ("set_limits", request("PATCH", "/-/limits/shop").json(r#"{"max_bytes":9999}"#)),
        ("set_limits", delete("/-/limits/shop")),
        ("set_retention_rule", rule("/shop/ada/retention-rule")),
        ("discard_history", put("/shop/ada/retention/5")),
        ("discard_history", put("/ds/shop/ada/snapshot/10").text("content")),
        ("create_subscription", put(SUBSCRIPTION).json(pull.to_string())),
        ("update_subscription", request("PATCH", SUBSCRIPTION).json(r#"{"paused":true}"#)),
        ("link_streams", below("streams", json!({ "streams": ["ada"] }))),
        ("seek_subscription", below("seek", cursors)),
        ("unlink_stream", delete(format!("{SUBSCRIPTION}/streams/ada"))),
        ("delete_subscription", delete(SUBSCRIPTION)),
        ("delete_stream", delete("/shop/ada")),
        ("delete_stream", delete("/shop/ada-wakes")),
        ("delete_bucket", delete("/shop")),
        ("rotate_webhook_key", post("/-/webhook-keys")),
        ("purge", post("/-/purge")),
    ]
}

/// What [`changes`] need. Only the bucket gets a record.
fn prepare_changes(server: &Headwater) {
    as_root(server, put("/shop"));
    as_root(server, put("/shop/ada").text("hello"));
    as_root(server, put("/shop/ada-wakes").json("[]"));
    as_root(server, put("/shop/ada/snapshot/5").text("content"));
    as_root(server, put("/shop/ada/attrs").json(r#"{"content":1}"#));
    as_root(server, post("/shop/ada").text("world"));
}

#[test]
fn each_change_has_one_record_which_survives_restarts() {
    let mut server = server();
    prepare_changes(&server);
    let mut expected = vec!["create_bucket"; 2];
    for (action, request) in changes() {
        if action == "seek_subscription" {
            // A seek that moves no cursor has no record.
            as_root(&server, post("/shop/ada").text("more"));
        }
        as_root(&server, request);
        expected.push(action);
    }
    let all = records(&server, "");
    assert_eq!(actions(&all), expected);
    assert_eq!(all[0]["credential"], json!({ "type": "local" }));
    for (seq, record) in (1..).zip(&all).skip(1) {
        let common = json!({ "seq": seq, "outcome": "applied", "address": "127.0.0.1" });
        has_members(record, &common);
        assert_eq!(record["credential"], json!({ "type": "root_key" }));
    }
    assert_eq!(all[4]["details"], json!({ "max_bytes": 9999 }));
    assert_eq!(all[6]["details"], json!({ "retention_rule": "max-age=7d" }));
    assert_eq!(all[7]["details"], json!({ "offset": offset(5) }));
    let moved = json!({ "from_offsets": [offset(10)], "to_offsets": [offset(14)] });
    has_members(&all[12]["details"], &moved);
    let of_stream = records(&server, "bucket=shop&stream=ada");
    assert_eq!(of_stream, [6, 7, 8, 11, 12, 13, 15].map(|at| all[at].clone()));
    assert_eq!(records(&server, "bucket=shop"), all[1..all.len() - 2]);
    // A random id can begin with the letters of the name.
    let text = json!(all).to_string().replace(r#""request_id":""#, "").replace(r#""key_id":""#, "");
    assert!(!text.contains("\"ada") && !text.contains("content"), "{text}");
    server.restart_with(|config| config.auth = None);
    for restart in RESTARTS {
        restart(&mut server);
        assert_eq!(records(&server, ""), all);
    }
}

#[test]
fn each_refused_change_has_a_record_with_its_credential() {
    let server = server();
    let reader = key(&server, &["shop:read"]);
    for (action, request) in changes() {
        server.send(bearer(request, reader["token"].as_str().unwrap())).problem(403, "FORBIDDEN");
        let credential = json!({ "type": "api_key", "key_id": reader["key_id"], "label": "test" });
        let expected = json!({
            "action": action, "outcome": "refused", "status": 403, "code": "FORBIDDEN",
            "credential": credential,
        });
        has_members(&newest(&server), &expected);
    }
    as_root(&server, delete(format!("/-/keys/{}", reader["key_id"].as_str().unwrap())));
    let revoked = bearer(delete("/demo/s"), reader["token"].as_str().unwrap());
    for (request, kind, code) in [
        (delete("/demo/s"), "anonymous", "UNAUTHORIZED"),
        (revoked, "invalid", "INVALID_CREDENTIAL"),
        (bearer(delete("/demo/s"), ROOT), "root_key", "STREAM_NOT_FOUND"),
    ] {
        server.send(request);
        has_members(&newest(&server), &json!({ "credential": { "type": kind }, "code": code }));
    }
}

#[test]
fn a_request_that_changes_nothing_has_no_record() {
    let server = server();
    prepare_changes(&server);
    let repeatable = ["set_retention_rule", "create_subscription", "delete_subscription"];
    for (action, request) in changes().into_iter().filter(|it| repeatable.contains(&it.0)) {
        as_root(&server, request.clone());
        let first = newest(&server);
        as_root(&server, request);
        assert_eq!((first["action"].as_str(), &newest(&server)), (Some(action), &first));
    }
}

#[test]
fn a_delete_on_each_surface_is_found_by_the_name_of_its_stream() {
    let server = Headwater::start();
    for (at, (prefix, _)) in SURFACES.into_iter().enumerate() {
        let path = format!("{prefix}/s{at}");
        server.create(&path, "text/plain", "x");
        server
            .send(put(format!("{prefix}/fork{at}")).header("Stream-Forked-From", &path))
            .expect(201);
        server.send(delete(&path).header("X-Request-Id", format!("r{at}"))).expect(204);
    }
    for (query, full_name, id) in [
        ("stream=a/b/s0", "/a/b/s0", "r0"),
        ("bucket=demo&stream=s1", "demo/s1", "r1"),
        ("bucket=demo&stream=s2", "demo/s2", "r2"),
    ] {
        let [record] = &records(&server, query)[..] else { panic!("not one record: {query}") };
        let expected = json!({
            "stream_digest": stream_digest(&name(full_name)), "request_id": id,
            "credential": { "type": "anonymous" },
        });
        has_members(record, &expected);
    }
}

#[test]
fn a_key_that_revokes_itself_is_recorded_with_its_label_as_text() {
    let (server, label) = (server(), "a\n\"}\u{1b}[2J\u{9b}\u{202e}");
    let scopes = ["*:admin", "demo/ada:read", "demo/ada-*:read", "/ada/*:read", "demo/*:read"];
    let body = json!({ "label": label, "scopes": scopes }).to_string();
    let key = server.send(bearer(post("/-/keys").json(body), ROOT)).expect(201).value();
    let scopes = ["*:admin", "demo/…:read", "demo/…*:read", "/…*:read", "demo/*:read"];
    let mut details = json!({ "key_id": key["key_id"], "label": label, "scopes": scopes });
    details["bucket_ids"] = json!(["demo"]);
    has_members(&newest(&server), &json!({ "action": "create_key", "details": details }));

    let revoke = delete(format!("/-/keys/{}", key["key_id"].as_str().unwrap()));
    server.send(bearer(revoke, key["token"].as_str().unwrap())).expect(204);
    let credential = json!({ "type": "api_key", "key_id": key["key_id"], "label": label });
    has_members(&newest(&server), &json!({ "action": "revoke_key", "credential": credential }));
    let raw = server.send(bearer(get("/-/audit-log"), ROOT));
    assert!(!raw.text().contains(|c: char| c.is_control() || c == '\u{202e}'));
}

#[test]
fn records_of_a_bucket_include_the_keys_that_have_scopes_in_it() {
    let server = server();
    let create = |scopes| crate::tenants::key(&server, scopes).1;
    let ids =
        [&["shop:read", "shop/a*:append"], &["shop:read", "demo:read"], &["shop:read", "*:read"]]
            .map(|scopes| create(&scopes[..]));
    for id in &ids {
        as_root(&server, delete(format!("/-/keys/{id}")));
    }
    let of_shop = records(&server, "bucket=shop");
    assert_eq!(actions(&of_shop), [["create_key"; 3], ["revoke_key"; 3]].concat());
    let has_bucket = of_shop.iter().map(|record| record["bucket_id"] == "shop");
    assert!(has_bucket.eq([true, false, false].repeat(2)));
    assert_eq!(of_shop[0]["details"]["key_id"], ids[0]);
    assert_eq!(of_shop[0]["details"], of_shop[3]["details"]);
}

#[test]
fn only_an_operator_reads_it_and_no_path_names_its_streams() {
    let server = server();
    server
        .send(bearer(get("/-/audit-log?bucket=demo"), &token(&server, &["demo:admin"])))
        .expect(403);
    for path in ["/-/audit-log-changes", "/%2D/audit-log-changes", "/ds/-/audit-log-changes"] {
        for request in [get(path), delete(path), put("/demo/f").header("Stream-Forked-From", path)]
        {
            let status = server.send(bearer(request, ROOT)).status;
            assert!([400, 404].contains(&status), "{path}: {status}");
        }
    }
}

#[test]
fn its_streams_are_in_no_count_listing_or_quota() {
    let mut server = Headwater::with(|config| config.limits.quotas.streams_max = Some(1));
    server.send(delete("/demo/none")).expect(404);
    for _ in 0..2 {
        assert!(server.send(get("/-/metrics")).text().contains("\nheadwater_streams 0"));
        assert_eq!(server.send(get("/-/buckets")).value()["bucket_count"], 1);
        assert_eq!(server.send(get("/-/streams")).value()["streams"], json!([]));
        server.create("/demo/s", "text/plain", "");
        assert!(server.send(put("/demo/t")).status >= 400);
        server.send(delete("/demo/s")).expect(204);
        server.restart();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn the_address_is_that_of_the_client_behind_a_trusted_proxy_only() {
    let proxies = Proxies::new([Network::parse("127.0.0.2").unwrap()]);
    let server = Headwater::with(|config| config.trusted_proxies = proxies);
    for (from, address) in [(2, "192.0.2.1"), (3, "127.0.0.3")] {
        let create = put(format!("/from-{from}")).header("X-Forwarded-For", "192.0.2.1");
        server.connect_from([127, 0, 0, from]).round(&create).expect(201);
        assert_eq!(newest(&server)["address"], address);
    }
}

#[test]
fn a_revocation_is_in_the_log_of_each_bucket_of_the_key_even_after_their_deletion() {
    let mut server = server();
    server.restart_with(|config| config.public_metrics = true);
    as_root(&server, put("/shop"));
    let keys = [&["shop/a*:read"][..], &["shop:read", "demo:read"]].map(|it| key(&server, it));
    as_root(&server, delete("/shop"));
    for (key, restart) in keys.iter().zip(RESTARTS) {
        restart(&mut server);
        as_root(&server, delete(format!("/-/keys/{}", key["key_id"].as_str().unwrap())));
    }
    let of_shop = ["create_key", "create_key", "delete_bucket", "revoke_key", "revoke_key"];
    assert_eq!(actions(&records(&server, "bucket=shop"))[1..], of_shop);
    assert_eq!(actions(&records(&server, "bucket=demo"))[1..], ["create_key", "revoke_key"]);
    has_members(&newest(&server)["details"], &json!({ "bucket_ids": ["demo", "shop"] }));
}
