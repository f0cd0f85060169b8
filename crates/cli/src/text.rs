//! Escapes untrusted text for terminals, and finds where its characters end.

/// The beginning of the token of a signed link.
pub(crate) const LINK_PREFIX: &str = "hwl_";

/// `text` with control characters escaped.
pub(crate) fn printable(text: &str) -> String {
    escaped(text, char::is_control)
}

/// Appends the [`printable`] form of `text`.
pub(crate) fn push_printable(out: &mut Vec<u8>, text: &str) {
    // Without an early exit, the compiler checks many bytes at once.
    if text.bytes().fold(true, |is_plain, byte| is_plain & matches!(byte, b' '..=b'~')) {
        out.extend_from_slice(text.as_bytes());
    } else {
        out.extend_from_slice(printable(text).as_bytes());
    }
}

/// `text` with the characters escaped that change the direction of writing. On a terminal, they
/// can reorder the rest of the line.
pub(crate) fn escape_bidi(text: &str) -> String {
    escaped(text, is_bidi_control)
}

pub(crate) fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The number of bytes at the end of `bytes` that begin a character of UTF-8: 0 to 3.
pub(crate) fn unfinished_character_len(bytes: &[u8]) -> usize {
    let end = &bytes[bytes.len().saturating_sub(3)..];
    let invalid = end.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
    let is_begun = str::from_utf8(invalid).is_err_and(|error| error.error_len().is_none());
    if is_begun { invalid.len() } else { 0 }
}

fn escaped(text: &str, is_special: impl Fn(char) -> bool) -> String {
    if !text.contains(&is_special) {
        return text.to_owned();
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_special(c) {
            out.extend(c.escape_default());
        } else {
            out.push(c);
        }
    }
    out
}
