//! Reads text files as editors and shells save them: UTF-8 with or without a byte order mark, or
//! UTF-16. The result is UTF-8 without a mark.

use std::path::Path;
use std::{fs, io};

/// The byte order mark in UTF-8.
pub const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Reads a file.
///
/// # Errors
///
/// The error of the operating system.
pub fn read(file: &Path) -> io::Result<Vec<u8>> {
    fs::read(file).map(plain)
}

/// Converts the text in `bytes` to UTF-8 without a byte order mark.
#[must_use]
pub fn plain(bytes: Vec<u8>) -> Vec<u8> {
    let units = |unit: fn([u8; 2]) -> u16| {
        let (units, _half) = bytes[2..].as_chunks();
        String::from_utf16_lossy(&units.iter().map(|pair| unit(*pair)).collect::<Vec<_>>())
    };
    match &bytes[..] {
        [0xff, 0xfe, ..] => units(u16::from_le_bytes).into(),
        [0xfe, 0xff, ..] => units(u16::from_be_bytes).into(),
        text => match text.strip_prefix(BYTE_ORDER_MARK) {
            Some(text) => text.to_vec(),
            None => bytes,
        },
    }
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
            "key: ü\n".into(),
            "\u{feff}key: ü\n".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(plain(saved), "key: ü\n".as_bytes());
        }
        for short in [&b""[..], b"\xff", b"\xef\xbb"] {
            assert_eq!(plain(short.to_vec()), short);
        }
    }
}
