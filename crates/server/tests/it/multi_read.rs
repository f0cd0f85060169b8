//! `POST /-/read/{bucket}`: many streams in one response, at once or live.

use std::time::Duration;

use headwater_server::auth::sign;
use headwater_server::config::Config;
use serde_json::{Map, Value, json};

use crate::auth::{ROOT, bearer, in_an_hour, key, name, rules, stream, token};
use crate::changes::live::{LONG_POLLS, no_timeouts};
use crate::clock::manual_clock;
use crate::metrics::reaches;
use crate::multi_append::{appends, creating, statuses};
use crate::support::{
    Connection, Headwater, PAGE, Request, Sse, column, delete, eventually, has_members, head,
    offset, post, put,
};

const JSON: &str = "application/json";

fn read(query: &str, streams: impl Into<Value>) -> Request {
    post(format!("/-/read/demo{query}")).json(json!({ "streams": streams.into() }).to_string())
}

fn entries(server: &Headwater, request: Request) -> Vec<Value> {
    server.send(request).expect(200).value()["streams"].as_array().unwrap().clone()
}

fn follow(server: &Headwater, streams: Value) -> Sse {
    Sse::open_with(server.connect(), &read("?live=sse", streams))
}

fn event(sse: &mut Sse) -> Vec<Value> {
    let event = sse.next().expect("an event");
    assert_eq!(event.name, "streams");
    serde_json::from_str::<Value>(&event.data).unwrap()["streams"].as_array().unwrap().clone()
}

/// The only entry of the next event.
fn entry(sse: &mut Sse) -> Value {
    let [entry] = event(sse).try_into().unwrap();
    entry
}

/// Sends a long-poll, and returns when it waits.
fn waiting(server: &Headwater, request: &Request) -> Connection {
    let mut poll = server.connect();
    poll.send(request);
    reaches(server, LONG_POLLS, 1.0);
    poll
}

#[test]
fn each_stream_has_its_messages_or_its_own_failure() {
    let server = Headwater::start();
    let old = server.create("/demo/again", JSON, "0").need("stream-incarnation").to_owned();
    server.send(delete("/demo/again")).expect(204);
    for path in ["/demo/again", "/demo/beyond", "/demo/inside", "/demo/json", "/demo/trimmed"] {
        server.create(path, JSON, "[10,20]");
    }
    server.publish("/ds/demo/trimmed/snapshot/00000000000000000003", "state");
    server.text_stream("/demo/text", &["a", "bc"]);
    server.send(post("/demo/text").header("Stream-Closed", "true")).expect(204);
    let got = entries(
        &server,
        read(
            "",
            json!({
                "again": { "offset": "-1", "incarnation": old }, "beyond": offset(9),
                "inside": offset(1), "json": offset(3), "missing": "now", "text": "-1",
                "trimmed": "-1",
            }),
        ),
    );
    let expected = [
        json!({ "stream": "again", "status": 409, "code": "STREAM_REPLACED", "messages": [] }),
        json!({ "stream": "beyond", "status": 200, "messages": [], "next_offset": offset(9) }),
        json!({ "stream": "inside", "status": 400, "code": "OFFSET_NOT_A_BOUNDARY" }),
        json!({ "messages": [20], "next_offset": offset(6), "up_to_date": true }),
        json!({ "stream": "missing", "status": 404, "next_offset": "-1" }),
        json!({ "messages": ["YQ==", "YmM="], "encoding": "base64", "closed": true }),
        json!({ "status": 410, "retained_offset": offset(3), "snapshot_offset": offset(3) }),
    ];
    assert_eq!(got.len(), expected.len());
    got.iter().zip(&expected).for_each(|(got, expected)| has_members(got, expected));
    assert_eq!(got[6].get("next_offset"), None, "a client must not skip the discarded messages");
    let beyond = got.iter().filter(|entry| entry.get("beyond_tail").is_some());
    assert!(beyond.map(|entry| &entry["stream"]).eq(["beyond"]));
}

