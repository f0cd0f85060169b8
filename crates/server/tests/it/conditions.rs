//! Writes that hold only for a stream as the client knows it (`protocol.md` §7).

use crate::batch::frames;
use crate::support::{Headwater, Request, delete, get, head, offset, patch, post, put};

const EXPECTED: &str = "Stream-Expected-Offset";

fn batch(payloads: &[&str]) -> Request {
    post("/demo/s/append-batch").text(frames(payloads))
}

#[test]
fn a_stale_if_match_is_412_for_every_write_and_changes_nothing() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", "one");
    let stale = server.send(get("/demo/s")).expect(200).need("etag").to_owned();
    server.append("/demo/s", "text/plain", "two");
    let writes = [
        post("/demo/s").text("x"),
        post("/demo/s").header("Stream-Closed", "true"),
        put("/demo/s").text("one"),
        put("/demo/s/attrs").json("{\"a\":1}"),
        patch("/demo/s/attrs").json("{\"a\":1}"),
        patch("/demo/s/attrs").json("{}"),
        batch(&["x", "y"]),
        delete("/demo/s"),
    ];
    let here = [("stream-next-offset", &*offset(6))];
    for write in writes {
        for tag in [&*stale, "\"00000000000000000003\"", "\"other\"", "W/\"6\"", "6"] {
            let refused = server.send(write.clone().header("If-Match", tag));
            refused.problem(412, "PRECONDITION_FAILED").has(&here);
        }
    }
    server.send(get("/demo/s")).expect(200).has(&here).lacks(&["stream-closed"]);
    assert_eq!(server.send(get("/demo/s/attrs")).expect(200).text(), "{}");
}

#[test]
fn the_etag_of_any_read_to_the_tail_satisfies_if_match_until_the_next_write() {
    let server = Headwater::start();
    server.json_stream("/demo/s", &["1", "2"]);
    let tag = |request: Request| server.send(request).expect(200).need("etag").to_owned();
    let append = |tag: &str| server.send(post("/demo/s").header("If-Match", tag).json("3"));
    for read in [
        get("/demo/s"),
        get("/demo/s?offset=2"),
        get("/demo/s").header("Accept", "application/x-ndjson"),
        get("/demo/s").header("Accept-Encoding", "gzip"),
    ] {
        let current = tag(read);
        append(&format!("\"other\", {current}")).expect(204);
        append(&current).problem(412, "PRECONDITION_FAILED");
    }
    append("*").expect(204);
    append(&format!("\"{}\"", server.send(head("/demo/s")).next_offset())).expect(204);
    // Closing changes the state, though not the end.
    let open = tag(get("/demo/s"));
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    server.send(delete("/demo/s").header("If-Match", &open)).problem(412, "PRECONDITION_FAILED");
    let closed = tag(get("/demo/s"));
    server.send(delete("/demo/s").header("If-Match", &closed)).expect(204);
    // Another stream of the same name and length is in another state.
    server.json_stream("/demo/s", &["1", "2"]);
    append(&open).problem(412, "PRECONDITION_FAILED");
}

#[test]
fn create_with_if_none_match_star_is_412_if_the_stream_exists() {
    let server = Headwater::start();
    let create = || put("/demo/s").header("If-None-Match", "*").text("mine");
    server.send(create()).expect(201);
    server.send(create()).problem(412, "PRECONDITION_FAILED");
    server.send(put("/demo/s").text("mine")).expect(200);
    server.send(put("/demo/t").header("If-Match", "*")).problem(412, "PRECONDITION_FAILED");
    server.send(get("/demo/t")).problem(404, "STREAM_NOT_FOUND");
}

#[test]
fn a_repeated_create_by_a_producer_is_deduplicated() {
    let mut server = Headwater::start();
    let create = |id| put("/demo/s").json("{\"by\":1}").producer(id, 0, 0);
    let create = |id| create(id).header("If-None-Match", "*");
    let same = [("producer-epoch", "0"), ("producer-seq", "0"), ("stream-record-next", "1")];
    server.send(create("p")).expect(201).has(&same);
    server.send(create("p")).expect(200).has(&same);
    server.send(create("q")).problem(412, "PRECONDITION_FAILED");
    server.restart();
    server.send(create("p")).expect(200).has(&same);
    server.send(post("/demo/s").json("2").producer("p", 0, 1)).expect(200);
    assert_eq!(server.send(get("/demo/s")).expect(200).text(), "[{\"by\":1},2]");
    let first = put("/demo/s").header("Stream-Record-Match", 0).json("{\"by\":2}");
    server.send(first).problem(412, "RECORD_MISMATCH").has(&[("stream-record-next", "2")]);
}

