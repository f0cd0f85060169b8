//! The limit of keys without `--max-producers`, and the memory of expired ones (`protocol.md` §8).

use headwater_engine::clock::ManualClock;
use serde_json::{Value, json};

use crate::clock::{MINUTE, manual_clock};
use crate::metrics::measured;
use crate::multi_append::appends;
use crate::support::{Headwater, eventually, get, post, put};

const MIB: u64 = 1 << 20;
const WEEK: u64 = 7 * 24 * 60 * MINUTE;

fn server(memory_mib: u64, max_producers: Option<u32>) -> (Headwater, ManualClock) {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), |config| {
        config.memory_limit = Some(memory_mib * MIB);
        config.limits.quotas.producers_max = max_producers;
    });
    server.send(put("/other")).expect(201);
    (server, clock)
}

/// An id of the greatest length.
fn key(number: usize) -> String {
    format!("{number:0256}")
}

/// Creates a stream, and sends it keys up to the first refusal, which is returned.
fn fill(server: &Headwater, stream: &str) -> Value {
    server.send(put(format!("/demo/{stream}")).json("[]")).expect(201);
    send(server, stream, (0..30_000).map(key)).unwrap()
}

/// Sends an append for each id, up to the first request with a refusal, which is returned.
fn send(server: &Headwater, stream: &str, ids: impl Iterator<Item = String>) -> Option<Value> {
    let append = |id| {
        let producer = json!({ "id": id, "epoch": 0, "seq": 0 });
        json!({ "stream": stream, "messages": [1], "producer": producer })
    };
    let mut all = ids.map(append).peekable();
    while all.peek().is_some() {
        let request = appends(all.by_ref().take(500).collect::<Vec<_>>());
        let answer = server.send(request).expect(200).value();
        let mut results = answer["results"].as_array().unwrap().iter();
        if let Some(refusal) = results.find(|result| result["status"] != 200) {
            return Some(refusal.clone());
        }
    }
    None
}

/// Creates a stream with this many keys.
fn create(server: &Headwater, stream: &str, keys: usize) {
    server.send(put(format!("/demo/{stream}")).json("[]")).expect(201);
    assert_eq!(send(server, stream, (0..keys).map(key)), None);
}

/// Creates streams with attributes until all streams take `share` of their memory.
fn fill_memory(server: &Headwater, share: f64) {
    let settings = json!({ "attrs": { "title": "x".repeat(4_000) } });
    let limit = measured(server, "headwater_stream_memory_limit_bytes").unwrap();
    loop {
        let bytes = memory(server);
        if bytes >= share * limit {
            return;
        }
        let count = if share * limit - bytes > 1e6 { 200 } else { 10 };
        let create = |number| json!({ "stream": format!("{bytes}-{number}"), "create": settings });
        server.send(appends((0..count).map(create).collect::<Vec<_>>())).expect(200);
    }
}

fn count(server: &Headwater, stream: &str) -> u64 {
    let info = server.send(get(format!("/demo/{stream}/info"))).expect(200).value();
    info["producers"].as_u64().unwrap()
}

fn memory(server: &Headwater) -> f64 {
    measured(server, "headwater_stream_memory_bytes").unwrap()
}

#[test]
fn the_keys_of_one_stream_leave_room_for_other_buckets_on_a_small_server() {
    let (server, _clock) = server(64, None);
    assert_eq!(fill(&server, "shop")["status"], 429);
    assert_eq!(count(&server, "shop"), 10_000);
    server.send(put("/other/new")).expect(201);
}

#[test]
fn keys_grow_up_to_80_percent_of_the_memory_and_get_that_of_expired_ones() {
    let (server, clock) = server(110, None);
    let at_limit = fill(&server, "burst");
    assert!(!at_limit["detail"].as_str().unwrap().contains("memory"), "{at_limit}");
    assert_eq!(count(&server, "burst"), 100_000 * 110 / 1024);

    clock.pass(WEEK - MINUTE);
    create(&server, "shop", 10_000);
    fill_memory(&server, 0.79);
    let new_key = |id: &str| post("/demo/shop").producer(id, 0, 0).json("1");
    server.send(new_key("below")).expect(200);
    fill_memory(&server, 0.8);
    let refused = server.send(new_key("single")).problem(429, "PRODUCER_LIMIT").value();
    assert_eq!(refused["limit"], 10_000);
    let detail = refused["detail"].as_str().unwrap();
    assert!(detail.contains("short of memory") && detail.contains("has 10001"), "{detail}");
    server.send(put("/other/new")).expect(201);

    clock.pass(MINUTE);
    let batch = post("/demo/shop/append-batch").producer("batch", 0, 0).json("\0\0\0\u{1}1");
    assert_eq!(server.send(batch).value()[0]["status"], 204);
    server.send(new_key("single")).expect(200);
    assert!((10_000..10_742).contains(&count(&server, "burst")));
}

