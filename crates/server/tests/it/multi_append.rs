//! `POST /-/append/{bucket}`: many appends in one request.

use std::num::NonZeroU32;

use headwater_server::limits::Rate;
use serde_json::{Value, json};

use crate::auth::{ROOT, bearer, rules, server, token};
use crate::batch;
use crate::clock::manual_clock;
use crate::metrics::check;
use crate::support::{
    Headwater, RESTARTS, Request, delete, get, has_members, head, offset, post, put,
};

const JSON: &str = "application/json";

pub(crate) fn appends(appends: impl Into<Value>) -> Request {
    post("/-/append/demo").json(json!({ "appends": appends.into() }).to_string())
}

fn atomic(appends: impl Into<Value>) -> Request {
    post("/-/append/demo").json(json!({ "appends": appends.into(), "atomic": true }).to_string())
}

/// An append that creates its stream.
pub(crate) fn creating(stream: impl Into<Value>) -> Value {
    json!({ "stream": stream.into(), "messages": [1], "create": true })
}

fn framed(frames: &[&[u8]]) -> Request {
    post("/-/append/demo").typed("application/vnd.headwater.frames", batch::frames(frames))
}

fn results(server: &Headwater, request: Request) -> Vec<Value> {
    server.send(request).expect(200).value()["results"].as_array().unwrap().clone()
}

pub(crate) fn statuses(results: &[Value]) -> Vec<u64> {
    results.iter().map(|result| result["status"].as_u64().unwrap()).collect()
}

fn content(server: &Headwater, stream: &str) -> String {
    server.send(get(format!("/demo/{stream}"))).expect(200).text().to_owned()
}

#[test]
fn each_append_has_its_own_result_and_a_refusal_does_not_stop_later_ones() {
    let server = Headwater::start();
    let incarnation = server.create("/demo/a", JSON, "").need("stream-incarnation").to_owned();
    server.create("/demo/text", "text/plain", "");
    let producer = |seq| json!({ "id": "p", "epoch": 0, "seq": seq });
    let got = results(
        &server,
        appends([
            json!({ "stream": "a", "messages": [1, [2]], "incarnation": incarnation }),
            json!({ "stream": "missing", "messages": [1] }),
            json!({ "stream": "text", "messages": [1] }),
            json!({ "stream": "a", "messages": [0], "expected_offset": "-1" }),
            json!({ "stream": "a", "messages": [0], "incarnation": "another" }),
            json!({ "stream": "a", "messages": [0], "producer": producer(1) }),
            json!({ "stream": "a", "messages": [3], "producer": producer(0) }),
            json!({ "stream": "a", "messages": [3], "producer": producer(0) }),
            json!({ "stream": "a", "messages": [], "close": true, "expected_offset": offset(8) }),
            json!({ "stream": "a", "messages": [0] }),
        ]),
    );
    let expected = [
        json!({ "status": 204, "next_offset": offset(6), "incarnation": incarnation }),
        json!({ "status": 404, "code": "STREAM_NOT_FOUND" }),
        json!({ "status": 409, "code": "CONTENT_TYPE_MISMATCH" }),
        json!({ "status": 409, "code": "OFFSET_MISMATCH", "next_offset": offset(6) }),
        json!({ "status": 409, "code": "STREAM_REPLACED" }),
        json!({ "status": 409, "code": "PRODUCER_GAP", "producer_expected_seq": 0 }),
        json!({ "status": 200, "next_offset": offset(8), "record_next": 3, "producer_seq": 0 }),
        json!({ "status": 204, "next_offset": offset(8), "duplicate": true }),
        json!({ "status": 204, "closed": true }),
        json!({ "status": 409, "code": "STREAM_CLOSED", "closed": true }),
    ];
    assert_eq!(got.len(), expected.len());
    got.iter().zip(&expected).for_each(|(got, expected)| has_members(got, expected));
    assert_eq!(content(&server, "a"), "[1,[2],3]");
    check(&server, &[("headwater_appended_messages_total", 3.0)]);
}