#[test]
fn a_wrong_stream_expected_offset_is_409_with_the_tail() {
    let server = Headwater::start();
    server.create("/demo/s", "application/octet-stream", "");
    let bytes = |at: &str, body: &str| {
        let append = post("/demo/s").header(EXPECTED, at);
        server.send(append.typed("application/octet-stream", body))
    };
    bytes("-1", "ab").expect(204);
    let tail = [("stream-next-offset", &*offset(2))];
    bytes("-1", "cd").problem(409, "OFFSET_MISMATCH").has(&tail);
    bytes(&offset(3), "cd").problem(409, "OFFSET_MISMATCH").has(&tail);
    bytes("now", "cd").problem(400, "INVALID_OFFSET");
    bytes("", "cd").problem(400, "INVALID_OFFSET");
    bytes(&offset(2), "cd").expect(204);
    let close = |at| post("/demo/s").header("Stream-Closed", "true").header(EXPECTED, offset(at));
    server.send(close(2)).problem(409, "OFFSET_MISMATCH");
    server.send(close(4)).expect(204);
    server.send(close(4)).expect(204);
    bytes(&offset(2), "x").problem(409, "STREAM_CLOSED").has(&[("stream-closed", "true")]);
}

#[test]
fn a_batch_with_a_wrong_expected_offset_applies_no_frame() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", "ab");
    let at = |at: u64, payloads: &[&str]| batch(payloads).header(EXPECTED, offset(at));
    // The second frame would fit, if it were on its own.
    let refused = server.send(at(1, &["c", "d"])).problem(409, "OFFSET_MISMATCH");
    refused.has(&[("stream-next-offset", &*offset(2))]);
    server.send(at(2, &["c", "d"])).expect(200);
    // A producer's batch that is sent again is answered, and what it lacked is added.
    server.send(at(4, &["e"]).producer("p", 0, 0)).expect(200);
    server.send(at(4, &["e", "f"]).producer("p", 0, 0)).expect(200);
    server.send(at(4, &["e", "f"]).producer("p", 0, 0)).expect(200);
    server.send(at(4, &["g"]).producer("p", 0, 2)).problem(409, "OFFSET_MISMATCH");
    assert_eq!(server.send(get("/demo/s")).expect(200).text(), "abcdef");
}

#[test]
fn a_sequence_conflict_names_the_tail() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", "ab");
    let append = || server.send(post("/demo/s").header("Stream-Seq", "1").text("c"));
    append().expect(204);
    let refused = append().problem(409, "STREAM_SEQ_CONFLICT");
    refused.has(&[("stream-next-offset", &*offset(3))]);
}

#[test]
fn a_body_in_flight_never_reaches_a_recreated_stream() {
    let server = Headwater::start();
    let writes = [
        ("POST /demo/s", "text/plain", "from before".as_bytes().to_vec()),
        ("POST /demo/s", "text/plain", vec![b'x'; 100_000]),
        ("POST /demo/s/append-batch", "text/plain", b"\0\0\0\x03old\0\0\0\x03old".to_vec()),
        ("PUT /demo/s/attrs", "application/json", b"{\"old\":true}".to_vec()),
        ("PATCH /demo/s/attrs", "application/json", b"{\"old\":true}".to_vec()),
    ];
    for (line, content_type, body) in &writes {
        for is_made_anew in [false, true] {
            server.create("/demo/s", "text/plain", "old;");
            let mut connection = server.connect();
            let (host, len) = (server.host(), body.len());
            let head = format!(
                "{line} HTTP/1.1\r\nHost: {host}\r\nContent-Type: {content_type}\r\n\
                 Content-Length: {len}\r\nExpect: 100-continue\r\n\r\n"
            );
            connection.write(head.as_bytes());
            // The server asks for the body when it has looked at the head.
            assert_eq!(connection.answer_head().status, 100);
            connection.write(&body[..5]);
            server.send(delete("/demo/s")).expect(204);
            if is_made_anew {
                server.create("/demo/s", "text/plain", "new;");
            }
            connection.write(&body[5..]);
            let answer = connection.answer("POST");
            if is_made_anew {
                answer.problem(409, "STREAM_REPLACED");
                assert_eq!(server.send(get("/demo/s")).expect(200).text(), "new;", "{line}");
                assert_eq!(server.send(get("/demo/s/attrs")).expect(200).text(), "{}");
                server.send(delete("/demo/s")).expect(204);
            } else {
                answer.problem(404, "STREAM_NOT_FOUND");
            }
        }
    }
}

#[test]
fn a_conditional_create_is_subject_to_the_quota() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_streams_max = Some(1));
    server.create("/demo/s", "text/plain", "");
    let second = put("/demo/t").header("If-None-Match", "*").text("");
    server.send(second).problem(409, "BUCKET_STREAM_LIMIT");
}

#[test]
fn the_refusal_of_a_weak_tag_names_its_cause() {
    let server = Headwater::start();
    let tail = server.text_stream("/demo/s", &["one"]).remove(0);
    let tag = server.send(get("/demo/s")).need("etag").to_owned();
    let publish = put(format!("/demo/s/snapshot/{tail}")).text("state");
    for write in [post("/demo/s").text("x"), delete("/demo/s"), publish] {
        let names_cause = |tag: &str| {
            let refused = server.send(write.clone().header("If-Match", tag));
            refused.problem(412, "PRECONDITION_FAILED").text().contains("weak tag")
        };
        assert!(names_cause(&format!("W/{tag}")));
        assert!(!names_cause("\"W/\""));
    }
    server.send(post("/demo/s").text("x").header("If-Match", tag)).expect(204);
}
