//! Claims on all pools of one name. All buckets have streams of the same names.

use std::time::Duration;

use serde_json::{Value, json};

use super::{LEASE, LEASED, WAITING, ack_body, alarm_body, config, server_with, wakes};
use crate::auth::{ROOT, bearer, key, rules, token};
use crate::clock::SECOND;
use crate::metrics::{check, reaches};
use crate::support::{
    Answer, Connection, Headwater, Request, delete, eventually, get, post, put, request,
};

const CLAIM: &str = "/-/pools/jobs/claim";

fn claim_at(path: &str, limit: usize) -> Request {
    bearer(post(path).json(json!({ "worker": "all", "limit": limit }).to_string()), ROOT)
}

fn claim_ready(limit: usize) -> Request {
    claim_at(CLAIM, limit).header("Prefer", "wait=0")
}

fn on_pool(method: &str, bucket: &str, verb: &str, body: &Value) -> Request {
    let path = format!("/-/subscriptions/{bucket}/jobs{verb}");
    bearer(request(method, path).json(body.to_string()), ROOT)
}

/// Creates a bucket with its pool, and `streams` streams whose text is the id of the bucket.
fn customer(server: &Headwater, bucket: &str, streams: usize) {
    server.send(bearer(put(format!("/{bucket}")), ROOT)).expect(201);
    server.send(on_pool("PUT", bucket, "", &config())).expect(201);
    for no in 0..streams {
        server.send(bearer(put(format!("/{bucket}/in.{no}")).text(bucket), ROOT)).expect(201);
    }
}

/// Each wake as `bucket/stream`, sorted.
#[track_caller]
fn names(answer: Answer) -> Vec<String> {
    let name = |wake: Value| {
        let [bucket, stream] = [&wake["bucket_id"], &wake["streams"][0]["path"]];
        [bucket.as_str().unwrap(), stream.as_str().unwrap()].join("/")
    };
    let mut names: Vec<_> = wakes(answer).into_iter().map(name).collect();
    names.sort();
    names
}

fn send_on(server: &Headwater, request: &Request) -> Connection {
    let mut connection = server.connect();
    connection.send(request);
    connection
}

fn waiting(server: &Headwater, limit: usize) -> Connection {
    let connection = send_on(server, &claim_at(CLAIM, limit));
    reaches(server, WAITING, 1.0);
    connection
}

#[test]
fn buckets_take_turns_and_the_next_claim_goes_on_from_there() {
    let (server, _) = server_with(|_| {});
    for (bucket, streams) in [("busy", 9), ("some", 2), ("idle", 0)] {
        customer(&server, bucket, streams);
        // The pools then get their turns in this order.
        wakes(server.send(claim_ready(0)));
    }
    assert_eq!(names(server.send(claim_ready(3))), ["busy/in.0", "busy/in.1", "some/in.0"]);
    customer(&server, "late", 1);
    for next in ["some/in.1", "busy/in.2", "late/in.0", "busy/in.3", "busy/in.4"] {
        assert_eq!(names(server.send(claim_ready(1))), [next]);
    }
}

#[test]
fn each_wake_has_the_messages_of_its_own_bucket_and_is_acknowledged_there() {
    let (mut server, _) = server_with(|_| {});
    for bucket in ["acme", "beta"] {
        customer(&server, bucket, 0);
        server.send(put(format!("/{bucket}/in.0")).json(json!([bucket]).to_string())).expect(201);
    }
    let response = server.send(claim_ready(5)).expect(200).value();
    assert_eq!([&response["ready"], &response["cluster"]], [&json!(false), &Value::Null]);
    assert_eq!(response["neighbors"], json!([]));
    server.restart();
    for (bucket, other) in [("acme", "beta"), ("beta", "acme")] {
        assert_eq!(response["streams"][bucket][0]["messages"], json!([bucket]));
        let mut all = response["wakes"].as_array().unwrap().iter();
        let done = ack_body(all.find(|it| it["bucket_id"] == bucket).unwrap(), None, true);
        server.send(on_pool("POST", other, "/ack", &done)).expect(400);
        server.send(on_pool("POST", bucket, "/ack", &done)).expect(200);
    }
}

