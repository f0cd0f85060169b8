//! Reads like those of the official servers: `--whole-reads`, `--state-offsets` and `live=false`
//! (`protocol.md` §9.5).

use serde_json::{Value, json};

use crate::compression::{decoded, proxied};
use crate::support::{Headwater, PAGE, Request, SURFACES, Sse, get, offset, post, put};

const STREAM: &str = "/v1/stream/s";
const JSON: &str = "application/json";
const EVENT: &str = r#"{"key":"a", "headers":{"operation":"insert"}}"#;

fn with_state_offsets() -> Headwater {
    Headwater::with(|config| config.state_offsets = true)
}

fn with_offset(event: &str, offset: &str) -> String {
    event.replace(r#""insert""#, &format!(r#""insert","offset":"{offset}""#))
}

/// Appends events with values of these lengths at once. Returns them as a reader should see them.
fn append_events(server: &Headwater, path: &str, lens: &[usize]) -> Vec<Value> {
    let event = |len: &usize| json!({ "headers": { "control": "a" }, "value": "x".repeat(*len) });
    let mut events: Vec<Value> = lens.iter().map(event).collect();
    let mut end: u64 = server.append(path, JSON, json!(events).to_string()).parse().unwrap();
    for event in events.iter_mut().rev() {
        let len = event.to_string().len() as u64 + 1;
        event["headers"]["offset"] = offset(end).into();
        end -= len;
    }
    events
}

#[test]
fn live_false_is_a_plain_read_on_each_surface() {
    let server = Headwater::start();
    for (number, (prefix, mark)) in SURFACES.iter().enumerate() {
        let stream = format!("{prefix}/{number}");
        let tail = server.json_stream(&stream, &["1"]).remove(0);
        for (start, body) in [("", "[1]"), ("offset=-1", "[1]"), (&format!("offset={tail}"), "[]")]
        {
            let plain = server.send(get(format!("{stream}?{start}")));
            let read = server.send(get(format!("{stream}?{start}&live=false"))).expect(200);
            let same = ["etag", "cache-control"].map(|name| (name, plain.need(name)));
            assert_eq!(read.has(&same).lacks(&["stream-cursor"]).text(), body);
        }
        let bootstrap = get(format!("{stream}{mark}/bootstrap?live=false"));
        server.send(bootstrap).problem(400, "INVALID_QUERY");
    }
}

#[test]
fn a_whole_read_reaches_the_tail_from_memory_and_from_files_in_each_coding() {
    let mut server = Headwater::start();
    let line = "a line\n".repeat(PAGE / 7);
    let ends = server.text_stream(STREAM, &[line.as_str(); 10]);
    server.send(post(STREAM).header("Stream-Closed", "true")).expect(204);
    let message = json!(line).to_string();
    server.json_stream("/v1/stream/json", &[message.as_str(); 10]);
    let array = json!(vec![&line; 10]).to_string();
    for _ in 0..2 {
        for coding in ["identity", "gzip", "zstd"] {
            let read = proxied(get(format!("{STREAM}?offset={}", ends[0])), coding);
            let answer = server.send(read).expect(200).has(&[
                ("stream-next-offset", &ends[9]),
                ("stream-up-to-date", "true"),
                ("stream-closed", "true"),
            ]);
            assert!(answer.body == line.repeat(9).as_bytes(), "{coding}");

            let answer = server.send(proxied(get("/v1/stream/json"), coding)).expect(200);
            assert_eq!(answer.header("content-encoding").unwrap_or("identity"), coding);
            assert!(decoded(&answer) == array.as_bytes(), "{coding}");
        }
        server.restart();
    }
    let polled = server.send(get(format!("{STREAM}?offset=-1&live=long-poll")));
    assert_eq!(polled.next_offset(), ends[0]);
}

#[test]
fn a_whole_read_that_meets_damage_breaks_off() {
    let mut server = with_state_offsets();
    server.create(STREAM, JSON, "");
    append_events(&server, STREAM, &[PAGE; 20]);
    server.append(STREAM, JSON, r#""the last message""#);
    server.restart_from_checkpoint();
    for file in walkdir::WalkDir::new(server.config().data_dir).into_iter().flatten() {
        let Ok(mut bytes) = std::fs::read(file.path()) else { continue };
        if let Some(at) = bytes.windows(8).position(|text| text == b"the last") {
            bytes[at] = b'T';
            std::fs::write(file.path(), bytes).unwrap();
        }
    }
    for coding in ["identity", "gzip"] {
        let mut connection = server.connect();
        connection.send(&proxied(get(STREAM), coding));
        // The head may not have left yet when a small body breaks off.
        let received = connection.rest();
        assert!(received.is_empty() || received.starts_with(b"HTTP/1.1 200"), "{coding}");
        assert!(!received.ends_with(b"\r\n0\r\n\r\n"), "{coding}");
    }
}

#[test]
fn each_read_gives_an_event_the_offset_after_it() {
    let server = with_state_offsets();
    let ends = server.json_stream(STREAM, &[EVENT, "7", EVENT]);
    let expected = format!("[{},7,{}]", with_offset(EVENT, &ends[0]), with_offset(EVENT, &ends[2]));
    for query in ["", "?record=0", "?max_bytes=1000", "?offset=-1&live=long-poll"] {
        let answer = server.send(get(format!("{STREAM}{query}")));
        let headers = [("content-type", JSON), ("stream-next-offset", &ends[2])];
        assert_eq!(answer.has(&headers).text(), expected);
    }
    let mut events = server.sse(&format!("{STREAM}?offset=-1&live=sse"));
    let mut lines = Sse::open_with(
        server.connect(),
        &get(format!("{STREAM}?offset=-1&live=sse")).header("Accept", "application/x-ndjson"),
    );
    assert_eq!(events.pair().0, expected);
    assert_eq!(lines.pair().0, format!("[{EVENT},7,{EVENT}]"));
    let tail = server.append(STREAM, JSON, EVENT);
    assert_eq!(events.pair().0, format!("[{}]", with_offset(EVENT, &tail)));
    assert_eq!(lines.pair().0, format!("[{EVENT}]"));
    assert_eq!(server.send(get(format!("{STREAM}?offset={tail}"))).text(), "[]");
}

#[test]
fn long_and_joined_events_get_their_offsets_even_in_a_fork() {
    let mut server = with_state_offsets();
    server.create(STREAM, JSON, "");
    let mut expected = append_events(&server, STREAM, &[1, 700_000, 2]);
    let fork = "/v1/stream/fork";
    server.send(put(fork).header("Stream-Forked-From", STREAM)).expect(201);
    expected.extend(append_events(&server, fork, &[3; 2000]));
    for _ in 0..2 {
        let body = decoded(&server.send(proxied(get(fork), "gzip")));
        assert!(serde_json::from_slice::<Vec<Value>>(&body).unwrap() == expected);
        server.restart();
    }
    let mut events = server.sse(&format!("{fork}?offset=-1&live=sse"));
    let mut seen: Vec<Value> = Vec::new();
    while seen.len() < expected.len() {
        let (data, control) = events.pair();
        let messages: Vec<Value> = serde_json::from_str(&data).unwrap();
        assert!(data.len() < 32 * 1024 || messages.len() == 1, "{} bytes", data.len());
        assert_eq!(messages.last().unwrap()["headers"]["offset"], control["streamNextOffset"]);
        seen.extend(messages);
    }
    assert!(seen == expected);
}

#[test]
fn a_response_with_offsets_has_its_own_tag_which_a_write_accepts() {
    let mut server = Headwater::start();
    server.json_stream(STREAM, &[EVENT]);
    let stored = server.send(get(STREAM));
    server.restart_with(|config| config.state_offsets = true);
    let changed = server.send(get(STREAM).header("If-None-Match", stored.need("etag"))).expect(200);
    server.send(get(STREAM).header("If-None-Match", changed.need("etag"))).expect(304);
    server.send(post(STREAM).json("1").header("If-Match", changed.need("etag"))).expect(204);
}

#[test]
fn the_settings_change_no_other_read() {
    let mut server = Headwater::with(|config| config.whole_reads = false);
    for stream in [STREAM, "/demo/s"] {
        server.create(stream, JSON, "");
        append_events(&server, stream, &[PAGE / 3; 6]);
    }
    let frames = |target: &str| get(target).header("Accept", "application/vnd.headwater.frames");
    let reads: [Request; 9] = [
        get("/demo/s?max_bytes=99999999"),
        get("/ds/demo/s?offset=-1&live=long-poll"),
        frames(STREAM),
        frames("/v1/stream/s?offset=-1&live=long-poll"),
        frames("/v1/stream/s/~/bootstrap"),
        get(STREAM).header("Accept", "application/x-ndjson"),
        get(STREAM).header("Accept", "application/vnd.durable-stream-records+ndjson"),
        get("/v1/stream/s?record_view=envelope"),
        get("/v1/stream/s?record=0&max_records=100"),
    ];
    let followed = [
        "/demo/s?offset=-1&live=sse",
        "/v1/stream/s?offset=-1&live=sse&record_view=envelope",
        "/v1/stream/s?record=0&live=sse&max_records=100",
    ];
    let bodies = |server: &Headwater| -> Vec<Vec<u8>> {
        let pages = reads.iter().map(|read| server.send(read.clone()).expect(200).body);
        pages.chain(followed.map(|target| server.sse(target).pair().0.into_bytes())).collect()
    };
    let before = bodies(&server);
    server.restart_with(|config| {
        config.whole_reads = true;
        config.state_offsets = true;
    });
    for (index, body) in bodies(&server).iter().enumerate() {
        assert!(*body == before[index], "read {index}");
    }
    server.json_stream("/demo/event", &[EVENT]);
    assert_eq!(server.send(get("/demo/event")).text(), format!("[{EVENT}]"));
    server.text_stream("/v1/stream/text", &[EVENT]);
    assert_eq!(server.send(get("/v1/stream/text")).text(), EVENT);
}
