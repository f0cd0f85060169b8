//! Publishing snapshots (`protocol.md` §16): the order of checks, what is known before the body,
//! and what a repeat does.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::support::{
    BOTH, Connection, Headwater, SURFACES, delete, eventually, get, head, offset, parts, post, put,
    request,
};

type Headers = &'static [(&'static str, &'static str)];

/// A publish that is announced with a huge body and sends none of it.
fn announce(server: &Headwater, path: &str, headers: &[(&str, &str)]) -> Connection {
    let mut connection = server.connect();
    let mut request = put(path).header("Content-Length", 100 * 1024 * 1024);
    for (name, value) in headers {
        request = request.header(name, value);
    }
    connection.send(&request);
    connection
}

/// Boundaries 0, 2, 4, 6; the snapshot at 4, history retained from 2.
fn stream(server: &Headwater, path: &str) -> String {
    server.text_stream(path, &["ab", "cd", "ef"]);
    server.publish(&format!("{path}/snapshot/2"), "early");
    server.send(put(format!("{path}/retention/2"))).expect(204);
    server.publish(&format!("{path}/snapshot/4"), "visible")
}

#[test]
fn a_publish_with_invalid_headers_is_refused_before_its_body_is_read() {
    let server = Headwater::start();
    stream(&server, "/demo/s");
    server.send(put("/demo/gone").text("x")).expect(201);
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/gone")).expect(201);
    server.send(request("DELETE", "/demo/gone")).expect(204);
    let refusals: [(&str, Headers, u16, &str); 14] = [
        ("/demo/s/snapshot/now", &[], 400, "INVALID_OFFSET"),
        ("/demo/s/snapshot/-1", &[], 400, "INVALID_OFFSET"),
        ("/demo/s/snapshot/6", &[("Content-Type", "x")], 400, "INVALID_CONTENT_TYPE"),
        ("/demo/s/snapshot/6?record=1", &[], 400, "INVALID_OFFSET"),
        ("/demo/s/snapshot", &[], 400, "INVALID_OFFSET"),
        ("/demo/none/snapshot/0", &[], 404, "STREAM_NOT_FOUND"),
        ("/demo/gone/snapshot/0", &[], 410, "STREAM_DELETED"),
        ("/demo/s/snapshot/0", &[], 410, "SNAPSHOT_STALE"),
        ("/demo/s/snapshot/7", &[], 409, "OFFSET_BEYOND_TAIL"),
        ("/demo/s/snapshot/5", &[], 400, "OFFSET_NOT_A_BOUNDARY"),
        ("/demo/s/snapshot/2", &[], 409, "SNAPSHOT_STALE"),
        ("/demo/s/snapshot/6", &[("Stream-Snapshot-Match", "x")], 409, "SNAPSHOT_MATCH_FAILED"),
        ("/demo/s/snapshot/6", &[("If-Match", "\"x\"")], 412, "PRECONDITION_FAILED"),
        ("/demo/s/snapshot?record=1", &[], 400, "RECORDS_NEED_JSON"),
    ];
    for (path, headers, status, code) in refusals {
        announce(&server, path, headers).answer("PUT").problem(status, code).check_problem();
        // With Expect, neither is the body asked for.
        let mut expecting = vec![("Expect", "100-continue")];
        expecting.extend_from_slice(headers);
        announce(&server, path, &expecting).answer("PUT").problem(status, code);
    }
}

