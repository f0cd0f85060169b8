//! HTTP/1.0 has no chunks, so a response needs `Content-Length` or content that shows its end
//! (`protocol.md` §2.7). So does one that a deploy cuts, since some proxies add the last chunk.

use serde_json::json;

use crate::compression::{decoded, long_text, proxied};
use crate::support::{Answer, Headwater, PAGE, get};

const FRAMES: &str = "application/vnd.headwater.frames";
const LINES: &str = "application/x-ndjson";
const RECORDS: &str = "application/vnd.durable-stream-records+ndjson";

/// Streams whose pages are long enough to be sent in pieces.
fn server() -> Headwater {
    let server = Headwater::with(|config| config.read_page_bytes = 1 << 20);
    let text = long_text();
    for prefix in ["/demo", "/v1/stream"] {
        server.text_stream(&format!("{prefix}/text"), &[text.as_str(); 3]);
    }
    let lines: Vec<&str> = text.lines().cycle().take(12_000).collect();
    server.create("/demo/json", "application/json", json!(lines).to_string());
    server
}

/// The response to a client that accepts gzip. Fails if the server resets the connection.
fn over_http_10(server: &Headwater, target: &str, accept: &str) -> Answer {
    let mut connection = server.connect();
    let request =
        format!("GET {target} HTTP/1.0\r\nAccept: {accept}\r\nAccept-Encoding: gzip\r\n\r\n");
    connection.write(request.as_bytes());
    let mut head = connection.rest();
    let body = head.split_off(head.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4);
    let head = String::from_utf8(head).unwrap();
    assert!(head.starts_with("HTTP/1.0 200"), "{head}");
    let fields = head.lines().filter_map(|line| line.split_once(": "));
    let headers = fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Answer { status: 200, headers, body }
}

#[test]
fn content_that_does_not_show_its_end_has_a_length() {
    let server = server();
    for (target, accept) in [
        ("/demo/text", "*/*"),
        ("/demo/text?offset=-1&live=long-poll", "*/*"),
        ("/demo/text?offset=tail-400000", FRAMES),
        ("/v1/stream/text", "*/*"),
        ("/demo/text/download", "*/*"),
        ("/demo/json/download", "*/*"),
        ("/demo/json", LINES),
        ("/demo/json", RECORDS),
        ("/demo/json?times=true", RECORDS),
        ("/demo/json?tail_records=100&times=true", RECORDS),
        ("/-/console/", "*/*"),
    ] {
        let expected = server.send(get(target).header("Accept", accept)).body;
        let length = expected.len().to_string();
        let answer = over_http_10(&server, target, accept).has(&[("content-length", &length)]);
        assert!(answer.body == expected, "{target} {accept}");

        let passed_on = get(target).header("Accept", accept).header("Accept-Encoding", "gzip");
        server.send(passed_on.header("Via", "1.0 proxy")).has(&[("content-length", &length)]);
    }
}

#[test]
fn arrays_frames_and_bootstraps_stay_compressed_and_end_without_a_reset() {
    let server = server();
    for (target, accept) in [
        ("/demo/json", "*/*"),
        ("/demo/json", FRAMES),
        ("/demo/text", FRAMES),
        ("/demo/text?offset=-1&live=long-poll", FRAMES),
        ("/demo/text/bootstrap", "*/*"),
        ("/demo/text/bootstrap", FRAMES),
    ] {
        let answer = over_http_10(&server, target, accept).has(&[("content-encoding", "gzip")]);
        assert!(decoded(&answer).len() > 400_000, "{target}");
    }
}

#[test]
fn a_whole_read_or_download_beyond_a_page_has_a_length_unless_it_is_read_as_an_array() {
    let server = Headwater::start();
    let half = "x".repeat(PAGE / 2);
    let message = json!(half).to_string();
    server.text_stream("/demo/text", &[&half, &half, "x"]);
    server.json_stream("/demo/json", &[message.as_str(); 3]);
    for (target, has_length) in [
        ("text", true),
        ("text?offset=oldest", true),
        ("text/download", true),
        ("json/download", true),
        ("text?max_bytes=99999999", false),
        ("json", false),
        (&format!("text?offset={:020}", PAGE / 2), false),
        ("text?offset=-1&live=long-poll", false),
    ] {
        let answer = server.send(proxied(get(format!("/demo/{target}")), "gzip")).expect(200);
        if has_length {
            assert_eq!(answer.need("content-length"), answer.body.len().to_string());
            assert!(answer.lacks(&["content-encoding"]).body.len() > PAGE, "{target}");
        } else {
            answer.has(&[("content-encoding", "gzip")]);
        }
    }
}
