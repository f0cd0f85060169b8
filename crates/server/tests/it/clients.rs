//! What clients of many languages send, and need: names of character sets, types that nobody chose,
//! time limits of their own.

use std::time::{Duration, Instant};

use crate::changes::live::LONG_POLLS;
use crate::metrics::reaches;
use crate::support::{Headwater, get, head, offset, post, put};

#[test]
fn another_charset_is_accepted_only_for_ascii_or_json_bodies() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain; charset=utf-8", "");
    let latin = "text/plain; charset=ISO-8859-1";
    server.append("/demo/s", latin, "plain");
    let refused = server.send(post("/demo/s").typed(latin, b"caf\xe9"));
    let refused = refused.problem(409, "CONTENT_TYPE_MISMATCH");
    assert!(refused.text().contains("utf-8") && refused.text().contains("ISO-8859-1"));
    let batch = [&[0, 0, 0, 4][..], b"caf\xe9"].concat();
    let batch = server.send(post("/demo/s/append-batch").typed(latin, batch)).expect(200);
    assert_eq!(batch.value()[0]["code"], "CONTENT_TYPE_MISMATCH");
    server.append("/demo/s", "text/plain", "caf\u{e9}");
    assert_eq!(server.send(get("/demo/s")).text(), "plaincaf\u{e9}");
    server.create("/demo/json", "application/json", "");
    server.append("/demo/json", "application/json; charset=ISO-8859-1", "[\"caf\u{e9}\"]");
}

/// axios, Ruby and Perl say this of a request without a body.
#[test]
fn a_mismatch_with_a_form_content_type_is_409_and_explains_creation() {
    let server = Headwater::start();
    let form = "application/x-www-form-urlencoded";
    server.send(put("/demo/s").typed(form, "")).expect(201);
    let refused = server.send(post("/demo/s").text("x")).problem(409, "CONTENT_TYPE_MISMATCH");
    for part in [form, "text/plain", "fixed when it is created"] {
        assert!(refused.text().contains(part), "{}", refused.shown());
    }
}

#[test]
fn prefer_wait_shortens_a_long_poll_but_cannot_extend_it() {
    let server = Headwater::with(|config| config.long_poll_timeout = Duration::from_secs(15));
    server.text_stream("/demo/s", &["x"]);
    let target = "/demo/s?offset=now&live=long-poll";
    for (prefer, least) in [("wait=1", 1), ("respond-async, Wait=0; x", 0)] {
        let begun = Instant::now();
        let answer = server.send(get(target).header("Prefer", prefer)).expect(204);
        assert!(answer.need("preference-applied").starts_with("wait="));
        let took = begun.elapsed();
        assert!(took >= Duration::from_secs(least) && took < Duration::from_secs(10), "{took:?}");
    }
    let server = Headwater::with(|config| config.long_poll_timeout = Duration::from_millis(100));
    server.text_stream("/demo/s", &["x"]);
    let answer = server.send(get(target).header("Prefer", "wait=5")).expect(204);
    assert_eq!(answer.header("preference-applied"), None, "it was the server's own time");
}

#[test]
fn range_applies_to_get_but_not_to_head() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["x"]);
    let path = format!("/demo/s/snapshot/{}", offset(1));
    server.publish(&path, "0123456789");
    let part = |request: crate::support::Request| request.header("Range", "bytes=0-1");
    server.send(part(get(&path))).expect(206).has(&[("content-length", "2")]);
    server.send(part(head(&path))).expect(200).has(&[("content-length", "10")]);
}

#[test]
fn a_percent_encoded_live_parameter_counts_as_a_live_reader() {
    let server = Headwater::with(|config| {
        config.limits.requests_max = 4;
        config.long_poll_timeout = Duration::from_secs(10);
    });
    server.text_stream("/demo/s", &["x"]);
    let mut waiting = Vec::new();
    for _ in 0..8 {
        let mut wire = server.connect();
        wire.send(&get("/demo/s?offset=now&%6Cive=long-%70oll"));
        waiting.push(wire);
    }
    reaches(&server, LONG_POLLS, 8.0);
    assert_eq!(server.send(get("/demo/s")).expect(200).text(), "x");
    server.append("/demo/s", "text/plain", "y");
    for wire in &mut waiting {
        assert_eq!(wire.answer("GET").expect(200).text(), "y");
    }
}

/// A proxy may take a folder off the path; the places that the server names are right all the same.
#[test]
fn a_fork_source_may_be_given_as_a_public_url() {
    let server = Headwater::with(|config| {
        config.public_url = Some("https://example.test/streams".to_owned());
    });
    server.text_stream("/demo/s", &["x"]);
    let named = ["/streams/demo/s", "/demo/s", "https://example.test/streams/demo/s"];
    for (number, source) in named.iter().enumerate() {
        let fork = put(format!("/demo/f{number}")).header("Stream-Forked-From", source);
        server.send(fork).expect(201);
    }
    let foreign = put("/demo/f").header("Stream-Forked-From", "https://other.test/demo/s");
    server.send(foreign).problem(400, "INVALID_FORK");
}