#[test]
fn a_refusal_reaches_a_client_that_is_still_sending() {
    let server = Headwater::start();
    stream(&server, "/demo/s");
    let body = vec![b'x'; 8 * 1024 * 1024];
    server.send(put("/demo/s/snapshot/5").text(&body)).problem(400, "OFFSET_NOT_A_BOUNDARY");
    server.send(put("/demo/none/snapshot/5").text(&body)).problem(404, "STREAM_NOT_FOUND");
    let announced = post("/demo/none").text(&body);
    server.send(announced).problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn a_valid_publish_with_expect_gets_100_continue() {
    let server = Headwater::start();
    stream(&server, "/demo/s");
    let mut connection = server.connect();
    let asking = put("/demo/s/snapshot/6").header("Expect", "100-continue");
    connection.send(&asking.header("Content-Length", 4));
    assert_eq!(connection.answer_head().status, 100);
    connection.write(b"body");
    connection.answer("PUT").expect(204);
    assert_eq!(server.send(get("/demo/s/snapshot/6")).expect(200).text(), "body");
}

#[test]
fn publish_errors_follow_the_order_of_precedence() {
    let server = Headwater::with(|config| config.snapshot_bytes_max = 10);
    let digest = stream(&server, "/demo/s");
    let send = |path: &str, digest: &str, body: &str| {
        server.send(put(path).header("Stream-Snapshot-Match", digest).text(body))
    };
    let large = "more than ten bytes";
    // 1 syntax, then 413, then 2.
    send("/demo/none/snapshot/x", "", large).problem(400, "INVALID_OFFSET");
    let refused = send("/demo/none/snapshot/0", "", large).problem(413, "BODY_TOO_LARGE");
    assert_eq!(refused.value()["limit_name"], "max-snapshot-size");
    send("/demo/none/snapshot/0", "", "").problem(404, "STREAM_NOT_FOUND");
    // 3 before 5, 7 and 8: inside a message, trimmed, stale, no match.
    send("/demo/s/snapshot/1", "x", "").problem(410, "SNAPSHOT_STALE");
    // 4 before 7.
    send("/demo/s/snapshot/9", "x", "").problem(409, "OFFSET_BEYOND_TAIL");
    // 5 before 7 and 8.
    send("/demo/s/snapshot/3", "x", "").problem(400, "OFFSET_NOT_A_BOUNDARY");
    // 6 before 7.
    send("/demo/s/snapshot/4", "x", "visible").expect(204);
    // 7 before 8 and 9.
    send("/demo/s/snapshot/2", "x", "").problem(409, "SNAPSHOT_MATCH_FAILED");
    send("/demo/s/snapshot/4", "x", "other").problem(409, "SNAPSHOT_MATCH_FAILED");
    // 8 before 9, 9 before 10.
    let wrong = |at: u8| put(format!("/demo/s/snapshot/{at}")).header("If-Match", "\"x\"");
    server.send(wrong(2).text("")).problem(409, "SNAPSHOT_STALE");
    server.send(wrong(4).text("other")).problem(412, "PRECONDITION_FAILED");
    // 8, 10, 11.
    send("/demo/s/snapshot/2", &digest, "").problem(409, "SNAPSHOT_STALE");
    send("/demo/s/snapshot/4", &digest, "other").problem(409, "SNAPSHOT_CONFLICT");
    send("/demo/s/snapshot/6", &digest, "other").expect(204);
}

#[test]
fn conflicts_return_offset_and_digest_of_the_visible_snapshot() {
    let server = Headwater::start();
    let digest = stream(&server, "/demo/s");
    let visible = [("stream-snapshot-offset", &*offset(4)), ("stream-snapshot-digest", &digest)];
    let no_match = put("/demo/s/snapshot/6").header("Stream-Snapshot-Match", "nonsense \u{e9}");
    server.send(no_match.text("x")).problem(409, "SNAPSHOT_MATCH_FAILED").has(&visible);
    server.send(put("/demo/s/snapshot/2").text("x")).problem(409, "SNAPSHOT_STALE").has(&visible);
    server
        .send(put("/demo/s/snapshot/4").text("x"))
        .problem(409, "SNAPSHOT_CONFLICT")
        .has(&visible);
    let below = server.send(put("/demo/s/snapshot/0").text("x")).problem(410, "SNAPSHOT_STALE");
    let below = below.has(&visible).lacks(&["link"]);
    below.has(&[("stream-retained-offset", &offset(2)), ("stream-next-offset", &offset(6))]);
    // What was refused was never stored.
    assert_eq!(server.send(get("/demo/s/snapshot/4")).expect(200).text(), "visible");
}

#[test]
fn the_answer_to_a_publish_names_tail_snapshot_digest_and_boundary() {
    let server = Headwater::start();
    for (stream, below) in SURFACES {
        let stream =
            if below.is_empty() { format!("{stream}/{}", stream.len()) } else { stream.to_owned() };
        server.text_stream(&stream, &["ab", "cd"]);
        let answer = server.send(put(format!("{stream}{below}/snapshot/2")).text("x")).expect(204);
        let retained = if stream.starts_with("/ds/") { offset(2) } else { offset(0) };
        let answer = answer.has(&[
            ("stream-next-offset", &offset(4)),
            ("stream-snapshot-offset", &offset(2)),
            ("stream-retained-offset", &retained),
        ]);
        answer.need("stream-snapshot-digest");
    }
}

#[test]
fn the_digest_is_blake3_over_length_content_type_and_body() {
    let server = Headwater::start();
    let ends = server.text_stream("/demo/s", &["a", "b", "c"]);
    let large = "x".repeat(3_000_000);
    for (at, (content_type, body)) in
        [("text/plain; charset=utf-8", "hello"), ("image/png", ""), ("a/b", &large)]
            .into_iter()
            .enumerate()
    {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&u64::try_from(content_type.len()).unwrap().to_le_bytes());
        hasher.update(content_type.as_bytes()).update(body.as_bytes());
        let expected = hasher.finalize().to_hex();
        let path = format!("/demo/s/snapshot/{}", ends[at]);
        // How the body is framed does not matter.
        let publish = put(&path).typed(content_type, body);
        let publish = if at == 0 { publish.chunked() } else { publish };
        let answer = server.send(publish).expect(204);
        assert_eq!(answer.need("stream-snapshot-digest"), expected.as_str());
        let read = server.send(get(&path)).expect(200);
        assert_eq!(read.need("stream-snapshot-digest"), expected.as_str());
        assert_eq!(read.need("etag"), format!("\"{expected}\""));
        assert_eq!(read.body, body.as_bytes());
    }
    // A missing content type hashes as the one that it stands for.
    server.append("/demo/s", "text/plain", "d");
    let digest =
        |request| server.send(request).expect(204).need("stream-snapshot-digest").to_owned();
    let implied = digest(put("/demo/s/snapshot/4").body("x"));
    let explicit = put("/demo/s/snapshot/4").typed("application/octet-stream", "x");
    assert_eq!(implied, digest(explicit));
}

