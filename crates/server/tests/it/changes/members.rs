//! The attributes and the fork offset in the entries of the feed.

use serde_json::{Value, json};

use super::{Follower, event, feed};
use crate::multi_append::appends;
use crate::support::{Headwater, delete, get, offset, put};

fn members(entries: &Value, name: &str) -> Vec<Value> {
    entries["streams"].as_array().unwrap().iter().map(|entry| entry[name].clone()).collect()
}

#[test]
fn entries_have_their_attributes_on_request() {
    let server = Headwater::start();
    let [mut with, mut without] = ["attrs=true", ""].map(|it| Follower::from_now(&server, it));
    let mut sse = server.sse("/-/changes/demo?attrs=true&after=now&live=sse");
    event(&mut sse);
    let append = json!({ "stream": "a", "messages": [1], "create": true, "attrs": { "n": 1 } });
    server.send(appends([append])).expect(200);
    assert_eq!(members(&event(&mut sse), "attrs"), [json!({ "n": 1 })]);
    server.send(put("/demo/a/attrs").json("{\r\n\n\"text\":\r\"a\\nb\"\n}")).expect(204);
    assert_eq!(members(&event(&mut sse), "attrs"), [json!({ "text": "a\nb" })]);
    server.write("b", "x");
    let expected = [json!({ "text": "a\nb" }), json!({})];
    assert_eq!(members(&with.gets(&server, &["a", "b"]), "attrs"), expected);
    assert_eq!(members(&without.gets(&server, &["a", "b"]), "attrs"), [Value::Null, Value::Null]);
    server.send(feed("attrs=yes")).problem(400, "INVALID_QUERY");
}

#[test]
fn a_listing_with_megabytes_of_attributes_is_complete() {
    let server = Headwater::start();
    let attrs = json!({ "a": "x".repeat(16_000) });
    let create = |number| json!({ "stream": format!("s{number}"), "create": { "attrs": attrs } });
    server.send(appends((0..140).map(create).collect::<Vec<_>>())).expect(200);
    let listed = server.send(feed("attrs=true")).expect(200).value();
    let sent = event(&mut server.sse("/-/changes/demo?attrs=true&live=sse"));
    for changes in [listed, sent] {
        assert!(members(&changes, "attrs") == vec![attrs.clone(); 140]);
    }
}

#[test]
fn the_fork_offset_is_the_end_of_what_a_fork_has_inherited() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "[1,2,3]");
    let fork =
        |name: &str, source| put(format!("/demo/{name}")).header("Stream-Forked-From", source);
    let after_two = fork("b", "/demo/a").header("Stream-Fork-Offset", offset(2));
    server.send(after_two.header("Stream-Fork-Sub-Offset", 1)).expect(201);
    server.append("/demo/b", "application/json", "[4,5]");
    server.send(fork("c", "/demo/b")).expect(201);
    server.send(fork("d", "/demo/b").header("Stream-Fork-Offset", offset(2))).expect(201);
    server.write("e", "x");
    server.send(delete("/demo/a")).expect(204);
    for request in [feed(""), get("/demo/streams")] {
        let offsets = members(&server.send(request).expect(200).value(), "fork_offset");
        assert_eq!(offsets, [json!(4), json!(8), json!(2), Value::Null]);
    }
}
