//! The body of a redaction, and the streams that allow one.

use serde_json::json;

use super::*;
use crate::clock::{MINUTE, manual_clock};
use crate::support::{offset, put};

fn with_ranges(path: &str, ranges: &[(u64, u64)]) -> Request {
    let ranges = ranges.iter().map(|(at, length)| json!({ "offset": at, "length": length }));
    let body = json!({ "ranges": ranges.collect::<Vec<_>>() });
    post(format!("{path}/redactions")).json(body.to_string())
}

fn manifest_version(server: &Headwater) -> u8 {
    std::fs::read(server.config().data_dir.join("MANIFEST")).unwrap()[8]
}

#[test]
fn an_invalid_request_changes_nothing_and_does_not_raise_the_format() {
    let server = Headwater::start();
    server.json_stream(CHAT, &[r#""aé\nb""#, r#""cd""#, "12"]);
    let (before, old) = (text(&server, CHAT), incarnation(&server, CHAT));
    let valid = (1, 1);
    let ranges = [(0, 2), (1, 2), (4, 1), (6, 5), (14, 1), (16, 2), (1, 0), (u64::MAX, 2)];
    for range in ranges {
        server.send(with_ranges(CHAT, &[valid, range])).problem(400, "INVALID_REDACTION");
    }
    for count in [0, 10_001] {
        server.send(with_ranges(CHAT, &vec![valid; count])).problem(400, "INVALID_REDACTION");
    }
    let kept = json!({ "ranges": [{ "offset": 1, "length": 1 }], "keep_snapshots": [SECRET] });
    for body in [json!({ "ranges": [SECRET] }), json!({ SECRET: 1 }), kept] {
        let request = post(format!("{CHAT}/redactions")).json(body.to_string());
        assert!(!server.send(request).problem(400, "INVALID_REDACTION").text().contains(SECRET));
    }
    server.create("/demo/binary", "application/octet-stream", b"a\xff");
    server.send(with_ranges("/demo/binary", &[(0, 1)])).problem(400, "INVALID_REDACTION");
    server.send(with_ranges("/demo/missing", &[valid])).problem(404, "STREAM_NOT_FOUND");
    assert_eq!((text(&server, CHAT), incarnation(&server, CHAT)), (before, old));
    assert_eq!(manifest_version(&server), 7);

    // Ranges may be in any order, and may overlap.
    server.send(with_ranges(CHAT, &[(11, 1), (2, 4), (1, 3)])).expect(200);
    assert_eq!(text(&server, CHAT), r#"["xxxxxb","cx",12]"#);
    assert_eq!(manifest_version(&server), 9);
}

#[test]
fn a_request_that_masks_no_new_byte_changes_nothing() {
    let server = Headwater::start();
    chat(&server);
    let first = server.send(redaction(CHAT, AT)).expect(200);
    server.publish(&format!("{CHAT}/snapshot/{}", offset(SECOND)), "rebuilt");
    for again in [redaction(CHAT, AT), with_ranges(CHAT, &[(8, 3)])] {
        let incarnation = [("stream-incarnation", first.need("stream-incarnation"))];
        assert_eq!(server.send(again).expect(200).has(&incarnation).value(), first.value());
    }
    assert_eq!(text(&server, &format!("{CHAT}/snapshot/{}", offset(SECOND))), "rebuilt");
    let records = text(&server, "/-/audit-log");
    assert_eq!(records.matches(r#""redact_stream""#).count(), 1, "{records}");
    assert!(records.contains(r#""redacted_bytes":19"#), "{records}");
}

#[test]
fn discarded_bytes_are_gone_and_a_closed_stream_in_a_full_bucket_can_be_redacted() {
    let server = Headwater::start();
    chat(&server);
    server.publish(&format!("/ds{CHAT}/snapshot/{}", offset(SECOND)), "state");
    server.send(post(CHAT).header("Stream-Closed", "true")).expect(204);
    server.send(put("/-/limits/demo").json(r#"{"max_bytes":1}"#)).expect(200);
    server.send(redaction(CHAT, AT)).problem(410, "OFFSET_TRIMMED");
    server.send(with_ranges(CHAT, &[(SECOND + 2, 6)])).expect(200);
    assert_eq!(text(&server, &format!("{CHAT}?offset=oldest")), ", xxxxxx");
}

#[test]
fn a_redaction_on_the_base_surface_renews_no_ttl() {
    let (clock, path) = (manual_clock(), "/v1/stream/a/b");
    let server = Headwater::at(clock.clone());
    server.send(put(path).header("Stream-TTL", 180).text(SECRET)).expect(201);
    clock.pass(2 * MINUTE);
    assert_eq!(redact(&server, &format!("{path}/~"), 0), [path]);
    clock.pass(2 * MINUTE);
    server.send(head(path)).expect(404);
}