#[test]
fn a_live_read_says_once_that_an_offset_was_beyond_the_tail_even_if_the_stream_grows_past_it() {
    let server = Headwater::with(no_timeouts);
    server.create("/demo/s", JSON, "1");
    let streams = json!({ "s": offset(4) });
    let mut poll = waiting(&server, &read("?live=long-poll", streams.clone()));
    let mut sse = follow(&server, streams);
    has_members(&entry(&mut sse), &json!({ "messages": [], "beyond_tail": true }));
    server.append("/demo/s", JSON, "[2,3]");
    let polled = poll.answer("POST").expect(200).value();
    has_members(&polled["streams"][0], &json!({ "messages": [3], "beyond_tail": true }));
    let later = entry(&mut sse);
    assert_eq!((&later["messages"], later.get("beyond_tail")), (&json!([3]), None));
}

#[test]
fn tail_n_begins_at_the_message_that_has_that_byte_of_each_stream() {
    let server = Headwater::start();
    for name in ["all", "last", "none", "trimmed", "two"] {
        server.create(&format!("/demo/{name}"), JSON, "[10,20,30]");
    }
    server.create("/demo/empty", JSON, "");
    server.publish("/ds/demo/trimmed/snapshot/00000000000000000003", "state");
    server.text_stream("/demo/text", &["ab", "cde", "f"]);
    let streams = json!({
        "all": "tail-99999999999999999999999", "empty": "tail-1", "last": { "offset": "tail-1" },
        "missing": "tail-1", "none": "tail-0", "text": "tail-2", "trimmed": "tail-9",
        "two": "tail-4",
    });
    let expected = [
        json!({ "messages": [10, 20, 30], "record_start": 0, "up_to_date": true }),
        json!({ "messages": [], "next_offset": offset(0), "record_start": 0, "up_to_date": true }),
        json!({ "messages": [30], "next_offset": offset(9), "record_start": 2, "record_next": 3 }),
        json!({ "status": 404, "next_offset": "-1" }),
        json!({ "messages": [], "next_offset": offset(9), "record_start": 3, "up_to_date": true }),
        json!({ "messages": ["Y2Rl", "Zg=="], "next_offset": offset(6), "up_to_date": true }),
        json!({ "status": 200, "messages": [20, 30], "record_start": 1 }),
        json!({ "messages": [20, 30], "record_start": 1, "up_to_date": true }),
    ];
    for query in ["", "?live=long-poll"] {
        let got = entries(&server, read(query, streams.clone()));
        assert_eq!(got.len(), expected.len());
        got.iter().zip(&expected).for_each(|(got, expected)| has_members(got, expected));
    }
}

#[test]
fn events_from_tail_n_go_on_without_a_gap_even_in_a_stream_that_is_created_later() {
    let server = Headwater::with(no_timeouts);
    server.create("/demo/a", JSON, "[1,2]");
    server.create("/demo/empty", JSON, "");
    let mut sse = follow(&server, json!({ "a": "tail-1", "empty": "tail-1", "later": "tail-1" }));
    let first = event(&mut sse);
    assert_eq!(statuses(&first), [200, 200, 404]);
    assert_eq!(first[0]["messages"], json!([2]));
    server.append("/demo/a", JSON, "[3,4]");
    has_members(&entry(&mut sse), &json!({ "messages": [3, 4], "record_start": 2 }));
    server.append("/demo/empty", JSON, "[5,6]");
    has_members(&entry(&mut sse), &json!({ "messages": [5, 6], "record_start": 0 }));
    server.create("/demo/later", JSON, "[7,8]");
    has_members(&entry(&mut sse), &json!({ "messages": [7, 8], "record_start": 0 }));
}

#[test]
fn long_last_messages_bound_the_response_and_those_that_wait_get_their_offset() {
    let server = Headwater::start();
    let mut streams = Map::new();
    for n in 0..8 {
        server.create(&format!("/demo/{n}"), JSON, json!([1, "x".repeat(PAGE)]).to_string());
        streams.insert(n.to_string(), "tail-1".into());
    }
    let page = entries(&server, read("", streams));
    let (sent, waiting): (Vec<_>, Vec<_>) = page.iter().partition(|it| it["up_to_date"] == true);
    assert!((1..=3).contains(&sent.len()), "{}", sent.len());
    for entry in waiting {
        has_members(entry, &json!({ "messages": [], "next_offset": offset(2) }));
    }
}

