//! Checks that a message stays valid when ranges of it are overwritten.

use std::ops::Range;

use crate::content::{ContentType, Mode};
use crate::invalid::{Invalid, code};

/// The most bytes of a character in UTF-8.
const CHARACTER_BYTES_MAX: usize = 4;

/// The length of an escape such as `\u00e9`.
const UNICODE_ESCAPE_BYTES: usize = 6;

/// Begins the colors in the output of a program.
const ESC: u8 = 0x1b;

/// Checks ranges of one stored message. They count from its first byte, and may be in any order.
/// The error quotes nothing of the message. The time is linear in the length of the message.
pub fn check_ranges(
    content: &ContentType,
    message: &[u8],
    ranges: &[Range<usize>],
) -> Result<(), Invalid> {
    let mode = content.mode();
    if mode == Mode::Binary && str::from_utf8(message).is_err() {
        let detail = "only text can be redacted, and the message of a range is not valid UTF-8";
        return Err(Invalid::new(code::INVALID_REDACTION, detail));
    }
    for range in ranges {
        if range.is_empty() || range.end > message.len() {
            return Err(invalid(range, "does not lie in one message"));
        }
        if cuts_character(message, range.start) || cuts_character(message, range.end) {
            return Err(invalid(range, "cuts a character"));
        }
    }
    match mode {
        Mode::Json => check_json(message, ranges),
        Mode::Binary if has_binary_control(message) => check_ascii(message, ranges),
        Mode::Binary | Mode::Text => Ok(()),
    }
}

/// Whether `bytes` have a control character that plain text lacks: any but tab, CR, LF and ESC.
pub fn has_binary_control(bytes: &[u8]) -> bool {
    let is_binary =
        |byte: u8| byte.is_ascii_control() && !matches!(byte, b'\t' | b'\r' | b'\n' | ESC);
    // Without an early exit inside a chunk, the compiler can check many bytes at once.
    bytes.chunks(64).any(|chunk| chunk.iter().fold(false, |found, byte| found | is_binary(*byte)))
}

/// A binary format such as that of Yjs counts characters. Two `x` in place of one `ü` would shift
/// all that follows.
fn check_ascii(message: &[u8], ranges: &[Range<usize>]) -> Result<(), Invalid> {
    let mut sorted: Vec<_> = ranges.iter().collect();
    sorted.sort_unstable_by_key(|range| range.start);
    let mut checked_end = 0;
    for range in sorted {
        let start = range.start.max(checked_end);
        checked_end = checked_end.max(range.end);
        if !message[start..checked_end].is_ascii() {
            return Err(invalid(range, "is not ASCII, which could damage this binary content"));
        }
    }
    Ok(())
}

fn invalid(range: &Range<usize>, fault: &str) -> Invalid {
    let detail = format!("the range that begins at byte {} of its message {fault}", range.start);
    Invalid::new(code::INVALID_REDACTION, detail)
}

/// Whether `at` is inside a character. The edges of a message are not: a writer of text may divide
/// a character between two messages, and each part then needs its own range.
fn cuts_character(message: &[u8], at: usize) -> bool {
    let continues = |byte: &u8| byte.leading_ones() == 1;
    if at == 0 || !message.get(at).is_some_and(continues) {
        return false;
    }
    let before = &message[at.saturating_sub(CHARACTER_BYTES_MAX - 1)..at];
    match before.iter().rposition(|byte| !continues(byte)) {
        Some(first) => before[first].leading_ones() as usize > before.len() - first,
        None => at < CHARACTER_BYTES_MAX - 1,
    }
}

/// Checks that each range lies inside one string, and cuts no escape.
fn check_json(message: &[u8], ranges: &[Range<usize>]) -> Result<(), Invalid> {
    let mut edges: Vec<_> = ranges.iter().enumerate().map(|(no, it)| (it.start, no)).collect();
    edges.extend(ranges.iter().enumerate().map(|(no, it)| (it.end, no)));
    edges.sort_unstable();
    let mut scanner = Scanner { message, at: 0, string: None };
    let mut strings = vec![None; ranges.len()];
    for (edge, no) in edges {
        let is_between_tokens = scanner.advance_to(edge);
        let string = scanner.string.filter(|it| *strings[no].get_or_insert(*it) == *it);
        if string.is_none() {
            return Err(invalid(&ranges[no], "does not lie inside one JSON string"));
        }
        if !is_between_tokens {
            return Err(invalid(&ranges[no], "cuts an escape"));
        }
    }
    Ok(())
}

/// A position in a JSON text.
struct Scanner<'a> {
    message: &'a [u8],
    at: usize,
    /// The position of the opening quote, inside a string.
    string: Option<usize>,
}

