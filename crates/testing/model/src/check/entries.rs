//! Compares the response to a multi-stream read. The server chooses how its streams share a page,
//! so each entry may end at any message.

use std::collections::BTreeMap;

use serde_json::json;
use serde_json::value::RawValue;

use crate::ask::{Body, Entry, Unread};

/// An object whose members keep their text.
type Object<'a> = BTreeMap<&'a str, &'a RawValue>;

pub(crate) fn check(body: &[u8], wanted: &[Entry], page_bytes: u64) -> Result<(), String> {
    let parsed: Result<BTreeMap<&str, Vec<Object<'_>>>, _> = serde_json::from_slice(body);
    let entries = parsed.map_err(|error| error.to_string())?.remove("streams").unwrap_or_default();
    if entries.len() != wanted.len() {
        return Err(format!("{} entries, not {}", entries.len(), wanted.len()));
    }
    let (mut sent, mut left) = (0, 0);
    for (entry, (name, wanted)) in entries.iter().zip(wanted) {
        has(entry, "stream", &format!("\"{name}\""))?;
        match wanted {
            Ok(unread) => {
                let end = check_messages(entry, unread).map_err(|why| format!("{name}: {why}"))?;
                sent += end - unread.from;
                left += unread.messages.last().map_or(0, |(_, tail)| tail - end);
            }
            Err(Body::Problem(code)) => has(entry, "code", &format!("\"{code}\""))?,
            Err(other) => unreachable!("a refusal has a problem, not {other:?}"),
        }
    }
    // Base64 or its time makes a tiny message up to eight times as long.
    if left > 0 && (sent == 0 || (sent + left) * 8 * wanted.len() as u64 <= page_bytes) {
        return Err(format!("the page ends after {sent} bytes, and lacks {left}"));
    }
    Ok(())
}

/// Returns the offset after the messages.
fn check_messages(entry: &Object<'_>, unread: &Unread) -> Result<u64, String> {
    let text = entry.get("messages").map_or("", |messages| messages.get());
    let messages: Vec<&RawValue> = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let wanted = unread.messages.get(..messages.len()).ok_or("too many messages")?;
    if !messages.iter().map(|it| it.get()).eq(wanted.iter().map(|(text, _)| text)) {
        return Err(format!("the messages are not {wanted:?}"));
    }
    let end = wanted.last().map_or(unread.from, |(_, end)| *end);
    let is_up_to_date = wanted.len() == unread.messages.len();
    has(entry, "status", "200")?;
    has(entry, "next_offset", &format!("\"{end:020}\""))?;
    has(entry, "incarnation", &format!("\"{}\"", unread.incarnation))?;
    has(entry, "up_to_date", &is_up_to_date.to_string())?;
    has(entry, "closed", &(is_up_to_date && unread.closed).to_string())?;
    match &unread.times {
        Some(times) => has(entry, "times", &json!(times[..wanted.len()]).to_string())?,
        None if entry.contains_key("times") => return Err("it has times".to_owned()),
        None => {}
    }
    if unread.is_beyond_tail {
        has(entry, "beyond_tail", "true")?;
    } else if entry.contains_key("beyond_tail") {
        return Err("it has beyond_tail".to_owned());
    }
    Ok(end)
}

fn has(entry: &Object<'_>, member: &str, text: &str) -> Result<(), String> {
    let got = entry.get(member).map(|value| value.get());
    if got == Some(text) { Ok(()) } else { Err(format!("{member} is {got:?}, not {text}")) }
}
