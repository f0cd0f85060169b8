//! `/-/limits/{bucket}`: the limits of one bucket, in place of the settings of the server.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use headwater_server::auth::{RootKey, Rules, hash};
use headwater_server::limits::Rate;
use serde_json::{Value, json};

use crate::auth::bearer;
use crate::clock::manual_clock;
use crate::subscriptions::pull;
use crate::support::{
    Answer, Headwater, RESTARTS, Request, delete, eventually, get, has_members, offset, post, put,
    request,
};
use crate::tenants::{self, ROOT, key};

const LIMITS: &str = "/-/limits/demo";

fn set(limits: &Value) -> Request {
    put(LIMITS).json(limits.to_string())
}

#[track_caller]
fn refused(answer: Answer, status: u16, code: &str, (name, limit): (&str, u64)) {
    let problem = answer.problem(status, code).value();
    has_members(&problem, &json!({ "limit_name": name, "limit": limit }));
}

fn multi_append(streams: &[&str]) -> Request {
    let append = |stream| json!({ "stream": stream, "messages": [1], "create": true });
    let appends: Vec<Value> = streams.iter().map(append).collect();
    post("/-/append/demo").json(json!({ "appends": appends }).to_string())
}

/// How many of 20 requests are admitted.
fn admitted(server: &Headwater, request: &Request) -> usize {
    let mut connection = server.connect();
    (0..20).filter(|_| connection.round(request).status != 429).count()
}

#[test]
fn put_replaces_patch_merges_and_delete_resets() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_streams_max = Some(9));
    let defaults = server.send(get(LIMITS)).expect(200).value();
    has_members(&defaults, &json!({ "bucket_id": "demo", "max_streams": null }));
    has_members(&defaults["defaults"], &json!({ "max_streams": 9, "max_bytes": null }));

    server.send(set(&json!({ "max_streams": 1, "max_live_readers": 4 }))).expect(200);
    server.send(set(&json!({ "max_streams": 2, "max_subscriptions": 5 }))).expect(200);
    let patch = request("PATCH", LIMITS).json(r#"{"max_bytes":3,"max_subscriptions":null}"#);
    let patched = server.send(patch).expect(200).value();
    let mut expected = defaults.clone();
    (expected["max_streams"], expected["max_bytes"]) = (2.into(), 3.into());
    assert_eq!(patched, expected);
    // A response is a valid request.
    assert_eq!(server.send(set(&patched)).expect(200).value(), expected);

    server.send(delete(LIMITS)).expect(204);
    assert_eq!(server.send(get(LIMITS)).value(), defaults);
    for method in ["GET", "PUT", "PATCH", "DELETE"] {
        server.send(request(method, "/-/limits/nope").json("{}")).problem(404, "BUCKET_NOT_FOUND");
    }
}

