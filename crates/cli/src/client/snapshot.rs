//! What the headers of a response say about the snapshot of a stream.

use crate::address::StreamAddress;
use crate::client::Response;
use crate::failure::hint::{self, shell};
use crate::failure::{Exit, Failure, Outcome};

/// The digest of the snapshot in the response to a HEAD, unless it is a placeholder.
pub(crate) fn application_digest(head: &Response) -> Option<&str> {
    head.header("stream-snapshot-digest").filter(|_| !has_placeholder(head))
}

/// Begins the digest of a snapshot, whose body follows (`protocol.md` §16.1).
pub(crate) fn hasher(content_type: &str) -> blake3::Hasher {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&(content_type.len() as u64).to_le_bytes()).update(content_type.as_bytes());
    hasher
}

/// Like [`is_placeholder`] for the HEAD of a stream, which also shows whether it is trimmed.
pub(crate) fn has_placeholder(head: &Response) -> bool {
    head.header("stream-retained-offset").is_some() && is_placeholder(head)
}

/// Whether the response describes the empty snapshot of a retention rule (`protocol.md` §26).
pub(crate) fn is_placeholder(response: &Response) -> bool {
    response.flag("stream-snapshot-placeholder")
}

/// Fails if the response has a placeholder, which would pass for the state before its offset.
pub(crate) fn refuse_placeholder(
    response: &Response,
    stream: &StreamAddress,
    what: &str,
) -> Outcome {
    if !is_placeholder(response) {
        return Ok(());
    }
    let offset = response.promised("stream-snapshot-offset")?;
    let why =
        format!("the messages before offset {offset} were discarded, and no snapshot covers them");
    Err(Failure::new(Exit::NotFound, format!("cannot {what}"))
        .causes([why])
        .hint(hint::for_gap(&shell(&stream.printable()))))
}
