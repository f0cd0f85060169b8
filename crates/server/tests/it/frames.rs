//! Reads and bootstraps with each message behind its length (`protocol.md` §18.4).

use crate::support::{Answer, Headwater, get, offset, post, put};

const FRAMES: &str = "application/vnd.headwater.frames";

fn read(server: &Headwater, target: &str) -> (Vec<Vec<u8>>, Answer) {
    let answer = server.send(get(target).header("Accept", FRAMES)).expect(200);
    let (mut frames, mut rest) = (Vec::new(), &answer.body[..]);
    while !rest.is_empty() {
        let (len, after) = rest.split_first_chunk().unwrap();
        let (frame, after) = after.split_at(u32::from_be_bytes(*len) as usize);
        frames.push(frame.to_vec());
        rest = after;
    }
    (frames, answer.has(&[("content-type", FRAMES)]))
}

#[test]
fn messages_of_any_length_keep_their_boundaries_from_memory_and_from_files() {
    let mut server = Headwater::with(|config| config.read_page_bytes = 4 << 20);
    // Around the sizes of a piece of a response, and of a read from a file.
    let lens = [1, 65_534, 3, 262_142, 700_000, 65_533, 2];
    let messages = lens.map(|len| format!("\"{}\"", ",".repeat(len)));
    server.create("/demo/json", "application/json", format!("[{}]", messages.join(",")));
    server.create("/demo/bytes", "image/png", "");
    for message in &messages {
        server.append("/demo/bytes", "image/png", message);
    }
    let messages = messages.map(String::into_bytes);
    for _ in 0..2 {
        for stream in ["/demo/json", "/demo/bytes"] {
            assert!(read(&server, stream).0 == messages, "{stream}");
            let (parts, _) = read(&server, &format!("{stream}/bootstrap"));
            assert!(parts[0].is_empty() && parts[1..] == messages, "{stream}");
        }
        server.restart();
    }
}

#[test]
fn a_frames_page_is_a_valid_batch_body_and_has_its_own_etag() {
    let server = Headwater::start();
    server.text_stream("/demo/a", &["one", "two"]);
    server.create("/demo/b", "text/plain", "");
    let (_, page) = read(&server, "/demo/a");
    server.send(post("/demo/b/append-batch").text(&page.body)).expect(200);
    assert_eq!(read(&server, "/demo/b?offset=-1&live=long-poll").0, [b"one", b"two"]);
    assert!(read(&server, "/demo/b?offset=now").0.is_empty());
    server.send(get("/demo/a").header("If-None-Match", page.need("etag"))).expect(200);
    server.send(post("/demo/a").text("x").header("If-Match", page.need("etag"))).expect(204);
}

#[test]
fn a_bootstrap_begins_with_its_snapshot_and_names_the_next_record() {
    let server = Headwater::start();
    server.create("/demo/a", "application/json", "[1,2,3]");
    server.send(put("/demo/a/snapshot?record=1").typed("a/b", "s")).expect(204);
    let (parts, answer) = read(&server, "/demo/a/bootstrap");
    assert_eq!(parts, [b"s", b"2", b"3"]);
    answer.has(&[
        ("stream-snapshot-content-type", "a/b"),
        ("stream-record-next", "3"),
        ("stream-next-offset", &offset(6)),
    ]);
    server.send(get("/demo/a/bootstrap")).has(&[("stream-record-next", "3")]);
}