#[test]
fn invalid_limits_are_400_and_change_nothing() {
    let server = Headwater::start();
    let before = server.send(set(&json!({ "max_streams": 7 }))).expect(200).value();
    for (body, named) in [
        ("", "JSON object"),
        ("[]", "JSON object"),
        (r#"{"max_bytes":1,"max_stream":1}"#, "max_stream"),
        (r#"{"max_bytes":1,"max_streams":-1}"#, "max_streams"),
        (r#"{"max_streams":1.5}"#, "max_streams"),
        (r#"{"max_bytes":"1GiB"}"#, "max_bytes"),
        (r#"{"max_bytes":9007199254740992}"#, "max_bytes"),
        (r#"{"max_request_rate":0}"#, "max_request_rate"),
        (r#"{"max_request_rate":1000000001}"#, "max_request_rate"),
        (r#"{"max_request_burst":5}"#, "needs max_request_rate"),
    ] {
        for method in ["PUT", "PATCH"] {
            let answer = server.send(request(method, LIMITS).json(body));
            let problem = answer.problem(400, "INVALID_REQUEST").value();
            assert!(problem["detail"].as_str().unwrap().contains(named), "{problem}");
        }
    }
    assert_eq!(server.send(get(LIMITS)).value(), before);
}

#[test]
fn max_streams_may_be_above_or_below_the_default_and_ends_with_the_bucket() {
    let mut server = Headwater::with(|config| config.limits.quotas.bucket_streams_max = Some(1));
    let create = |server: &Headwater, path: &str| server.send(put(path).text(""));
    let code = "BUCKET_STREAM_LIMIT";
    server.send(set(&json!({ "max_streams": 2 }))).expect(200);
    let results = server.send(multi_append(&["a", "b", "c"])).expect(200).value();
    has_members(&results["results"][1], &json!({ "status": 201 }));
    has_members(&results["results"][2], &json!({ "code": code, "limit_name": "max_streams" }));
    for restart in RESTARTS {
        restart(&mut server);
        refused(create(&server, "/demo/c"), 409, code, ("max_streams", 2));
        let fork = put("/demo/c").header("Stream-Forked-From", "/demo/a");
        refused(server.send(fork), 409, code, ("max_streams", 2));
    }
    server.send(set(&json!({ "max_streams": 0 }))).expect(200);
    server.append("/demo/a", "application/json", r#""existing streams stay""#);
    for path in ["/demo/a", "/demo/b"] {
        server.send(delete(path)).expect(204);
    }
    refused(create(&server, "/demo/a"), 409, code, ("max_streams", 0));

    server.send(delete("/demo")).expect(204);
    server.send(put("/demo")).expect(201);
    create(&server, "/demo/a").expect(201);
    refused(create(&server, "/demo/b"), 409, code, ("max-bucket-streams", 1));
}

#[test]
fn max_bytes_counts_existing_data_and_applies_only_to_its_bucket() {
    let mut server = Headwater::start();
    server.create("/demo/a", "text/plain", "0123456789");
    server.send(set(&json!({ "max_bytes": 10 }))).expect(200);
    for restart in RESTARTS {
        for write in [
            post("/demo/a").text("x"),
            put("/demo/b").text(""),
            put(format!("/demo/a/snapshot/{}", offset(0))).text("x"),
        ] {
            refused(server.send(write), 507, "BUCKET_BYTES_LIMIT", ("max_bytes", 10));
        }
        let results = server.send(multi_append(&["b"])).expect(200).value();
        let frames = server.send(post("/demo/a/append-batch").text("\0\0\0\x01x")).value();
        for result in [&results["results"][0], &frames[0]] {
            has_members(result, &json!({ "status": 507, "limit_name": "max_bytes" }));
        }
        restart(&mut server);
    }
    server.send(put("/other")).expect(201);
    server.create("/other/a", "text/plain", "more than ten bytes");
    server.append("/other/a", "text/plain", "x");
    server.send(delete(LIMITS)).expect(204);
    server.append("/demo/a", "text/plain", "x");
}

#[test]
fn max_subscriptions_is_enforced_and_shown_in_the_listing() {
    let server = Headwater::start();
    let subscribe = |id| put(format!("/-/subscriptions/demo/{id}")).json(pull("a*").to_string());
    server.send(set(&json!({ "max_subscriptions": 1 }))).expect(200);
    server.send(subscribe("one")).expect(201);
    refused(server.send(subscribe("two")), 409, "SUBSCRIPTION_LIMIT", ("max_subscriptions", 1));
    let listing = server.send(get("/-/subscriptions/demo")).value();
    assert_eq!(listing["limits"]["subscriptions"], json!({ "used": 1, "max": 1 }));
}

#[test]
fn max_live_readers_counts_each_kind_of_live_read() {
    let server = Headwater::start();
    server.create("/demo/a", "text/plain", "x");
    server.send(set(&json!({ "max_live_readers": 1 }))).expect(200);
    let multi = |live| post(format!("/-/read/demo?live={live}")).json(r#"{"streams":{"a":"-1"}}"#);
    let reads = [
        get("/demo/a?offset=-1&live=long-poll"),
        get("/demo/a?offset=-1&live=sse"),
        get("/-/changes/demo?live=long-poll"),
        get("/-/changes/demo?live=sse"),
        multi("long-poll"),
        multi("sse"),
    ];
    let reader = server.sse("/demo/a?offset=now&live=sse");
    for read in &reads {
        refused(server.send(read.clone()), 429, "TOO_MANY_READERS", ("max_live_readers", 1));
    }
    server.send(get("/demo/a?offset=-1")).expect(200);
    drop(reader);
    eventually("the reader has left", || server.send(reads[0].clone()).status == 200);
}

#[test]
fn all_keys_share_the_rate_of_a_bucket_and_denied_requests_do_not_use_it() {
    let clock = manual_clock();
    let rules = Rules { root: Some(RootKey(hash(ROOT))), ..Rules::default() };
    let mut server = Headwater::at_with(clock.clone(), |config| config.auth = Some(rules));
    let [one, two, stranger] =
        ["demo:read", "demo:read", "other:read"].map(|scope| key(&server, &[scope]).0);
    let limit = json!({ "max_request_rate": 2, "max_request_burst": 5 });
    server.send(bearer(set(&limit), ROOT)).expect(200);
    server.restart();
    let show = |token: &str| bearer(get("/demo"), token);
    assert_eq!([admitted(&server, &show(&stranger)), admitted(&server, &get("/demo"))], [20, 20]);
    assert_eq!([admitted(&server, &show(&one)), admitted(&server, &show(&two))], [5, 0]);
    let answer = server.send(show(&one)).has(&[("retry-after", "1")]);
    refused(answer, 429, "RATE_LIMITED", ("max_request_rate", 2));
    for path in [LIMITS, "/-/usage/demo"] {
        server.send(bearer(get(path), &one)).expect(200);
    }
    clock.pass(1_000);
    assert_eq!(admitted(&server, &show(&two)), 2);
    // A new rate applies at once, without the debt of the old one.
    server.send(bearer(set(&json!({ "max_request_rate": 9 })), ROOT)).expect(200);
    assert_eq!(admitted(&server, &show(&two)), 9);
}

#[test]
fn frequent_refusals_are_delayed_and_keep_their_connection() {
    let server = Headwater::at_with(manual_clock(), |_| {});
    server.send(set(&json!({ "max_request_rate": 1 }))).expect(200);
    let mut connection = server.connect();
    connection.round(&put("/demo/a").json("1")).expect(201);
    for number in 1..=103 {
        let began = Instant::now();
        connection.round(&post("/demo/a").json("2")).problem(429, "RATE_LIMITED");
        assert!(number <= 100 || began.elapsed() >= Duration::from_millis(50), "{number}");
    }
    connection.round(&get(LIMITS)).expect(200);
}

#[test]
fn the_rate_of_a_bucket_replaces_that_of_its_clients_and_counts_each_append() {
    let four = NonZeroU32::new(4).unwrap();
    let rate = Some(Rate { per_second: four, burst: four });
    let server = Headwater::at_with(manual_clock(), |config| config.limits.rate = rate);
    server.send(set(&json!({ "max_request_rate": 10 }))).expect(200);
    let results = server.send(multi_append(&["a"; 11])).expect(200).value();
    has_members(&results["results"][9], &json!({ "status": 204 }));
    let expected = json!({ "status": 429, "limit": 10, "limit_name": "max_request_rate" });
    has_members(&results["results"][10], &expected);
    assert_eq!(admitted(&server, &get("/demo/a")), 0);

    server.send(delete(LIMITS)).expect(204);
    assert_eq!(admitted(&server, &get("/demo/a")), 2);
    refused(server.send(get("/demo/a")), 429, "RATE_LIMITED", ("max-request-rate", 4));
}

#[test]
fn a_customer_reads_limits_and_usage_but_only_the_operator_changes_limits() {
    let server = tenants::server("", false);
    for (scope, status) in [("demo:admin", 200), ("demo/*:read", 200), ("demo/a*:read", 403)] {
        let (token, _) = key(&server, &[scope]);
        for path in [LIMITS, "/-/usage/demo"] {
            server.send(bearer(get(path), &token)).expect(status);
        }
        for method in ["PUT", "PATCH", "DELETE"] {
            server.send(bearer(request(method, LIMITS).json("{}"), &token)).expect(403);
        }
    }
}
