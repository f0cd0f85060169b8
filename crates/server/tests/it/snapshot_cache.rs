//! The cache of snapshots: bootstraps read and compress a snapshot once, and never get an old one.

use std::time::Duration;

use headwater_testkit::Rng;

use crate::auth::{self, bearer};
use crate::compression::{decoded, long_text, proxied};
use crate::metrics::{check, measured, reaches};
use crate::support::{Answer, Connection, Headwater, delete, eventually, get, head, post, put};

const BOOTSTRAP: &str = "/demo/s/bootstrap";
/// Only this surface replaces a snapshot at the same offset.
const REPLACE: &str = "/ds/demo/s/snapshot/0";
const BYTES: &str = "application/octet-stream";
const BROWSER: &str = "gzip, deflate, br, zstd";
const CACHE_BYTES: &str = "headwater_snapshot_cache_bytes";
const LOADS: &str = "headwater_snapshot_cache_loads_total";
const COMPRESSIONS: &str = "headwater_snapshot_cache_compressions_total";

/// The longest snapshot that is cached. It is more than the sockets hold.
const LONGEST: usize = 16 << 20;

fn document(server: &Headwater, snapshot: impl AsRef<[u8]>) {
    server.create("/demo/s", "text/plain", "");
    server.send(put("/demo/s/snapshot/0").typed(BYTES, snapshot)).expect(204);
}

fn parts(answer: &Answer) -> Vec<Vec<u8>> {
    let parts = headwater_testkit::multipart::parse(answer.need("content-type"), &decoded(answer));
    parts.into_iter().map(|part| part.body).collect()
}

/// Checks the parts of the bootstrap, with and without compression.
#[track_caller]
fn expect_parts(server: &Headwater, path: &str, expected: &[&str]) {
    let expected: Vec<_> = expected.iter().map(|part| part.as_bytes()).collect();
    for request in [get(path), proxied(get(path), "gzip")] {
        assert!(parts(&server.send(request).expect(200)) == expected);
    }
}

/// A client that has got the head of a bootstrap, and has not read on.
fn slow_reader(server: &Headwater, token: &str) -> Connection {
    let mut reader = server.connect();
    reader.send(&bearer(get(BOOTSTRAP), token).header("Connection", "close"));
    reader.answer_head().expect(200);
    reader
}

#[test]
fn a_first_reader_gets_a_stream_and_the_second_one_fills_the_cache() {
    for (accepted, first) in [(BROWSER, "zstd"), ("gzip", "gzip")] {
        let server = Headwater::start();
        let snapshot = long_text();
        document(&server, &snapshot);
        for (coding, fills) in [(first, 0.0), ("gzip", 1.0), ("gzip", 1.0)] {
            let expected = [("content-encoding", coding)];
            server.send(proxied(head(BOOTSTRAP), accepted)).expect(200).has(&expected);
            let answer = server.send(proxied(get(BOOTSTRAP), accepted)).has(&expected);
            assert!(answer.body.len() < snapshot.len() / 4);
            assert!(parts(&answer) == [snapshot.as_bytes()]);
            check(&server, &[(LOADS, fills), (COMPRESSIONS, fills)]);
        }
    }
}

#[test]
fn a_first_reader_without_a_free_encoder_gets_the_cached_gzip() {
    let server = Headwater::with(|config| config.encoders_max = 1);
    document(&server, long_text());
    server.create("/demo/noise", BYTES, Rng::new(1).bytes(LONGEST));
    let mut slow = server.connect();
    slow.send(&proxied(get("/demo/noise?max_bytes=1"), "gzip"));
    slow.answer_head().has(&[("content-encoding", "gzip")]);
    let answer = server.send(proxied(get(BOOTSTRAP), BROWSER));
    assert!(parts(&answer.has(&[("content-encoding", "gzip")])) == [long_text().as_bytes()]);
}

#[test]
fn many_readers_of_a_new_snapshot_cause_one_compression() {
    let server = Headwater::start();
    let snapshot = long_text();
    document(&server, &snapshot);
    server.send(proxied(get(BOOTSTRAP), BROWSER)).expect(200);
    let mut readers: Vec<_> = (0..100).map(|_| server.connect()).collect();
    for reader in &mut readers {
        reader.send(&proxied(get(BOOTSTRAP), BROWSER));
    }
    for reader in &mut readers {
        let answer = reader.answer("GET").expect(200).has(&[("content-encoding", "gzip")]);
        assert!(answer.body.len() < snapshot.len() / 4);
        assert!(parts(&answer) == [snapshot.as_bytes()]);
    }
    check(&server, &[(LOADS, 1.0), (COMPRESSIONS, 1.0)]);
}

#[test]
fn few_and_many_updates_follow_the_cached_snapshot_in_each_format() {
    let server = Headwater::start();
    let snapshot = long_text();
    document(&server, &snapshot);
    let long_update = snapshot.repeat(2);
    let mut expected = vec![&*snapshot];
    for update in ["short", &long_update] {
        server.append("/demo/s", "text/plain", update);
        expected.push(update);
        expect_parts(&server, BOOTSTRAP, &expected);
        let frames = get(BOOTSTRAP).header("Accept", "application/vnd.headwater.frames");
        let compressed = server.send(proxied(frames.clone(), "gzip")).expect(200);
        let plain = server.send(frames).expect(200);
        assert!(decoded(&compressed) == plain.body);
        assert!(compressed.body.len() < plain.body.len() / 4);
    }
    check(&server, &[(LOADS, 1.0), (COMPRESSIONS, 1.0)]);
}

