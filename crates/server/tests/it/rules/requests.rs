//! Setting and showing rules, and the defaults of buckets.

use super::{RULE, set_rule};
use crate::auth::{self, bearer, stream, token};
use crate::support::{Headwater, RESTARTS, SURFACES, delete, get, head, offset, put};

fn rule_of(server: &Headwater, path: &str) -> String {
    server.send(head(path)).expect(200).header(RULE).unwrap_or("no header").to_owned()
}

#[test]
fn a_rule_is_set_at_creation_and_replaced_as_a_whole_on_each_surface() {
    let server = Headwater::start();
    for (number, (prefix, mark)) in SURFACES.into_iter().enumerate() {
        let path = format!("{prefix}/s{number}");
        server.send(put(&path).header(RULE, "max-bytes=1024MiB,max-age=168h")).expect(201);
        assert_eq!(rule_of(&server, &path), "max-age=7d, max-bytes=1GiB");
        for (rule, shown) in [("max-messages=5", "max-messages=5"), ("none", "no header")] {
            server.send(set_rule(&format!("{path}{mark}"), rule)).expect(204).has(&[(RULE, rule)]);
            assert_eq!(rule_of(&server, &path), shown);
        }
    }
}

#[test]
fn a_repeated_put_compares_the_rule_only_if_it_has_one() {
    let server = Headwater::start();
    for (rule, status) in
        [("max-age=1d", 201), ("max-age=24h", 200), ("max-age=2d", 409), ("none", 409)]
    {
        server.send(put("/demo/s").header(RULE, rule)).expect(status);
    }
    server.send(put("/demo/s")).expect(200);
    let listing = server.send(get("/demo/streams")).value();
    assert_eq!(listing["streams"][0]["retention_rule"], "max-age=1d");
}

#[test]
fn a_malformed_or_missing_rule_changes_nothing() {
    let server = Headwater::start();
    server.send(put("/demo/s").header(RULE, "max-age=1d")).expect(201);
    let (creating, setting) =
        (["/demo/new", "/other"], ["/demo/s/retention-rule", "/-/retention-rule/demo"]);
    for path in creating.into_iter().chain(setting) {
        for rule in ["max-age=7", "max-bytes=0", "keep=1d", "max-age=2d, max-unacked-age=1d"] {
            server.send(put(path).header(RULE, rule)).problem(400, "INVALID_RETENTION_RULE");
        }
    }
    for path in setting {
        server.send(put(path)).problem(400, "INVALID_RETENTION_RULE");
    }
    server.send(set_rule("/demo/new", "none")).problem(404, "STREAM_NOT_FOUND");
    server
        .send(put("/-/retention-rule/other").header(RULE, "none"))
        .problem(404, "BUCKET_NOT_FOUND");
    assert_eq!(rule_of(&server, "/demo/s"), "max-age=1d");
}

#[test]
fn conditions_apply_to_a_new_rule() {
    let server = Headwater::start();
    server.write("s", "one");
    let set = |name, value| server.send(set_rule("/demo/s", "max-age=1d").header(name, value));
    set("If-Match", "\"other\"".to_owned()).expect(412);
    set("Stream-Expected-Offset", offset(0)).problem(409, "OFFSET_MISMATCH");
    assert_eq!(rule_of(&server, "/demo/s"), "no header");
    set("Stream-Expected-Offset", offset(3)).expect(204);
}

#[test]
fn the_default_of_a_bucket_applies_to_later_streams_and_forks_without_a_rule() {
    let mut server = Headwater::start();
    server.send(put("/logs").header(RULE, "max-age=1d")).expect(201);
    server.send(put("/logs/early")).expect(201);
    server.send(put("/-/retention-rule/logs").header(RULE, "max-age=2d")).expect(204);
    for restart in RESTARTS {
        restart(&mut server);
        assert_eq!(server.send(get("/logs")).value()["retention_rule"], "max-age=2d");
    }
    assert_eq!(
        server.send(get("/-/buckets")).value()["buckets"][1]["retention_rule"],
        "max-age=2d"
    );
    assert_eq!(rule_of(&server, "/logs/early"), "max-age=1d");
    for (path, header, value, expected) in [
        ("/logs/late", "Content-Type", "text/plain", "max-age=2d"),
        ("/logs/own", RULE, "max-messages=9", "max-messages=9"),
        ("/logs/none", RULE, "none", "no header"),
        ("/logs/fork", "Stream-Forked-From", "/logs/own", "max-age=2d"),
        ("/demo/fork", "Stream-Forked-From", "/logs/own", "no header"),
    ] {
        server.send(put(path).header(header, value)).expect(201);
        assert_eq!(rule_of(&server, path), expected, "{path}");
    }
}

#[test]
fn a_default_ends_with_its_bucket() {
    let server = Headwater::start();
    server.send(put("/logs").header(RULE, "max-age=1d")).expect(201);
    server.send(delete("/logs")).expect(204);
    server.send(put("/logs")).expect(201);
    assert_eq!(server.send(get("/logs")).value().get("retention_rule"), None);
}

#[test]
fn a_rule_that_deletes_needs_the_permission_to_delete() {
    let server = auth::server();
    stream(&server, "/demo/s");
    let set = |rule, scopes: &[&str]| {
        server.send(bearer(set_rule("/demo/s", rule), &token(&server, scopes)))
    };
    set("max-age=1d", &["demo:snapshot"]).expect(204);
    set("delete-after=1d", &["demo:snapshot"]).expect(403);
    set("delete-after=1d", &["demo:snapshot", "demo/s:delete"]).expect(204);
}

#[test]
fn the_openapi_document_has_the_headers_of_rules() {
    let described = Headwater::start().send(get("/-/openapi.json")).value();
    let stream = &described["paths"]["/{bucket}/{stream}"];
    for (method, header) in [("put", "stream-retention"), ("head", "stream-retention-waits-for")] {
        assert!(stream[method].to_string().to_lowercase().contains(header), "{}", stream[method]);
    }
}

#[test]
fn a_fork_of_a_stream_without_a_rule_gets_none_within_its_bucket() {
    let server = Headwater::start();
    for (bucket, rule) in [("/main", "max-age=30d"), ("/scratch", "delete-after=1d")] {
        server.send(put(bucket).header(RULE, rule)).expect(201);
    }
    server.send(put("/main/kept").header(RULE, "none")).expect(201);
    server.send(put("/main/short").header(RULE, "max-age=1h")).expect(201);
    for (source, fork, named, expected) in [
        ("/main/kept", "/main/a", None, None),
        ("/main/a", "/main/b", None, None),
        ("/main/kept", "/main/c", Some("max-age=7d"), Some("max-age=7d")),
        ("/main/kept", "/scratch/d", None, Some("delete-after=1d")),
        ("/main/short", "/main/e", None, Some("max-age=30d")),
    ] {
        let create = put(fork).header("Stream-Forked-From", source);
        server.send(named.iter().fold(create, |it, rule| it.header(RULE, rule))).expect(201);
        assert_eq!(server.send(head(fork)).header("stream-retention"), expected, "{fork}");
    }
}
