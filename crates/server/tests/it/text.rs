//! Text and binary over SSE (`protocol.md` §11): what a conforming parser gets
//! is what was written.

use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::support::{Headwater, PAGE, Sse, get, offset, parts, post, put};

/// A server whose SSE answers outlive a test.
fn with_long_timeouts() -> Headwater {
    Headwater::with(|config| config.sse_max_duration = Duration::from_mins(1))
}

/// Appends each of these as a message, in one request.
fn append_all<'a>(
    server: &Headwater,
    path: &str,
    content_type: &str,
    messages: impl IntoIterator<Item = &'a [u8]>,
) {
    let mut frames = Vec::new();
    for message in messages {
        frames.extend_from_slice(&u32::try_from(message.len()).unwrap().to_be_bytes());
        frames.extend_from_slice(message);
    }
    let request = post(format!("{path}/append-batch")).header("Prefer", "return=minimal");
    server.send(request.typed(content_type, frames)).expect(204);
}

/// Reads data events until the control that says up to date; returns all text of them.
fn text_until_caught_up(sse: &mut Sse) -> String {
    let mut text = String::new();
    loop {
        let event = sse.next().expect("an event");
        if event.name == "data" {
            text += &event.data;
        } else if event.control()["upToDate"] == true {
            return text;
        }
    }
}

/// A stream that holds `message`, read from its beginning.
fn over_sse(server: &Headwater, path: &str, message: impl AsRef<[u8]>) -> String {
    server.create(path, "text/plain", message);
    text_until_caught_up(&mut server.sse(&format!("{path}?offset=-1&live=sse")))
}

#[test]
fn sse_preserves_whitespace_and_text_that_resembles_sse_fields() {
    let server = Headwater::start();
    for (index, text) in [
        " leading",
        "  two",
        "\tx",
        "a\n b\n  c",
        "\u{feff}bom",
        "nul\0byte",
        "\n",
        "\n\n",
        "a\n",
        "a\n\n",
        "\na",
        ":comment",
        "data:x",
        "event: control\ndata:{}\n\nevent: data",
        "id:1\nretry:5\n\n",
        "日本語 🚀 e\u{301}",
        " ",
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(over_sse(&server, &format!("/demo/s{index}"), text), text, "{text:?}");
    }
}

#[test]
fn every_line_end_arrives_as_one_lf() {
    let server = Headwater::start();
    for (index, (sent, arrives)) in [
        ("a\rb", "a\nb"),
        ("a\r\nb", "a\nb"),
        ("a\n\rb", "a\n\nb"),
        ("a\r\r\nb", "a\n\nb"),
        ("\r", "\n"),
        ("\r\n\r\n", "\n\n"),
        ("a\r\n b\r c", "a\n b\n c"),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(over_sse(&server, &format!("/demo/s{index}"), sent), arrives, "{sent:?}");
    }
}

#[test]
fn a_crlf_that_two_appends_share_arrives_as_one_lf() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", "a\r");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(live.pair().0, "a\n");
    server.append("/demo/s", "text/plain", "\nb");
    assert_eq!(live.pair().0, "b");
    // Nor does it matter whether the two come in one event.
    let mut caught_up = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(caught_up.pair().0, "a\nb");
    // A lone CR keeps its line, whatever follows.
    server.append("/demo/s", "text/plain", "c\r");
    assert_eq!(live.pair().0, "c\n");
    server.append("/demo/s", "text/plain", "d");
    assert_eq!(live.pair().0, "d");
    // Whoever comes back between the two has had the line end, too.
    assert_eq!(server.sse("/demo/s?offset=2&live=sse").pair().0, "bc\nd");
}