impl Scanner<'_> {
    /// Moves forward to `target`. Returns false if that is inside an escape.
    fn advance_to(&mut self, target: usize) -> bool {
        while self.at < target {
            let Some(skipped) = memchr::memchr2(b'"', b'\\', &self.message[self.at..target]) else {
                self.at = target;
                break;
            };
            self.at += skipped;
            if self.message[self.at] == b'"' {
                self.string = self.string.xor(Some(self.at));
                self.at += 1;
            } else {
                self.at += escape_len(&self.message[self.at..]);
            }
        }
        self.at == target
    }
}

/// The length of the escape with which `text` begins. A pair of surrogates counts as one.
fn escape_len(text: &[u8]) -> usize {
    let code_unit = |at: usize| {
        let digits = text.get(at..at + UNICODE_ESCAPE_BYTES)?.strip_prefix(br"\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    match (code_unit(0), code_unit(UNICODE_ESCAPE_BYTES)) {
        (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 2 * UNICODE_ESCAPE_BYTES,
        (Some(_), _) => UNICODE_ESCAPE_BYTES,
        (None, _) => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the part of `message` between `<` and `>`, and returns the end of the error.
    fn fault(content: &str, message: impl AsRef<[u8]>) -> Option<String> {
        let mut message = message.as_ref().to_vec();
        let mut take = |mark| {
            let at = message.iter().position(|byte| *byte == mark).unwrap();
            message.remove(at);
            at
        };
        let range = take(b'<')..take(b'>');
        let error =
            check_ranges(&ContentType::parse(content).unwrap(), &message, &[range]).err()?;
        Some(error.detail.rsplit_once(" message ").unwrap().1.to_owned())
    }

    #[test]
    fn a_range_of_json_lies_inside_one_string_and_cuts_no_escape() {
        let outside = Some("does not lie inside one JSON string");
        for (message, expected) in [
            (r#"{"a":"<secret>"},"#, None),
            (r#"{"<name>":1},"#, None),
            (r#""a\\<\"b\n\u00e9é>\"","#, None),
            (r#"["\\","<\ud83d\ude00>"],"#, None),
            (r#""\ud83d<\u0041>","#, None),
            (r#"{"a":<12>},"#, outside),
            (r#"{"a":<"b>"},"#, outside),
            (r#"{"a":"<b">},"#, outside),
            (r#"{"<a":"b>"},"#, outside),
            (r#""a"<,>"#, outside),
            (r#"["\\",<1>,"b"],"#, outside),
            (r#""a\<nb>","#, Some("cuts an escape")),
            (r#""<a\>"b","#, Some("cuts an escape")),
            (r#""<\u00>e9","#, Some("cuts an escape")),
            (r#""<\ud83d>\ude00","#, Some("cuts an escape")),
            (r#""a<>b","#, Some("does not lie in one message")),
        ] {
            assert_eq!(fault("application/json", message).as_deref(), expected, "{message}");
        }
    }

    #[test]
    fn a_range_of_text_cuts_no_character_except_at_the_edges_of_its_message() {
        let cut = Some("cuts a character");
        for (message, expected) in [
            (&b"a<\xc3\xa9>b"[..], None),
            (b"a<\xc3>\xa9b", cut),
            (b"\xf0\x9f\x98<\x80>", cut),
            (b"<\x98\x80a\xe2>", None),
            (b"\x98<\x80a>", cut),
            // In Latin-1, this byte is a whole character.
            (b"a<\xa3>5", None),
        ] {
            assert_eq!(fault("text/plain", message).as_deref(), expected, "{message:?}");
        }
    }

    #[test]
    fn other_types_need_a_message_that_is_text() {
        assert_eq!(fault("application/octet-stream", "é<\"a>"), None);
        let refused = fault("application/octet-stream", b"\xff<a>");
        assert_eq!(refused.as_deref(), Some("of a range is not valid UTF-8"));
    }

    #[test]
    fn a_range_of_binary_content_keeps_the_number_of_characters() {
        let refused = Some("is not ASCII, which could damage this binary content");
        for (content, message, expected) in [
            ("application/octet-stream", "\u{1}\u{4}<Grün>", refused),
            ("application/x-yjs", "<Grün>\u{7f}", refused),
            ("application/octet-stream", "\u{1}\0ü<Green>ü", None),
            ("application/octet-stream", "\u{1b}[1m\t<Grün>\r\n", None),
            ("text/plain", "\u{1}<Grün>", None),
        ] {
            assert_eq!(fault(content, message).as_deref(), expected, "{message:?}");
        }
    }
}