#[test]
fn json_text_is_stored_byte_for_byte() {
    let server = Headwater::start();
    let messages = "[{\"a\" : 1.0,\n\"a\":1e400},\"\\ud800\\/é\",123456789012345678901234567890]";
    let body =
        format!(r#"{{"appends":[{{"create":true,"messages":{messages},"stream":"\u00e9"}}]}}"#);
    server.send(post("/-/append/demo").json(body)).expect(200);
    assert_eq!(content(&server, "%C3%A9"), messages);
}

#[test]
fn frames_carry_bytes_text_and_json_values() {
    let server = Headwater::start();
    let head = json!({ "appends": [
        { "stream": "bytes", "frames": 2, "create": true },
        { "stream": "inline", "messages": [1], "create": true },
        { "stream": "text", "frames": 1, "content_type": "text/plain", "create": true },
        { "stream": "inline", "frames": 2, "content_type": JSON },
        { "stream": "inline", "frames": 1, "content_type": JSON },
    ] });
    let request =
        framed(&[head.to_string().as_bytes(), b"\0\xff", b"x", b"hi", b" [2]\n", b"3", b"4,5"]);
    assert_eq!(statuses(&results(&server, request)), [201, 201, 201, 204, 400]);
    let frames = get("/demo/bytes").header("Accept", "application/vnd.headwater.frames");
    assert_eq!(server.send(frames).body, b"\0\0\0\x02\0\xff\0\0\0\x01x");
    assert_eq!([content(&server, "text"), content(&server, "inline")], ["hi", "[1,[2],3]"]);
}

#[test]
fn create_applies_its_configuration_to_a_missing_stream_only() {
    let server = Headwater::start();
    server.create("/demo/old", JSON, "");
    let create =
        json!({ "ttl_seconds": 60, "retention_rule": "max-messages=9", "attrs": { "a": 1 } });
    let append = |stream| json!({ "stream": stream, "messages": [1], "create": create });
    assert_eq!(statuses(&results(&server, appends(["new", "old"].map(append)))), [201, 204]);
    server
        .send(head("/demo/new"))
        .has(&[("stream-ttl", "60"), ("stream-retention", "max-messages=9")]);
    assert_eq!(content(&server, "new/attrs"), r#"{"a":1}"#);
    server.send(head("/demo/old")).lacks(&["stream-ttl"]);
}

#[test]
fn a_refused_atomic_request_has_the_status_of_its_append_and_stores_nothing() {
    let server = Headwater::start();
    server.create("/demo/a", JSON, "1");
    let late = json!({ "stream": "a", "messages": [3], "expected_offset": offset(2) });
    let request = atomic([creating("new"), json!({ "stream": "a", "messages": [2] }), late]);
    let refused = server.send(request).problem(409, "OFFSET_MISMATCH");
    has_members(&refused.value(), &json!({ "index": 2, "stream": "a" }));
    server.send(head("/demo/new")).expect(404);
    assert_eq!(content(&server, "a"), "[1]");
}

#[test]
fn a_thousand_appends_survive_a_restart_and_an_atomic_repetition_stores_nothing() {
    for restart in RESTARTS {
        let mut server = Headwater::start();
        let all = (0..1000)
            .map(|n| {
                let producer = json!({ "id": "p", "epoch": 0, "seq": 0 });
                let stream = format!("s{n}");
                json!({ "stream": stream, "messages": [n], "create": true, "producer": producer })
            })
            .collect::<Vec<_>>();
        assert_eq!(statuses(&results(&server, atomic(all.clone()))), [201; 1000]);
        restart(&mut server);
        assert!(results(&server, atomic(all.clone())).iter().all(|it| it["duplicate"] == true));
        assert!(results(&server, appends(all)).iter().all(|it| it["duplicate"] == true));
        assert_eq!([content(&server, "s0"), content(&server, "s999")], ["[0]", "[999]"]);
    }
}

/// A payment to the shop with one key on both appends.
fn payment(payer: &str) -> Request {
    let key = json!({ "id": "order-7", "epoch": 0, "seq": 0 });
    atomic([
        json!({ "stream": payer, "messages": [-5], "create": true, "producer": key }),
        json!({ "stream": "shop", "messages": [5], "create": true, "producer": key }),
    ])
}

#[test]
fn a_partial_repetition_stores_nothing_even_after_a_restart() {
    let mut server = Headwater::start();
    server.send(payment("first")).expect(200);
    for restart in RESTARTS {
        let refused = server.send(payment("second")).problem(409, "ATOMIC_REPETITION").value();
        has_members(&refused, &json!({ "index": 1, "stream": "shop" }));
        server.send(head("/demo/second")).expect(404);
        assert_eq!(statuses(&results(&server, payment("first"))), [204; 2]);
        assert_eq!(content(&server, "shop"), "[5]");
        restart(&mut server);
    }
}

#[test]
fn a_malformed_part_refuses_the_whole_request() {
    let server = Headwater::start();
    for (bad, code) in [
        (json!({ "stream": "a", "messages": [1], "expected_ofset": "-1" }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "messages": 1 }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "frames": 1 }), "INVALID_REQUEST"),
        (
            json!({ "stream": "a", "messages": ["x"], "content_type": "text/plain" }),
            "INVALID_REQUEST",
        ),
        (json!({ "stream": "a", "create": "yes" }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "incarnation": "" }), "INVALID_REQUEST"),
        (json!({ "stream": "../a" }), "INVALID_STREAM_ID"),
        (json!({ "stream": "a", "expected_offset": "now" }), "INVALID_OFFSET"),
        (
            json!({ "stream": "a", "producer": { "id": "", "epoch": 0, "seq": 0 } }),
            "INVALID_PRODUCER",
        ),
        (json!({ "stream": "a", "create": { "attrs": [] } }), "INVALID_ATTRIBUTES"),
    ] {
        server.send(appends([creating("a"), bad])).problem(400, code);
    }
    let one = br#"{"appends":[{"stream":"a","frames":1,"create":true}]}"#;
    for frames in [&[&one[..]][..], &[one, b""], &[one, b"x", b"y"], &[]] {
        server.send(framed(frames)).problem(400, "INVALID_REQUEST");
    }
    let conditional = appends([creating("a")]).header("Stream-Expected-Offset", "-1");
    server.send(conditional).problem(400, "INVALID_HEADER");
    server.send(appends(json!([]))).problem(400, "INVALID_REQUEST");
    let too_many = server.send(appends(vec![creating("a"); 1001])).problem(413, "TOO_MANY_STREAMS");
    assert_eq!(too_many.value()["limit"], 1000);
    server.send(head("/demo/a")).expect(404);
    server.send(delete("/demo")).expect(204);
    server.send(appends([creating("a")])).problem(404, "BUCKET_NOT_FOUND");
}

