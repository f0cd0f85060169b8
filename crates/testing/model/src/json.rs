//! Validates JSON, and splits it into messages without changing bytes.

use serde::de::IgnoredAny;

/// Maximum nesting, including the outer array.
const DEPTH_MAX: usize = 128;

/// Returns the messages of a request body: the elements of an array, or the single value. Each is
/// the original text, trimmed. The error is a problem code.
pub fn messages(body: &[u8]) -> Result<Vec<Vec<u8>>, &'static str> {
    let text = str::from_utf8(body).map_err(|_invalid| "INVALID_JSON")?.trim_matches(is_space);
    let (commas, deepest) = scan(text.as_bytes());
    if deepest > DEPTH_MAX {
        return Err("JSON_TOO_DEEP");
    }
    serde_json::from_str::<IgnoredAny>(text).map_err(|_invalid| "INVALID_JSON")?;
    if !text.starts_with('[') {
        return Ok(vec![text.into()]);
    }
    let inner = text.len() - 1;
    if text[1..inner].trim_matches(is_space).is_empty() {
        return Ok(Vec::new());
    }
    let starts = std::iter::once(0).chain(commas.iter().copied());
    let ends = commas.iter().copied().chain([inner]);
    let element = |(start, end): (usize, usize)| text[start + 1..end].trim_matches(is_space);
    Ok(starts.zip(ends).map(|span| element(span).into()).collect())
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r')
}

/// Nesting depth of brackets outside strings. For invalid JSON, up to the error.
pub fn depth(text: &str) -> usize {
    scan(text.as_bytes()).1
}

/// Returns the positions of top-level commas, and the nesting depth.
fn scan(text: &[u8]) -> (Vec<usize>, usize) {
    let (mut commas, mut depth, mut deepest) = (Vec::new(), 0_usize, 0);
    let (mut in_string, mut escaped) = (false, false);
    for (at, byte) in text.iter().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' if depth == 1 => commas.push(at),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    (commas, deepest)
}

/// The value of a response, or null. The first messages in the response to an ack can have half of
/// a surrogate pair, which a `Value` cannot hold.
pub fn value(body: &[u8]) -> serde_json::Value {
    let replaced = || String::from_utf8_lossy(body).replace(r"\ud800", r"\ufffd");
    serde_json::from_slice(body).or_else(|_| serde_json::from_str(&replaced())).unwrap_or_default()
}

/// The elements of a JSON array; none for other values.
pub fn elements(array: &serde_json::Value) -> impl Iterator<Item = &serde_json::Value> {
    array.as_array().into_iter().flatten()
}

/// A JSON string; empty for other values.
pub fn text(value: &serde_json::Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(body: &str) -> Result<Vec<String>, &'static str> {
        let strings =
            |all: Vec<Vec<u8>>| all.iter().map(|m| m.escape_ascii().to_string()).collect();
        messages(body.as_bytes()).map(strings)
    }

    #[test]
    fn one_array_level_is_flattened_and_text_is_kept_verbatim() {
        assert_eq!(texts(" 1.0 ").unwrap(), ["1.0"]);
        assert_eq!(texts("[1 , [2,3],{\"a\":[4,\",\"]}]").unwrap().len(), 3);
        assert_eq!(texts("[[[1, 2]]]").unwrap(), ["[[1, 2]]"]);
        assert_eq!(texts("[\"a\\\\\",2]").unwrap().len(), 2);
        assert_eq!(texts("[ ]").unwrap(), [""; 0]);
        assert_eq!(texts("[\"\\ud800\",99999999999999999999999]").unwrap().len(), 2);
    }

    #[test]
    fn invalid_json_is_refused() {
        for bad in ["", " ", "{", "[1,]", "NaN", "1 2", "[1]]", "\u{feff}1", "'a'", "01"] {
            assert_eq!(texts(bad), Err("INVALID_JSON"), "{bad}");
        }
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        assert!(texts(&nested(128)).is_ok());
        assert_eq!(texts(&nested(129)), Err("JSON_TOO_DEEP"));
    }
}
