//! Server-sent events: a client's parser must restore the input.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::BytesMut;
use headwater_core::json;
use headwater_core::wire::sse::{self, Control, LOOK_BACK_BYTES, RETRY, TextEvents};

use crate::input::Input;

/// Input: the first byte selects the type of stream, then come pieces, each after its length.
pub(crate) fn run(data: &[u8]) {
    let mut input = Input::new(data);
    match input.byte() % 5 {
        0 => text(input),
        1 => binary(input),
        2 => json_array(input.rest()),
        3 => control(input),
        _ => begun_later(input),
    }
}

/// The joined data of several events must equal the stream's text with normalized line ends,
/// independent of message boundaries. No payload may forge an event.
fn text(mut input: Input<'_>) {
    let (mut out, mut whole, mut events) = (BytesMut::new(), Vec::new(), TextEvents::default());
    out.extend_from_slice(RETRY);
    let mut count = 0;
    while !input.is_empty() {
        let payload = input.piece();
        events.data(&mut out, payload, input.is_empty());
        whole.extend_from_slice(payload);
        count += 1;
    }
    let read = parse(&out);
    assert_eq!(read.len(), count, "an event for each message");
    assert!(read.iter().all(|(kind, _)| kind == "data"));
    let read: String = read.into_iter().map(|(_, data)| data).collect();
    assert_eq!(read, plain(&String::from_utf8_lossy(&whole)));
}

fn binary(mut input: Input<'_>) {
    let (mut out, mut pieces) = (BytesMut::new(), Vec::new());
    while !input.is_empty() {
        let payload = input.piece();
        sse::data_base64(&mut out, payload);
        pieces.push(payload);
    }
    let read = parse(&out);
    assert_eq!(read.len(), pieces.len());
    for ((kind, data), piece) in read.iter().zip(pieces) {
        assert_eq!(kind, "data");
        assert_eq!(STANDARD.decode(data).as_deref(), Ok(piece));
    }
}

fn json_array(body: &[u8]) {
    let Ok(messages) = json::split(body) else { return };
    let mut out = BytesMut::new();
    sse::data_json_array(&mut out, &messages.bytes);
    let page = std::str::from_utf8(json::without_separator(&messages.bytes));
    let page = plain(page.expect("a body that was taken is UTF-8"));
    assert_eq!(parse(&out), [("data".to_owned(), format!("[{page}]"))]);
}

fn control(mut input: Input<'_>) {
    let flags = input.byte();
    let flag = |bit: u32| flags >> bit & 1 == 1;
    // Characters of an offset.
    let digit = |byte: &u8| char::from(b"0123456789_"[usize::from(byte % 11)]);
    let next_offset: String = input.piece().iter().map(digit).collect();
    let cursor = String::from_utf8_lossy(input.piece()).into_owned();
    let records = [input.short(), input.short()].map(u64::from);
    let metadata = Control {
        next_offset: &next_offset,
        cursor: flag(0).then_some(cursor.as_str()),
        up_to_date: flag(1),
        closed: flag(2),
        first_record: flag(3).then_some(records[0]),
        next_record: flag(4).then_some(records[1]),
    };
    let mut out = BytesMut::new();
    sse::Ids { end_record: None }.write(&mut out, &next_offset, |out| sse::control(out, &metadata));
    assert!(out.ends_with(format!("}}\nid:{next_offset}\n\n").as_bytes()));
    let read = parse(&out);
    assert_eq!(read.len(), 1);
    assert_eq!(read[0].0, "control");
    let json: serde_json::Value = serde_json::from_str(&read[0].1).expect("a control is JSON");
    let members = 1 + flags.count_ones() - (flags >> 5).count_ones();
    assert_eq!(json.as_object().map(serde_json::Map::len), Some(members as usize));
    assert_eq!(json["streamNextOffset"], next_offset);
    assert_eq!(json["streamCursor"].as_str(), metadata.cursor);
    assert_eq!(json["upToDate"].as_bool().unwrap_or(false), metadata.up_to_date);
    assert_eq!(json["streamClosed"].as_bool().unwrap_or(false), metadata.closed);
    assert_eq!(json["streamFirstRecord"].as_u64(), metadata.first_record);
    assert_eq!(json["streamNextRecord"].as_u64(), metadata.next_record);
}

/// A reader that starts at an offset must get the same bytes as one that started earlier.
fn begun_later(mut input: Input<'_>) {
    let cut = usize::from(input.byte());
    let whole = input.rest();
    let (before, after) = whole.split_at(cut.min(whole.len()));
    let mut there = TextEvents::default();
    there.data(&mut BytesMut::new(), before, false);
    let look_back = before.len().min(usize::try_from(LOOK_BACK_BYTES).unwrap_or(0));
    let later = TextEvents::behind(&before[before.len() - look_back..]);
    let sent = |mut events: TextEvents| {
        let mut out = BytesMut::new();
        events.data(&mut out, after, true);
        out
    };
    assert_eq!(sent(there), sent(later));
}

/// The type and the data of each event.
fn parse(stream: &[u8]) -> Vec<(String, String)> {
    let events = headwater_plain_http::sse::parse(stream).expect("well-formed events");
    events.into_iter().map(|event| (event.name, event.data)).collect()
}

fn plain(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}
