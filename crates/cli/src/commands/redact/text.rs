//! Reads the text to redact, and keeps it out of all messages.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use headwater_core::content::Mode;

use super::search::{Pattern, Search};
use crate::failure::{Exit, Failure};

/// A shorter text, such as a PIN, occurs by chance in ids, and a redaction would destroy them.
const TEXT_BYTES_MIN: usize = 6;
/// Maximum text, in UTF-8. A private key in PEM has a few KiB.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The longest text in UTF-16, and room for line breaks around it.
const FILE_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

/// The text to redact. It has no `Debug` or `Display`, so that nothing prints it.
pub(super) struct Text {
    pattern: Pattern,
    includes_parts: bool,
}

impl Text {
    /// An error does not name the file, since the user may have typed the text in its place.
    pub(super) fn read(file: &Path, includes_parts: bool) -> Result<Self, Failure> {
        let (mut bytes, limit) = (Vec::new(), FILE_BYTES_MAX as u64 + 1);
        let read = if file == Path::new("-") {
            io::stdin().take(limit).read_to_end(&mut bytes)
        } else {
            File::open(file).and_then(|file| file.take(limit).read_to_end(&mut bytes))
        };
        read.map_err(|error| Failure::because(Exit::Usage, "cannot read --text-file", &error))?;
        let text = Self::decode(&bytes)
            .map_err(|why| Failure::new(Exit::Usage, "cannot use --text-file").causes([why]))?;
        Ok(Self { pattern: Pattern::new(&text), includes_parts })
    }

    fn decode(bytes: &[u8]) -> Result<String, String> {
        // A byte order mark takes precedence over UTF-8.
        let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
        let text = text.trim_matches(['\r', '\n']);
        if bytes.len() > FILE_BYTES_MAX || text.len() > TEXT_BYTES_MAX {
            return Err(format!("the text is longer than {} KiB", TEXT_BYTES_MAX >> 10));
        }
        if is_malformed {
            return Err(format!("the file is not {}; save it as UTF-8", encoding.name()));
        }
        let is_invisible = |it: char| it.is_whitespace() || matches!(it, '\u{feff}' | '\u{200b}');
        let why = if text.contains('\0') {
            "the file has NUL characters, like UTF-16 without a byte order mark; save it as UTF-8"
        } else if text.is_empty() {
            "the file has no text"
        } else if text.starts_with(is_invisible) || text.ends_with(is_invisible) {
            "the text begins or ends with white space, so copies without that would stay; remove it"
        } else if text.len() < TEXT_BYTES_MIN {
            return Err(format!(
                "the text has fewer than {TEXT_BYTES_MIN} characters, so it can be part of an id \
                 by chance; add the words before or after it"
            ));
        } else if text.bytes().all(|byte| byte == b'x') {
            "the text has only the letter x, which a redaction writes in its place"
        } else {
            return Ok(text.to_owned());
        };
        Err(why.to_owned())
    }

    pub(super) fn pattern(&self) -> &Pattern {
        &self.pattern
    }

    /// Whether the parts of the text are to be overwritten too.
    pub(super) fn includes_parts(&self) -> bool {
        self.includes_parts
    }

    /// `message` without the text and its parts, which can be in the name of a stream.
    pub(super) fn hide(&self, message: &str) -> String {
        let matches = Search::of_document(&self.pattern, Mode::Text, message.as_bytes());
        let mut hidden = message.as_bytes().to_vec();
        for range in matches.ranges(true).iter().rev() {
            let position = |offset| usize::try_from(offset).unwrap_or(hidden.len());
            let range = position(range.start)..position(range.end);
            hidden.splice(range, *b"[the text]");
        }
        String::from_utf8_lossy(&hidden).into_owned()
    }

    pub(super) fn hide_in(&self, mut failure: Failure) -> Failure {
        if let Failure::Reported(report) = &mut failure {
            let lines = report.causes.iter_mut().chain(&mut report.hint).chain([&mut report.what]);
            for line in lines {
                *line = self.hide(line);
            }
        }
        failure
    }

    pub(super) fn hint_without_match(&self) -> &'static str {
        if self.pattern.contains(b'\n') {
            "the lines of the file are one text; to redact several texts, run the command for each"
        } else if self.pattern.contains(b'\\') {
            "JSON strings are searched after decoding, so write the text without their escapes"
        } else {
            "the search is exact, also in upper and lower case, and misses encoded copies"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_same_text_however_it_is_saved() {
        for saved in ["pä ß", "pä ß\n", "pä ß\r\n", "pä ß\r", "\npä ß\r\n\r\n"] {
            let marked = format!("\u{feff}{saved}");
            let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
            let (little, big): (Vec<u8>, Vec<u8>) =
                (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
            for file in [saved.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(Text::decode(file).unwrap(), "pä ß", "{file:?}");
            }
        }
    }

    #[test]
    fn a_message_shows_neither_the_text_nor_a_part_of_it() {
        let text = Text { pattern: Pattern::new("0123456789\"abcdef"), includes_parts: false };
        let message = r#"a/0123456789"abcdef, "0123456789\"abcdef" and b/3456789"abcde, but 0123"#;
        assert_eq!(text.hide(message), r#"a/[the text], "[the text]" and b/[the text], but 0123"#);
    }

    #[test]
    fn a_file_that_would_match_the_wrong_text_is_refused_with_the_cause() {
        for (file, cause) in [
            (&b""[..], "no text"),
            (b"\xef\xbb\xbf\r\n", "no text"),
            (b"key \r\n", "white space"),
            (b"\tkey", "white space"),
            (b"k\0e\0y\0", "UTF-16 without"),
            (b"M\xfcller", "not UTF-8"),
            (b"\xff\xfek\0e", "not UTF-16LE"),
            (b"xxxxxx", "only the letter x"),
            (b"12345\n", "fewer than 6 characters"),
            (&b"k".repeat(TEXT_BYTES_MAX + 1)[..], "longer than 16 KiB"),
        ] {
            assert!(Text::decode(file).unwrap_err().contains(cause), "{cause}");
        }
        assert!(Text::decode(&b"k".repeat(TEXT_BYTES_MAX)).is_ok());
    }
}
