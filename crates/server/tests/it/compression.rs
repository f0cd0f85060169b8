//! Compressed answers (RFC 9110 §8.4, §12.5.3): which bodies are compressed for whom, and that
//! caches and clients can tell them apart.

mod listings;

use std::io::{Read as _, Write as _};

use headwater_server::config::Config;
use headwater_server::forwarded::{Network, Proxies};
use headwater_testkit::Rng;

use crate::support::{Answer, Connection, Headwater, Request, SURFACES, get, head, post, put};

/// A server that compresses for the tests, although they are nearby clients. It sends pages, since
/// a longer read of text is not compressed.
fn compressing(change: impl FnOnce(&mut Config)) -> Headwater {
    Headwater::with(|config| {
        config.compress_nearby = true;
        config.whole_reads = false;
        change(config);
    })
}

/// The request of a client that accepts `codings`, as a proxy passes it on.
pub(crate) fn proxied(request: Request, codings: &str) -> Request {
    request.header("Accept-Encoding", codings).header("Via", "1.1 proxy")
}

/// The request of `fetch` in a browser or in Node, which accepts `codings`.
fn fetched(request: Request, codings: &str) -> Request {
    request.header("Accept-Encoding", codings).header("Sec-Fetch-Mode", "cors")
}

/// More than a page of the test servers, of bytes that compress.
pub(crate) fn long_text() -> String {
    let line = |n| format!("line {n} of a text that repeats itself\n");
    (0..4_000).map(line).collect::<Vec<String>>().concat()
}

/// What a client that knows the coding reads.
pub(crate) fn decoded(answer: &Answer) -> Vec<u8> {
    let mut out = Vec::new();
    match answer.header("content-encoding") {
        None => out.extend_from_slice(&answer.body),
        Some("gzip") => {
            flate2::read::GzDecoder::new(&*answer.body).read_to_end(&mut out).map(drop).unwrap();
        }
        Some("zstd") => out = zstd::decode_all(&*answer.body).unwrap(),
        Some(other) => panic!("nobody asked for {other}"),
    }
    out
}

#[test]
fn a_page_uses_the_preferred_encoding_and_decodes_to_the_same_bytes() {
    let server = compressing(|_| {});
    let text = long_text();
    for (n, (prefix, _)) in SURFACES.iter().enumerate() {
        let stream = format!("{prefix}/{n}");
        server.create(&stream, "text/plain", &text);
        let plain = server.send(get(&stream)).expect(200).lacks(&["content-encoding"]);
        assert_eq!(plain.body, text.as_bytes());
        for (accept, coding) in [
            ("gzip", Some("gzip")),
            ("gzip, deflate, br", Some("gzip")),
            ("gzip, deflate, br, zstd", Some("zstd")),
            ("zstd;q=0.5, gzip;q=0.7", Some("gzip")),
            ("*", Some("zstd")),
            ("identity;q=0, *;q=0.1", Some("zstd")),
            ("identity, gzip;q=0.5", None),
            ("br", None),
            ("gzip;q=0", None),
            ("*;q=0", None),
        ] {
            let answer = server.send(get(&stream).header("Accept-Encoding", accept)).expect(200);
            assert_eq!(answer.header("content-encoding"), coding, "{accept}");
            assert_eq!(decoded(&answer), text.as_bytes(), "{accept}");
            assert_eq!(answer.need("vary"), "accept, accept-encoding", "{accept}");
            assert_eq!(answer.need("content-type"), "text/plain");
            assert_eq!(answer.next_offset(), plain.next_offset());
            if coding.is_some() {
                assert!(answer.body.len() < text.len() / 4, "{accept}: {}", answer.body.len());
                answer.lacks(&["content-length"]);
            }
        }
    }
}

