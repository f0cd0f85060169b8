//! Reads text files as editors and shells save them: UTF-8 with or without a byte order mark, or
//! UTF-16. The result is UTF-8 without a mark.

use std::path::Path;
use std::{fs, io};

/// Reads a file.
///
/// # Errors
///
/// The error of the operating system.
pub fn read(file: &Path) -> io::Result<Vec<u8>> {
    fs::read(file).map(|bytes| plain(&bytes))
}

/// Converts the text in `bytes` to UTF-8 without a byte order mark. A malformed character, such as
/// one of Latin-1 in the comment of a certificate, becomes U+FFFD.
pub(crate) fn plain(bytes: &[u8]) -> Vec<u8> {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    text.into_owned().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_16_and_byte_order_marks_decode_to_plain_utf_8() {
        let utf16 = |unit: fn(u16) -> [u8; 2]| {
            "\u{feff}key: ü\n".encode_utf16().flat_map(unit).collect::<Vec<u8>>()
        };
        for saved in [
            Vec::from("key: ü\n"),
            "\u{feff}key: ü\n".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(plain(&saved), "key: ü\n".as_bytes());
        }
    }

    #[test]
    fn a_malformed_character_leaves_the_rest_readable() {
        assert_eq!(plain(b"\xef\xbb\xbfM\xfcller\nkey"), "M\u{fffd}ller\nkey".as_bytes());
    }
}
