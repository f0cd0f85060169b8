//! Which ranges of a message a redaction may overwrite (`protocol.md` §31.1).

use std::ops::Range;

/// The length of an escape such as `\u00e9`.
const UNICODE_ESCAPE_BYTES: usize = 6;

/// Whether a redaction may overwrite `range` in a stream of this media type. A JSON message must be
/// valid.
///
/// The model does not support text that is invalid UTF-8. It refuses all ranges of such a message,
/// which is right only for binary streams.
pub fn is_redactable(message: &[u8], media_type: &str, range: &Range<usize>) -> bool {
    let is_json = media_type == "application/json";
    let is_control = |byte: &u8| (*byte < 32 || *byte == 127) && !b"\t\r\n\x1b".contains(byte);
    let is_binary = !is_json && !media_type.starts_with("text/") && message.iter().any(is_control);
    let has_both = |edges: &Vec<usize>| edges.contains(&range.start) && edges.contains(&range.end);
    !range.is_empty()
        && edges(message, is_json).iter().any(has_both)
        && (!is_binary || message[range.clone()].is_ascii())
}

/// The positions at which a range may begin or end. JSON has one list for each of its strings.
pub fn edges(message: &[u8], is_json: bool) -> Vec<Vec<usize>> {
    let Ok(text) = str::from_utf8(message) else { return Vec::new() };
    if !is_json {
        return vec![(0..=text.len()).filter(|at| text.is_char_boundary(*at)).collect()];
    }
    let (mut strings, mut at) = (Vec::new(), 0);
    while let Some(quote) = text[at..].find('"') {
        at += quote + 1;
        let mut edges = vec![at];
        while !text[at..].starts_with('"') {
            at += character_len(&text[at..]);
            edges.push(at);
        }
        strings.push(edges);
        at += 1;
    }
    strings
}

/// The length of the first character in the rest of a JSON string, as it is written there.
fn character_len(rest: &str) -> usize {
    let decodes =
        |len: usize| serde_json::from_str::<char>(&format!("\"{}\"", rest.get(..len)?)).ok();
    if rest.starts_with("\\u") {
        let pair = 2 * UNICODE_ESCAPE_BYTES;
        if decodes(pair).is_some() { pair } else { UNICODE_ESCAPE_BYTES }
    } else if rest.starts_with('\\') {
        2
    } else {
        rest.chars().next().expect("a string of valid JSON has an end").len_utf8()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_whole_characters_and_escapes_of_one_string() {
        let json = r#"{"é":["\"\ud83d\ude00\ud83d",1,""]}"#.as_bytes();
        assert_eq!(edges(json, true), [vec![2, 4], vec![8, 10, 22, 28], vec![33]]);
        assert!(is_redactable(json, "application/json", &(8..22)));
        assert!(!is_redactable(json, "application/json", &(2..10)));
        assert_eq!(edges("aé".as_bytes(), false), [[0, 1, 3]]);
        assert!(!is_redactable(b"a\xff", "application/x", &(0..1)));
        assert!(!is_redactable("é\0".as_bytes(), "application/x", &(0..2)));
    }
}
