//! One bucket uses up each limit that buckets share, and another one is still served. The limits
//! that need raw sockets are in `raw/isolation.rs`.

use std::num::NonZeroU32;
use std::time::Duration;

use headwater_core::ids::StreamName;
use headwater_server::auth::{RootKey, Rules, hash, sign};
use headwater_server::config::Config;
use headwater_server::limits::Rate;
use serde_json::{Value, json};

use crate::auth::bearer;
use crate::clock::manual_clock;
use crate::support::{
    Answer, Connection, Headwater, Request, delete, eventually, get, has_members, post, put,
};
use crate::tenants::{ROOT, key};

/// A connection that holds a part of a limit, or the refusal of its request.
type Held = Result<Connection, Answer>;

/// Checks that `hold` succeeds `whole` times in the only bucket of a server. Beside another bucket
/// it must be refused earlier, and then succeed in that other bucket, unless shares are off.
fn check_shared(
    limit_name: &str,
    whole: usize,
    configure: impl Fn(&mut Config),
    hold: impl Fn(&Headwater, &str) -> Held,
) {
    for (has_neighbour, has_shares) in [(false, true), (true, true), (true, false)] {
        let server = Headwater::with(|config| {
            let hour = Duration::from_hours(1);
            (config.body_timeout, config.idle_timeout, config.sse_max_duration) =
                (hour, hour, hour);
            config.drain_timeout = Duration::ZERO;
            config.limits.quotas.no_bucket_shares = !has_shares;
            configure(config);
        });
        if has_neighbour {
            server.send(put("/quiet")).expect(201);
            server.create("/quiet/s", "text/plain", "");
        }
        server.create("/demo/s", "text/plain", "");
        let mut held = Vec::new();
        let refusal = (0..whole).find_map(|_| hold(&server, "demo").map(|it| held.push(it)).err());
        assert_eq!(refusal.is_some(), has_neighbour && has_shares, "{} of {whole}", held.len());
        if let Some(refusal) = refusal {
            assert!(held.len() >= whole / 2, "{} of {whole}", held.len());
            assert_eq!(refusal.problem(503, "OVERLOADED").value()["limit_name"], limit_name);
            let _held = hold(&server, "quiet").map_err(|it| it.shown()).unwrap();
        }
    }
}

/// Sends a request, and reads the head of its response if that has `status`.
fn begin(server: &Headwater, request: &Request, status: u16) -> Held {
    let mut connection = server.connect();
    connection.send(request);
    let mut answer = connection.answer_head();
    if answer.status == status {
        return Ok(connection);
    }
    answer.body = connection.bytes(answer.need("content-length").parse().unwrap());
    Err(answer)
}

fn upload(server: &Headwater, bucket: &str, len: usize) -> Held {
    let append = post(format!("/{bucket}/s")).header("Content-Type", "text/plain");
    begin(server, &append.header("Content-Length", len).header("Expect", "100-continue"), 100)
}

#[test]
fn a_bucket_leaves_requests_to_others() {
    let configure = |config: &mut Config| config.limits.requests_max = 16;
    check_shared("max-requests", 12, configure, |server, bucket| upload(server, bucket, 1));
}

#[test]
fn a_bucket_leaves_body_memory_to_others() {
    const COUNTED: usize = 16 * 1024;
    const LEN: usize = COUNTED + 4 * 1024;
    let total = |server: &Headwater, prefix: &str| {
        let metrics = server.send(get("/-/metrics"));
        let lines = metrics.text().lines().filter(|line| line.starts_with(prefix));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum::<f64>()
    };
    let memory = |server: &Headwater| total(server, "headwater_body_memory_bytes ");
    let refusals = |server: &Headwater| total(server, "headwater_limits_refused");
    let configure = |config: &mut Config| config.body_bytes_in_flight_max = 8 * COUNTED as u64;
    check_shared("max-body-memory", 8, configure, |server, bucket| {
        let (used, refused) = (memory(server), refusals(server));
        let mut connection = upload(server, bucket, LEN)?;
        connection.write(&vec![b'x'; LEN - 1]);
        let has_arrived = || memory(server) >= used + 16_383.0;
        eventually("the body is counted", || has_arrived() || refusals(server) > refused);
        if has_arrived() { Ok(connection) } else { Err(connection.answer("POST")) }
    });
}

#[test]
fn a_bucket_leaves_live_readers_to_others() {
    let configure = |config: &mut Config| config.limits.live_readers_max = Some(8);
    check_shared("max-live-readers", 8, configure, |server, bucket| {
        begin(server, &get(format!("/{bucket}/s?offset=now&live=sse")), 200)
    });
}