#[test]
fn a_repeat_advances_retention_on_ds_only() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab", "cd"]);
    let publish =
        |surface: &str| server.send(put(format!("{surface}/s/snapshot/2")).text("x")).expect(204);
    let [ds, root] = BOTH;
    publish(root).has(&[("stream-retained-offset", &offset(0))]);
    publish(root).has(&[("stream-retained-offset", &offset(0))]);
    server.send(get("/demo/s")).expect(200);
    publish(ds).has(&[("stream-retained-offset", &offset(2))]);
    server.send(get("/demo/s")).problem(410, "OFFSET_TRIMMED");
    publish(root).has(&[("stream-retained-offset", &offset(2))]);
    publish(ds).has(&[("stream-retained-offset", &offset(2))]);
    assert_eq!(server.send(get("/demo/s/snapshot/2")).expect(200).text(), "x");
}

#[test]
fn publish_conditions_are_checked_again_after_the_upload() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab", "cd"]);
    for (meanwhile, code) in [(4, "SNAPSHOT_STALE"), (2, "SNAPSHOT_CONFLICT")] {
        let path = if meanwhile == 4 { "/demo/s" } else { "/demo/t" };
        if meanwhile == 2 {
            server.text_stream(path, &["ab"]);
        }
        let mut slow = server.connect();
        slow.send(
            &put(format!("{path}/snapshot/2"))
                .header("Expect", "100-continue")
                .header("Content-Length", 4),
        );
        // The head was accepted; now another publish overtakes.
        assert_eq!(slow.answer_head().status, 100);
        server.publish(&format!("{path}/snapshot/{meanwhile}"), "first");
        slow.write(b"late");
        slow.answer("PUT").problem(409, code);
        assert_eq!(server.send(get(format!("{path}/snapshot/{meanwhile}"))).text(), "first");
    }
    let mut slow = server.connect();
    slow.send(
        &put("/demo/s/snapshot/4").header("Expect", "100-continue").header("Content-Length", 4),
    );
    assert_eq!(slow.answer_head().status, 100);
    server.send(request("DELETE", "/demo/s")).expect(204);
    slow.write(b"late");
    slow.answer("PUT").problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn a_chunked_body_is_413_as_soon_as_it_passes_the_limit() {
    let server = Headwater::with(|config| config.snapshot_bytes_max = 1000);
    server.text_stream("/demo/s", &["ab"]);
    let mut connection = server.connect();
    connection.send(&put("/demo/s/snapshot/2").header("Transfer-Encoding", "chunked"));
    connection.write(format!("3e9\r\n{}", "x".repeat(1001)).as_bytes());
    // The body has not ended, and yet there is an answer.
    let refused = connection.answer("PUT").problem(413, "BODY_TOO_LARGE");
    assert_eq!(refused.value()["limit"], 1000);
    server.send(get("/demo/s/snapshot")).problem(404, "SNAPSHOT_NOT_FOUND");
    server.send(put("/demo/s/snapshot/2").text("x".repeat(1000)).chunked()).expect(204);
}