#[test]
fn a_conditional_read_refuses_a_stream_with_a_snapshot_and_names_the_rule_of_another() {
    let server = Headwater::start();
    server.create("/demo/plain", JSON, "1");
    server.send(put("/demo/rule").header("Stream-Retention", "max-messages=5")).expect(201);
    server.create("/demo/snapshot", JSON, "1");
    server.publish(&format!("/demo/snapshot/snapshot/{}", offset(2)), "state");
    let all = |if_no_snapshot: bool| {
        let start = json!({ "offset": "-1", "if_no_snapshot": if_no_snapshot });
        entries(&server, read("", json!({ "plain": start, "rule": start, "snapshot": start })))
    };
    let [plain, rule, snapshot] = all(true).try_into().unwrap();
    assert_eq!((&plain["messages"], plain.get("retention_rule")), (&json!([1]), None));
    assert_eq!(rule["retention_rule"], "max-messages=5");
    has_members(&snapshot, &json!({ "status": 412, "messages": [], "snapshot_offset": offset(2) }));
    assert!(all(false).iter().all(|it| it["status"] == 200 && it.get("retention_rule").is_none()));
}

#[test]
fn a_malformed_request_is_refused_as_a_whole() {
    let server = Headwater::start();
    for (body, code) in [
        (r#"{"streams":{}}"#, "INVALID_REQUEST"),
        (r#"{"streams":{"a":-1}}"#, "INVALID_REQUEST"),
        (r#"{"streams":{"a":"-1","a":"now"}}"#, "INVALID_REQUEST"),
        (r#"{"streams":{"a":"-1"},"live":"sse"}"#, "INVALID_REQUEST"),
        (r#"{"streams":{"a":"x"}}"#, "INVALID_OFFSET"),
        (r#"{"streams":{"a":"tail-"}}"#, "INVALID_OFFSET"),
        (r#"{"streams":{"a/b":"-1"}}"#, "INVALID_STREAM_ID"),
    ] {
        server.send(post("/-/read/demo").json(body)).problem(400, code);
    }
    server.send(read("?live=maybe", json!({ "a": "-1" }))).problem(400, "INVALID_QUERY");
    let many: Map<_, _> = (0..1001).map(|n| (n.to_string(), "-1".into())).collect();
    server.send(read("", many)).problem(413, "TOO_MANY_STREAMS");
}

#[test]
fn a_long_stream_leaves_room_for_the_others_and_pages_continue_without_a_gap() {
    let server = Headwater::start();
    let numbers = (0..50_000).collect::<Value>();
    server.create("/demo/a-long", JSON, numbers.to_string());
    server.create("/demo/b-short", JSON, "1");
    let (mut at, mut messages) = (Value::from("-1"), Vec::new());
    for _ in 0..20 {
        let answer = server.send(read("", json!({ "a-long": at, "b-short": "-1" })));
        assert!(answer.body.len() < PAGE + 1000, "{}", answer.body.len());
        let page = answer.value()["streams"].take();
        assert_eq!(page[1]["messages"], json!([1]));
        messages.extend(page[0]["messages"].as_array().unwrap().clone());
        at = page[0]["next_offset"].clone();
    }
    assert_eq!(Value::from(messages), numbers);
}

#[test]
fn messages_longer_than_a_page_are_sent_in_turn_and_bound_the_response() {
    let server = Headwater::start();
    let mut unread = Map::new();
    for n in 0..8 {
        server.create(&format!("/demo/{n}"), JSON, json!("x".repeat(PAGE)).to_string());
        unread.insert(n.to_string(), "-1".into());
    }
    server.create("/demo/short", JSON, "1");
    while !unread.is_empty() {
        let mut all = unread.clone();
        all.insert("short".to_owned(), "-1".into());
        let mut page = entries(&server, read("?live=long-poll", all));
        assert_eq!(page.pop().unwrap()["messages"], json!([1]));
        let sent = page.iter().filter(|entry| entry["up_to_date"] == true).collect::<Vec<_>>();
        assert!((1..=3).contains(&sent.len()), "{}", sent.len());
        unread.retain(|name, _| sent.iter().all(|entry| entry["stream"] != **name));
    }
}

#[test]
fn a_long_poll_waits_beside_a_missing_stream_and_returns_every_offset() {
    let server = Headwater::with(no_timeouts);
    server.create("/demo/a", JSON, "1");
    server.create("/demo/b", JSON, "1");
    let streams = json!({ "a": "now", "b": offset(2), "missing": "-1" });
    let mut poll = waiting(&server, &read("?live=long-poll", streams));
    server.append("/demo/b", JSON, "2");
    let page = poll.answer("POST").expect(200).value()["streams"].take();
    has_members(&page[0], &json!({ "messages": [], "next_offset": offset(2) }));
    has_members(&page[1], &json!({ "messages": [2], "next_offset": offset(4) }));
    assert_eq!(page[2]["status"], 404);
}

#[test]
fn a_long_poll_ends_at_its_timeout_with_a_creation_and_with_a_deletion() {
    let server = Headwater::with(no_timeouts);
    let timed_out = read("?live=long-poll", json!({ "a": "-1" })).header("Prefer", "wait=0");
    assert_eq!(statuses(&entries(&server, timed_out)), [404]);
    let mut poll = waiting(&server, &read("?live=long-poll", json!({ "a": "-1" })));
    server.create("/demo/a", JSON, "1");
    assert_eq!(poll.answer("POST").value()["streams"][0]["messages"], json!([1]));
    reaches(&server, LONG_POLLS, 0.0);
    let mut poll = waiting(&server, &read("?live=long-poll", json!({ "a": offset(2) })));
    server.send(delete("/demo/a")).expect(204);
    assert_eq!(poll.answer("POST").value()["streams"][0]["status"], 404);
}

#[test]
fn a_long_poll_ends_when_its_client_leaves_even_after_a_late_body() {
    let server = Headwater::with(no_timeouts);
    server.create("/demo/a", JSON, "");
    let (mut poll, body) = (server.connect(), r#"{"streams":{"a":"-1"}}"#);
    let head = "POST /-/read/demo?live=long-poll HTTP/1.1\r\nHost: localhost\r\nContent-Length";
    poll.write(format!("{head}: {}\r\n\r\n", body.len()).as_bytes());
    server.send(post("/demo/b")).expect(404);
    poll.write(body.as_bytes());
    reaches(&server, LONG_POLLS, 1.0);
    drop(poll);
    reaches(&server, LONG_POLLS, 0.0);
}

#[test]
fn events_have_the_changed_streams_until_all_have_ended() {
    let server = Headwater::with(no_timeouts);
    for path in ["/demo/closed", "/demo/deleted", "/demo/trimmed"] {
        server.create(path, JSON, "1");
    }
    let mut sse = follow(
        &server,
        json!({ "closed": "-1", "deleted": "now", "later": "now", "trimmed": "-1" }),
    );
    assert_eq!(statuses(&event(&mut sse)), [200, 200, 404, 200]);
    server.append("/demo/closed", JSON, "{\"two\":\r\n\"lines\"}");
    has_members(&entry(&mut sse), &json!({ "stream": "closed", "messages": [{ "two": "lines" }] }));
    server.send(delete("/demo/deleted")).expect(204);
    server.create("/demo/deleted", JSON, "\"of another stream\"");
    has_members(&entry(&mut sse), &json!({ "stream": "deleted", "status": 404 }));
    server.send(put("/demo/later").json("2").header("Stream-Closed", "true")).expect(201);
    has_members(&entry(&mut sse), &json!({ "stream": "later", "messages": [2], "closed": true }));
    // The reader is at the tail, so the trim discards nothing that it lacks.
    server.publish("/ds/demo/trimmed/snapshot/00000000000000000002", "state");
    for stream in ["closed", "trimmed"] {
        server.send(post(format!("/demo/{stream}")).header("Stream-Closed", "true")).expect(204);
        has_members(&entry(&mut sse), &json!({ "stream": stream, "messages": [], "closed": true }));
    }
    sse.ends();
}

#[test]
fn a_follower_of_a_thousand_streams_gets_each_message_once_and_in_order() {
    const ROUNDS: usize = 5;
    let server = Headwater::with(no_timeouts);
    let names = (0..1000).map(|n| n.to_string()).collect::<Vec<_>>();
    server
        .send(appends(names[..500].iter().cloned().map(creating).collect::<Vec<_>>()))
        .expect(200);
    let mut sse = follow(&server, names.iter().map(|name| (name, "now")).collect());
    let mut received = vec![Vec::new(); names.len()];
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0..ROUNDS {
                let append = |name| json!({ "stream": name, "messages": [round], "create": true });
                server.send(appends(names.iter().map(append).collect::<Vec<_>>())).expect(200);
            }
        });
        while received.iter().any(|messages| messages.len() < ROUNDS) {
            for entry in event(&mut sse) {
                let stream: usize = entry["stream"].as_str().unwrap().parse().unwrap();
                received[stream].extend(entry["messages"].as_array().unwrap().clone());
            }
        }
    });
    assert!(received.iter().all(|messages| *messages == [0, 1, 2, 3, 4]));
}

#[test]
fn an_idle_follower_gets_events_without_streams() {
    let server = Headwater::with(|config| {
        no_timeouts(config);
        config.sse_keep_alive = Duration::from_millis(20);
    });
    server.create("/demo/a", JSON, "");
    let mut sse = follow(&server, json!({ "a": "-1" }));
    assert_eq!([event(&mut sse).len(), event(&mut sse).len()], [1, 0]);
}

#[test]
fn a_read_renews_a_ttl_and_a_follower_holds_it() {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), no_timeouts);
    server.send(put("/demo/a").json("").header("Stream-TTL", 10)).expect(201);
    clock.pass(9_000);
    entries(&server, read("", json!({ "a": "-1" })));
    clock.pass(9_000);
    let mut sse = follow(&server, json!({ "a": "-1" }));
    assert_eq!(entry(&mut sse)["status"], 200);
    clock.pass(60_000);
    server.send(head("/demo/a")).expect(200);
    drop(sse);
    eventually("the stream expires", || {
        clock.pass(11_000);
        server.send(head("/demo/a")).status == 404
    });
}

fn with_keys(config: &mut Config) {
    no_timeouts(config);
    (config.auth, config.public_metrics) = (Some(rules()), true);
}

#[test]
fn a_key_or_a_link_reads_only_its_streams() {
    let server = Headwater::with(with_keys);
    stream(&server, "/demo/a");
    stream(&server, "/demo/b");
    let both = || json!({ "a": "-1", "b": "-1" });
    let got = entries(&server, bearer(read("", both()), &token(&server, &["demo/b:read"])));
    assert_eq!((statuses(&got), &got[0]["messages"]), (vec![403, 200], &json!([])));
    let link = sign(&token(&server, &["demo:read"]), &name("demo/a"), in_an_hour()).unwrap();
    assert_eq!(statuses(&entries(&server, read(&format!("?token={link}"), both()))), [200, 403]);
    server.send(read("", both())).problem(401, "UNAUTHORIZED");
}

#[test]
fn live_readers_get_nothing_after_their_key_is_revoked() {
    let server = Headwater::with(with_keys);
    stream(&server, "/demo/a");
    let key = key(&server, &["demo:read"]);
    let live = |query| bearer(read(query, json!({ "a": "now" })), key["token"].as_str().unwrap());
    let mut poll = waiting(&server, &live("?live=long-poll"));
    let mut sse = Sse::open_with(server.connect(), &live("?live=sse"));
    event(&mut sse);
    let revoke = delete(format!("/-/keys/{}", key["key_id"].as_str().unwrap()));
    server.send(bearer(revoke, ROOT)).expect(204);
    sse.ends();
    poll.answer("POST").problem(401, "INVALID_CREDENTIAL");
}

#[test]
fn a_follower_of_a_missing_stream_gets_nothing_of_a_later_bucket() {
    let server = Headwater::with(no_timeouts);
    let mut sse = follow(&server, json!({ "a": "-1" }));
    event(&mut sse);
    server.send(delete("/demo")).expect(204);
    server.send(put("/demo")).expect(201);
    server.create("/demo/a", JSON, "\"secret\"");
    while sse.next().is_some() {}
    assert!(!String::from_utf8_lossy(&sse.raw).contains("secret"));
}

#[test]
fn followed_streams_count_in_the_limits_of_live_readers() {
    let server = Headwater::with(|config| {
        no_timeouts(config);
        (config.limits.followed_streams_max, config.limits.stream_readers_max) = (3, Some(1));
    });
    server.send(appends(["a", "b"].map(creating))).expect(200);
    let _first = follow(&server, json!({ "a": "now" }));
    let three = read("?live=sse", json!({ "a": "now", "b": "now", "c": "now" }));
    let refused = server.send(three).problem(503, "OVERLOADED");
    assert_eq!(refused.value()["limit_name"], "max-followed-streams");
    let mut second = follow(&server, json!({ "a": "now", "b": "now" }));
    assert_eq!(column(&event(&mut second).into(), "stream"), ["a", "b"]);
    has_members(&entry(&mut second), &json!({ "stream": "a", "code": "TOO_MANY_READERS" }));
    server.append("/demo/b", JSON, "2");
    assert_eq!(entry(&mut second)["messages"], json!([2]));
}