#[test]
fn a_split_character_is_sent_with_the_message_that_completes_it() {
    let server = with_long_timeouts();
    server.create("/demo/s", "text/plain", "ok");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(live.pair().0, "ok");
    // This message ends inside a character: nothing but the beginning of that waits.
    server.append("/demo/s", "text/plain", b"price \xe2\x82");
    let (data, control) = live.pair();
    assert_eq!(data, "price ");
    assert_eq!(
        (&control["streamNextOffset"], &control["upToDate"]),
        (&offset(10).into(), &true.into())
    );
    let mut late = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(late.pair().0, "okprice ");
    // Whoever begins inside of it gets all of it.
    let mut inside = server.sse("/demo/s?offset=10&live=sse");
    assert_eq!(inside.control()["streamNextOffset"], offset(10));
    let mut new = server.sse("/demo/s?offset=now&live=sse");
    assert_eq!(new.control()["streamNextOffset"], offset(10));
    server.append("/demo/s", "text/plain", b"\xac!");
    for reader in [&mut live, &mut late, &mut inside, &mut new] {
        let (data, control) = reader.pair();
        assert_eq!(data, "\u{20ac}!");
        assert_eq!(control["streamNextOffset"], offset(12));
    }
    assert_eq!(server.sse("/demo/s?offset=10&live=sse").pair().0, "\u{20ac}!");
    // A fork that begins there, too.
    let fork = put("/demo/f").header("Stream-Forked-From", "/demo/s");
    server.send(fork.header("Stream-Fork-Offset", offset(10))).expect(201);
    server.append("/demo/f", "text/plain", b"\xac?");
    assert_eq!(server.sse("/demo/f?offset=10&live=sse").pair().0, "\u{20ac}?");
    // Other reads give the bytes as they are.
    let read = server.send(get("/demo/s?offset=2")).expect(200);
    assert_eq!(read.body, "price \u{20ac}!".as_bytes());
}

#[test]
fn a_character_split_over_four_appends_is_sent_with_the_last() {
    let server = with_long_timeouts();
    server.create("/demo/s", "text/plain", "");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    live.control();
    for (byte, (text, end)) in "🚀".bytes().zip([("", 1), ("", 2), ("", 3), ("🚀", 4)]) {
        server.append("/demo/s", "text/plain", [byte]);
        let (data, control) = live.pair();
        assert_eq!((&*data, &control["streamNextOffset"]), (text, &offset(end).into()));
    }
    for from in 0..4 {
        let mut late = server.sse(&format!("/demo/s?offset={from}&live=sse"));
        assert_eq!(late.pair().0, "🚀", "from {from}");
    }
}

#[test]
fn live_text_split_inside_characters_is_sent_without_delay() {
    let server = with_long_timeouts();
    server.create("/demo/s", "text/plain", "");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    live.control();
    let text = format!("a{}", "é".repeat(15_000));
    let (mut came, mut sent) = (String::new(), 0);
    for piece in text.as_bytes().chunks(1000) {
        server.append("/demo/s", "text/plain", piece);
        sent += piece.len();
        came += &live.pair().0;
        assert!(came.len() + 3 >= sent, "{} of {sent} bytes", came.len());
    }
    assert_eq!(came, text);
}

#[test]
fn catch_up_on_text_split_inside_characters_uses_page_sized_events() {
    let server = with_long_timeouts();
    server.create("/demo/s", "text/plain", "");
    let text = format!("a{}", "é".repeat(1_500_000));
    append_all(&server, "/demo/s", "text/plain", text.as_bytes().chunks(1000));
    let mut sse = server.sse("/demo/s?offset=-1&live=sse");
    let mut came = String::new();
    while came.len() < text.len() {
        let (data, _) = sse.pair();
        // As long as pages are, and not all that is there: nobody looks for a better end.
        assert!(data.len() <= PAGE + 3, "{} bytes in one event", data.len());
        came += &data;
    }
    assert!(came == text);
}

#[test]
fn the_rest_of_a_character_whose_beginning_was_discarded_is_replaced() {
    let server = with_long_timeouts();
    server.create("/ds/demo/s", "text/plain", b"a\xe2\x82");
    let mut live = server.sse("/ds/demo/s?offset=-1&live=sse");
    assert_eq!(live.pair().0, "a");
    server.publish(&format!("/ds/demo/s/snapshot/{}", offset(3)), "a");
    server.append("/ds/demo/s", "text/plain", b"\xac!");
    assert_eq!(server.sse("/ds/demo/s?offset=3&live=sse").pair().0, "\u{fffd}!");
    // Whoever was there has it.
    assert_eq!(live.pair().0, "\u{20ac}!");
}

