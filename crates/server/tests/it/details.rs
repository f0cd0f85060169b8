//! Info, forks, producers and boundaries of a stream (`protocol.md` §27), and sizes of buckets.

use serde_json::{Value, json};

use crate::auth::{self, ROOT, bearer, token};
use crate::clock::manual_clock;
use crate::support::{Headwater, column, delete, eventually, get, has_members, offset, post, put};

fn fork(server: &Headwater, path: &str, at: u64) {
    let fork = put(path).header("Stream-Forked-From", "/demo/a");
    server.send(bearer(fork.header("Stream-Fork-Offset", offset(at)), ROOT)).expect(201);
}

fn shown(server: &Headwater, path: &str) -> Value {
    server.send(get(path)).expect(200).value()
}

#[test]
fn info_has_the_snapshot_the_source_and_the_live_readers() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "[1,22,333]");
    server.send(put("/ds/demo/a/snapshot?record=1").text("state")).expect(204);
    fork(&server, "/v1/stream/b/c", 5);
    let reader = server.sse("/demo/a?offset=now&live=sse");
    let info = shown(&server, "/demo/a/info");
    let expected = json!({
        "stream_id": "a", "tail_offset": 9, "first_record": 1, "next_record": 3, "source": null,
        "has_forks": true, "live_readers": 1, "ttl_seconds": null,
    });
    has_members(&info, &expected);
    has_members(&info["snapshot"], &json!({ "offset": 2, "record": 1, "bytes": 5 }));
    drop(reader);
    eventually("the reader is gone", || shown(&server, "/demo/a/info")["live_readers"] == 0);

    let source = || shown(&server, "/v1/stream/b/c/~/info")["source"].take();
    assert_eq!(source(), json!({ "path": "/demo/a", "offset": 5 }));
    server.send(delete("/demo/a")).expect(204);
    assert_eq!(source(), json!({ "path": null, "offset": 5 }));
    server.send(get("/demo/a/info")).problem(410, "STREAM_DELETED");
}

#[test]
fn details_do_not_extend_a_ttl_and_belong_to_one_incarnation() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let created = server.send(put("/demo/a").header("Stream-TTL", 10)).expect(201);
    let paths = ["info?", "forks?", "producers?", "boundary?offset=0&"];
    let incarnation = created.need("stream-incarnation");
    let paths = paths.map(|path| format!("/demo/a/{path}incarnation={incarnation}"));
    clock.pass(9_000);
    for path in &paths {
        server.send(get(path)).expect(200).has(&[("stream-incarnation", incarnation)]);
    }
    clock.pass(1_001);
    server.send(put("/demo/a")).expect(201);
    for path in &paths {
        server.send(get(path)).problem(409, "STREAM_REPLACED");
    }
}

#[test]
fn forks_are_paged_without_the_deleted_ones() {
    let mut server = Headwater::start();
    server.text_stream("/demo/a", &["one", "two"]);
    (0..7).for_each(|no| fork(&server, &format!("/demo/f{no}"), no % 3 * 3));
    server.send(put("/demo/held").header("Stream-Forked-From", "/demo/f5")).expect(201);
    for gone in ["/demo/f5", "/demo/f6"] {
        server.send(delete(gone)).expect(204);
    }
    server.restart();
    let (mut found, mut after) = (Vec::new(), Some(String::new()));
    while let Some(cursor) = after.filter(|_| found.len() < 9) {
        let page = shown(&server, &format!("/demo/a/forks?limit=2&after={cursor}"));
        let forks = page["forks"].as_array().unwrap().iter();
        found.extend(forks.map(|it| format!("{} {}", it["path"].as_str().unwrap(), it["offset"])));
        after = page["next_cursor"].as_str().map(str::to_owned);
    }
    found.sort();
    assert_eq!(found, ["/demo/f0 0", "/demo/f1 3", "/demo/f2 6", "/demo/f3 0", "/demo/f4 3"]);
    server.send(get("/demo/a/forks?after=x")).problem(400, "INVALID_QUERY");
}