#[test]
fn a_bucket_leaves_followed_streams_to_others() {
    let configure = |config: &mut Config| config.limits.followed_streams_max = 24;
    check_shared("max-followed-streams", 8, configure, |server, bucket| {
        begin(server, &read(&format!("{bucket}?live=sse"), 3, "now"), 200)
    });
}

#[test]
fn the_idle_connections_of_a_bucket_leave_connections_to_others() {
    let configure = |config: &mut Config| config.connections_max = 24;
    check_shared("max-connections", 24, configure, |server, bucket| {
        begin(server, &post(format!("/{bucket}/s")).text("x"), 204)
    });
}

/// A read of the streams `s0`, `s1` and so on.
fn read(target: &str, streams: usize, offset: &str) -> Request {
    let streams = (0..streams).map(|number| (format!("s{number}"), offset.into()));
    let body = json!({ "streams": Value::Object(streams.collect()) });
    post(format!("/-/read/{target}")).json(body.to_string())
}

/// Appends to the streams `s0`, `s1` and so on.
fn append(streams: usize, is_atomic: bool) -> Request {
    let append = |no| json!({ "stream": format!("s{no}"), "messages": [1], "create": true });
    let appends: Vec<_> = (0..streams).map(append).collect();
    post("/-/append/demo").json(json!({ "appends": appends, "atomic": is_atomic }).to_string())
}

