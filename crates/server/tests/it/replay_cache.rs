//! Repeated replays come from the cache, and never have other messages than the stream has now.

use std::time::Duration;

use crate::compression::{decoded, long_text, proxied};
use crate::metrics::{check, measured, reaches};
use crate::support::{Headwater, Request, delete, get, post, put};

const CHAT: &str = "/demo/chat";
const JSON: &str = "application/json";
const FRAMES: &str = "application/vnd.headwater.frames";
const CACHE_BYTES: &str = "headwater_snapshot_cache_bytes";

fn chat(server: &Headwater, word: &str) -> Vec<String> {
    let tokens: Vec<_> = (0..1000).map(|number| format!("\"{word} {number}\"")).collect();
    server.create(CHAT, JSON, "");
    for some in tokens.chunks(100) {
        server.append(CHAT, JSON, array(some));
    }
    tokens
}

fn array(messages: &[String]) -> String {
    format!("[{}]", messages.join(","))
}

/// Checks the first read, the one that fills the cache, and one from the cache, in each coding.
#[track_caller]
fn expect_replays(server: &Headwater, request: &Request, expected: impl AsRef<[u8]>) {
    for coding in ["identity", "gzip", "zstd"] {
        let first = server.send(proxied(request.clone(), coding)).expect(200);
        assert!(decoded(&first) == expected.as_ref(), "{coding}");
        for _ in 0..2 {
            let again = server.send(proxied(request.clone(), coding)).expect(200);
            assert!(again.body == first.body, "{coding}");
            for name in ["etag", "content-encoding", "content-length", "stream-next-offset"] {
                assert_eq!(again.header(name), first.header(name), "{coding}: {name}");
            }
        }
    }
}

#[test]
fn only_a_repeated_replay_is_cached() {
    let server = Headwater::start();
    chat(&server, "token");
    server.send(proxied(get(CHAT), "gzip")).expect(200);
    check(&server, &[(CACHE_BYTES, 0.0)]);
    server.send(proxied(get(CHAT), "gzip")).expect(200);
    assert!(measured(&server, CACHE_BYTES) > Some(0.0));
}

#[test]
fn each_format_has_its_own_body() {
    let server = Headwater::start();
    let tokens = chat(&server, "token");
    let frames = get(CHAT).header("Accept", FRAMES);
    let expected = server.send(frames.clone()).expect(200).body;
    expect_replays(&server, &get(CHAT), array(&tokens));
    expect_replays(&server, &frames, expected);
    let lines = get(CHAT).header("Accept", "application/x-ndjson");
    expect_replays(&server, &lines, tokens.join("\n") + "\n");
}

#[test]
fn a_replay_follows_appends_a_close_and_a_new_stream_of_the_same_length() {
    let server = Headwater::start();
    let mut tokens = chat(&server, "first");
    expect_replays(&server, &get(CHAT), array(&tokens));
    server.send(delete(CHAT)).expect(204);
    server.send(get(CHAT)).expect(404);
    tokens = chat(&server, "other");
    expect_replays(&server, &get(CHAT), array(&tokens));
    server.append(CHAT, JSON, "1");
    tokens.push("1".to_owned());
    expect_replays(&server, &get(CHAT), array(&tokens));
    server.send(post(CHAT).header("Stream-Closed", "true")).expect(204);
    server.send(get(CHAT)).expect(200).has(&[("stream-closed", "true")]);
}

#[test]
fn a_cached_replay_of_discarded_messages_is_refused() {
    let server = Headwater::start();
    let tokens = chat(&server, "token");
    let from_start = get(format!("{CHAT}?offset=0"));
    expect_replays(&server, &from_start, array(&tokens));
    let second = tokens[0].len() + 1;
    server.send(put(format!("/ds{CHAT}/snapshot/{second}")).text("one token")).expect(204);
    server.send(from_start).expect(410);
    expect_replays(&server, &get(format!("{CHAT}?offset={second}")), array(&tokens[1..]));
}

#[test]
fn a_purge_ends_only_after_the_cache_has_dropped_the_replays() {
    let server = Headwater::start();
    expect_replays(&server, &get(CHAT), array(&chat(&server, "secret")));
    server.send(delete(CHAT)).expect(204);
    server.send(post("/-/purge")).expect(202);
    reaches(&server, "headwater_purges_total", 1.0);
    check(&server, &[(CACHE_BYTES, 0.0)]);
}

#[test]
fn a_long_replay_is_whole_during_and_after_a_purge_of_other_data() {
    let server = Headwater::with(|config| {
        config.read_page_bytes = 4 << 20;
        config.purge_within = Duration::from_secs(1);
    });
    let text = long_text().repeat(12);
    server.create(CHAT, "text/plain", &text);
    expect_replays(&server, &get(CHAT), &text);
    server.send(post("/-/purge")).expect(202);
    expect_replays(&server, &get(CHAT), &text);
    reaches(&server, "headwater_purges_total", 1.0);
    expect_replays(&server, &get(CHAT), &text);
}
