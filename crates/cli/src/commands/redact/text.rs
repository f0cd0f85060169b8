//! Reads the text to redact, and keeps it out of all messages.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use serde_json::Value;

use super::search::Pattern;
use crate::failure::{Exit, Failure};
use crate::json;

/// A shorter text, such as a PIN, occurs by chance in ids, and a redaction would destroy them.
const TEXT_BYTES_MIN: usize = 6;
/// Maximum text, in UTF-8. A private key in PEM has a few KiB.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The longest text in UTF-16, and room for line breaks around it.
const FILE_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

/// The text to redact. It has no `Debug` or `Display`, so that nothing prints it.
pub(super) struct Text {
    /// One for each of its [`spellings`].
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
        } else if text.len() < TEXT_BYTES_MIN {
            return Err(format!(
                "the text has fewer than {TEXT_BYTES_MIN} characters, so it can be part of an id \
                 by chance; add the words before or after it"
            ));
        } else if text.bytes().all(|byte| byte == b'x') {
            "the text has only the letter x, which a redaction writes in its place"
        } else {
            let patterns = spellings(text).iter().map(|it| Pattern::new(it)).collect();
            return Ok(Self { patterns });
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
        if self.patterns.iter().any(|pattern| pattern.text().contains('\n')) {
            "the lines of the file are one text; to redact several texts, run the command for each"
        } else if self.patterns.iter().all(|pattern| pattern.text().contains('\\')) {
            "JSON strings are searched after decoding, so write the text without their escapes"
        } else {
            "the search is exact, also in upper and lower case, and misses encoded copies"
        }
    }
}

/// The forms in which a stream can have `text`. An editor may have changed its line breaks. JSON
/// inside a string or a text stream, such as the arguments of a model's tool call, has it escaped.
fn spellings(text: &str) -> BTreeSet<String> {
    let with_lf = text.replace("\r\n", "\n");
    let mut spellings = BTreeSet::new();
    for plain in [with_lf.replace('\n', "\r\n"), with_lf, text.to_owned()] {
        let quoted = Value::from(plain.as_str()).to_string();
        let in_ascii = json::for_header(&quoted);
        spellings.extend([quoted, in_ascii].map(|it| it[1..it.len() - 1].to_owned()));
        spellings.insert(plain);
    }
    spellings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn searched(file: &[u8]) -> Result<Vec<String>, String> {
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
                assert_eq!(searched(file).unwrap(), [r"p\u00e4 \u00df", "pä ß"], "{file:?}");
            }
        }
    }

    #[test]
    fn several_lines_are_searched_with_both_kinds_of_line_break() {
        for file in ["abc\nde\n", "abc\r\nde\r\n"] {
            let expected = ["abc\nde", "abc\r\nde", r"abc\nde", r"abc\r\nde"];
            assert_eq!(searched(file.as_bytes()).unwrap(), expected);
        }
        assert!(searched(b"ab\r\ncd\nef").unwrap().contains(&"ab\r\ncd\nef".to_owned()));
    }

    #[test]
    fn a_text_is_also_searched_with_the_escapes_of_json() {
        let expected = [r#"ab"cdé"#, r#"ab\"cd\u00e9"#, r#"ab\"cdé"#];
        assert_eq!(searched(r#"ab"cdé"#.as_bytes()).unwrap(), expected);
        assert_eq!(searched(b"simple").unwrap(), ["simple"]);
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
            assert!(searched(file).unwrap_err().contains(cause), "{cause}");
        }
        assert!(searched(&b"k".repeat(TEXT_BYTES_MAX)).is_ok());
    }
}
