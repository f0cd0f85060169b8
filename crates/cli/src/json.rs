//! JSON helpers of the client: detects JSON streams, and splits arrays into messages without
//! changing their bytes.

use std::borrow::Cow;
use std::fmt::Write as _;

use headwater_core::json::RawJson;
pub(crate) use headwater_core::json::without_mark;
use serde::de::IgnoredAny;

/// Whether `content_type` is `application/json`, with or without parameters.
pub(crate) fn is_json(content_type: &str) -> bool {
    media_type(content_type).eq_ignore_ascii_case("application/json")
}

/// `content_type` without its parameters.
pub(crate) fn media_type(content_type: &str) -> &str {
    content_type.split(';').next().unwrap_or_default().trim()
}

/// Whether the JSON value `text` is an array.
pub(crate) fn is_array(text: &[u8]) -> bool {
    text.trim_ascii_start().starts_with(b"[")
}

/// The text between the brackets of an array.
pub(crate) fn elements(array: &[u8]) -> Option<&[u8]> {
    let array = array.trim_ascii();
    Some(array.strip_prefix(b"[")?.strip_suffix(b"]")?.trim_ascii())
}

/// Whether `text` is only the beginning of an array or an object.
pub(crate) fn is_cut(text: &[u8]) -> bool {
    match text.trim_ascii() {
        [b'[', .., b']'] | [b'{', .., b'}'] => {
            serde_json::from_slice::<IgnoredAny>(text).is_err_and(|error| error.is_eof())
        }
        [b'[' | b'{', ..] => true,
        _ => false,
    }
}

/// The body that appends the JSON value `text` as one message. The server splits an array into
/// messages, so an array gets another pair of brackets.
pub(crate) fn as_one_message(text: &[u8]) -> Cow<'_, [u8]> {
    if is_array(text) { [b"[", text, b"]"].concat().into() } else { text.into() }
}

/// The messages that the server makes of the JSON value `text`: the elements of an array, or else
/// the value.
pub(crate) fn messages(text: &[u8]) -> Result<Vec<&[u8]>, serde_json::Error> {
    if !is_array(text) {
        return Ok(vec![text]);
    }
    let elements: Vec<RawJson<&str>> = serde_json::from_slice(text)?;
    Ok(elements.into_iter().map(|element| element.0.as_bytes()).collect())
}

/// A value that is not JSON, after others that are.
#[derive(Debug)]
pub(crate) struct BadValue {
    /// The line in which it begins.
    pub(crate) line: usize,
    pub(crate) error: serde_json::Error,
}

/// The JSON values that follow each other in `text`. There are none if the first one, or one in the
/// first line, is not JSON.
fn values(text: &[u8]) -> Result<Vec<&[u8]>, BadValue> {
    let mut rest = serde_json::Deserializer::from_slice(text).into_iter::<RawJson<&str>>();
    let (mut values, mut end) = (Vec::new(), 0);
    while let Some(value) = rest.next() {
        match value {
            Ok(value) => values.push(value.0.as_bytes()),
            Err(error) => {
                let start = text.len() - text[end..].trim_ascii_start().len();
                let line = 1 + memchr::memchr_iter(b'\n', &text[..start]).count();
                let is_later = end > 0 && line > 1;
                return if is_later { Err(BadValue { line, error }) } else { Ok(Vec::new()) };
            }
        }
        end = rest.byte_offset();
    }
    Ok(values)
}

/// The body that appends the JSON values in `text`. Other text is returned as it is, so that the
/// server says what is wrong with it, unless the server would blame the second value.
pub(crate) fn body(text: &[u8], keep_arrays: bool) -> Result<Cow<'_, [u8]>, BadValue> {
    let values = values(text)?;
    let is_one_append = |value: &[u8]| !keep_arrays || !is_array(value);
    if values.len() <= 1 && values.iter().copied().all(is_one_append) {
        return Ok(text.into());
    }
    let mut all = Vec::new();
    for value in values {
        match messages(value) {
            Ok(elements) if !keep_arrays => all.extend(elements),
            _ => all.push(value),
        }
    }
    Ok([&b"["[..], &all.join(&b','), b"]"].concat().into())
}

/// Appends each element of the JSON array `text` to `out`, one per line.
pub(crate) fn array_to_lines(text: &[u8], out: &mut Vec<u8>) -> Result<(), serde_json::Error> {
    let elements: Vec<RawJson<&str>> = serde_json::from_slice(text)?;
    for element in elements {
        push_line(element.0.as_bytes(), out);
    }
    Ok(())
}