/// A bucket with 30 streams and a rate of 10, whose clock stands still, and a key for it.
fn rate_limited() -> (Headwater, String) {
    let rules = Rules { root: Some(RootKey(hash(ROOT))), ..Rules::default() };
    let server = Headwater::at_with(manual_clock(), |config| config.auth = Some(rules));
    server.send(bearer(append(30, false), ROOT)).expect(200);
    server.send(bearer(put("/-/limits/demo").json(r#"{"max_request_rate":10}"#), ROOT)).expect(200);
    let (token, _) = key(&server, &["demo:read,append,create,delete"]);
    (server, token)
}

/// Uses up the rate of the bucket. Returns how many requests it had left.
fn tokens_left(server: &Headwater, token: &str) -> usize {
    (0..20).take_while(|_| server.send(bearer(get("/demo"), token)).status == 200).count()
}

#[test]
fn a_read_of_many_streams_counts_once_for_each_stream_with_messages() {
    for target in ["demo", "demo?live=long-poll", "demo?live=sse"] {
        for (streams, offset, left) in [(40, "now", 9), (4, "-1", 6)] {
            let (server, token) = rate_limited();
            let mut reader = server.connect();
            reader.send(&bearer(read(target, streams, offset), &token));
            reader.answer_head().expect(200);
            assert_eq!(tokens_left(&server, &token), left, "{target} at {offset}");
        }
    }
}

#[test]
fn denied_streams_do_not_count_in_the_rate_of_their_bucket() {
    let (server, token) = rate_limited();
    let link = sign(&token, &StreamName::from_stored("demo/s7").unwrap(), u32::MAX.into()).unwrap();
    let linked = |streams| read(&format!("demo?token={link}"), streams, "-1");
    let (narrow, _) = key(&server, &["demo/s7:append,create"]);
    for denied in [linked(7), bearer(append(7, false), &narrow)] {
        server.send(denied).expect(200);
    }
    server.send(bearer(append(30, true), &narrow)).expect(403);
    let entries = server.send(linked(30)).expect(200).value();
    assert_eq!(entries["streams"].as_array().unwrap().len(), 30);
    let results = server.send(bearer(append(30, false), &narrow)).expect(200).value();
    assert_eq!(results["results"][7]["status"], 204);
    assert_eq!(tokens_left(&server, &token), 8);
}

#[test]
fn the_operator_neither_uses_nor_needs_the_rate_of_a_bucket() {
    let (server, token) = rate_limited();
    for (path, left) in [("/demo/s0", 10), ("/demo/s1", 0)] {
        server.send(bearer(append(30, true), ROOT)).expect(200);
        server.send(bearer(get("/demo/streams"), ROOT)).expect(200);
        server.send(bearer(delete(path), ROOT)).expect(204);
        assert_eq!(tokens_left(&server, &token), left);
    }
    server.send(bearer(delete("/demo/s2"), &token)).problem(429, "RATE_LIMITED");
}

#[test]
fn the_rate_of_clients_does_not_limit_the_operator_in_a_bucket_with_its_own_rate() {
    let (mut server, token) = rate_limited();
    let two = NonZeroU32::new(2).unwrap();
    server.restart_with(|config| config.limits.rate = Some(Rate { per_second: two, burst: two }));
    server.send(bearer(append(30, true), ROOT)).expect(200);
    assert_eq!([tokens_left(&server, ROOT), tokens_left(&server, &token)], [20, 10]);
    let elsewhere = [(); 3].map(|()| server.send(bearer(get("/-/buckets"), ROOT)).status);
    assert_eq!(elsewhere, [200, 200, 429]);
}

#[test]
fn a_request_that_a_limit_can_never_admit_gets_no_retry_after() {
    let (mut server, token) = rate_limited();
    let check = |server: &Headwater, request, status, (name, limit): (&str, u64)| {
        let answer = server.send(bearer(request, &token)).expect(status).lacks(&["retry-after"]);
        has_members(&answer.value(), &json!({ "limit_name": name, "limit": limit }));
    };
    check(&server, append(11, true), 413, ("max_request_burst", 10));
    server.restart_with(|config| {
        (config.limits.followed_streams_max, config.body_bytes_in_flight_max) = (3, 1024);
    });
    check(&server, read("demo?live=sse", 4, "now"), 413, ("max-followed-streams", 3));
    check(&server, read("demo", 500, "now"), 413, ("max-body-memory", 5 * 1024));
    server.send(bearer(put("/-/limits/demo").json(r#"{"max_live_readers":0}"#), ROOT)).expect(200);
    let follow = get("/demo/s0?offset=now&live=sse");
    check(&server, follow.clone(), 429, ("max_live_readers", 0));
    server.restart_with(|config| config.limits.live_readers_max = Some(0));
    check(&server, follow, 503, ("max-live-readers", 0));
}

#[test]
fn a_request_that_lacks_a_further_permission_does_not_count_in_the_rate_of_its_bucket() {
    let (server, token) = rate_limited();
    let (narrow, _) = key(&server, &["demo/s1*:read,create,snapshot,subscribe"]);
    let subscription = r#"{"type":"pull-wake","pattern":"*","wake_stream":"wakes"}"#;
    for denied in [
        put("/demo/s1-fork").header("Stream-Forked-From", "/demo/s2"),
        put("/demo/s1/retention-rule").header("Stream-Retention", "delete-after=1h"),
        get("/-/changes/demo?stream=s1&stream=s2"),
        put("/-/subscriptions/demo/s1").json(subscription),
    ] {
        server.send(bearer(denied, &narrow)).problem(403, "FORBIDDEN");
    }
    assert_eq!(tokens_left(&server, &token), 10);
}

/// A server with authentication and the buckets `demo` and `quiet`, and a key for each.
fn two_customers(configure: impl Fn(&mut Config)) -> (Headwater, [String; 2]) {
    let server = Headwater::with(|config| {
        config.auth = Some(Rules { root: Some(RootKey(hash(ROOT))), ..Rules::default() });
        (config.body_timeout, config.idle_timeout) =
            (Duration::from_hours(1), Duration::from_hours(1));
        config.drain_timeout = Duration::ZERO;
        configure(config);
    });
    server.send(bearer(put("/quiet"), ROOT)).expect(201);
    let tokens = ["demo", "quiet"].map(|bucket| {
        server.send(bearer(put(format!("/{bucket}/s")).text("x"), ROOT)).expect(201);
        key(&server, &[&format!("{bucket}:read,append")]).0
    });
    (server, tokens)
}

/// Begins requests without sending their bodies, until one is refused.
fn stall(server: &Headwater, request: Request) -> Vec<Connection> {
    let request = request.header("Content-Length", 1).header("Expect", "100-continue");
    let held: Vec<_> = (0..100).map_while(|_| begin(server, &request, 100).ok()).collect();
    assert!((1..100).contains(&held.len()), "{}", held.len());
    held
}

#[test]
fn slow_requests_for_links_leave_requests_to_other_customers() {
    let (server, [busy, quiet]) = two_customers(|config| config.limits.requests_max = 16);
    let _held = stall(&server, bearer(post("/-/links"), &busy));
    server.send(bearer(post("/-/links").json(r#"{"path":"/quiet/s"}"#), &quiet)).expect(200);
}

#[test]
fn acks_without_a_valid_token_take_no_connections_of_their_bucket() {
    let (server, [busy, quiet]) = two_customers(|config| config.connections_max = 24);
    let ack = bearer(post("/-/subscriptions/quiet/mail/ack"), &busy);
    let hold = |_| begin(&server, &ack, 401).map_err(|it| it.shown()).unwrap();
    let _held: Vec<_> = (0..20).map(hold).collect();
    server.send(bearer(get("/quiet/s"), &quiet)).expect(200);
}

#[test]
fn a_restore_needs_no_share_of_its_bucket() {
    let (server, [busy, _]) = two_customers(|config| config.limits.requests_max = 64);
    let append = |path| post(path).header("Content-Type", "text/plain");
    let _uploads = stall(&server, bearer(append("/demo/s"), &busy));
    let restores = stall(&server, bearer(append("/demo/s/restore"), ROOT));
    assert!(restores.len() > 8, "only the operator's reserve: {}", restores.len());
}
