//! Interim responses, which the command line removes before the response to an upload.

// The command line exports only its `main`.
#[path = "../../../cli/src/client/interim/heads.rs"]
mod heads;

use self::heads::{ends_inside_head, without_interim};

const INTERIM_HEADS_MAX: usize = 4;
const VALUE_BYTES_MAX: usize = 200;

/// Input: any received bytes. They are also the body of a response, and each of their first lines
/// is a header of an interim response before that.
pub(crate) fn run(data: &[u8]) {
    let rest = without_interim(data);
    assert!(data.ends_with(rest));
    assert_eq!(without_interim(rest), rest);
    assert!(!ends_inside_head(&[data, b"\r\n\r\n"].concat()));

    let mut received = Vec::new();
    for line in data.split(|byte| *byte == b'\n').take(INTERIM_HEADS_MAX) {
        let value = &line[..line.len().min(VALUE_BYTES_MAX)];
        let head = [b"HTTP/1.1 100 Continue\r\nServer: ", value, b"\r\n\r\n"].concat();
        let (first, second) = head.split_at(1 + data.len() % (head.len() - 1));
        received.extend_from_slice(first);
        assert!(ends_inside_head(&received));
        received.extend_from_slice(second);
        assert!(!ends_inside_head(&received) && without_interim(&received).is_empty());
    }
    let response = [b"HTTP/1.1 200 OK\r\n\r\n", data].concat();
    received.extend_from_slice(&response);
    assert_eq!(without_interim(&received), response);
    assert!(!ends_inside_head(&received));
}