#[test]
fn a_body_that_breaks_off_publishes_nothing() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab"]);
    let mut connection = server.connect();
    connection.send(&put("/demo/s/snapshot/2").header("Content-Length", 10));
    connection.write(b"half");
    connection.finish_writing();
    assert!(
        matches!(connection.rest(), rest if rest.is_empty() || rest.starts_with(b"HTTP/1.1 400"))
    );
    server.send(get("/demo/s/snapshot")).problem(404, "SNAPSHOT_NOT_FOUND");
}

#[test]
fn an_empty_stream_and_an_empty_body_can_be_a_snapshot() {
    let server = Headwater::start();
    for (index, surface) in BOTH.into_iter().enumerate() {
        let path = format!("{surface}/s{index}");
        server.create(&path, "text/plain", "");
        server.send(put(format!("{path}/snapshot/0"))).expect(204);
        let read = server.send(get(format!("{path}/snapshot/{}", offset(0)))).expect(200);
        let read = read.has(&[("content-length", "0"), ("stream-up-to-date", "true")]);
        assert_eq!(read.body, b"");
    }
}

/// Every way to begin before offset 0, and every way to begin there, of a JSON stream.
const BEFORE_0: [&str; 4] = ["", "?offset=-1", "?offset=-1&live=long-poll", "?offset=-1&live=sse"];
const AT_0: [&str; 4] = ["?offset=0", "?record=0", "?tail_records=9", "?offset=0&live=long-poll"];

/// On `/ds` a snapshot at offset 0 is the template of a document: nobody reads past it.
fn check_template(server: &Headwater, path: &str) {
    let boundary = [("stream-retained-offset", &*offset(0))];
    for query in BEFORE_0 {
        let refused = server.send(get(format!("{path}{query}"))).problem(410, "OFFSET_TRIMMED");
        refused.has(&boundary).has(&[("stream-snapshot-offset", &offset(0))]);
    }
    for query in AT_0 {
        let read = server.send(get(format!("{path}{query}"))).expect(200);
        assert_eq!(read.has(&boundary).text(), "[1]", "{query}");
    }
    server.send(head(path)).expect(200).has(&boundary);
    let bootstrap = parts(&server.send(get(format!("{path}/bootstrap"))).expect(200));
    assert_eq!(bootstrap[0].body, b"template");
    assert_eq!(bootstrap.len(), 2);
}

