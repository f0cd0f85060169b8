//! The offsets of State Protocol events, compared with `serde_json`.

use bytes::BytesMut;
use headwater_core::ids::Offset;
use headwater_core::json::state_offsets::OffsetWriter;
use serde_json::Value;

/// Input: a message.
pub(crate) fn run(data: &[u8]) {
    let sent = in_parts(data, usize::MAX);
    assert_eq!(sent, in_parts(data, 1));
    assert_eq!(sent, in_parts(data, 5));
    let Ok(mut expected) = serde_json::from_slice::<Value>(data) else { return };
    let headers = &expected["headers"];
    if headers["operation"].is_string() || headers["control"].is_string() {
        expected["headers"]["offset"] = "00000000000000000042".into();
    }
    assert_eq!(serde_json::from_slice::<Value>(&sent).ok(), Some(expected));
}

fn in_parts(message: &[u8], part_len: usize) -> BytesMut {
    let mut writer = OffsetWriter::default();
    let mut out = BytesMut::new();
    for part in message.chunks(part_len) {
        writer.write(&mut out, part, Offset(42));
    }
    out
}
