//! The size limit of an SSE event that joins several messages (`protocol.md` §11.1).

/// The most bytes of an event with several messages. Many parsers fail on a line or an event of
/// 64 KiB, such as those on Go's `bufio.Scanner`.
pub(crate) const JOINED_BYTES_MAX: usize = 32 * 1024;

/// What a line end adds to the data of an event: `data:` and a space.
const LINE_END_BYTES: usize = 6;

/// [`data_len_max`] is at most this many times the length of the message.
pub(crate) const DATA_GROWTH_MAX: usize = 1 + LINE_END_BYTES;

/// The most bytes that a message of text or JSON takes in the data of an event.
pub(crate) fn data_len_max(message: &[u8]) -> usize {
    let (line_ends, all_bits) = message.iter().fold((0, 0), |(line_ends, all_bits), byte| {
        (line_ends + usize::from(matches!(byte, b'\r' | b'\n')), all_bits | byte)
    });
    // U+FFFD replaces an invalid sequence, and is at most two bytes longer.
    let invalid = if all_bits.is_ascii() {
        0
    } else {
        message.utf8_chunks().filter(|chunk| !chunk.invalid().is_empty()).count()
    };
    message.len() + line_ends * LINE_END_BYTES + invalid * 2
}

/// How many of the messages with these `lens` fit into `room` bytes, from the first one on.
pub(crate) fn count_fitting(lens: impl Iterator<Item = usize>, room: usize) -> usize {
    let rooms = lens.scan(room, |room, len| {
        *room = room.checked_sub(len)?;
        Some(*room)
    });
    rooms.count()
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use headwater_core::wire::sse::TextEvents;

    use super::*;

    #[test]
    fn no_message_takes_more_than_its_estimate() {
        let written = |message: &[u8]| {
            let mut out = BytesMut::new();
            TextEvents::default().data(&mut out, message, true);
            out.len()
        };
        for message in [&b"plain"[..], b"a\n b\r c\r\n", b"\xff\xfe\xe2\x82", "\u{e9}".as_bytes()] {
            assert!(written(message) - written(b"") <= data_len_max(message), "{message:?}");
        }
    }
}