#[test]
fn on_ds_readers_begin_with_a_snapshot_at_offset_0() {
    let mut server = Headwater::start();
    let fork = |from: &str, at: u8| {
        let fork = put(format!("/demo/{from}-{at}")).header("Stream-Fork-Offset", at);
        fork.header("Stream-Forked-From", format!("/demo/{from}"))
    };
    for stream in ["s", "t"] {
        server.json_stream(&format!("/demo/{stream}"), &["1"]);
        // On the root surface, nothing is discarded.
        let path = format!("/demo/{stream}/snapshot/0");
        server.publish(&path, if stream == "s" { "template" } else { "wrong" });
        let read = server.send(get(format!("/demo/{stream}"))).expect(200);
        read.lacks(&["stream-retained-offset"]);
        // The same snapshot again, and another one in its place.
        server.publish(&format!("/ds{path}"), "template");
        check_template(&server, &format!("/demo/{stream}"));
        check_template(&server, &format!("/ds/demo/{stream}"));
        server.send(fork(stream, 2)).expect(201);
    }
    for restarted in [false, true] {
        for stream in ["/demo/s", "/demo/t", "/demo/s-2", "/demo/t-2"] {
            check_template(&server, stream);
        }
        if !restarted {
            server.restart();
        }
    }
    // Where only a later snapshot covers the template, no fork could begin with it.
    server.publish("/demo/s/snapshot/2", "later");
    server.send(fork("s", 0)).problem(409, "FORK_UNCOVERED");
}

#[test]
fn a_long_poll_from_the_start_is_410_after_a_publish_at_offset_0() {
    let server = Headwater::with(|config| config.long_poll_timeout = Duration::from_secs(20));
    server.create("/ds/demo/s", "text/plain", "");
    let mut waiting = server.connect();
    waiting.send(&get("/ds/demo/s?offset=-1&live=long-poll"));
    eventually("it waits", || {
        let metrics = server.send(get("/-/metrics")).expect(200);
        metrics.text().contains("headwater_live_readers{kind=\"long_poll\"} 1")
    });
    server.publish("/ds/demo/s/snapshot/0", "template");
    waiting.answer("GET").problem(410, "OFFSET_TRIMMED");
}

#[test]
fn on_ds_a_publish_at_the_same_offset_replaces_the_snapshot_and_its_etag() {
    let server = Headwater::start();
    let ends = server.text_stream("/ds/demo/s", &["ab", "cd"]);
    let path = format!("/ds/demo/s/snapshot/{}", ends[1]);
    let old = server.publish(&path, "wrong");
    let read = server.send(get(&path)).expect(200).has(&[("cache-control", "no-cache")]);
    let etag = read.need("etag").to_owned();
    server.send(get(&path).header("If-None-Match", &etag)).expect(304);
    let new = server.publish(&path, "right");
    assert_ne!(old, new);
    let asked_again = server.send(get(&path).header("If-None-Match", &etag)).expect(200);
    assert_eq!(asked_again.has(&[("stream-snapshot-digest", &new)]).text(), "right");
    // The rest of the old one is not sent behind its beginning.
    let resumed = get(&path).header("Range", "bytes=2-").header("If-Range", &etag);
    assert_eq!(server.send(resumed).expect(200).text(), "right");
    assert_eq!(server.send(get("/demo/s/snapshot")).need("stream-snapshot-digest"), new);
    // On the root surface it never changes.
    let other = server.send(put(path.trim_start_matches("/ds")).text("other"));
    other.problem(409, "SNAPSHOT_CONFLICT").has(&[("stream-snapshot-digest", &new)]);
    assert_eq!(server.send(get(&path)).expect(200).text(), "right");
}

#[test]
fn a_snapshot_stays_readable_while_replaced_at_the_same_offset() {
    let server = Headwater::start();
    server.text_stream("/ds/demo/s", &["ab"]);
    let path = "/ds/demo/s/snapshot/2";
    server.publish(path, "0");
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                let read = server.send(get(path)).expect(200);
                assert!(read.text().parse::<u32>().is_ok(), "one of them, whole");
            }
        });
        for number in 1..150 {
            server.publish(path, &number.to_string());
        }
        done.store(true, Ordering::Relaxed);
    });
}

/// A publish whose head is checked and whose body is still to come.
fn uploading(server: &Headwater, path: &str) -> Connection {
    let mut connection = server.connect();
    let request = put(path).header("Content-Type", "text/plain").header("Content-Length", 4);
    connection.send(&request.header("Expect", "100-continue"));
    assert_eq!(connection.answer_head().status, 100);
    connection
}

