//! The `Content-Disposition` of a download (RFC 6266). The name of a stream is a user's text, so
//! only its harmless characters reach the header and the reader's disk.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

/// The longest file name, in bytes. File systems allow 255, and browsers may add an ending.
const FILE_NAME_BYTES_MAX: usize = 200;

/// The characters that are encoded in `filename*` (RFC 8187).
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The header's value for a stream with this name or path. It is printable ASCII.
pub fn content_disposition(stream: &str) -> String {
    let name = file_name(stream);
    let ascii = name.replace(|character: char| !character.is_ascii(), "_");
    let plain = format!("attachment; filename=\"{ascii}\"");
    if name.is_ascii() {
        return plain;
    }
    format!("{plain}; filename*=UTF-8''{}", utf8_percent_encode(&name, ENCODED))
}

/// The last segment of the path. It begins with a letter, a digit or `_`, so that it is neither a
/// hidden file nor an option of a command.
fn file_name(stream: &str) -> String {
    let segment = stream.rsplit('/').next().unwrap_or_default();
    let mut name = String::new();
    for character in segment.chars() {
        let is_mark = character.general_category_group() == GeneralCategoryGroup::Mark;
        let may_follow = is_mark || " +,-.=@".contains(character);
        let is_harmless = character.is_alphanumeric() || (may_follow && !name.is_empty());
        let character = if is_harmless { character } else { '_' };
        if name.len() + character.len_utf8() > FILE_NAME_BYTES_MAX {
            break;
        }
        name.push(character);
    }
    name
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_file_name_keeps_letters_digits_and_harmless_punctuation() {
        for (stream, name) in [
            ("build-7.log", "build-7.log"),
            ("/jobs/42/out put.txt", "out put.txt"),
            (".bashrc", "_bashrc"),
            ("-rf", "_rf"),
            ("a\"; filename=\"b", "a__ filename=_b"),
            ("a\r\nSet-Cookie: b", "a__Set-Cookie_ b"),
            ("c:\\a%2Fb", "c__a_2Fb"),
            ("a\u{202e}txt.exe", "a_txt.exe"),
        ] {
            assert_eq!(content_disposition(stream), format!("attachment; filename=\"{name}\""));
        }
    }

    #[test]
    fn other_scripts_are_encoded_and_have_a_substitute() {
        let expected = "attachment; filename=\"gr__e 1\"; filename*=UTF-8''gr%C3%BC%C3%9Fe%201";
        assert_eq!(content_disposition("grüße 1"), expected);
    }

    #[test]
    fn combining_marks_are_kept_but_format_characters_are_not() {
        for name in ["ข้อมูล.log", "हिन्दी.txt", "cafe\u{301}", "1\u{20e3}"]
        {
            assert_eq!(file_name(name), name);
        }
        assert_eq!(file_name("\u{301}a\u{200b}\u{200d}\u{2066}"), "_a___");
    }

    proptest! {
        /// nginx refuses a response whose head has more than 4 KiB.
        #[test]
        fn any_name_gives_a_short_value_with_one_quoted_string(stream in "(?s)[^/]{1,400}") {
            let value = content_disposition(&stream);
            prop_assert!(value.len() < 1024);
            prop_assert!(value.bytes().all(|byte| matches!(byte, b' '..=b'~')));
            prop_assert!(value.matches('"').count() == 2 && !value.contains('\\'));
        }
    }
}