#[test]
fn without_a_bucket_the_streams_are_those_of_the_base_surface() {
    let server = Headwater::start();
    let body = json!({ "appends": [creating("orders/7")] }).to_string();
    server.send(post("/-/append").json(body)).expect(200);
    assert_eq!(server.send(get("/v1/stream/orders/7")).text(), "[1]");
    let read = server.send(post("/-/read").json(r#"{"streams":{"orders/7":"-1"}}"#)).value();
    has_members(&read["streams"][0], &json!({ "stream": "orders/7", "messages": [1] }));
}

#[test]
fn permissions_are_checked_for_each_stream() {
    let server = server();
    server.send(bearer(put("/demo/b").json(""), ROOT)).expect(201);
    let writer = token(&server, &["demo/a*:append,create", "demo/b:append"]);
    let plain = |stream| json!({ "stream": stream, "messages": [1] });
    let all = [creating("a1"), plain("b"), creating("b"), plain("c")];
    server.send(bearer(atomic(all.clone()), &writer)).problem(403, "FORBIDDEN");
    server.send(bearer(head("/demo/a1"), ROOT)).expect(404);
    assert_eq!(
        statuses(&results(&server, bearer(appends(all.clone()), &writer))),
        [201, 204, 403, 403]
    );
    server.send(appends(all.clone())).problem(401, "UNAUTHORIZED");
    let reader = token(&server, &["demo:read", "other:append"]);
    server.send(bearer(appends(all), &reader)).problem(403, "FORBIDDEN");
}

#[test]
fn with_conceal_a_foreign_bucket_or_stream_looks_like_a_missing_one() {
    let server = Headwater::with(|config| {
        config.auth = Some(headwater_server::auth::Rules { conceal: true, ..rules() });
    });
    server.send(bearer(put("/demo/b").json(""), ROOT)).expect(201);
    let stranger = token(&server, &["other:append"]);
    server.send(bearer(appends([creating("b")]), &stranger)).problem(404, "BUCKET_NOT_FOUND");
    let neighbour = token(&server, &["demo/a:append"]);
    let plain = |stream| json!({ "stream": stream, "messages": [1] });
    let got = results(&server, bearer(appends(["a", "b"].map(plain)), &neighbour));
    assert_eq!(got[0], got[1]);
}

#[test]
fn quotas_count_the_earlier_appends_of_the_request() {
    let server = Headwater::with(|config| {
        config.limits.quotas.bucket_streams_max = Some(2);
        config.limits.quotas.bucket_bytes_max = Some(6);
    });
    server.send(atomic(["a", "b", "c"].map(creating))).problem(409, "BUCKET_STREAM_LIMIT");
    let got = results(&server, appends(["a", "b", "c", "a", "b"].map(creating)));
    assert_eq!(statuses(&got), [201, 201, 409, 204, 507]);
    has_members(&got[4], &json!({ "limit": 6, "limit_name": "max-bucket-size" }));
}

#[test]
fn each_append_counts_in_the_rate_limit() {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), |config| {
        let number = |n| NonZeroU32::new(n).unwrap();
        config.limits.rate = Some(Rate { per_second: number(1), burst: number(4) });
    });
    let six = vec![creating("a"); 6];
    server.send(atomic(six.clone())).problem(413, "TOO_MANY_STREAMS");
    server.send(atomic(six[..4].to_vec())).problem(429, "RATE_LIMITED");
    assert_eq!(statuses(&results(&server, appends(six))), [201, 204, 429, 429, 429, 429]);
    server.send(get("/demo/a")).problem(429, "RATE_LIMITED");
    clock.pass(1_000);
    assert_eq!(content(&server, "a"), "[1,1]");
}