#[test]
fn an_upload_in_flight_never_reaches_a_recreated_stream() {
    let server = Headwater::start();
    for (prefix, below) in SURFACES {
        let path = format!("{prefix}{}", if below.is_empty() { "/s" } else { "" });
        server.text_stream(&path, &["ab", "cd"]);
        let mut slow = uploading(&server, &format!("{path}{below}/snapshot/2"));
        server.send(delete(&path)).expect(204);
        server.text_stream(&path, &["xy", "z"]);
        slow.write(b"late");
        slow.answer("PUT").problem(409, "STREAM_REPLACED");
        assert_eq!(server.send(get(&path)).expect(200).text(), "xyz");
        server.send(get(format!("{path}{below}/snapshot"))).problem(404, "SNAPSHOT_NOT_FOUND");
        let mut slow = uploading(&server, &format!("{path}{below}/snapshot/2"));
        server.send(delete(&path)).expect(204);
        slow.write(b"late");
        slow.answer("PUT").problem(404, "STREAM_NOT_FOUND");
    }
}

#[test]
fn publish_honours_if_none_match_and_stream_expected_offset() {
    for surface in BOTH {
        let server = Headwater::start();
        server.text_stream("/demo/s", &["a", "b"]);
        let publish = |at: u8, header: &str, value: &str| {
            let path = format!("{surface}/s/snapshot/{at}");
            server.send(put(path).header(header, value).text(format!("{at}{header}{value}")))
        };
        publish(0, "Stream-Expected-Offset", "1").problem(409, "OFFSET_MISMATCH");
        publish(0, "If-None-Match", "*").expect(204);
        // The same again: the answer may have been lost.
        publish(0, "If-None-Match", "*").expect(204);
        for at in 1..3 {
            publish(at, "If-None-Match", "*").problem(412, "PRECONDITION_FAILED");
        }
        publish(1, "If-None-Match", "\"x\"").expect(204);
        publish(2, "Stream-Expected-Offset", &offset(2)).expect(204);
    }
}

#[test]
fn a_publish_can_depend_on_the_visible_snapshot_by_its_etag() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["a", "b", "c", "d"]);
    let publish = |surface: &str, at: u8, tag: &str| {
        let path = format!("{surface}/s/snapshot/{at}");
        server.send(put(path).header("If-Match", tag).text(format!("{surface}{at}{tag}")))
    };
    for tag in ["*", "\"x\"", "nonsense", ""] {
        let refused = publish("/demo", 1, tag).problem(412, "PRECONDITION_FAILED");
        refused.lacks(&["stream-snapshot-digest"]);
    }
    let first = server.publish("/demo/s/snapshot/1", "first");
    for surface in BOTH {
        for tag in ["\"x\"", &format!("W/\"{first}\""), &offset(4)] {
            let refused = publish(surface, 2, tag).problem(412, "PRECONDITION_FAILED");
            refused.has(&[("stream-snapshot-digest", &first)]);
        }
    }
    assert_eq!(server.send(get("/demo/s")).expect(200).text(), "abcd");
    publish("/demo", 2, &format!("\"x\", \"{first}\"")).expect(204);
    publish("/demo", 3, "*").expect(204);
    // At its own offset, too.
    let digest = server.publish("/ds/demo/s/snapshot/4", "four");
    publish("/ds/demo", 4, &format!("\"{first}\"")).problem(412, "PRECONDITION_FAILED");
    publish("/ds/demo", 4, &format!("\"{digest}\"")).expect(204);
    // What has happened already is no conflict: the answer may have been lost.
    publish("/ds/demo", 4, &format!("\"{digest}\"")).expect(204);
}

#[test]
fn stream_snapshot_match_accepts_a_quoted_digest() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["a", "b", "c"]);
    let digest = server.publish("/demo/s/snapshot/1", "first");
    let publish = |at: u8, digest: &str| {
        let publish = put(format!("/demo/s/snapshot/{at}"));
        server.send(publish.header("Stream-Snapshot-Match", digest).text("x"))
    };
    for wrong in [format!("\"{digest}"), format!("{digest}\""), "\"".to_owned(), "\"\"".to_owned()]
    {
        publish(2, &wrong).problem(409, "SNAPSHOT_MATCH_FAILED");
    }
    publish(2, &format!("\"{digest}\"")).expect(204);
}