#[test]
fn a_deleted_stream_lists_the_live_forks_that_keep_its_name() {
    let server = Headwater::start();
    server.text_stream("/demo/a", &["one", "two"]);
    fork(&server, "/demo/direct", 6);
    fork(&server, "/demo/between", 3);
    server.append("/demo/between", "text/plain", "more");
    for (path, source) in [("/demo/indirect", "/demo/between"), ("/demo/other", "/demo/direct")] {
        server.send(put(path).header("Stream-Forked-From", source)).expect(201);
    }
    for gone in ["/demo/between", "/demo/a"] {
        server.send(delete(gone)).expect(204);
    }
    let first = shown(&server, "/demo/a/forks?limit=1");
    let after = first["next_cursor"].as_str().unwrap();
    let second = shown(&server, &format!("/demo/a/forks?limit=1&after={after}"));
    assert_eq!(second["has_more"], false);
    let mut found = [&first, &second].map(|page| {
        format!("{} {}", page["forks"][0]["path"].as_str().unwrap(), page["forks"][0]["offset"])
    });
    found.sort();
    assert_eq!(found, ["/demo/direct 6", "/demo/indirect 3"]);
    server.send(get("/demo/a/info")).problem(410, "STREAM_DELETED");
    server.send(get("/demo/none/forks")).problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn forks_and_sources_are_named_only_to_credentials_that_may_read_them() {
    let server = auth::server();
    auth::stream(&server, "/demo/a");
    fork(&server, "/demo/a-own", 5);
    fork(&server, "/demo/secret", 5);
    let ask = |path, scope| server.send(bearer(get(path), &token(&server, &[scope]))).expect(200);
    assert_eq!(
        column(&ask("/demo/a/forks", "demo/a*:read").value()["forks"], "path"),
        ["/demo/a-own"]
    );
    assert!(!ask("/demo/secret/info", "demo/secret:read").text().contains("/demo/a"));
}

#[test]
fn a_producer_of_a_json_stream_has_the_records_of_its_last_batch() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "[0]");
    for (id, messages) in [("a", "[1,2]"), ("b", "[3]")] {
        server.send(post("/demo/a").json(messages).producer(id, 0, 0)).expect(200);
    }
    let page = shown(&server, "/demo/a/producers");
    has_members(&page["producers"][0], &json!({ "record_start": 1, "record_next": 3 }));
}

#[test]
fn producers_are_listed_by_id_with_their_last_batch() {
    let server = Headwater::start();
    server.create("/demo/a", "text/plain", "");
    for (id, epoch, seq) in [("b", 0, 0), ("a", 0, 0), ("b", 2, 0), ("b", 2, 1), ("c", 0, 0)] {
        server.send(post("/demo/a").text("x").producer(id, epoch, seq)).expect(200);
    }
    for (query, count) in [("b", 1), ("b&after=a", 1), ("b&after=b", 0), ("a&after=b", 0)] {
        let page = shown(&server, &format!("/demo/a/producers?prefix={query}"));
        assert_eq!(page["producer_count"], count, "{query}");
    }
    let page = shown(&server, "/demo/a/producers?after=a&limit=1");
    has_members(&page, &json!({ "has_more": true, "next_cursor": "b" }));
    has_members(&page["producers"][0], &json!({ "producer_id": "b", "epoch": 2, "seq": 1 }));
    assert_eq!(
        column(&shown(&server, "/demo/a/producers?prefix=c")["producers"], "producer_id"),
        ["c"]
    );
    assert_eq!(shown(&server, "/demo/a/info")["producers"], 3);
}

#[test]
fn a_boundary_is_the_start_of_the_message_at_an_offset() {
    let server = Headwater::start();
    server.text_stream("/demo/a", &["one", "three", "x"]);
    fork(&server, "/demo/b", 8);
    server.append("/demo/b", "text/plain", "y");
    for path in ["/demo/a", "/demo/b"] {
        for (near, start) in [0, 0, 0, 3, 3, 3, 3, 3, 8, 9, 9].into_iter().enumerate() {
            let found = shown(&server, &format!("{path}/boundary?offset={near}"));
            assert_eq!(found, json!({ "offset": start, "record": null }), "{path} {near}");
        }
    }
    server.send(put("/ds/demo/a/snapshot/3").text("state")).expect(204);
    server.send(get("/demo/a/boundary?offset=2")).problem(410, "OFFSET_TRIMMED");
    assert_eq!(shown(&server, "/demo/a/boundary?offset=4")["offset"], 3);
    server.send(get("/demo/a/boundary")).problem(400, "INVALID_QUERY");
    server.create("/demo/json", "application/json", "[1,22,333]");
    assert_eq!(shown(&server, "/demo/json/boundary?offset=6"), json!({ "offset": 5, "record": 2 }));
}

#[test]
fn the_bytes_of_a_bucket_are_its_snapshots_and_the_messages_that_it_or_a_fork_retains() {
    let server = Headwater::start();
    server.send(put("/empty")).expect(201);
    server.send(put("/forks")).expect(201);
    server.text_stream("/demo/a", &["one", "three"]);
    server.create("/v1/stream/demo/x", "text/plain", "in no bucket");
    fork(&server, "/forks/b", 8);
    server.append("/forks/b", "text/plain", "xy");
    server.send(put("/ds/demo/a/snapshot/3").text("a long state")).expect(204);
    let buckets = shown(&server, "/-/buckets?bytes=true")["buckets"].take();
    assert!(buckets.as_array().unwrap().iter().map(|it| &it["bytes"]).eq(&[20, 0, 2]), "{buckets}");
    assert_eq!(shown(&server, "/demo?bytes=true")["bytes"], 20);
    server.send(delete("/forks/b")).expect(204);
    assert_eq!(shown(&server, "/demo?bytes=true")["bytes"], 17);
    assert_eq!(shown(&server, "/demo").get("bytes"), None);
}
