//! A small request that logs much counts in `--max-body-memory` with what it logs.

use serde_json::{Value, json};

use crate::multi_append::statuses;
use crate::support::{Headwater, Request, get, head, offset, patch, post, put};

const KIB: u64 = 1024;

/// A server whose stream `large` has 16 kB of attributes, and whose stream `small` has none.
fn server_with(body_memory: u64) -> Headwater {
    let server = Headwater::with(|config| config.body_bytes_in_flight_max = body_memory);
    server.create("/demo/small", "application/json", "");
    let attrs = json!({ "summary": "x".repeat(16_000) }).to_string();
    server.send(put("/demo/large").header("Stream-Attrs", attrs).json("")).expect(201);
    server
}

/// `count` appends, each of which changes one attribute.
fn changes(stream: &str, count: u32, is_atomic: bool) -> Request {
    let change = |n| json!({ "stream": stream, "messages": [1], "attrs": { "n": n } });
    let appends: Vec<Value> = (0..count).map(change).collect();
    post("/-/append/demo").json(json!({ "appends": appends, "atomic": is_atomic }).to_string())
}

#[test]
fn an_atomic_request_that_would_log_more_than_all_memory_is_413() {
    let server = server_with(256 * KIB);
    let refused = server.send(changes("large", 100, true)).problem(413, "BODY_TOO_LARGE");
    assert_eq!(refused.lacks(&["retry-after"]).value()["limit_name"], "max-body-memory");
    assert_eq!(server.send(head("/demo/large")).next_offset(), offset(0));
    server.send(changes("large", 10, true)).expect(200);
    server.send(changes("small", 1000, true)).expect(200);
    assert_eq!(server.send(get("/demo/small/attrs")).value(), json!({ "n": 999 }));
}

#[test]
fn other_requests_store_the_appends_that_fit_and_invite_a_retry_of_the_rest() {
    let server = server_with(3 * KIB * KIB);
    let answer = server.send(changes("large", 1000, false)).expect(200).value();
    let statuses = statuses(answer["results"].as_array().unwrap());
    let stored = statuses.iter().take_while(|status| **status == 204).count();
    assert!((100..200).contains(&stored), "{stored}");
    assert!(statuses[stored..].iter().all(|status| *status == 503), "{statuses:?}");
    assert_eq!(answer["results"][stored]["effect"], "not-applied");
    assert_eq!(server.send(get("/demo/large/attrs")).value()["n"], stored - 1);
    server.send(changes("large", 100, true)).expect(200);
}

#[test]
fn a_patch_counts_all_attributes_and_a_fork_the_message_that_it_cuts() {
    let mut server = server_with(KIB * KIB);
    server.create("/demo/text", "text/plain", "x".repeat(20_000));
    server.restart_with(|config| config.body_bytes_in_flight_max = 8 * KIB);
    server.send(patch("/demo/small/attrs").json(r#"{"n":1}"#)).expect(204);
    server.send(patch("/demo/large/attrs").json(r#"{"n":1}"#)).problem(413, "BODY_TOO_LARGE");
    let fork = put("/demo/fork").header("Stream-Forked-From", "/demo/text");
    let cut = fork.clone().header("Stream-Fork-Offset", offset(0));
    server.send(cut.header("Stream-Fork-Sub-Offset", 19_000)).problem(413, "BODY_TOO_LARGE");
    server.send(fork).expect(201);
}

#[test]
fn a_redaction_counts_the_messages_of_its_ranges_and_not_those_between_them() {
    let mut server = server_with(KIB * KIB);
    let (short, long) = ("a".repeat(100), "b".repeat(20_000));
    server.text_stream("/demo/text", &[&short, &long, &short]);
    server.restart_with(|config| config.body_bytes_in_flight_max = 8 * KIB);
    let redact = |offsets: [u64; 2]| {
        let ranges = offsets.map(|offset| json!({ "offset": offset, "length": 6 }));
        server.send(post("/demo/text/redactions").json(json!({ "ranges": ranges }).to_string()))
    };
    let refused = redact([0, 100]).problem(413, "BODY_TOO_LARGE");
    assert_eq!(refused.value()["limit_name"], "max-body-memory");
    redact([0, 20_100]).expect(200);
}

#[test]
fn a_redaction_checks_ranges_that_are_far_apart_in_messages_that_are_read_in_pieces() {
    let mut server = server_with(64 * KIB * KIB);
    let long = "a".repeat(700_000);
    server.create("/demo/json", "application/json", json!([long, long, [1], long]).to_string());
    server.restart_with(|_| ());
    let redact = |offsets: &[u64]| {
        let ranges: Vec<_> =
            offsets.iter().map(|at| json!({ "offset": at, "length": 1 })).collect();
        server.send(post("/demo/json/redactions").json(json!({ "ranges": ranges }).to_string()))
    };
    // Each long message takes 700,003 bytes with its quotes and its separator.
    for outside in [0, 700_001, 700_003, 1_400_007, 2_100_011] {
        redact(&[1, 690_000, 1_400_011, outside]).problem(400, "INVALID_REDACTION");
    }
    redact(&[1, 350_000, 700_000, 1_400_011, 2_100_010]).expect(200);
}
