//! Makes messages of text that has no boundaries, so that readers can decode each of them.

use super::page::PIECE_BYTES_MAX;
use crate::json::media_type;

/// Text that is not a message yet. Pages of the source can end anywhere.
#[derive(Default)]
pub(super) struct TextBuffer(Vec<u8>);

impl TextBuffer {
    /// A buffer, if `content_type` is text whose line feed is one byte.
    pub(super) fn for_type(content_type: &str) -> Option<Self> {
        let all = content_type.to_ascii_lowercase();
        let is_text =
            ["text/", "json", "xml", "yaml"].iter().any(|part| media_type(&all).contains(part));
        let is_wide = all.contains("utf-16") || all.contains("utf-32");
        ((is_text || all.contains("charset=")) && !is_wide).then(Self::default)
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Removes a message if the buffer has more than fits into one. The message ends with a line,
    /// or else with a character of UTF-8.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        let text = self.0.get(..=PIECE_BYTES_MAX)?;
        let line = memchr::memrchr(b'\n', &text[..PIECE_BYTES_MAX]).map(|at| at + 1);
        let character =
            (PIECE_BYTES_MAX - 3..=PIECE_BYTES_MAX).rfind(|at| text[*at] & 0xc0 != 0x80);
        let rest = self.0.split_off(line.or(character).unwrap_or(PIECE_BYTES_MAX));
        Some(std::mem::replace(&mut self.0, rest))
    }

    /// The last message.
    pub(super) fn finish(self) -> Option<Vec<u8>> {
        Some(self.0).filter(|rest| !rest.is_empty())
    }
}
