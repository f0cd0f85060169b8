//! A redaction drops the snapshots that may have the bytes, unless they cannot be rebuilt.

use serde_json::json;

use super::*;
use crate::support::{RESTARTS, has_members, offset, parts, put};

fn snapshot_at(path: &str, at: u64) -> String {
    format!("{path}/snapshot/{}", offset(at))
}

fn keeping(digest: &str) -> Request {
    let ranges = json!([{ "offset": AT, "length": SECRET.len() }]);
    let body = json!({ "ranges": ranges, "keep_snapshots": [digest] });
    post(format!("{CHAT}/redactions")).json(body.to_string())
}

#[test]
fn a_covering_snapshot_becomes_an_empty_one_at_offset_0_also_in_forks() {
    let mut server = Headwater::start();
    chat(&server);
    server.publish(&snapshot_at(CHAT, SECOND), SECRET);
    server.send(put("/demo/fork").header("Stream-Forked-From", CHAT)).expect(201);
    for _ in 0..3 {
        assert!(text(&server, &format!("{CHAT}/bootstrap")).contains(SECRET));
    }
    redact(&server, CHAT, AT);
    let check = |server: &Headwater| {
        for path in [CHAT, "/demo/fork"] {
            let answer = server.send(get(format!("{path}/bootstrap"))).expect(200);
            let answer = answer.has(&[("stream-snapshot-offset", &offset(0))]);
            let bodies: Vec<_> = parts(&answer).into_iter().map(|part| part.body).collect();
            assert_eq!(bodies, ["", &format!("card: {MASKED}"), ", thanks"].map(str::as_bytes));
            assert_eq!(text(server, &snapshot_at(path, 0)), "");
        }
    };
    check(&server);
    for restart in RESTARTS {
        restart(&mut server);
        check(&server);
    }
    // The fork keeps the file that both have shared.
    server.publish(&snapshot_at(CHAT, SECOND), "rebuilt");
    purge(&server);
    assert_eq!(files_with_secret(&server), 0);
    assert_eq!(text(&server, &snapshot_at("/demo/fork", 0)), "");
}

#[test]
fn a_snapshot_stays_if_it_ends_before_the_range_or_is_kept() {
    let server = Headwater::start();
    chat(&server);
    server.append(CHAT, "text/plain", SECRET);
    let digest = server.publish(&snapshot_at(CHAT, 33), "state");
    redact(&server, CHAT, 33);
    server.send(keeping(&digest)).expect(200);
    assert_eq!(text(&server, CHAT), format!("card: {MASKED}, thanks{MASKED}"));
    assert_eq!(text(&server, &snapshot_at(CHAT, 33)), "state");
}

#[test]
fn a_snapshot_that_stands_for_discarded_history_blocks_the_redaction_of_all_streams() {
    let server = Headwater::start();
    server.text_stream(CHAT, &["card: ", SECRET]);
    server.send(put("/demo/fork").header("Stream-Forked-From", CHAT)).expect(201);
    let digest = server.publish(&snapshot_at("/demo/fork", SECOND), "state");
    server.send(put(format!("/demo/fork/retention/{}", offset(6)))).expect(204);

    let blocked = server.send(redaction(CHAT, AT)).problem(409, "REDACTION_BLOCKED").value();
    has_members(&blocked, &json!({ "stream": "/demo/fork", "snapshot_offset": offset(SECOND) }));
    assert_eq!(text(&server, CHAT), format!("card: {SECRET}"));
    server.send(keeping(&digest)).expect(200);
    assert_eq!(text(&server, "/demo/fork?offset=oldest"), MASKED);
    assert_eq!(text(&server, &snapshot_at("/demo/fork", SECOND)), "state");
}

#[test]
fn a_publish_whose_headers_have_arrived_before_the_redaction_is_refused() {
    let server = Headwater::start();
    chat(&server);
    let blobs =
        || std::fs::read_dir(server.config().data_dir.join("blob")).map_or(0, Iterator::count);
    let (mut publisher, path, len) = (server.connect(), snapshot_at(CHAT, SECOND), SECRET.len());
    let headers =
        format!("PUT {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n\r\n");
    publisher.write(headers.as_bytes());
    eventually("the start of the upload", || blobs() > 0);
    redact(&server, CHAT, AT);
    publisher.write(SECRET.as_bytes());
    expect_redacted(publisher.answer("PUT"));
    server.send(get(path)).problem(404, "SNAPSHOT_NOT_FOUND");
}
