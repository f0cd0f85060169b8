//! How many streams and bytes may be kept: what is refused, and that room comes back.

use crate::support::{Headwater, delete, eventually, get, head, post, put};

#[test]
fn the_bucket_stream_limit_is_409_and_applies_per_bucket() {
    let mut server = Headwater::with(|config| config.limits.quotas.bucket_streams_max = Some(2));
    server.send(put("/other")).expect(201);
    let full = |server: &Headwater| {
        let refused = server.send(put("/demo/c").text("x")).problem(409, "BUCKET_STREAM_LIMIT");
        assert_eq!(refused.value()["limit"], 2);
        assert_eq!(refused.value()["limit_name"], "max-bucket-streams");
        server.send(get("/demo/c")).expect(404);
    };
    server.create("/demo/a", "text/plain", "x");
    server.create("/demo/b", "text/plain", "x");
    full(&server);
    server.send(put("/demo/a").text("x")).expect(200);
    server.send(post("/demo/a").text("y")).expect(204);
    server.create("/other/a", "text/plain", "x");
    server.create("/v1/stream/a", "text/plain", "x");
    server.restart();
    full(&server);
    server.send(delete("/demo/a")).expect(204);
    server.create("/demo/c", "text/plain", "x");
}

#[test]
fn streams_that_only_forks_hold_count() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_streams_max = Some(2));
    server.create("/demo/a", "text/plain", "x");
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a")).expect(201);
    server.send(delete("/demo/a")).expect(204);
    server.send(put("/demo/b").text("x")).problem(409, "BUCKET_STREAM_LIMIT");
    server.send(delete("/demo/fork")).expect(204);
    eventually("the last fork frees its source", || {
        server.send(put("/demo/b").text("x")).status == 201
    });
}

#[test]
fn the_server_stream_limit_is_409_even_after_a_restart() {
    let mut server = Headwater::with(|config| config.limits.quotas.streams_max = Some(3));
    server.create("/demo/a", "text/plain", "x");
    server.create("/demo/b", "text/plain", "");
    server.create("/v1/stream/a", "text/plain", "x");
    for _ in 0..2 {
        let refused = server.send(put("/v1/stream/b").text("x")).problem(409, "STREAM_LIMIT");
        assert_eq!(refused.value()["limit_name"], "max-streams");
        assert_eq!(refused.value()["limit"], 3);
        server.restart();
    }
    server.send(delete("/demo/a")).expect(204);
    server.create("/v1/stream/b", "text/plain", "x");
    server.send(put("/demo/a").text("x")).problem(409, "STREAM_LIMIT");
}

#[test]
fn a_bucket_over_its_byte_quota_is_507_until_bytes_are_freed() {
    let mut server = Headwater::with(|config| config.limits.quotas.bucket_bytes_max = Some(100));
    server.send(put("/other")).expect(201);
    server.create("/demo/s", "text/plain", "x".repeat(60));
    // The quota is soft: what crosses it is still taken.
    server.append("/demo/s", "text/plain", "x".repeat(60));
    let full = |server: &Headwater| {
        for request in [post("/demo/s").text("y"), put("/demo/t").text("y")] {
            let refused = server.send(request).problem(507, "BUCKET_BYTES_LIMIT");
            assert_eq!(refused.value()["limit"], 100);
            assert_eq!(refused.value()["limit_name"], "max-bucket-size");
        }
        let batch = server.send(post("/demo/s/append-batch").text(b"\0\0\0\x01x")).expect(200);
        assert_eq!(batch.value()[0]["code"], "BUCKET_BYTES_LIMIT");
        assert_eq!(server.send(head("/demo/s")).next_offset(), format!("{:020}", 120));
    };
    full(&server);
    server.create("/other/s", "text/plain", "x");
    server.restart();
    full(&server);
    // What gives bytes back is always taken, and closing adds none.
    server.publish("/demo/s/snapshot/60", "12");
    full(&server);
    server.send(put("/demo/s/retention/60")).expect(204);
    server.append("/demo/s", "text/plain", "x".repeat(37));
    server.append("/demo/s", "text/plain", "x");
    server.send(post("/demo/s").text("y")).problem(507, "BUCKET_BYTES_LIMIT");
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    server.send(delete("/demo/s")).expect(204);
    server.create("/demo/s", "text/plain", "x".repeat(99));
    server.send(post("/demo/s").text("y")).expect(204);
    server.send(post("/demo/s").text("y")).problem(507, "BUCKET_BYTES_LIMIT");
}