#[test]
fn a_waiting_claim_finds_a_new_bucket_but_no_other_name_and_no_base_surface() {
    let (server, _) = server_with(|_| {});
    let mut connection = waiting(&server, 5);
    for pool in ["/-/subscriptions/demo/jobs2", "/v1/stream/__ds/subscriptions/jobs"] {
        server.send(put(pool).json(config().to_string())).expect(201);
    }
    for stream in ["/demo/in.0", "/v1/stream/in.0"] {
        server.send(put(stream).text("x")).expect(201);
    }
    reaches(&server, "headwater_pool_ready_streams", 2.0);
    customer(&server, "acme", 1);
    assert_eq!(names(connection.answer("POST")), ["acme/in.0"]);
}

#[test]
fn a_claim_whose_client_has_left_takes_no_stream() {
    let (server, _) = server_with(|config| config.long_poll_timeout = Duration::from_mins(10));
    drop(waiting(&server, 1));
    reaches(&server, WAITING, 0.0);
    customer(&server, "acme", 1);
    assert_eq!(wakes(server.send(claim_ready(1)))[0]["generation"], 1);
}

#[test]
fn the_limit_0_waits_for_a_stream_and_leaves_it_to_any_other_claim() {
    let (server, _) = server_with(|_| {});
    customer(&server, "acme", 0);
    let mut looking = waiting(&server, 0);
    server.send(put("/acme/in.0").text("x")).expect(201);
    let response = looking.answer("POST").expect(200).value();
    assert_eq!([&response["ready"], &response["wakes"]], [&json!(true), &json!([])]);
    check(&server, &[(LEASED, 0.0)]);
    assert_eq!(names(server.send(claim_ready(1))), ["acme/in.0"]);

    let _looking = waiting(&server, 0);
    let mut taking = send_on(&server, &claim_at(CLAIM, 1));
    reaches(&server, WAITING, 2.0);
    server.send(put("/acme/in.1").text("x")).expect(201);
    assert_eq!(names(taking.answer("POST")), ["acme/in.1"]);
}

#[test]
fn a_paused_or_deleted_pool_is_left_out_and_a_resumed_one_comes_back() {
    let (server, _) = server_with(|_| {});
    for bucket in ["gone", "held"] {
        customer(&server, bucket, 1);
    }
    assert_eq!(server.send(claim_ready(0)).value()["ready"], true);
    server.send(on_pool("PATCH", "held", "", &json!({ "paused": true }))).expect(200);
    server.send(delete("/-/subscriptions/gone/jobs")).expect(204);
    let mut connection = waiting(&server, 5);
    server.send(on_pool("PATCH", "held", "", &json!({ "paused": false }))).expect(200);
    assert_eq!(names(connection.answer("POST")), ["held/in.0"]);
}

#[test]
fn an_expiry_an_alarm_and_a_restart_bring_a_pool_back() {
    let (mut server, clock) = server_with(|_| {});
    customer(&server, "acme", 1);
    server.restart();
    assert_eq!(names(server.send(claim_at(CLAIM, 1))), ["acme/in.0"]);
    let mut connection = waiting(&server, 1);
    clock.pass(LEASE + SECOND);
    let wake = wakes(connection.answer("POST")).remove(0);
    assert_eq!(wake["attempt"], 2);
    server.send(on_pool("POST", "acme", "/ack", &alarm_body(&wake, 4, 1, true))).expect(200);
    assert_eq!(wakes(server.send(claim_at(CLAIM, 1)))[0]["alarm_due"], true);
}

