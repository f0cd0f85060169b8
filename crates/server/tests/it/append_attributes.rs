//! The member `attrs` of an append to many streams (`protocol.md` §28.1).

use serde_json::{Value, json};

use crate::auth::{ROOT, bearer, server, token};
use crate::multi_append::{appends, statuses};
use crate::support::{Headwater, RESTARTS, Request, get, head, post, put};

fn results(server: &Headwater, request: Request) -> Vec<Value> {
    server.send(request).expect(200).value()["results"].as_array().unwrap().clone()
}

fn attributes(server: &Headwater, stream: &str) -> Value {
    server.send(get(format!("/demo/{stream}/attrs"))).expect(200).value()
}

fn with(stream: &str, attrs: impl Into<Value>) -> Value {
    json!({ "stream": stream, "messages": [1], "attrs": attrs.into() })
}

fn closing(stream: &str, attrs: impl Into<Value>) -> Value {
    json!({ "stream": stream, "close": true, "attrs": attrs.into() })
}

#[test]
fn an_append_changes_only_the_members_that_it_names() {
    for restart in RESTARTS {
        let mut server = Headwater::start();
        let mut first = with("a", json!({ "status": "running", "step": 1 }));
        first["create"] = json!({ "attrs": { "title": "Trip", "status": "new" } });
        let second = with("a", json!({ "step": null, "cost": { "tokens": 5 } }));
        assert_eq!(statuses(&results(&server, appends([first, second]))), [201, 204]);
        let expected = json!({ "title": "Trip", "status": "running", "cost": { "tokens": 5 } });
        assert_eq!(attributes(&server, "a"), expected);
        results(&server, appends([closing("a", json!({ "status": "done", "cost": null }))]));
        restart(&mut server);
        assert_eq!(attributes(&server, "a"), json!({ "title": "Trip", "status": "done" }));
    }
}

#[test]
fn a_duplicate_or_a_refused_append_sets_nothing() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "");
    let step = |seq: u64| {
        let mut append = with("a", json!({ "step": seq }));
        append["producer"] = json!({ "id": "p", "epoch": 0, "seq": seq });
        append
    };
    let mut late = with("a", json!({ "step": "late" }));
    late["expected_offset"] = "-1".into();
    let got = results(&server, appends([step(0), step(1), step(0), late.clone()]));
    assert_eq!(statuses(&got), [200, 200, 204, 409]);
    let atomic = json!({ "appends": [with("a", json!({ "step": 9 })), late], "atomic": true });
    server.send(post("/-/append/demo").json(atomic.to_string())).problem(409, "OFFSET_MISMATCH");
    let closes = [closing("a", json!({ "end": 1 })), closing("a", json!({ "end": 2 }))];
    assert_eq!(statuses(&results(&server, appends(closes))), [204, 204]);
    assert_eq!(attributes(&server, "a"), json!({ "step": 1, "end": 1 }));
}

#[test]
fn attributes_that_would_be_too_long_refuse_the_append_and_name_its_stream() {
    let server = Headwater::start();
    server.create("/demo/long", "application/json", "");
    let half = |name: &str| with("long", json!({ name: "x".repeat(9_000) }));
    let got = results(&server, appends([half("a"), half("b")]));
    assert_eq!(statuses(&got), [204, 400]);
    assert_eq!(got[1]["code"], "INVALID_ATTRIBUTES");
    assert!(got[1]["detail"].as_str().unwrap().contains("long"), "{}", got[1]);
    assert_eq!(server.send(head("/demo/long")).need("stream-record-next"), "1");
}

#[test]
fn malformed_attributes_refuse_the_whole_request() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "");
    for (append, code) in [
        (with("a", json!([1])), "INVALID_ATTRIBUTES"),
        (with("a", json!({ "a": "x".repeat(17_000) })), "INVALID_ATTRIBUTES"),
        (json!({ "stream": "a", "attrs": {} }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "messages": [], "create": true, "attrs": {} }), "INVALID_REQUEST"),
    ] {
        server.send(appends([with("a", json!({ "a": 1 })), append])).problem(400, code);
    }
    assert_eq!(attributes(&server, "a"), json!({}));
}

#[test]
fn attributes_need_the_action_create() {
    let server = server();
    for path in ["/demo/a", "/demo/b"] {
        server.send(bearer(put(path).json(""), ROOT)).expect(201);
    }
    let writer = token(&server, &["demo/a:append,create", "demo/b:append"]);
    let both = ["a", "b"].map(|stream| with(stream, json!({ "a": 1 })));
    let got = results(&server, bearer(appends(both), &writer));
    assert_eq!(statuses(&got), [204, 403]);
    assert!(got[1]["detail"].as_str().unwrap().contains("create"), "{}", got[1]);
    assert_eq!(server.send(bearer(get("/demo/b"), ROOT)).text(), "[]");
}

#[test]
fn a_close_sets_attributes_in_a_full_bucket() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "[1,2,3]");
    server.send(put("/-/limits/demo").json(r#"{"max_bytes":1}"#)).expect(200);
    let done = json!({ "status": "done" });
    let got = results(&server, appends([with("a", json!({})), closing("a", done.clone())]));
    assert_eq!(statuses(&got), [507, 204]);
    assert_eq!(attributes(&server, "a"), done);
}

#[test]
fn with_full_memory_a_close_cannot_add_attributes() {
    let server = Headwater::with(|config| config.memory_limit = Some(32 << 20));
    let streams = (0..1000).map(|number| json!({ "stream": format!("s{number}"), "create": true }));
    results(&server, appends(streams.collect::<Vec<_>>()));
    let long = json!({ "a": "x".repeat(15_000) });
    let is_refused = |number: &usize| {
        results(&server, appends([closing(&format!("s{number}"), long.clone())]))[0]["status"]
            == 507
    };
    let refused = format!("s{}", (0..1000).find(is_refused).unwrap());
    assert_eq!(statuses(&results(&server, appends([closing(&refused, json!({}))]))), [204]);
}

#[test]
fn deeply_nested_attrs_are_refused_for_their_depth() {
    let server = Headwater::start();
    let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(200), "]".repeat(200));
    for member in [format!(r#""attrs":{deep}"#), format!(r#""create":{{"attrs":{deep}}}"#)] {
        let body = format!(r#"{{"appends":[{{"stream":"a","messages":[1],{member}}}]}}"#);
        let refused = server.send(post("/-/append/demo").json(body));
        let refusal = refused.problem(400, "INVALID_ATTRIBUTES").value();
        let detail = refusal["detail"].as_str().unwrap();
        assert!(detail.contains("128") && !detail.contains("16384"), "{detail}");
    }
}