#[test]
fn every_form_of_a_json_stream_is_compressed() {
    let server = compressing(|_| {});
    let messages: Vec<String> = (0..500).map(|n| format!("{{\"number\":{n}}}")).collect();
    server.create("/demo/s", "application/json", format!("[{}]", messages.join(",")));
    for accept in [
        "application/json",
        "application/x-ndjson",
        "application/vnd.durable-stream-records+ndjson",
    ] {
        let request = get("/demo/s?record=0").header("Accept", accept);
        let plain = server.send(request.clone()).expect(200);
        for coding in ["gzip", "zstd"] {
            let coded = server.send(request.clone().header("Accept-Encoding", coding)).expect(200);
            assert_eq!(coded.need("content-encoding"), coding);
            assert_eq!(coded.need("vary"), "accept, accept-encoding");
            assert_eq!(decoded(&coded), plain.body, "{accept} {coding}");
            assert_eq!(coded.need("stream-record-next"), "500");
        }
    }
}

#[test]
fn each_content_encoding_has_its_own_etag_for_304() {
    let server = compressing(|_| {});
    server.create("/demo/s", "text/plain", long_text());
    let mut tags = Vec::new();
    for coding in ["identity", "gzip", "zstd"] {
        let request = get("/demo/s").header("Accept-Encoding", coding);
        let tag = server.send(request.clone()).expect(200).need("etag").to_owned();
        assert!(!tags.contains(&tag), "{tag} is taken");
        let again = server.send(request.clone().header("If-None-Match", &tag)).expect(304);
        again
            .has(&[("etag", &tag), ("vary", "accept, accept-encoding")])
            .lacks(&["content-encoding"]);
        for other in &tags {
            server.send(request.clone().header("If-None-Match", other)).expect(200);
        }
        tags.push(tag);
    }
}

#[test]
fn a_body_below_1_kib_is_compressed_only_if_identity_is_refused() {
    let server = compressing(|_| {});
    for (name, len, compressed) in [("below", 1023, false), ("at", 1024, true)] {
        let stream = format!("/demo/{name}");
        server.create(&stream, "text/plain", "x".repeat(len));
        let answer = server.send(get(&stream).header("Accept-Encoding", "gzip")).expect(200);
        assert_eq!(answer.header("content-encoding").is_some(), compressed);
        assert_eq!(decoded(&answer), "x".repeat(len).as_bytes());
        assert_eq!(answer.need("vary"), "accept, accept-encoding");
    }
    let refusing = get("/demo/below").header("Accept-Encoding", "gzip, identity;q=0");
    let answer = server.send(refusing).expect(200);
    assert_eq!(answer.need("content-encoding"), "gzip");
    assert_eq!(decoded(&answer), "x".repeat(1023).as_bytes());
}

#[test]
fn compressed_media_types_are_not_compressed_again() {
    let server = compressing(|_| {});
    for (n, content) in ["image/png", "video/mp4", "application/zip"].iter().enumerate() {
        let stream = format!("/demo/{n}");
        server.create(&stream, content, long_text());
        for path in [stream.clone(), format!("{stream}/bootstrap")] {
            let answer = server.send(get(path).header("Accept-Encoding", "gzip, zstd")).expect(200);
            answer.lacks(&["content-encoding"]).has(&[("vary", "accept")]);
        }
    }
}

#[test]
fn a_bootstrap_is_compressed_and_head_has_the_same_headers() {
    let server = compressing(|_| {});
    let text = long_text();
    server.create("/demo/s", "text/plain", &text);
    server.publish("/demo/s/snapshot/0", &text.repeat(20));
    for coding in ["gzip", "zstd"] {
        let request = get("/demo/s/bootstrap").header("Accept-Encoding", coding);
        let answer = server.send(request).expect(200);
        let boundary = answer.need("content-type").split_once("boundary=").unwrap().1;
        let body = String::from_utf8(decoded(&answer)).unwrap();
        assert!(body.ends_with(&format!("--{boundary}--\r\n")));
        assert!(body.contains(&text.repeat(20)));
        let head = server.send(head("/demo/s/bootstrap").header("Accept-Encoding", coding));
        for name in ["content-encoding", "vary", "content-length", "stream-next-offset"] {
            assert_eq!(head.header(name), answer.header(name), "{name}");
        }
        head.has(&[("content-encoding", coding), ("vary", "accept, accept-encoding")]);
    }
    let vary = |request| server.send(request).expect(200).need("vary").to_owned();
    assert_eq!(vary(head("/demo/s")), vary(get("/demo/s")));
    assert_eq!(vary(get("/demo/s?offset=now")), "accept, accept-encoding");
}

