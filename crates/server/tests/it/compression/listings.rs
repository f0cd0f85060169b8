//! Listings and the change feed are compressed as pages are.

use super::{CompressedEvents, compressing, decoded, fetched, proxied};
use crate::support::{Headwater, get, head, put};

/// So many that the change feed sends its listing in several pieces.
const STREAMS: usize = 1_000;

fn create_streams(server: &Headwater) {
    server.create_all((0..STREAMS).map(|no| put(format!("/demo/note-{no}")).text("text")));
}

#[test]
fn listings_and_the_change_feed_use_the_preferred_encoding() {
    let server = compressing(|_| {});
    create_streams(&server);
    server.create_all((0..30).map(|no| put(format!("/v1/stream/note-{no}")).text("text")));
    for no in 0..30 {
        server.send(put(format!("/bucket-{no}"))).expect(201);
    }
    for target in [
        "/demo/streams",
        "/-/streams",
        "/-/buckets",
        "/-/changes/demo",
        "/-/changes/demo?prefix=note-99",
        "/-/changes/demo?live=long-poll",
    ] {
        let plain = server.send(get(target)).expect(200).lacks(&["content-encoding"]);
        for coding in ["gzip", "zstd"] {
            let coded = server.send(get(target).header("Accept-Encoding", coding)).expect(200);
            assert_eq!(coded.header("content-encoding"), Some(coding), "{target}");
            assert_eq!(coded.need("vary"), "accept-encoding");
            assert_eq!(decoded(&coded), plain.body, "{target}");
            assert!(coded.body.len() < plain.body.len() / 3, "{target}: {}", coded.body.len());
        }
        let request = head(target).header("Accept-Encoding", "gzip");
        server.send(request).expect(200).lacks(&["content-encoding"]);
    }
}

#[test]
fn short_listings_and_those_for_nearby_clients_are_not_compressed() {
    let server = Headwater::start();
    create_streams(&server);
    for target in ["/demo/streams", "/-/changes/demo"] {
        let nearby = get(target).header("Accept-Encoding", "gzip");
        server.send(nearby).expect(200).lacks(&["content-encoding"]);
        let short = proxied(get(format!("{target}?prefix=note-999")), "gzip");
        server.send(short).expect(200).lacks(&["content-encoding"]);
        server.send(proxied(get(target), "gzip")).has(&[("content-encoding", "gzip")]);
    }
}

#[test]
fn only_the_first_event_of_the_feed_is_compressed_and_an_idle_feed_holds_no_encoder() {
    let server = compressing(|config| {
        config.encoders_max = 1;
        config.sse_max_duration = std::time::Duration::from_hours(1);
    });
    create_streams(&server);
    let open = |request| {
        let mut connection = server.connect();
        connection.send(&request);
        (connection.answer_head().expect(200), connection)
    };
    let feed = || get("/-/changes/demo?live=sse");
    // This client may buffer decoded events, and the next one has no backlog.
    open(proxied(feed(), "gzip")).0.lacks(&["content-encoding"]);
    let from_now = get("/-/changes/demo?live=sse&after=now");
    open(fetched(from_now, "gzip")).0.lacks(&["content-encoding"]);

    let (response, connection) = open(fetched(feed(), "gzip, zstd"));
    response.has(&[("content-encoding", "gzip")]);
    let mut events = CompressedEvents::new(connection);
    events.read_until("]}\nid:");
    assert!(events.received < events.flushed / 5, "{} of {}", events.received, events.flushed);

    let listing = get("/demo/streams").header("Accept-Encoding", "gzip");
    server.send(listing).has(&[("content-encoding", "gzip")]);
    server.create("/demo/later", "text/plain", "text");
    events.read_until(r#""stream_id":"later""#);
}