/// Appends the JSON value `text` to `out` as one line. Raw line breaks in JSON occur only between
/// tokens, so they can become spaces.
pub(crate) fn push_line(text: &[u8], out: &mut Vec<u8>) {
    out.extend(text.iter().map(|&byte| match byte {
        b'\n' | b'\r' => b' ',
        other => other,
    }));
    out.push(b'\n');
}

/// Converts JSON for use in a header. Non-ASCII characters occur only in strings and become
/// escapes. Line breaks and tabs occur only between tokens and become spaces.
pub(crate) fn for_header(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\r' | '\t' => out.push(' '),
            c if c.is_ascii() => out.push(c),
            c => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    write!(out, "\\u{unit:04x}").expect("writing to a string cannot fail");
                }
            }
        }
    }
    out.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_beginning_of_an_array_or_object_is_cut_and_the_whole_is_not() {
        for text in [r#"[[1],-2.5e1,"]\u00fc]",{"a":[]},null]"#, r#"{"a":{"b":"}"},"c":{}}"#] {
            assert!((1..text.len()).all(|len| is_cut(&text.as_bytes()[..len])), "{text}");
            assert!(!is_cut(text.as_bytes()));
        }
    }

    #[test]
    fn elements_strips_the_array_brackets_and_rejects_other_json() {
        assert_eq!(elements(b"[1,[2]]"), Some(&b"1,[2]"[..]));
        assert_eq!(elements(b" [ ]\n"), Some(&b""[..]));
        assert_eq!(elements(b"{}"), None);
        assert_eq!(elements(b"["), None);
        assert_eq!(elements(b""), None);
    }

    #[test]
    fn json_is_detected_by_the_media_type_only() {
        for yes in ["application/json", "APPLICATION/JSON; charset=utf-8", " application/json "] {
            assert!(is_json(yes), "{yes}");
        }
        for no in ["", "application/ndjson", "text/json", "application/problem+json"] {
            assert!(!is_json(no), "{no}");
        }
    }

    #[test]
    fn messages_keep_every_byte_but_line_breaks_between_tokens() {
        let mut out = Vec::new();
        let text = br#"[ 9007199254740993,1.0, {"a":1,"a":2} ,"x\ny\ud800",
            [1,
2]]"#;
        array_to_lines(text, &mut out).expect("valid");
        let lines = String::from_utf8(out).expect("UTF-8");
        assert_eq!(lines, "9007199254740993\n1.0\n{\"a\":1,\"a\":2}\n\"x\\ny\\ud800\"\n[1, 2]\n");
    }

    #[test]
    fn deeply_nested_and_empty_arrays_convert_to_lines() {
        let deep = format!("[{}{}]", "[".repeat(128), "]".repeat(128));
        let mut out = Vec::new();
        array_to_lines(deep.as_bytes(), &mut out).expect("valid");
        assert_eq!(out.len(), 257);

        out.clear();
        array_to_lines(b"[]", &mut out).expect("valid");
        assert!(out.is_empty());
        assert!(array_to_lines(b"{}", &mut out).is_err());
        assert!(array_to_lines(b"[1,", &mut out).is_err());
    }

    #[test]
    fn a_sequence_of_values_becomes_one_array_and_other_text_stays() {
        for (text, split, kept) in [
            (
                "{\n \"a\": 1.0\n}\n[2, [3]]\n\"x\"",
                "[{\n \"a\": 1.0\n},2,[3],\"x\"]",
                "[{\n \"a\": 1.0\n},[2, [3]],\"x\"]",
            ),
            ("[1]", "[1]", "[[1]]"),
            ("[] 1", "[1]", "[[],1]"),
        ] {
            assert_eq!(body(text.as_bytes(), false).unwrap(), split.as_bytes());
            assert_eq!(body(text.as_bytes(), true).unwrap(), kept.as_bytes());
        }
        for text in ["", " 1 ", "{} {\"a\":", "1],[2", "1,2", "1 x"] {
            assert_eq!(body(text.as_bytes(), true).unwrap(), text.as_bytes());
        }
    }

    #[test]
    fn a_bad_value_is_blamed_on_the_line_in_which_it_begins() {
        for bad in ["{\"n\":", "{\"n\":\n{}\n{}\n", "NaN\n1", "\u{feff}{}", "{},\n{}", "1x"] {
            let text = format!("{{\n}}\r\n\n[1]\n{bad}");
            assert_eq!(body(text.as_bytes(), false).unwrap_err().line, 5, "{bad}");
        }
    }

    #[test]
    fn attributes_are_escaped_to_an_equivalent_ascii_header() {
        let text = "{\n\t\"name\": \"grün 🙂\"}\n";
        let header = for_header(text);
        assert_eq!(header, r#"{  "name": "gr\u00fcn \ud83d\ude42"}"#);
        let meaning = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
        assert_eq!(meaning(&header), meaning(text));
    }
}