#[test]
fn a_stream_that_is_closed_inside_a_character_ends_with_a_replacement() {
    let server = with_long_timeouts();
    server.create("/demo/s", "text/plain", b"a\xf0\x9f");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    let (data, control) = live.pair();
    assert_eq!((&*data, &control["streamNextOffset"]), ("a", &offset(3).into()));
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    let mut back = server.sse("/demo/s?offset=3&live=sse");
    for reader in [&mut live, &mut back] {
        let (data, control) = reader.pair();
        assert_eq!(data, "\u{fffd}");
        assert_eq!(control["streamNextOffset"], offset(3));
        assert_eq!((&control["streamClosed"], &control["upToDate"]), (&true.into(), &true.into()));
        reader.ends();
    }
    let mut late = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(late.pair().0, "a\u{fffd}");
    late.ends();
    // Nothing is new there.
    let mut new = server.sse("/demo/s?offset=now&live=sse");
    assert_eq!(new.control()["streamClosed"], true);
    new.ends();
}

#[test]
fn bytes_that_can_never_be_utf_8_are_one_replacement_for_each_broken_piece() {
    let server = Headwater::start();
    let cases: [(&[u8], &str); 8] = [
        (b"a\xffb", "a\u{fffd}b"),
        (b"\xff\xfe", "\u{fffd}\u{fffd}"),
        (b"a\xe2\x82b", "a\u{fffd}b"),
        (b"\xe2\x28\xa1", "\u{fffd}(\u{fffd}"),
        (b"\xc0\xaf", "\u{fffd}\u{fffd}"),
        (b"\xed\xa0\x80", "\u{fffd}\u{fffd}\u{fffd}"),
        (b"\xf0\x9f\x92x", "\u{fffd}x"),
        (b"\x80", "\u{fffd}"),
    ];
    for (index, (sent, arrives)) in cases.into_iter().enumerate() {
        assert_eq!(over_sse(&server, &format!("/demo/s{index}"), sent), arrives, "{sent:?}");
    }
}

#[test]
fn an_incomplete_character_followed_by_other_text_is_replaced() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", b"a\xe2");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(live.pair().0, "a");
    server.append("/demo/s", "text/plain", "b");
    assert_eq!(live.pair().0, "\u{fffd}b");
}

#[test]
fn characters_are_whole_across_pages_of_a_long_catch_up() {
    // Each message ends inside a character, and pages are small.
    let server = Headwater::with(|config| config.read_page_bytes = 100);
    let text = "€".repeat(500);
    server.create("/demo/s", "text/plain", "");
    for piece in text.as_bytes().chunks(40) {
        server.append("/demo/s", "text/plain", piece);
    }
    let mut sse = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(text_until_caught_up(&mut sse), text);
}

#[test]
fn data_and_control_events_share_a_chunk_and_offsets_increase() {
    let server = Headwater::with(|config| config.read_page_bytes = 1000);
    server.create("/demo/s", "text/plain", "");
    for _ in 0..50 {
        server.append("/demo/s", "text/plain", "x".repeat(100));
    }
    let mut connection = server.connect();
    connection.send(&get("/demo/s?offset=-1&live=sse"));
    assert_eq!(connection.answer_head().status, 200);
    assert_eq!(connection.chunk().unwrap().unwrap(), b"retry:1000\n");
    let mut offsets = Vec::new();
    while offsets.last() != Some(&offset(5000)) {
        let chunk = String::from_utf8(connection.chunk().unwrap().unwrap()).unwrap();
        // One space after `event:`, none after `data:`, LF line ends.
        let (data, control) = chunk.split_once("\n\nevent: control\ndata:{").expect(&chunk);
        let (data, id) = data.split_once("\nid:").expect(&chunk);
        assert!(data.starts_with("event: data\ndata:x"));
        assert!(control.ends_with(&format!("}}\nid:{id}\n\n")) && !control.contains('\r'));
        let next = control.split("streamNextOffset\":\"").nth(1).unwrap();
        assert_eq!(&next[..20], id);
        offsets.push(next[..20].to_owned());
    }
    assert!(offsets.windows(2).all(|two| two[0] < two[1]));
    assert_eq!(offsets.len(), 5, "a page is one event");
}

