//! Prepares the responses to `Expect: 100-continue` for `ureq`.
//!
//! It refuses a `100 Continue` with headers. After a final response that precedes the body, it
//! waits for more input. Caddy sends both.

mod heads;

use std::io::Write as _;

use ureq::Error;
use ureq::unversioned::transport::{NextTimeout, Transport};

use self::heads::{ends_inside_head, without_interim};

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// Replaces the received input by the final response if that has begun, and else by a bare
/// `100 Continue`. Returns whether the final response is still to come.
pub(super) fn normalize(
    transport: &mut impl Transport,
    timeout: NextTimeout,
) -> Result<bool, Error> {
    while ends_inside_head(transport.buffers().input()) && transport.await_input(timeout)? {}
    let buffers = transport.buffers();
    let response = without_interim(buffers.input()).to_vec();
    // After a consumption, `ureq` looks at its input before it waits.
    buffers.input_consume(buffers.input().len());
    let input = if response.is_empty() { CONTINUE } else { &response };
    buffers.input_append_buf().write_all(input)?;
    buffers.input_appended(input.len());
    Ok(response.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_complete_only_at_the_end_of_a_head() {
        let last = b"HTTP/1.1 204 No Content\r\nServer: Caddy\r\n\r\n";
        let input = [CONTINUE, b"HTTP/1.1 100 Continue\r\nServer: Caddy\r\n\r\n", last].concat();
        for len in 1..=input.len() {
            let received = &input[..len];
            assert_eq!(ends_inside_head(received), !received.ends_with(b"\r\n\r\n"), "{len}");
        }
        assert_eq!(without_interim(&input), last);
        assert!(!ends_inside_head(b"\x17\x03\x03"));
    }
}
