//! The parameter `attr`, which selects streams by an attribute.

use serde_json::{Value, json};

use super::live::{no_timeouts, waiting};
use super::{Follower, event, feed, ids};
use crate::multi_append::appends;
use crate::support::{Headwater, delete, get, percent_encode, put};

const MINE: &str = "attr=for=ada";

/// Creates a stream that waits for `user`, or hands it over.
fn assign(server: &Headwater, id: &str, user: &str) {
    let attrs = json!({ "for": user });
    let append = json!({ "stream": id, "messages": [1], "create": true, "attrs": attrs });
    server.send(appends([append])).expect(200);
}

fn append(server: &Headwater, id: &str) {
    server.append(&format!("/demo/{id}"), "application/json", "2");
}

/// A follower of each kind of selection, which has `a1` but not `a2`.
fn followers(server: &Headwater) -> [Follower; 3] {
    assign(server, "a1", "ada");
    assign(server, "a2", "bob");
    [MINE, "attr=ada&prefix=a", "attr=for=ada&stream=a1&stream=a2&stream=a3"].map(|query| {
        let mut follower = Follower { query, after: String::new() };
        follower.gets_all(server, &["a1"]);
        follower
    })
}

/// Creates streams whose names are their numbers.
fn create_many(server: &Headwater, count: usize, attrs: impl Fn(usize) -> Value) -> Vec<String> {
    let names: Vec<_> = (0..count).map(|no| format!("{no:05}")).collect();
    let create = |(no, name)| json!({ "stream": name, "create": { "attrs": attrs(no) } });
    for some in names.iter().enumerate().map(create).collect::<Vec<_>>().chunks(1_000) {
        server.send(appends(some.to_vec())).expect(200);
    }
    names
}

#[test]
fn a_whole_listing_has_the_streams_of_the_filtered_listing_and_repeats_the_filter() {
    let server = Headwater::start();
    let attrs = [json!({ "for": "ada" }), json!({ "for": ["bob", "ada"] }), json!({ "n": "\"\n" })];
    create_many(&server, 3, |no| attrs[no].clone());
    server.write("plain", "x");
    for (attr, count) in [("for=ada", 2), ("bob", 1), ("n=\"\n", 1), ("for=eve", 0), ("", 4)] {
        let query = format!("attrs=true&attr={}", percent_encode(attr));
        let listing = server.send(get(format!("/demo/streams?{query}"))).value();
        assert_eq!(listing["stream_count"], count);
        for changes in [
            server.send(feed(&query)).value(),
            server.send(feed(&format!("{query}&live=long-poll"))).value(),
            event(&mut server.sse(&format!("/-/changes/demo?{query}&live=sse"))),
        ] {
            assert_eq!(changes["streams"], listing["streams"]);
            assert_eq!(changes["attr"], attr);
        }
    }
    assert_eq!(server.send(feed("")).value().get("attr"), None);
}

#[test]
fn a_stream_that_leaves_is_reported_by_its_name_and_apart_from_a_deleted_one() {
    let server = Headwater::start();
    let mut followers = followers(&server);
    assign(&server, "a1", "bob");
    assign(&server, "a2", "ada");
    for follower in &mut followers {
        let changes = follower.gets(&server, &["a2", "~a1"]);
        assert_eq!(changes["streams"][0], json!({ "stream_id": "a1", "status": "Unmatched" }));
    }
    server.send(delete("/demo/a2")).expect(204);
    for follower in &mut followers {
        follower.gets(&server, &["-a2"]);
    }
}

#[test]
fn a_stream_that_is_created_again_without_the_attribute_leaves() {
    let server = Headwater::start();
    let followers = followers(&server);
    server.send(delete("/demo/a1")).expect(204);
    server.write("a1", "x");
    // Another poll comes between two changes of the stream.
    followers[0].clone().gets(&server, &["~a1"]);
    server.write("a1", "x");
    for mut follower in followers {
        follower.gets(&server, &["~a1"]);
    }
}

#[test]
fn a_change_that_keeps_the_attributes_is_reported_only_if_they_match() {
    let server = Headwater::start();
    let followers = followers(&server);
    for id in ["a1", "a2"] {
        append(&server, id);
        let rule = put(format!("/demo/{id}/retention-rule"));
        server.send(rule.header("Stream-Retention", "max-age=7d")).expect(204);
    }
    assign(&server, "a2", "bob");
    server.send(put("/demo/a2/attrs").json(r#"{"for":"bob"}"#)).expect(204);
    for mut follower in followers {
        follower.gets(&server, &["a1"]);
    }
}

#[test]
fn an_append_to_a_stream_that_does_not_match_ends_no_wait() {
    let server = Headwater::with(no_timeouts);
    for mut follower in followers(&server) {
        follower.poll(&server);
        let (mut poll, mut sse) = waiting(&server, &follower);
        append(&server, "a2");
        follower.gets(&server, &[]);
        append(&server, "a1");
        for changes in [poll.answer("GET").expect(200).value(), event(&mut sse)] {
            assert_eq!(ids(&changes), ["a1"]);
            assert!(changes["attr"].is_string());
        }
    }
}

#[test]
fn after_a_restart_each_changed_stream_that_does_not_match_is_reported_once() {
    let mut server = Headwater::start();
    assign(&server, "a3", "bob");
    let followers = followers(&server);
    assign(&server, "a1", "bob");
    append(&server, "a2");
    server.restart();
    for mut follower in followers {
        follower.gets(&server, &["~a1", "~a2"]);
        follower.gets(&server, &[]);
    }
}

#[test]
fn max_listing_counts_the_streams_that_match() {
    let server = Headwater::start();
    let user = |no: usize| if no.is_multiple_of(400) { "ada" } else { "bob" };
    create_many(&server, 1_201, |no| json!({ "for": user(no) }));
    for live in ["", "&live=long-poll"] {
        let changes = server.send(feed(&format!("{MINE}&max_listing=4{live}"))).expect(200);
        assert_eq!(ids(&changes.value()), ["00000", "00400", "00800", "01200"]);
        server.send(feed(&format!("{MINE}&max_listing=3{live}"))).problem(413, "TOO_MANY_STREAMS");
    }
}

#[test]
fn max_listing_is_exact_for_more_streams_than_its_count_keeps() {
    let server = Headwater::start();
    let names = create_many(&server, 17_000, |_| json!({ "for": "ada" }));
    let changes = server.send(feed(&format!("{MINE}&max_listing=17000"))).expect(200);
    assert!(ids(&changes.value()) == names);
    server.send(feed(&format!("{MINE}&max_listing=16999"))).problem(413, "TOO_MANY_STREAMS");
}

#[test]
fn a_filter_longer_than_a_piece_loses_no_change() {
    let server = Headwater::with(no_timeouts);
    // A response repeats each of these characters as an escape of six bytes.
    let filter = format!("attr=for={}", "%01".repeat(3_000));
    let follower = Follower::from_now(&server, filter.leak());
    let (mut poll, _sse) = waiting(&server, &follower);
    assign(&server, "a", "bob");
    assert_eq!(ids(&poll.answer("GET").expect(200).value()), ["~a"]);
}

#[test]
fn a_repeated_filter_is_refused() {
    let server = Headwater::start();
    for live in ["", "&live=long-poll", "&live=sse"] {
        let answer = server.send(feed(&format!("attr=a=1&attr=b=2{live}")));
        let refusal = answer.problem(400, "INVALID_QUERY");
        assert!(refusal.text().contains("the parameter attr must not be repeated"));
    }
}
