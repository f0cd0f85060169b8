//! Finds the heads of responses in received bytes. The fuzz target `interim` includes this file.

const END_OF_HEAD: &[u8] = b"\r\n\r\n";
/// More input is left to `ureq`, even if its last head is incomplete.
const HEADS_BYTES_MAX: usize = 64 << 10;

pub(super) fn without_interim(mut input: &[u8]) -> &[u8] {
    while input.starts_with(b"HTTP/1.1 1")
        && let Some(rest) = after_head(input)
    {
        input = rest;
    }
    input
}

/// The connection to a proxy can carry TLS instead of HTTP.
pub(super) fn ends_inside_head(input: &[u8]) -> bool {
    let rest = without_interim(input);
    let is_http = !rest.is_empty() && (rest.starts_with(b"HTTP/") || b"HTTP/".starts_with(rest));
    is_http && input.len() < HEADS_BYTES_MAX && after_head(rest).is_none()
}

fn after_head(input: &[u8]) -> Option<&[u8]> {
    let end = input.windows(END_OF_HEAD.len()).position(|bytes| bytes == END_OF_HEAD)?;
    Some(&input[end + END_OF_HEAD.len()..])
}
