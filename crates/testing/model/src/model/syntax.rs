//! The syntax of offsets, numbers, content types and digests.

use crate::ask::{Ask, Expect};

/// Formats an offset like the server.
pub fn offset(n: u64) -> String {
    format!("{n:020}")
}

/// An offset in a request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum At {
    Start,
    Oldest,
    Now,
    Number(u64),
}

pub(super) fn parse_offset(text: &str) -> Result<At, Expect> {
    match text {
        "-1" => Ok(At::Start),
        "oldest" => Ok(At::Oldest),
        "now" => Ok(At::Now),
        _ => parse_number(text, 20).map(At::Number).ok_or(Expect::problem(400, "INVALID_OFFSET")),
    }
}

/// Parses a number that consists only of digits.
pub(super) fn parse_number(text: &str, digits_max: usize) -> Option<u64> {
    let fits = (1..=digits_max).contains(&text.len());
    (fits && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok())?
}

pub(super) fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

pub(super) fn check_content_type(text: &str) -> Result<(), Expect> {
    let kind = media_type(text);
    let good = kind.split_once('/').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
    if good { Ok(()) } else { Err(Expect::problem(400, "INVALID_CONTENT_TYPE")) }
}

/// Whether the request has `Stream-Closed: true`.
pub(super) fn asks_to_close(ask: &Ask) -> bool {
    ask.header("stream-closed").is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The `Stream-Snapshot-Digest` of a snapshot.
pub(super) fn digest(content_type: &str, body: &[u8]) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&(content_type.len() as u64).to_le_bytes());
    hasher.update(content_type.as_bytes());
    hasher.update(body);
    hasher.finalize().to_hex().to_string()
}
