//! `GET /-/stats` and `GET /-/store`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{Headwater, eventually, get, has_members, post};

#[test]
fn samples_show_appends_live_readers_and_errors_by_cause() {
    let server = Headwater::with(|config| {
        config.append_bytes_max = 1_000;
        config.sse_max_duration = Duration::from_mins(10);
    });
    server.create("/demo/a", "application/json", "");
    let _reader = server.sse("/demo/a?offset=now&live=sse");
    let mut stats = Value::Null;
    eventually("a sample has all of them", || {
        server.append("/demo/a", "application/json", "[1,2,3]");
        server.send(get("/demo/none")).expect(404);
        server.send(post("/demo/a").json("1".repeat(2_000))).expect(413);
        stats = server.send(get("/-/stats?limit=1")).expect(200).value();
        let sample = &stats["samples"][0];
        stats["errors"].as_array().unwrap().len() == 2 && sample["ack_p50_ms"].is_number()
    });
    let [sample] = &stats["samples"].as_array().unwrap()[..] else { panic!("{stats}") };
    let number = |name: &str| sample[name].as_f64().unwrap();
    assert!(number("messages_per_second") > number("appends_per_second"), "{sample}");
    assert!(0.0 < number("ack_p50_ms") && number("ack_p50_ms") <= number("ack_p99_ms"));
    has_members(sample, &json!({ "live_readers": 1, "failed": 0 }));
    has_members(&stats["errors"][0], &json!({ "cause": "limit" }));
    has_members(&stats["errors"][1], &json!({ "code": "STREAM_NOT_FOUND", "cause": "request" }));
    has_members(&stats, &json!({ "status": "ready", "streams": 1, "store": null }));
    assert!(stats["disk"]["free_bytes"].as_u64() <= stats["disk"]["total_bytes"].as_u64());
    server.send(get("/-/stats?limit=0")).problem(400, "INVALID_QUERY");
    server.send(get("/-/store")).problem(404, "NOT_FOUND");
}
