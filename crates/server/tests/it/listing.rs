//! Buckets and listings (`protocol.md` §15).

use headwater_server::auth::{RootKey, Rules, hash};
use serde_json::{Value, json};

use crate::clock::manual_clock;
use crate::support::{
    BOTH, Headwater, Request, delete, eventually, get, head, offset, percent_encode, post, put,
};

fn names(page: &Value, member: &str) -> Vec<String> {
    page["streams"]
        .as_array()
        .unwrap()
        .iter()
        .map(|s| s[member].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn a_bucket_is_created_read_and_deleted_on_both_surfaces() {
    let server = Headwater::start();
    for prefix in ["", "/ds"] {
        let bucket = format!("{prefix}/made");
        let created = server.send(put(&bucket)).expect(201);
        assert_eq!(created.need("location"), format!("http://{}{bucket}", server.host()));
        let body = created.value();
        assert_eq!((&body["bucket_id"], &body["streams"]), (&"made".into(), &0.into()));
        let reply = server.send(get(&bucket)).expect(200).value();
        assert_eq!(reply["created_at_ms"], body["created_at_ms"]);
        assert_eq!(server.send(head(&bucket)).expect(200).body, b"");
        server.send(put(&bucket)).problem(409, "BUCKET_EXISTS");
        server.send(delete(&bucket)).expect(204);
        assert_eq!(server.send(head(&bucket)).status, 404);
    }
}

#[test]
fn next_cursor_pages_without_gaps_or_duplicates() {
    let server = Headwater::start();
    // By bytes, not by letters: B < a < ab < é.
    let sorted = ["-", "B", "a", "a%20b", "ab", "b", "%C3%A9", "%F0%9F%9A%80"];
    for name in sorted.iter().rev() {
        server.create(&format!("/demo/{name}"), "text/plain", "");
    }
    let decoded = ["-", "B", "a", "a b", "ab", "b", "é", "🚀"];
    for surface in BOTH {
        for limit in 1..=9 {
            let (mut seen, mut after) = (Vec::new(), String::new());
            loop {
                let query = format!("{surface}/streams?limit={limit}{after}");
                let page = server.send(get(query)).expect(200).value();
                let found = names(&page, "stream_id");
                assert_eq!(page["stream_count"], found.len());
                assert!(found.len() <= limit);
                let (more, cursor) = (&page["has_more"], &page["next_cursor"]);
                assert_eq!(*more == true, !cursor.is_null());
                seen.extend(found);
                let Some(cursor) = cursor.as_str() else { break };
                assert_eq!(cursor, seen.last().unwrap());
                after = format!("&after={}", percent_encode(cursor));
            }
            assert_eq!(seen, decoded, "pages of {limit}");
        }
    }
}

#[test]
fn prefix_and_after_compose_and_need_not_exist() {
    let server = Headwater::start();
    for name in ["a", "aa", "ab", "b", "ba"] {
        server.create(&format!("/demo/{name}"), "text/plain", "");
    }
    for (query, expected, more) in [
        ("prefix=a", &["a", "aa", "ab"][..], false),
        ("prefix=a&after=a", &["aa", "ab"], false),
        ("prefix=a&after=a0", &["aa", "ab"], false),
        ("prefix=b&after=a", &["b", "ba"], false),
        ("prefix=a&after=b", &[], false),
        ("prefix=a&limit=2", &["a", "aa"], true),
        ("prefix=a&limit=3", &["a", "aa", "ab"], false),
        ("after=ab&limit=1", &["b"], true),
        ("after=zzz", &[], false),
        ("prefix=zzz", &[], false),
        ("prefix=&after=", &["a", "aa", "ab", "b", "ba"], false),
        ("limit=1000", &["a", "aa", "ab", "b", "ba"], false),
        ("limit=0001&unknown=1", &["a"], true),
    ] {
        let page = server.send(get(format!("/demo/streams?{query}"))).expect(200).value();
        assert_eq!(names(&page, "stream_id"), expected, "{query}");
        assert_eq!(page["has_more"], more, "{query}");
    }
    let page = server.send(get("/demo/streams?prefix=a%25+b")).expect(200).value();
    assert_eq!(page["prefix"], "a% b");
}

#[test]
fn a_limit_outside_1_to_1000_is_400_in_every_listing() {
    let server = Headwater::start();
    for listing in ["/demo/streams", "/ds/demo/streams", "/-/buckets", "/-/streams"] {
        for bad in ["0", "1001", "-1", "", "x", "1.0", "%2B1", "99999999999999999999"] {
            let answer = server.send(get(format!("{listing}?limit={bad}")));
            answer.problem(400, "INVALID_QUERY");
        }
        server.send(get(format!("{listing}?prefix=%FF"))).problem(400, "INVALID_QUERY");
        server.send(get(format!("{listing}?prefix=%f"))).problem(400, "INVALID_QUERY");
        server.send(get(format!("{listing}?prefix=a&prefix=b"))).problem(400, "INVALID_QUERY");
        server.send(get(format!("{listing}?limit=1000"))).expect(200);
    }
}

#[test]
fn a_listing_entry_has_all_stream_metadata() {
    let server = Headwater::start();
    server.create("/demo/s", "Text/Plain; charset=utf-8", "abcd");
    server.append("/demo/s", "text/plain", "ef");
    server.publish("/demo/s/snapshot/4", "x");
    let entry = |path: &str| server.send(get(path)).expect(200).value()["streams"][0].clone();
    let before = entry("/demo/streams");
    let expected = [
        ("stream_id", Value::from("s")),
        ("status", "Open".into()),
        ("content_type", "Text/Plain; charset=utf-8".into()),
        ("tail_offset", 6.into()),
        ("snapshot_offset", 4.into()),
        ("retained_offset", 0.into()),
        ("next_record", Value::Null),
        ("fork_offset", Value::Null),
    ];
    for (member, value) in expected {
        assert_eq!(before[member], value);
    }
    assert_eq!(before.as_object().unwrap().len(), 11, "and the incarnation and the two times");
    server.send(put("/demo/s/retention/4")).expect(204);
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    let after = entry("/ds/demo/streams");
    assert_eq!((&after["status"], &after["retained_offset"]), (&"Closed".into(), &4.into()));
    assert_eq!(after["created_at_ms"], before["created_at_ms"]);
    assert!(after["last_write_at_ms"].as_u64() >= before["last_write_at_ms"].as_u64());
}

#[test]
fn counts_include_soft_deleted_streams_and_listings_do_not() {
    let server = Headwater::start();
    let count = || server.send(get("/demo")).expect(200).value()["streams"].clone();
    let listed = || names(&server.send(get("/demo/streams")).expect(200).value(), "stream_id");
    server.send(put("/other")).expect(201);
    server.text_stream("/demo/s", &["a"]);
    server.send(put("/other/f").header("Stream-Forked-From", "/demo/s")).expect(201);
    server.send(delete("/demo/s")).expect(204);
    assert_eq!((count(), listed()), (1.into(), vec![]));
    server.send(delete("/demo")).problem(409, "BUCKET_NOT_EMPTY");
    server.send(delete("/other/f")).expect(204);
    assert_eq!(count(), 0, "gone is gone");
    server.send(delete("/demo")).expect(204);
}

#[test]
fn deleting_a_nonempty_bucket_is_409_and_names_the_blocking_streams() {
    let server = Headwater::start();
    server.send(put("/othr")).expect(201);
    server.text_stream("/demo/s", &["a"]);
    let fork = |to: &str, from: &str| {
        server.send(put(to).header("Stream-Forked-From", from)).expect(201);
    };
    fork("/demo/mid", "/demo/s");
    fork("/othr/a%20b", "/demo/mid");
    fork("/v1/stream/x/y", "/demo/s");
    for gone in ["/demo/s", "/demo/mid"] {
        server.send(delete(gone)).expect(204);
    }
    let refused = || server.send(delete("/demo")).problem(409, "BUCKET_NOT_EMPTY").value();
    let reply = refused();
    assert_eq!(reply["listed_streams"], json!([]));
    let both = json!(["/othr/a%20b", "/v1/stream/x/y"]);
    let held = reply["held_streams"].as_array().unwrap();
    assert_eq!(held[0], json!({ "stream": "/demo/mid", "forks": ["/othr/a%20b"] }));
    assert_eq!(held[1]["stream"], "/demo/s");
    let mut forks = held[1]["forks"].as_array().unwrap().clone();
    forks.sort_by_key(ToString::to_string);
    assert_eq!(Value::from(forks), both);
    let detail = reply["detail"].as_str().unwrap();
    assert!(detail.contains("/othr/a%20b, /v1/stream/x/y."), "{detail}");
    // Never more than a few of them.
    for number in 0..30 {
        server.create(&format!("/demo/{number:02}"), "text/plain", "");
    }
    let reply = refused();
    assert_eq!(reply["listed_streams"].as_array().unwrap().len(), 10);
    let detail = reply["detail"].as_str().unwrap();
    assert!(detail.contains("/demo/09.") && !detail.contains("/demo/10"), "{detail}");
}

#[test]
fn bucket_not_empty_omits_forks_that_the_credential_may_not_read() {
    let root = "a-root-key-that-only-tests-have-0123456789";
    let server = Headwater::with(|config| {
        let root = Some(RootKey(hash(root)));
        config.auth = Some(Rules { root, ..Rules::default() });
    });
    let as_root =
        |request: Request| server.send(request.header("Authorization", format!("Bearer {root}")));
    as_root(put("/secret")).expect(201);
    as_root(put("/demo/s").text("a")).expect(201);
    as_root(put("/secret/f").header("Stream-Forked-From", "/demo/s")).expect(201);
    as_root(delete("/demo/s")).expect(204);
    let key = as_root(post("/-/keys").json(r#"{"scopes":["demo:admin"]}"#)).expect(201).value();
    let token = key["token"].as_str().unwrap();
    let owner = delete("/demo").header("Authorization", format!("Bearer {token}"));
    let reply = server.send(owner).problem(409, "BUCKET_NOT_EMPTY");
    assert_eq!(reply.value()["held_streams"], json!([{ "stream": "/demo/s", "forks": [] }]));
    assert!(!reply.text().contains("secret"), "{}", reply.text());
    let reply = as_root(delete("/demo")).problem(409, "BUCKET_NOT_EMPTY");
    assert!(reply.text().contains("/secret/f"), "{}", reply.text());
}

#[test]
fn expired_streams_are_neither_counted_nor_listed() {
    let server = Headwater::start();
    server
        .send(put("/demo/a").header("Stream-Expires-At", "2001-01-01T00:00:00Z").text("x"))
        .expect(201);
    server.send(put("/demo/b").header("Stream-TTL", "0").text("x")).expect(201);
    eventually("a window of nothing passes", || server.send(head("/demo/b")).status == 404);
    assert_eq!(server.send(get("/demo")).expect(200).value()["streams"], 0);
    assert_eq!(server.send(get("/demo/streams")).expect(200).value()["stream_count"], 0);
    server.send(delete("/demo")).expect(204);
}

#[test]
fn a_page_is_full_and_a_count_exact_when_most_streams_have_expired() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let mut connection = server.connect();
    for number in 0..3_000 {
        let request = put(format!("/demo/{number:04}"));
        let mortal = number % 1_000 != 999;
        let request = if mortal { request.header("Stream-TTL", 60) } else { request };
        assert_eq!(connection.round(&request.text("")).status, 201);
    }
    clock.pass(61_000);
    let page = server.send(get("/demo/streams?limit=2")).expect(200).value();
    assert_eq!(names(&page, "stream_id"), ["0999", "1999"]);
    assert_eq!((&page["next_cursor"], &page["has_more"]), (&"1999".into(), &true.into()));
    let page = server.send(get("/demo/streams?limit=2&after=1999")).expect(200).value();
    assert_eq!(names(&page, "stream_id"), ["2999"]);
    assert_eq!((&page["next_cursor"], &page["has_more"]), (&Value::Null, &false.into()));
    assert_eq!(server.send(get("/demo")).expect(200).value()["streams"], 3);
    let all = server.send(get("/-/buckets")).expect(200).value();
    assert_eq!(all["buckets"][0]["streams"], 3);
}

#[test]
fn a_bucket_with_only_expired_streams_can_be_deleted() {
    let server = Headwater::start();
    for n in 0..50 {
        let past = put(format!("/demo/{n}")).header("Stream-Expires-At", "2001-01-01T00:00:00Z");
        server.send(past.text("x")).expect(201);
    }
    server.send(delete("/demo")).expect(204);
    server.send(put("/demo")).expect(201);
    assert_eq!(server.send(get("/demo")).value()["streams"], 0);
}

#[test]
fn all_buckets_are_listed_in_order() {
    let server = Headwater::start();
    for id in ["beta", "alpha", "beta-2", "a_really_long_name"] {
        server.send(put(format!("/{id}"))).expect(201);
    }
    server.create("/beta/s", "text/plain", "");
    let list = |query: &str| server.send(get(format!("/-/buckets{query}"))).expect(200).value();
    let ids = |page: &Value| -> Vec<String> {
        let buckets = page["buckets"].as_array().unwrap();
        buckets.iter().map(|b| b["bucket_id"].as_str().unwrap().to_owned()).collect()
    };
    let all = list("");
    assert_eq!(ids(&all), ["a_really_long_name", "alpha", "beta", "beta-2", "demo"]);
    assert_eq!(
        (&all["bucket_count"], &all["has_more"], &all["prefix"]),
        (&5.into(), &false.into(), &"".into())
    );
    assert!(all["next_cursor"].is_null());
    assert_eq!(all["buckets"][2]["streams"], 1);
    assert!(all["buckets"][2]["created_at_ms"].is_u64());
    let page = list("?prefix=beta&limit=1");
    assert_eq!((ids(&page), &page["next_cursor"]), (vec!["beta".to_owned()], &"beta".into()));
    assert_eq!(ids(&list("?prefix=beta&after=beta")), ["beta-2"]);
    assert_eq!(ids(&list("?after=beta-2")), ["demo"]);
}

#[test]
fn the_streams_of_the_base_surface_are_listed_by_path() {
    let server = Headwater::start();
    let list = |query: &str| server.send(get(format!("/-/streams{query}"))).expect(200).value();
    let empty = list("");
    assert_eq!((&empty["stream_count"], &empty["has_more"]), (&0.into(), &false.into()));
    for path in ["a/b", "a", "b/%20/c"] {
        server.create(&format!("/v1/stream/{path}"), "text/plain", "xy");
    }
    server.create("/demo/in-a-bucket", "text/plain", "");
    let all = list("");
    assert_eq!(names(&all, "path"), ["a", "a/b", "b/ /c"]);
    assert!(all["bucket_id"].is_null());
    let entry = &all["streams"][0];
    assert!(entry["stream_id"].is_null());
    assert_eq!((&entry["tail_offset"], &entry["status"]), (&2.into(), &"Open".into()));
    let page = list("?prefix=a&limit=1");
    assert_eq!((names(&page, "path"), &page["next_cursor"]), (vec!["a".to_owned()], &"a".into()));
    assert_eq!(names(&list("?prefix=a&after=a"), "path"), ["a/b"]);
    // The name space is no bucket that anybody could delete or list otherwise.
    assert_eq!(server.send(get("/-/buckets")).value()["bucket_count"], 1);
}

#[test]
fn a_create_racing_a_bucket_delete_never_leaves_an_orphan_stream() {
    let server = Headwater::start();
    for round in 0..20 {
        let bucket = format!("/race{round}");
        server.send(put(&bucket)).expect(201);
        let (deleted, created) = std::thread::scope(|scope| {
            let create = scope.spawn(|| server.send(put(format!("{bucket}/s")).text("x")).status);
            let deleted = server.send(delete(&bucket)).status;
            (deleted, create.join().unwrap())
        });
        match (deleted, created) {
            (204, 404) => {
                server.send(put(&bucket)).expect(201);
                server.send(get(format!("{bucket}/s"))).problem(404, "STREAM_NOT_FOUND");
            }
            (409, 201) => {
                let read = server.send(get(format!("{bucket}/s"))).expect(200);
                assert_eq!(read.next_offset(), offset(1));
            }
            other => panic!("not one after the other: {other:?}"),
        }
    }
}
