//! JSON bodies, compared with `serde_json`.

use bytes::BytesMut;
use headwater_core::ids::Record;
use headwater_core::json::{self, DEPTH_MAX, JsonError, MESSAGES_MAX, RawJson};
use headwater_model::json::depth;

/// Both parsers must accept the same bodies, with the same messages.
pub(crate) fn run(data: &[u8]) {
    let ours = json::split(data);
    assert_eq!(
        json::count(data),
        ours.as_ref().map(|ours| ours.lens.len()).map_err(|error| *error)
    );
    let text = match (std::str::from_utf8(data), &ours) {
        (Ok(text), Err(JsonError::Encoding { .. })) => {
            return assert!(reference(text).is_none(), "it is JSON all the same");
        }
        (Err(_), Err(JsonError::Encoding { .. })) => return,
        (Ok(text), _) => text,
        (Err(error), Err(JsonError::Utf8 { at, .. })) => {
            return assert_eq!(*at, error.valid_up_to());
        }
        (Err(_), ours) => panic!("no UTF-8, but {ours:?}"),
    };
    let theirs = reference(text);
    match (&ours, &theirs) {
        (Ok(messages), Some(wanted)) => {
            assert!(depth(text) <= DEPTH_MAX as usize, "nested deeper than is allowed");
            check(messages, wanted);
        }
        (Err(JsonError::Syntax { at, .. }), None) => assert!(*at <= data.len()),
        (Err(JsonError::TooDeep { at }), _) => {
            assert!(depth(text) > DEPTH_MAX as usize, "too deep at {at}, they say");
        }
        (Err(JsonError::TooMany { .. }), Some(wanted)) => assert!(wanted.len() > MESSAGES_MAX),
        _ => panic!("{ours:?}, but the reference says {theirs:?}"),
    }
    let object = json::object(data);
    let is_object = text.trim_start_matches([' ', '\t', '\r', '\n']).starts_with('{');
    match object {
        Ok(object) => assert_eq!(theirs.as_deref(), Some(&[object.to_owned()][..])),
        Err(_) => assert!(!is_object || ours.is_err(), "an object, but none for us"),
    }
}

/// The messages of a body as strings, by `serde_json`.
fn reference(text: &str) -> Option<Vec<String>> {
    let RawJson::<&str>(whole) = serde_json::from_str(text).ok()?;
    if !whole.starts_with('[') {
        return Some(vec![whole.to_owned()]);
    }
    let elements: Vec<RawJson<String>> = serde_json::from_str(whole).expect("it is an array");
    Some(elements.into_iter().map(|RawJson(element)| element).collect())
}

fn check(messages: &json::Messages, wanted: &[String]) {
    let mut rest = &messages.bytes[..];
    assert_eq!(messages.lens.len(), wanted.len());
    for (record, (len, wanted)) in (0..).map(Record).zip(messages.lens.iter().zip(wanted)) {
        let (message, behind) = rest.split_at(*len as usize);
        assert_eq!(message, format!("{wanted},").as_bytes());
        let text = wanted.replace(['\r', '\n'], " ");
        let mut out = BytesMut::new();
        let (first, last) = message.split_at(message.len() / 2);
        json::write_lines(&mut out, first, []);
        json::write_lines(&mut out, last, [last.len()]);
        assert_eq!(out, format!("{text}\n"));
        out.clear();
        json::begin_record_line(&mut out, record, None);
        json::end_record_line(&mut out, message);
        assert_eq!(out, format!("{{\"record\":{record},\"value\":{text}}}\n"));
        rest = behind;
    }
    assert!(rest.is_empty(), "bytes that belong to no message");
    let mut page = BytesMut::new();
    json::write_array(&mut page, &messages.bytes);
    assert_eq!(page, format!("[{}]", wanted.join(",")));
    // The brackets of a page can exceed the maximum nesting of a body.
    if depth(&String::from_utf8_lossy(&page)) <= DEPTH_MAX as usize {
        assert_eq!(json::split(&page).as_ref(), Ok(messages), "a page is a body");
    }
}