#[test]
fn expired_keys_that_cannot_admit_a_write_stay_for_the_next_keys_of_their_stream() {
    let (server, clock) = server(110, None);
    create(&server, "steady", 10_500);
    clock.pass(WEEK);
    create(&server, "shop", 10_000);
    fill_memory(&server, 0.85);

    clock.pass(MINUTE);
    assert_eq!(send(&server, "shop", [key(10_000)].into_iter()).unwrap()["status"], 429);
    assert_eq!(send(&server, "steady", (10_500..21_000).map(key)), None);
    assert_eq!(count(&server, "steady"), 10_500);
}

#[test]
fn a_key_does_not_wait_until_many_expired_ones_are_forgotten() {
    let (mut server, clock) = server(256, None);
    create(&server, "burst", 16_000);
    clock.pass(WEEK);
    create(&server, "shop", 10_000);
    server.restart_with(|config| config.memory_limit = Some(110 * MIB));
    // About 3,500 keys take the 3 % above the mark.
    fill_memory(&server, 0.83);

    server.send(post("/demo/shop").producer("first", 0, 0).json("1")).expect(200);
    let limit = measured(&server, "headwater_stream_memory_limit_bytes").unwrap();
    eventually("the rest is freed", || memory(&server) < 0.8 * limit);
    assert!((11_000..14_000).contains(&count(&server, "burst")));
}

#[test]
fn temporary_producers_do_not_lower_the_limit() {
    let (server, clock) = server(110, None);
    create(&server, "shop", 10_000);
    fill_memory(&server, 0.78);
    create(&server, "pages", 0);
    assert_eq!(send(&server, "pages", (0..5_000).map(|n| format!("hw-tmp-{n:0240}"))), None);
    let limit = measured(&server, "headwater_stream_memory_limit_bytes").unwrap();
    assert!(memory(&server) > 0.81 * limit);

    clock.pass(2 * MINUTE);
    assert_eq!(send(&server, "shop", (10_000..10_500).map(key)), None);
    assert_eq!(count(&server, "pages"), 5_000);
}

#[test]
fn the_metric_of_the_alert_starts_at_zero_and_counts_a_refused_key_on_each_route() {
    let (server, _clock) = server(64, Some(1));
    let refused = || measured(&server, r#"headwater_limits_refused_total{limit="PRODUCER_LIMIT"}"#);
    create(&server, "shop", 1);
    assert_eq!(refused(), Some(0.0));
    server.send(post("/demo/shop").producer("new", 0, 0).json("1")).expect(429);
    let batch = post("/demo/shop/append-batch").producer("new", 0, 0).json("\0\0\0\u{1}1");
    assert_eq!(server.send(batch).value()[0]["status"], 429);
    assert!(send(&server, "shop", [key(1)].into_iter()).is_some());
    assert_eq!(refused(), Some(3.0));
}

#[test]
fn a_successor_with_less_memory_keeps_all_keys_until_they_expire_and_then_10_000() {
    let (mut server, clock) = server(1024, Some(14_000));
    assert_eq!(fill(&server, "shop")["status"], 429);
    server.send(put("/other/monthly").json("[]")).expect(201);
    let monthly = |seq| post("/other/monthly").producer("job", 0, seq).json("1");
    server.send(monthly(0)).expect(200);
    let retry = |number| post("/demo/shop").producer(key(number), 0, 0).json("1");

    // Streams get 4.5 MiB, which 10,000 of these keys almost fill.
    server.restart_with(|config| config.memory_limit = Some(24 * MIB));
    server.send(put("/other/new")).problem(507, "MEMORY_FULL");
    assert_eq!(count(&server, "shop"), 14_000);
    server.send(retry(0)).expect(204);

    clock.pass(WEEK);
    assert_eq!(count(&server, "shop"), 14_000);
    server.send(put("/other/new")).expect(201);
    let limit = measured(&server, "headwater_stream_memory_limit_bytes").unwrap();
    eventually("the rest is freed", || memory(&server) < limit);
    server.restart_from_checkpoint();
    assert!((10_000..10_400).contains(&count(&server, "shop")));
    server.send(retry(13_999)).expect(204);
    server.send(monthly(1)).expect(200);
}