#[test]
fn snapshots_and_their_ranges_and_events_without_a_backlog_are_sent_as_they_are() {
    let server = compressing(|_| {});
    server.create("/demo/s", "text/plain", long_text());
    server.publish("/demo/s/snapshot/0", &long_text());
    let snapshot = get("/demo/s/snapshot/0").header("Accept-Encoding", "gzip, zstd");
    let whole = server.send(snapshot.clone()).expect(200).lacks(&["content-encoding"]);
    assert_eq!(whole.body, long_text().as_bytes());
    let part = server.send(snapshot.header("Range", "bytes=10-4999")).expect(206);
    assert_eq!(part.clone().lacks(&["content-encoding"]).body, long_text().as_bytes()[10..5000]);
    for (start, accept) in [("now", "gzip, zstd"), ("-1", "zstd"), ("-1", "gzip;q=0, *")] {
        let mut live = server.connect();
        live.send(&fetched(get(format!("/demo/s?offset={start}&live=sse")), accept));
        live.answer_head().expect(200).lacks(&["content-encoding", "vary"]);
    }
}

#[test]
fn a_backlog_by_sse_takes_at_most_twice_the_bytes_of_a_compressed_read() {
    let server = compressing(|config| config.read_page_bytes = 4 << 20);
    let mut rng = Rng::new(1);
    let tokens: Vec<_> =
        (0..10_000).map(|_| format!(r#"{{"token":"w{}"}}"#, rng.below(500))).collect();
    let create = put("/demo/s").json(format!("[{}]", tokens.join(",")));
    server.send(create.header("Stream-Closed", "true")).expect(201);
    let ask = |query: &str, accept: &str| {
        server.send(fetched(get(format!("/demo/s?offset=-1{query}")), accept))
    };
    let (read, events) = (ask("", "gzip"), ask("&live=sse", "gzip, deflate, br, zstd"));
    let events = events.has(&[("content-encoding", "gzip"), ("vary", "accept-encoding")]);
    assert!(events.body.len() <= 2 * read.body.len(), "{} {}", events.body.len(), read.body.len());
    let without_cursors = |body: &[u8]| {
        let lines = std::str::from_utf8(body).unwrap().lines();
        lines.filter(|line| !line.contains("streamCursor")).collect::<String>()
    };
    assert_eq!(without_cursors(&decoded(&events)), without_cursors(&ask("&live=sse", "").body));
}

#[test]
fn events_after_a_compressed_backlog_arrive_at_once_and_hold_no_encoder() {
    let server = compressing(|config| {
        config.encoders_max = 1;
        config.sse_max_duration = std::time::Duration::from_hours(1);
    });
    server.create("/demo/s", "application/octet-stream", Rng::new(1).bytes(200_000));
    let mut live = server.connect();
    let request = get("/demo/s?offset=-1&live=sse").header("Via", "1.1 proxy");
    live.send(&fetched(request, "gzip"));
    live.answer_head().has(&[("content-encoding", "gzip")]);
    let mut events = CompressedEvents::new(live);
    events.read_until("upToDate");
    let page = server.send(get("/demo/s").header("Accept-Encoding", "gzip"));
    page.has(&[("content-encoding", "gzip")]);
    for len in [1, 100_000] {
        let end = server.append("/demo/s", "application/octet-stream", vec![7; len]);
        events.read_until(&format!(r#""streamNextOffset":"{end}""#));
    }
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    assert!(events.finish().contains("streamClosed"));
}

/// The body of an SSE response in gzip.
struct CompressedEvents {
    connection: Connection,
    decoder: flate2::write::GzDecoder<Vec<u8>>,
    /// The decoded bytes up to the last sync flush. Go's decoder hands on only these.
    flushed: usize,
    /// The bytes that have arrived.
    received: usize,
}

impl CompressedEvents {
    fn new(connection: Connection) -> Self {
        let decoder = flate2::write::GzDecoder::new(Vec::new());
        Self { connection, decoder, flushed: 0, received: 0 }
    }

    fn read_until(&mut self, end: &str) {
        while !String::from_utf8_lossy(&self.decoder.get_ref()[..self.flushed]).contains(end) {
            let chunk = self.connection.chunk().unwrap().unwrap();
            self.received += chunk.len();
            self.decoder.write_all(&chunk).unwrap();
            if chunk.ends_with(&[0, 0, 0xff, 0xff]) {
                self.decoder.flush().unwrap();
                self.flushed = self.decoder.get_ref().len();
            }
        }
    }

    /// The whole text. This verifies the length and the checksum.
    fn finish(mut self) -> String {
        while let Some(chunk) = self.connection.chunk().unwrap() {
            self.decoder.write_all(&chunk).unwrap();
        }
        String::from_utf8(self.decoder.finish().unwrap()).unwrap()
    }
}

#[test]
fn a_long_poll_with_data_is_compressed() {
    let server = compressing(|_| {});
    server.create("/demo/s", "text/plain", long_text());
    let request = get("/demo/s?offset=-1&live=long-poll").header("Accept-Encoding", "zstd");
    let answer = server.send(request).expect(200);
    assert_eq!(answer.need("content-encoding"), "zstd");
    assert_eq!(decoded(&answer), long_text().as_bytes());
}

#[test]
fn without_encoders_nothing_is_compressed() {
    let server = compressing(|config| config.encoders_max = 0);
    server.create("/demo/s", "text/plain", long_text());
    for path in ["/demo/s", "/demo/s/bootstrap"] {
        let answer = server.send(get(path).header("Accept-Encoding", "gzip, zstd")).expect(200);
        answer.lacks(&["content-encoding"]).has(&[("vary", "accept")]);
    }
}

#[test]
fn with_all_encoders_busy_a_body_is_sent_uncompressed_with_the_identity_etag() {
    let server = compressing(|config| config.encoders_max = 1);
    // More than the sockets hold, and nothing that can be compressed.
    let noise = Rng::new(1).bytes(16 * 1024 * 1024);
    server.create("/demo/big", "application/octet-stream", &noise);
    server.create("/demo/s", "text/plain", long_text());
    let read = || server.send(get("/demo/s").header("Accept-Encoding", "gzip")).expect(200);
    let tag = server.send(get("/demo/s")).need("etag").to_owned();
    let mut taking = server.connect();
    taking.send(&get("/demo/big").header("Accept-Encoding", "gzip"));
    assert_eq!(taking.answer_head().need("content-encoding"), "gzip");
    let answer = read().lacks(&["content-encoding"]).has(&[("etag", &tag)]);
    assert_eq!(answer.body, long_text().as_bytes());
    let known = get("/demo/s").header("Accept-Encoding", "gzip").header("If-None-Match", &tag);
    server.send(known).expect(304);
    drop(taking);
    crate::support::eventually("the encoder is free again", || {
        read().header("content-encoding") == Some("gzip")
    });
}

#[test]
fn pages_around_buffer_sizes_decompress_to_the_original_bytes() {
    let server = compressing(|_| {});
    // Messages around the sizes of pages and of an encoder's steps.
    for len in [1024, 32 * 1024 - 1, 32 * 1024, 32 * 1024 + 1, 300 * 1024] {
        let stream = format!("/demo/{len}");
        let body: String = long_text().repeat(3).chars().take(len).collect();
        server.send(put(&stream).text(&body)).expect(201);
        for coding in ["gzip", "zstd"] {
            let answer = server.send(get(&stream).header("Accept-Encoding", coding)).expect(200);
            assert_eq!(decoded(&answer), body.as_bytes(), "{len} {coding}");
        }
    }
}

#[test]
fn a_multi_stream_read_is_compressed_as_a_page_and_as_events() {
    let server = compressing(|_| {});
    let numbers = (0..1000).collect::<serde_json::Value>().to_string();
    server.send(put("/demo/s").json(&numbers).header("Stream-Closed", "true")).expect(201);
    for query in ["", "?live=sse"] {
        let read = post(format!("/-/read/demo{query}")).json(r#"{"streams":{"s":"-1"}}"#);
        let answer = server.send(fetched(read, "gzip"));
        let text = decoded(&answer.has(&[("content-encoding", "gzip")]));
        assert!(String::from_utf8(text).unwrap().contains(&numbers), "{query}");
    }
}

#[test]
fn events_are_not_compressed_for_a_client_that_may_hold_them_back() {
    let server = compressing(|_| {});
    let numbers = (0..1000).collect::<serde_json::Value>().to_string();
    server.send(put("/demo/s").json(&numbers).header("Stream-Closed", "true")).expect(201);
    let many = post("/-/read/demo?live=sse").json(r#"{"streams":{"s":"-1"}}"#);
    // The defaults of Ruby's Net::HTTP, Apache HttpClient and Go.
    for codings in ["gzip;q=1.0,deflate;q=0.6,identity;q=0.3", "gzip, x-gzip, deflate", "gzip"] {
        for read in [get("/demo/s?offset=-1&live=sse"), many.clone()] {
            let events = server.send(proxied(read, codings)).lacks(&["content-encoding"]);
            assert!(events.text().contains(&numbers), "{codings}");
        }
        server.send(proxied(get("/demo/s"), codings)).has(&[("content-encoding", "gzip")]);
    }
}

#[test]
fn only_proxies_and_browsers_get_compression_on_loopback() {
    let server = Headwater::start();
    let numbers = (0..1000).collect::<serde_json::Value>().to_string();
    server.send(put("/demo/s").json(&numbers).header("Stream-Closed", "true")).expect(201);
    for read in [
        get("/demo/s"),
        get("/demo/s?offset=-1&live=long-poll"),
        get("/demo/s?offset=-1&live=sse"),
        get("/demo/s/bootstrap"),
        post("/-/read/demo").json(r#"{"streams":{"s":"-1"}}"#),
    ] {
        // These are the headers of Node's `fetch`.
        let nearby = read
            .clone()
            .header("Accept-Encoding", "gzip, deflate")
            .header("Sec-Fetch-Mode", "cors");
        server.send(nearby.clone()).expect(200).lacks(&["content-encoding"]);
        for (name, value) in [
            ("Forwarded", "for=192.0.2.7"),
            ("X-Forwarded-For", "192.0.2.7"),
            ("X-Forwarded-Proto", "https"),
            ("X-Real-IP", "192.0.2.7"),
            ("Via", "1.1 proxy"),
            ("Origin", &format!("http://{}", server.host())),
            ("Sec-Fetch-Site", "same-origin"),
        ] {
            let answer = server.send(nearby.clone().header(name, value)).expect(200);
            assert_eq!(answer.header("content-encoding"), Some("gzip"), "{name}");
        }
        let insisting = read.header("Accept-Encoding", "gzip, identity;q=0");
        server.send(insisting).expect(200).has(&[("content-encoding", "gzip")]);
    }
    let nearby = server.send(get("/demo/s").header("Accept-Encoding", "gzip"));
    let plain = server.send(get("/demo/s"));
    nearby.has(&[("etag", plain.need("etag")), ("vary", "accept, accept-encoding")]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn a_trusted_proxy_that_adds_no_header_gets_compression() {
    let proxies = Proxies::new([Network::parse("127.0.0.2").unwrap()]);
    let server = Headwater::with(|config| config.trusted_proxies = proxies);
    server.create("/demo/s", "text/plain", long_text());
    for path in ["/demo/s?max_bytes=1", "/demo/s/bootstrap"] {
        // This is what a plain `proxy_pass` of nginx 1.30 sends.
        let request = get(path).header("Accept-Encoding", "gzip");
        server.connect_from([127, 0, 0, 2]).round(&request).has(&[("content-encoding", "gzip")]);
        server.send(request).expect(200).lacks(&["content-encoding"]);
    }
}

#[test]
fn a_page_that_does_not_shrink_is_in_stored_blocks() {
    let server = compressing(|_| {});
    let noise = Rng::new(1).bytes(60_000);
    server.create("/demo/s", "application/octet-stream", &noise);
    let answer = server.send(get("/demo/s").header("Accept-Encoding", "gzip")).expect(200);
    assert_eq!(decoded(&answer), noise);
    // The header of gzip has 10 bytes, and that of a stored block 5.
    assert_eq!(answer.body[15..][..32 * 1024], noise[..32 * 1024]);
}
