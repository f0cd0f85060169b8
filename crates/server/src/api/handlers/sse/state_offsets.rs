//! The messages of SSE events with `--state-offsets`.

use bytes::BytesMut;
use headwater_core::ids::Offset;
use headwater_core::json::state_offsets::{MEMBER_BYTES, OffsetWriter};

use crate::node::engine_handle::lookup::Collected;

/// About how long `count` messages of `len` bytes become. Short messages cannot be events.
pub(super) fn estimated_len(len: u64, count: u64) -> u64 {
    len + (count * MEMBER_BYTES).min(2 * len)
}

/// The `messages` that begin at `from`, with the offsets of State Protocol events.
pub(super) fn add(messages: &Collected, from: Offset) -> Collected {
    let mut writer = OffsetWriter::default();
    let mut bytes = BytesMut::with_capacity(messages.bytes.len());
    let mut ends = Vec::with_capacity(messages.ends.len());
    let mut message_end = from;
    for message in messages.each(0..messages.ends.len()) {
        message_end = message_end.plus(message.len() as u64);
        writer.write(&mut bytes, message, message_end);
        ends.push(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    }
    Collected { bytes: bytes.freeze(), ends }
}
