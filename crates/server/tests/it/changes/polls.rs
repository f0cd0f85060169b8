//! What counts as a change, and which streams an answer has.

use serde_json::json;

use super::{Follower, event, feed, followers, ids};
use crate::clock::{MINUTE, START, manual_clock};
use crate::rules::apply_rules;
use crate::support::{Headwater, delete, get, has_members, head, offset, post, put};

#[test]
fn without_a_token_the_answer_is_the_listing() {
    let server = Headwater::start();
    server.json_stream("/demo/a", &["1", "2"]);
    let listed = server.send(get("/demo/streams")).value()["streams"].take();
    has_members(&listed[0], &json!({ "tail_offset": 4, "next_record": 2, "status": "Open" }));
    let answer = server.send(feed("")).expect(200).has(&[("cache-control", "no-store")]);
    let expected = json!({ "bucket_id": "demo", "complete": true, "streams": listed });
    has_members(&answer.value(), &expected);
}

#[test]
fn each_kind_of_change_is_reported_with_the_entry_of_the_listing() {
    let server = Headwater::start();
    server.write("a2", "unchanged");
    let mut followers = followers(&server);
    for request in [
        put("/demo/a1").text(""),
        post("/demo/a1").text("one"),
        post("/ds/demo/a1/append-batch").text(b"\0\0\0\x01x"),
        put(format!("/demo/a1/snapshot/{}", offset(3))).text("state"),
        put(format!("/demo/a1/retention/{}", offset(3))),
        put("/demo/a1/attrs").json(r#"{"title":"x"}"#),
        put("/demo/a1/retention-rule").header("Stream-Retention", "max-age=7d"),
        post("/demo/a1").header("Stream-Closed", "true"),
    ] {
        assert!(server.send(request.clone()).status < 300, "{request:?}");
        let listing = server.send(get("/demo/streams?prefix=a1")).value();
        for follower in &mut followers {
            assert_eq!(follower.gets(&server, &["a1"])["streams"], listing["streams"]);
            follower.gets(&server, &[]);
        }
    }
}

#[test]
fn a_deleted_stream_has_only_id_and_status_even_while_a_fork_holds_it() {
    let server = Headwater::start();
    server.write("a1", "x");
    server.send(put("/demo/a2").header("Stream-Forked-From", "/demo/a1")).expect(201);
    let mut followers = followers(&server);
    for id in ["a1", "a2"] {
        server.send(delete(format!("/demo/{id}"))).expect(204);
        for follower in &mut followers {
            let gone = json!([{ "stream_id": id, "status": "Deleted" }]);
            assert_eq!(follower.poll(&server)["streams"], gone);
        }
    }
}

#[test]
fn expiry_and_trimming_by_rules_are_reported() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    for (path, header, value) in [
        ("/demo/a1", "Stream-TTL", "30"),
        ("/demo/a2", "Stream-Retention", "delete-after=30s"),
        ("/demo/a3", "Stream-Retention", "max-age=30s"),
    ] {
        server.send(put(path).header(header, value).text("x")).expect(201);
    }
    let followers = followers(&server);
    apply_rules(&server, &clock, MINUTE);
    for mut follower in followers {
        follower.gets(&server, &["-a1", "-a2", "a3"]);
    }
}

#[test]
fn a_stream_reported_as_expired_stays_gone_when_the_clock_is_set_back() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let mut follower = Follower::from_now(&server, "");
    for id in 0..5 {
        let path = format!("/demo/{id}");
        server.send(put(&path).header("Stream-Expires-At", "2026-12-01T00:00:30Z")).expect(201);
        clock.jump(START + MINUTE);
        let is_gone = ids(&follower.poll(&server)).contains(&format!("-{id}"));
        clock.jump(START);
        assert!(!is_gone || server.send(head(&path)).status == 404);
    }
}

#[test]
fn reads_refusals_and_other_buckets_are_no_changes() {
    let server = Headwater::start();
    server.write("a1", "x");
    let followers = followers(&server);
    server.send(get("/demo/a1")).expect(200);
    server.send(post("/demo/a1").json("1")).expect(409);
    for path in ["/demo2", "/demo2/a1", "/v1/stream/demo/a1"] {
        server.send(put(path)).expect(201);
    }
    server.send(delete("/demo2/a1")).expect(204);
    for mut follower in followers {
        follower.gets(&server, &[]);
    }
}

#[test]
fn a_recreated_stream_is_reported_once_with_its_new_creation_time() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let followers = followers(&server);
    server.write("a1", "old");
    let old = server.send(feed("")).value()["streams"][0]["created_at_ms"].take();
    server.send(delete("/demo/a1")).expect(204);
    clock.pass(MINUTE);
    server.write("a1", "x");
    server.write("a1", "x");
    for mut follower in followers {
        let new = &follower.gets(&server, &["a1"])["streams"][0];
        assert_eq!(new["tail_offset"], 2);
        assert_ne!(new["created_at_ms"], old);
    }
}

#[test]
fn a_prefix_or_names_select_the_streams() {
    let server = Headwater::start();
    let [mut all, mut by_prefix, mut by_name] = followers(&server);
    for id in ["a1", "a10", "b", "c"] {
        server.write(id, "x");
    }
    server.send(delete("/demo/c")).expect(204);
    all.gets(&server, &["-c", "a1", "a10", "b"]);
    by_prefix.gets(&server, &["a1", "a10"]);
    by_name.gets(&server, &["a1"]);
}

#[test]
fn a_malformed_query_is_refused() {
    let server = Headwater::start();
    let names = |count| (0..count).map(|no| format!("stream={no}")).collect::<Vec<_>>().join("&");
    for query in ["after=-1", "after=now&after=now", "prefix=a&stream=a", "live=yes", &names(101)] {
        server.send(feed(query)).problem(400, "INVALID_QUERY");
    }
    server.send(feed(&names(100))).expect(200);
    server.send(feed("stream=a%2Fb")).problem(400, "INVALID_STREAM_ID");
    server.send(feed("live=sse").header("Last-Event-ID", "x")).problem(400, "INVALID_QUERY");
    for query in ["", "live=long-poll", "live=sse"] {
        server.send(get(format!("/-/changes/none?{query}"))).problem(404, "BUCKET_NOT_FOUND");
    }
}

#[test]
fn a_long_answer_has_no_pages_and_is_sent_in_pieces() {
    let server = Headwater::start();
    let token = Follower::from_now(&server, "").after;
    let names: Vec<_> = (0..1_100).map(|no| format!("{no:04}")).collect();
    server.create_all(names.iter().map(|id| put(format!("/demo/{id}"))));
    for after in ["", &token] {
        for live in ["", "&live=long-poll"] {
            let answer = server.send(feed(&format!("after={after}{live}")));
            assert_eq!(ids(&answer.has(&[("transfer-encoding", "chunked")]).value()), names);
        }
        let mut sse = server.sse(&format!("/-/changes/demo?live=sse&after={after}"));
        assert_eq!(ids(&event(&mut sse)), names);
    }
}