#[test]
fn the_workers_of_one_pool_and_of_all_divide_its_streams() {
    let (server, _) = server_with(|_| {});
    customer(&server, "acme", 0);
    server.send(on_pool("PATCH", "acme", "", &json!({ "paused": true }))).expect(200);
    for no in 0..4 {
        server.send(put(format!("/acme/in.{no}")).text("x")).expect(201);
    }
    let of_all = waiting(&server, 50);
    let body = json!({ "worker": "one", "limit": 50 });
    let of_one = send_on(&server, &on_pool("POST", "acme", "/claim", &body));
    reaches(&server, WAITING, 2.0);
    server.send(on_pool("PATCH", "acme", "", &json!({ "paused": false }))).expect(200);
    for mut connection in [of_all, of_one] {
        assert!(!wakes(connection.answer("POST")).is_empty());
    }
}

#[test]
fn each_wake_counts_in_the_rate_of_its_bucket_and_a_timer_brings_the_pool_back() {
    let (server, clock) = server_with(|_| {});
    customer(&server, "slow", 3);
    customer(&server, "fast", 3);
    let limits = json!({ "max_request_rate": 1, "max_request_burst": 1 });
    server.send(put("/-/limits/slow").json(limits.to_string())).expect(200);
    let first = names(server.send(claim_ready(50)));
    assert_eq!(first, ["fast/in.0", "fast/in.1", "fast/in.2", "slow/in.0"]);
    let mut connection = waiting(&server, 50);
    clock.pass(SECOND);
    assert_eq!(names(connection.answer("POST")), ["slow/in.1"]);
}

#[test]
fn the_claim_needs_subscribe_and_read_on_everything_and_ends_with_its_key() {
    let (server, _) = server_with(|config| config.auth = Some(rules()));
    customer(&server, "acme", 1);
    let claim = |token: &str| bearer(post(CLAIM).json(r#"{"worker":"w","limit":1}"#), token);
    for scope in ["*:subscribe", "*:read", "acme:admin"] {
        server.send(claim(&token(&server, &[scope]))).expect(403);
    }
    let key = key(&server, &["*:subscribe,read"]);
    let claim_by_key = claim(key["token"].as_str().unwrap());
    let wake = wakes(server.send(claim_by_key.clone())).remove(0);
    server.send(claim(wake["token"].as_str().unwrap())).expect(401);

    let mut connection = send_on(&server, &claim_by_key);
    eventually("the claim waits", || {
        server.send(bearer(get("/-/metrics"), ROOT)).text().contains(&format!("\n{WAITING} 1\n"))
    });
    let path = format!("/-/keys/{}", key["key_id"].as_str().unwrap());
    server.send(bearer(delete(path), ROOT)).expect(204);
    connection.answer("POST").expect(401);
}

#[test]
fn the_claims_may_use_all_live_readers_instead_of_the_share_of_one_bucket() {
    let (server, _) = server_with(|config| config.limits.live_readers_max = Some(8));
    customer(&server, "acme", 0);
    let _connections = [(); 8].map(|()| send_on(&server, &claim_at(CLAIM, 1)));
    reaches(&server, WAITING, 8.0);
    assert_eq!(server.send(claim_at(CLAIM, 1)).value()["limit_name"], "max-live-readers");
}

#[test]
fn bad_input_is_400() {
    let (server, _) = server_with(|_| {});
    for body in [r#"{"worker":"w"}"#, r#"{"limit":1}"#, r#"{"worker":"w","limit":501}"#, "[]"] {
        server.send(post(CLAIM).json(body)).problem(400, "INVALID_REQUEST");
    }
    server.send(claim_at("/-/pools/%00/claim", 1)).problem(400, "INVALID_REQUEST");
    for query in
        ["cluster=".to_owned(), "cluster=%zz".to_owned(), format!("cluster=a{}", ",a".repeat(100))]
    {
        server.send(claim_at(&format!("{CLAIM}?{query}"), 1)).problem(400, "INVALID_QUERY");
    }
    server.send(claim_at("/-/pools/a/b/claim", 1)).expect(404);
}