#[test]
fn binary_is_base64_event_by_event_and_text_and_json_are_not() {
    let server = Headwater::start();
    let binary =
        ["application/octet-stream", "image/png", "application/ndjson", "application/x+json"];
    for (index, content_type) in binary.into_iter().enumerate() {
        let path = format!("/demo/b{index}");
        server.create(&path, content_type, [0xfb, 0xff]);
        let mut sse = server.sse(&format!("{path}?offset=-1&live=sse"));
        assert_eq!(sse.head.need("stream-sse-data-encoding"), "base64");
        assert_eq!(sse.pair().0, "+/8=");
        server.append(&path, content_type, [0]);
        assert_eq!(sse.pair().0, "AA==");
    }
    for content_type in ["text/html", "TEXT/plain; charset=latin1", "application/json"] {
        let path = format!("/demo/t{}", content_type.len());
        server.send(put(&path).typed(content_type, "1")).expect(201);
        let mut sse = server.sse(&format!("{path}?offset=-1&live=sse"));
        assert_eq!(sse.head.header("stream-sse-data-encoding"), None);
        sse.pair();
    }
}

/// The messages of a binary stream, each with the offset behind it, until there is no more.
fn messages(sse: &mut Sse) -> Vec<(Vec<u8>, String)> {
    let mut messages = Vec::new();
    loop {
        let (data, control) = sse.pair();
        let end = control["streamNextOffset"].as_str().unwrap().to_owned();
        messages.push((STANDARD.decode(data).unwrap(), end));
        if control["upToDate"] == true {
            return messages;
        }
    }
}

#[test]
fn each_message_of_a_binary_stream_is_an_event_whose_offset_is_its_end() {
    let server = with_long_timeouts();
    server.create("/demo/s", "application/octet-stream", "");
    let mut live = server.sse("/demo/s?offset=-1&live=sse");
    live.control();
    thread::scope(|scope| {
        for writer in 0..8_u8 {
            let server = &server;
            scope.spawn(move || {
                for number in 0..10 {
                    let message = vec![writer; 1 + number];
                    server.append("/demo/s", "application/octet-stream", message);
                }
            });
        }
    });
    let bootstrap = parts(&server.send(get("/demo/s/bootstrap")).expect(200));
    let mut end = 0;
    let expected: Vec<_> = bootstrap[1..]
        .iter()
        .map(|part| {
            end += part.body.len() as u64;
            (part.body.clone(), offset(end))
        })
        .collect();
    assert_eq!(expected.len(), 80);
    let mut came = Vec::new();
    while came.len() < expected.len() {
        came.extend(messages(&mut live));
    }
    assert_eq!(came, expected, "live");
    assert_eq!(messages(&mut server.sse("/demo/s?offset=-1&live=sse")), expected, "later");
    // Whoever stops behind any of them goes on with the next.
    let from = &expected[41].1;
    let mut back = server.sse(&format!("/demo/s?offset={from}&live=sse"));
    assert_eq!(messages(&mut back), expected[42..]);
    // Other reads join them.
    let all: Vec<u8> = expected.iter().flat_map(|(message, _)| message.clone()).collect();
    assert_eq!(server.send(get("/demo/s")).expect(200).body, all);
}

#[test]
fn many_small_binary_messages_are_sent_in_few_chunks() {
    let server = with_long_timeouts();
    server.create("/demo/s", "application/octet-stream", "");
    let all: Vec<u8> = (0..=255).cycle().take(4000).collect();
    append_all(&server, "/demo/s", "application/octet-stream", all.chunks(1));
    let mut connection = server.connect();
    connection.send(&get("/demo/s?offset=-1&live=sse"));
    assert_eq!(connection.answer_head().status, 200);
    assert_eq!(connection.chunk().unwrap().unwrap(), b"retry:1000\n");
    let (mut events, mut pieces) = (String::new(), 0);
    let last = format!("\"streamNextOffset\":\"{}\"", offset(4000));
    while !events.contains(&last) {
        let piece = connection.chunk().unwrap().unwrap();
        assert!(piece.len() < 256 * 1024, "{} bytes at once", piece.len());
        events += std::str::from_utf8(&piece).unwrap();
        pieces += 1;
    }
    assert_eq!(events.matches("event: data\n").count(), 4000);
    assert!(pieces <= 4, "{pieces} pieces");
}
