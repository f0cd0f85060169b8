//! Seeks to a record or with a condition, and the numbers by which an operator chooses them.

use serde_json::{Value, json};

use super::{SUB, pull, start};
use crate::support::{Headwater, Request, has_members, offset, put};

/// A server with four pending messages of two bytes in the JSON stream `a`, and two of three bytes
/// in the text stream `b`.
fn pending() -> Headwater {
    let (server, _) = start();
    SUB.create(&server, &pull("*"));
    server.create("/demo/a", "application/json", "[1,2,3,4]");
    server.write("b", "one");
    server.write("b", "two");
    server
}

fn seek(cursors: &Value) -> Request {
    SUB.post("seek", &json!({ "cursors": cursors }))
}

#[test]
fn a_seek_takes_a_record_and_pending_streams_show_their_messages() {
    let server = pending();
    for record in [3, 0, 4, 1] {
        server.send(seek(&json!([{ "stream": "a", "record": record }]))).expect(204);
        assert_eq!(SUB.ranges(&server)[0], format!("a {}..8", 2 * record));
    }
    server.send(SUB.seek(&[("b", "3")])).expect(204);
    let streams = SUB.show(&server)["streams"].take();
    let since = "2026-12-01T00:00:00.000Z";
    let of_json = json!({ "acked_record": 1, "pending_messages": 3, "pending_since": since });
    has_members(&streams[0], &of_json);
    let of_text = json!({ "acked_record": null, "pending_messages": 1, "pending_since": null });
    has_members(&streams[1], &of_text);
}

#[test]
fn a_seek_with_another_expected_offset_moves_no_cursor_and_ends_no_wake() {
    let server = pending();
    let skip = |expected: &str| {
        let conditional = json!({ "stream": "b", "offset": "3", "expected_offset": expected });
        seek(&json!([{ "stream": "a", "offset": "now" }, conditional]))
    };
    let wake = SUB.claim(&server);
    server.send(skip("3")).problem(409, "OFFSET_MISMATCH");
    SUB.heartbeat(&server, &wake).expect(200);
    assert_eq!(SUB.ranges(&server), ["a -1..8", "b -1..6"]);
    server.send(skip("-1")).expect(204);
    server.send(skip("-1")).problem(409, "OFFSET_MISMATCH");
    assert_eq!(SUB.ranges(&server), ["a 8..8", "b 3..6"]);
}

#[test]
fn after_a_trim_the_numbers_and_the_condition_begin_at_the_boundary() {
    let server = pending();
    server.send(put("/ds/demo/a/snapshot/4").text("state")).expect(204);
    let shown = json!({ "acked_offset": offset(4), "acked_record": 2, "pending_messages": 2 });
    has_members(&SUB.show(&server)["streams"][0], &shown);
    let skip = |record: u64, expected: &str| {
        seek(&json!([{ "stream": "a", "record": record, "expected_offset": expected }]))
    };
    server.send(skip(1, "4")).problem(410, "OFFSET_TRIMMED");
    server.send(skip(3, "-1")).problem(409, "OFFSET_MISMATCH");
    server.send(skip(3, "4")).expect(204);
}

#[test]
fn a_malformed_cursor_is_refused() {
    let server = pending();
    for (cursor, code) in [
        (json!({ "stream": "a" }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "record": 1, "offset": "2" }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "record": -1 }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "record": "1" }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "record": 1, "expected_offset": 0 }), "INVALID_REQUEST"),
        (json!({ "stream": "a", "record": 1, "expected_offset": "now" }), "INVALID_OFFSET"),
        (json!({ "stream": "a", "record": 5 }), "RECORD_OUT_OF_RANGE"),
        (json!({ "stream": "b", "record": 1 }), "RECORDS_NEED_JSON"),
    ] {
        server.send(seek(&json!([cursor]))).problem(400, code);
    }
    assert_eq!(SUB.ranges(&server), ["a -1..8", "b -1..6"]);
}