#[test]
fn a_snapshot_that_does_not_shrink_is_sent_as_it_is() {
    let server = Headwater::start();
    let noise = Rng::new(1).bytes(300_000);
    document(&server, &noise);
    let plain = server.send(get(BOOTSTRAP)).expect(200);
    for request in [get(BOOTSTRAP), head(BOOTSTRAP)] {
        let answer = server.send(proxied(request, "gzip, zstd")).expect(200);
        answer
            .lacks(&["content-encoding"])
            .has(&[("content-length", plain.need("content-length"))]);
    }
    let forced = server.send(proxied(get(BOOTSTRAP), "gzip, identity;q=0")).expect(200);
    assert!(parts(&forced.has(&[("content-encoding", "gzip")])) == [&*noise]);
    // Its updates may still be worth compressing.
    server.append("/demo/s", "text/plain", long_text());
    let answer = server.send(proxied(get(BOOTSTRAP), "gzip")).expect(200);
    assert!(answer.body.len() < noise.len() + long_text().len() / 2);
    assert!(parts(&answer) == [noise, long_text().into_bytes()]);
}

#[test]
fn a_replaced_or_recreated_snapshot_is_never_served() {
    let server = Headwater::start();
    let [first, second, third] = ["a", "b", "c"].map(|letter| letter.repeat(5000));
    document(&server, &first);
    expect_parts(&server, BOOTSTRAP, &[&first]);
    server.publish(REPLACE, &second);
    expect_parts(&server, BOOTSTRAP, &[&second]);
    server.send(delete("/demo/s")).expect(204);
    server.send(get(BOOTSTRAP)).expect(404);
    server.create("/demo/s", "text/plain", "");
    expect_parts(&server, BOOTSTRAP, &[""]);
    server.publish("/demo/s/snapshot/0", &third);
    expect_parts(&server, BOOTSTRAP, &[&third]);
}

#[test]
fn a_revoked_key_gets_nothing_more_of_a_cached_snapshot() {
    let server = auth::server();
    let as_root = |request| server.send(bearer(request, auth::ROOT));
    as_root(put("/demo/s").text("")).expect(201);
    as_root(put("/demo/s/snapshot/0").text(vec![b'x'; LONGEST])).expect(204);
    let key = auth::key(&server, &["demo:read"]);
    let token = key["token"].as_str().unwrap();
    let mut reader = slow_reader(&server, token);
    as_root(delete(format!("/-/keys/{}", key["key_id"].as_str().unwrap()))).expect(204);
    server.send(bearer(get(BOOTSTRAP), token)).expect(401);
    assert!(reader.rest_until_cut() < LONGEST);
}

fn phase_of_purge(server: &Headwater) -> serde_json::Value {
    server.send(get("/-/purge")).value()["phase"].clone()
}

fn delete_and_purge(server: &Headwater) {
    server.send(delete("/demo/s")).expect(204);
    server.send(post("/-/purge")).expect(202);
}

#[test]
fn a_purge_ends_only_after_the_cache_has_dropped_the_snapshot() {
    let server = Headwater::start();
    document(&server, long_text());
    expect_parts(&server, BOOTSTRAP, &[&long_text()]);
    assert!(measured(&server, CACHE_BYTES) > Some(0.0));
    delete_and_purge(&server);
    reaches(&server, "headwater_purges_total", 1.0);
    check(&server, &[(CACHE_BYTES, 0.0)]);
}

#[test]
fn a_purge_waits_for_a_reader_of_a_cached_snapshot() {
    let server = Headwater::start();
    document(&server, vec![b'x'; LONGEST]);
    let mut reader = slow_reader(&server, "");
    delete_and_purge(&server);
    eventually("the purge waits", || phase_of_purge(&server) == "remove");
    assert!(reader.rest().len() > LONGEST);
    reaches(&server, "headwater_purges_total", 1.0);
}

#[test]
fn a_purge_cuts_off_a_reader_of_a_cached_snapshot_at_its_deadline() {
    let server = Headwater::with(|config| config.purge_within = Duration::from_secs(1));
    document(&server, vec![b'x'; LONGEST]);
    let mut reader = slow_reader(&server, "");
    delete_and_purge(&server);
    eventually("the end of the purge", || {
        server.send(get("/-/purge")).value()["oldest_deletion_age_ms"].is_null()
    });
    assert!(reader.rest_until_cut() < LONGEST);
    reaches(&server, CACHE_BYTES, 0.0);
}

#[test]
fn the_cache_takes_a_thirty_second_of_the_memory_limit() {
    let server = Headwater::with(|config| config.memory_limit = Some(64 << 20));
    document(&server, "");
    // Six of these are more than the cache, and the last one is too long for it.
    for (number, count) in [3, 3, 3, 3, 3, 3, 4].into_iter().enumerate() {
        let snapshot = format!("{number}{}", long_text().repeat(count));
        server.publish(REPLACE, &snapshot);
        expect_parts(&server, BOOTSTRAP, &[&snapshot]);
        assert!(measured(&server, CACHE_BYTES) <= Some(f64::from(2 << 20)));
    }
    check(&server, &[(LOADS, 6.0), (COMPRESSIONS, 6.0)]);
}
