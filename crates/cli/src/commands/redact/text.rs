//! Reads the text to redact, and keeps it out of all messages.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::search::Pattern;
use crate::failure::{Exit, Failure};

/// Maximum text, in UTF-8. A private key in PEM has a few KiB.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The longest text in UTF-16, and room for line breaks around it.
const FILE_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

/// The text to redact. It has no `Debug` or `Display`, so that nothing prints it.
pub(super) struct Text {
    /// An editor may have changed the line breaks, so a text of several lines has a pattern for LF
    /// and one for CRLF.
    patterns: Vec<Pattern>,
}

impl Text {
    /// An error does not name the file, since the user may have typed the text in its place.
    pub(super) fn read(file: &Path) -> Result<Self, Failure> {
        let (mut bytes, limit) = (Vec::new(), FILE_BYTES_MAX as u64 + 1);
        let read = if file == Path::new("-") {
            io::stdin().take(limit).read_to_end(&mut bytes)
        } else {
            File::open(file).and_then(|file| file.take(limit).read_to_end(&mut bytes))
        };
        read.map_err(|error| Failure::because(Exit::Usage, "cannot read --text-file", &error))?;
        Self::decode(&bytes)
            .map_err(|why| Failure::new(Exit::Usage, "cannot use --text-file").causes([why]))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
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
        } else if text.bytes().all(|byte| byte == b'x') {
            "the text has only the letter x, which a redaction writes in its place"
        } else {
            let with_lf = text.replace("\r\n", "\n");
            let mut spellings = vec![with_lf.replace('\n', "\r\n"), text.to_owned(), with_lf];
            spellings.dedup();
            return Ok(Self { patterns: spellings.iter().map(|it| Pattern::new(it)).collect() });
        };
        Err(why.to_owned())
    }

    pub(super) fn patterns(&self) -> &[Pattern] {
        &self.patterns
    }

    /// `message` without the text, which can be part of a stream's name.
    pub(super) fn hide(&self, message: &str) -> String {
        let hide = |message: String, it: &Pattern| message.replace(it.text(), "[the text]");
        self.patterns.iter().fold(message.to_owned(), hide)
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
        let has = |it: char| self.patterns.iter().any(|pattern| pattern.text().contains(it));
        if has('\n') {
            "the lines of the file are one text; to redact several texts, run the command for each"
        } else if has('\\') {
            "JSON strings are searched after decoding, so write the text without their escapes"
        } else {
            "the search is exact, also in upper and lower case, and misses encoded copies"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spellings(file: &[u8]) -> Result<Vec<String>, String> {
        let text = Text::decode(file)?;
        Ok(text.patterns.iter().map(|pattern| pattern.text().to_owned()).collect())
    }

    #[test]
    fn a_file_has_the_same_text_however_it_is_saved() {
        for saved in ["pä ß", "pä ß\n", "pä ß\r\n", "pä ß\r", "\npä ß\r\n\r\n"] {
            let marked = format!("\u{feff}{saved}");
            let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
            let (little, big): (Vec<u8>, Vec<u8>) =
                (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
            for file in [saved.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(spellings(file).unwrap(), ["pä ß"], "{file:?}");
            }
        }
    }

    #[test]
    fn several_lines_are_searched_with_both_kinds_of_line_break() {
        for file in ["a\nb\n", "a\r\nb\r\n"] {
            assert_eq!(spellings(file.as_bytes()).unwrap(), ["a\r\nb", "a\nb"]);
        }
        assert_eq!(spellings(b"a\r\nb\nc").unwrap(), ["a\r\nb\r\nc", "a\r\nb\nc", "a\nb\nc"]);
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
            (b"xxx", "only the letter x"),
            (&b"k".repeat(TEXT_BYTES_MAX + 1)[..], "longer than 16 KiB"),
        ] {
            assert!(spellings(file).unwrap_err().contains(cause), "{cause}");
        }
        assert!(spellings(&b"k".repeat(TEXT_BYTES_MAX)).is_ok());
    }
}