#[test]
fn a_fork_adds_its_own_bytes_only() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_bytes_max = Some(100));
    server.create("/demo/s", "text/plain", "x".repeat(90));
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/s")).expect(201);
    server.append("/demo/fork", "text/plain", "123456789");
    server.append("/demo/fork", "text/plain", "0");
    server.send(post("/demo/fork").text("y")).problem(507, "BUCKET_BYTES_LIMIT");
}

#[test]
fn a_snapshot_over_the_bucket_byte_quota_is_507() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_bytes_max = Some(1000));
    server.create("/demo/s", "text/plain", "x".repeat(400));
    let publish = |path: &str, len: usize| server.send(put(path).text("s".repeat(len)));
    let at = "/demo/s/snapshot/400";
    for request in [put(at).text("s".repeat(700)), put(at).text("s".repeat(700)).chunked()] {
        let refused = server.send(request).problem(507, "BUCKET_BYTES_LIMIT");
        assert_eq!(refused.value()["limit_name"], "max-bucket-size");
    }
    server.send(get("/demo/s/snapshot")).expect(404);
    server.append("/demo/s", "text/plain", "y");
    publish(at, 599).expect(204);
    server.send(post("/demo/s").text("z")).problem(507, "BUCKET_BYTES_LIMIT");
    // What is no longer than what can go for it is taken: else nobody could make room.
    publish("/ds/demo/s/snapshot/401", 900).expect(204);
    publish("/ds/demo/s/snapshot/401", 10).expect(204);
    server.append("/demo/s", "text/plain", "z");
    // What a fork has of its source is not given back.
    server.append("/demo/s", "text/plain", "x".repeat(900));
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/s")).expect(201);
    publish("/demo/fork/snapshot/1302", 900).problem(507, "BUCKET_BYTES_LIMIT");
}

#[test]
fn snapshots_fill_a_bucket_to_twice_its_limit_at_most() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_bytes_max = Some(100));
    server.text_stream("/demo/s", &[&"x".repeat(88), "a", "b"]);
    let publish = |path: &str, len: usize| server.send(put(path).text("s".repeat(len)));
    publish("/demo/s/snapshot/88", 80).expect(204);
    publish("/demo/s/snapshot/89", 111).problem(507, "BUCKET_BYTES_LIMIT");
    publish("/demo/s/snapshot/89", 110).expect(204);
    // A fork counts the snapshot that it inherits.
    server.send(put("/other")).expect(201);
    server.create("/other/s", "text/plain", "x".repeat(91));
    let fork = || server.send(put("/other/fork").header("Stream-Forked-From", "/demo/s"));
    fork().problem(507, "BUCKET_BYTES_LIMIT");
    server.send(delete("/other/s")).expect(204);
    fork().expect(201);
    // On `/ds`, a snapshot takes the room of the messages that it discards, unless forks keep them.
    publish("/ds/demo/s/snapshot/90", 200).problem(507, "BUCKET_BYTES_LIMIT");
    server.send(delete("/other/fork")).expect(204);
    publish("/ds/demo/s/snapshot/90", 200).expect(204);
    assert_eq!(server.send(get("/-/usage/demo")).value()["stored_bytes"], 200);
}

#[test]
fn a_fork_of_a_deleted_source_frees_a_full_bucket_by_a_snapshot_and_retention() {
    let server = Headwater::with(|config| config.limits.quotas.bucket_bytes_max = Some(100));
    server.create("/demo/s", "text/plain", "x".repeat(99));
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/s").text("y")).expect(201);
    server.send(delete("/demo/s")).expect(204);
    server.publish("/demo/fork/snapshot/99", "state");
    server.send(post("/demo/fork").text("z")).problem(507, "BUCKET_BYTES_LIMIT");
    server.send(put("/demo/fork/retention/99")).expect(204);
    server.send(post("/demo/fork").text("z")).expect(204);
}