#[test]
fn an_upload_overtaken_by_a_newer_snapshot_is_410_with_that_snapshot() {
    let server = Headwater::start();
    server.text_stream("/ds/demo/s", &["ab", "cd"]);
    let mut slow = uploading(&server, "/ds/demo/s/snapshot/2");
    let newer = server.publish("/ds/demo/s/snapshot/4", "abcd");
    slow.write(b"late");
    let lost = slow.answer("PUT").problem(410, "SNAPSHOT_STALE");
    assert!(!lost.text().contains("bootstrap"), "{}", lost.text());
    let newer = [("stream-snapshot-offset", &*offset(4)), ("stream-snapshot-digest", &newer)];
    lost.has(&newer).lacks(&["link"]);
}

#[test]
fn a_disconnect_after_the_upload_leaves_no_orphan_file() {
    const BYTES: usize = 300_000;
    let server = Headwater::start();
    let bodies = server.config().data_dir.join("blob");
    server.text_stream("/ds/demo/s", &["ab"]);
    for number in 0..40 {
        let mut gone = server.connect();
        gone.send(&put("/ds/demo/s/snapshot/2").header("Content-Length", BYTES));
        gone.write(&vec![number; BYTES]);
        // At some point between the last byte and the answer.
        thread::sleep(Duration::from_micros(u64::from(number) * 100));
    }
    let is_visible = || server.send(get("/ds/demo/s/snapshot")).status == 307;
    eventually("only the visible one is left", || {
        fs::read_dir(&bodies).unwrap().count() == usize::from(is_visible())
    });
    if is_visible() {
        assert_eq!(server.send(get("/ds/demo/s/snapshot/2")).expect(200).body.len(), BYTES);
    }
}

#[test]
fn a_snapshot_survives_a_restart_with_its_digest() {
    let mut server = Headwater::start();
    server.text_stream("/ds/demo/s", &["ab", "cd"]);
    let digest = server.publish("/ds/demo/s/snapshot/2", "AB");
    server.restart();
    let read = server.send(get("/ds/demo/s/snapshot/2")).expect(200);
    assert_eq!(read.text(), "AB");
    read.has(&[("stream-snapshot-digest", &digest)]);
    server.send(get("/ds/demo/s")).problem(410, "OFFSET_TRIMMED");
    let reply = server.send(head("/demo/s")).expect(200);
    reply.has(&[("stream-snapshot-digest", &digest), ("stream-retained-offset", &offset(2))]);
}

#[test]
fn an_offset_may_be_written_in_every_form() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab"]);
    for form in ["2", "0002", &offset(2), "0000000000000000_0000000000000002"] {
        let answer = server.send(put(format!("/demo/s/snapshot/{form}")).text("x")).expect(204);
        answer.has(&[("stream-snapshot-offset", &offset(2))]);
        let retained = server.send(put(format!("/demo/s/retention/{form}"))).expect(204);
        retained.has(&[("stream-retained-offset", &offset(2))]);
    }
}

#[test]
fn publish_by_record_has_statuses_of_its_own() {
    let server = Headwater::start();
    server.json_stream("/ds/demo/s", &["1", "2", "3"]);
    let publish = |query: &str| server.send(put(format!("/ds/demo/s/snapshot?{query}")).text("x"));
    publish("record=1").expect(204).has(&[("stream-retained-offset", &offset(2))]);
    publish("record=0").problem(410, "SNAPSHOT_STALE");
    publish("record=99").problem(409, "OFFSET_BEYOND_TAIL");
    publish("record=99999999999999999999").problem(409, "OFFSET_BEYOND_TAIL");
    publish("record=1x").problem(400, "INVALID_QUERY");
    publish("record=3").expect(204).has(&[("stream-snapshot-offset", &offset(6))]);
    server.text_stream("/ds/demo/t", &["a"]);
    let text = server.send(put("/ds/demo/t/snapshot?record=0").text("x"));
    text.problem(400, "RECORDS_NEED_JSON");
}
