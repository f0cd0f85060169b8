//! SSE events that join messages have at most 32 KiB (`protocol.md` §11.1, §28.2).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use crate::support::{Headwater, Sse, offset, post};

const JOINED_BYTES_MAX: usize = 32 * 1024;

/// Creates a closed stream that has `count` times the same message.
fn fill(server: &Headwater, id: &str, content_type: &str, message: &[u8], count: usize) {
    let path = format!("/demo/{id}");
    server.create(&path, content_type, "");
    let frame = [&u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat();
    let batch = post(format!("{path}/append-batch")).typed(content_type, frame.repeat(100));
    for _ in 0..count / 100 {
        server.send(batch.clone().header("Prefer", "return=minimal")).expect(204);
    }
    server.send(post(&path).header("Stream-Closed", "true")).expect(204);
}

fn longest_event(sse: &Sse) -> usize {
    str::from_utf8(&sse.raw).unwrap().split_inclusive("\n\n").map(str::len).max().unwrap()
}

#[test]
fn a_backlog_comes_in_events_of_32_kib_whatever_its_encoding_adds() {
    let server = Headwater::start();
    let cases: [(&str, &[u8], &str); 4] = [
        ("application/json", br#"{"type":"text-delta","delta":"word"}"#, "word"),
        ("application/json", b"[[\n\"word\"\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n\n]]", "word"),
        ("text/plain", b"word\n \n \n \n \n \n \n \n \n \n \n \n \n \n", "word"),
        ("text/plain", &[0xff; 30], &"\u{fffd}".repeat(30)),
    ];
    for (index, (content_type, message, mark)) in cases.into_iter().enumerate() {
        fill(&server, &index.to_string(), content_type, message, 3000);
        let mut sse = server.sse(&format!("/demo/{index}?offset=-1&live=sse"));
        let mut received = 0;
        while let Some(event) = sse.next() {
            received += event.data.matches(mark).count();
            let control = sse.control();
            assert_eq!(control["upToDate"] == true, received == 3000);
        }
        assert_eq!(received, 3000);
        let longest = longest_event(&sse);
        assert!((JOINED_BYTES_MAX / 2..=JOINED_BYTES_MAX).contains(&longest), "{index}: {longest}");
    }
}

#[test]
fn a_longer_message_has_an_event_of_its_own() {
    let server = Headwater::start();
    let long = json!("x".repeat(40_000));
    server.create("/demo/s", "application/json", json!([1, long, 2]).to_string());
    let mut sse = server.sse("/demo/s?offset=-1&live=sse");
    for expected in [json!([1]), json!([long]), json!([2])] {
        assert_eq!(sse.pair().0, expected.to_string());
    }
}

#[test]
fn a_multi_stream_read_has_all_streams_in_its_first_event_and_then_the_rest_of_each() {
    let server = Headwater::with(|config| config.read_page_bytes = 1 << 20);
    let mut request = Map::new();
    for index in 0..20 {
        let content_type = ["application/json", "application/octet-stream"][index % 2];
        fill(&server, &index.to_string(), content_type, b"\"twenty bytes of it\"", 1000);
        request.insert(index.to_string(), json!("-1"));
    }
    let read = post("/-/read/demo?live=sse").json(json!({ "streams": request }).to_string());
    let mut sse = Sse::open_with(server.connect(), &read);
    let mut received = [0; 20];
    let mut entries_per_event = Vec::new();
    while let Some(event) = sse.next() {
        let page: Value = serde_json::from_str(&event.data).unwrap();
        let entries = page["streams"].as_array().unwrap();
        entries_per_event.push(entries.len());
        for entry in entries {
            let index: usize = entry["stream"].as_str().unwrap().parse().unwrap();
            let (message, stored_len) = match index % 2 {
                0 => ("twenty bytes of it".to_owned(), 21),
                _ => (STANDARD.encode("\"twenty bytes of it\""), 20),
            };
            for delivered in entry["messages"].as_array().unwrap() {
                assert_eq!(*delivered, message);
                received[index] += 1;
            }
            assert_eq!(entry["next_offset"], offset(received[index] * stored_len));
            assert_eq!(entry["closed"], received[index] == 1000);
            assert!(index % 2 == 1 || entry["record_next"] == received[index]);
        }
    }
    assert_eq!(entries_per_event[0], 20);
    assert_eq!(received, [1000; 20]);
    assert!(longest_event(&sse) <= JOINED_BYTES_MAX, "{}", longest_event(&sse));
}
