//! What the headers of a response say about the snapshot of a stream.

use crate::client::Response;
use crate::output::screen::say;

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

/// Prints a note on stderr if the response has a placeholder.
pub(crate) fn report_placeholder(response: &Response) {
    if let Some(offset) =
        response.header("stream-snapshot-offset").filter(|_| is_placeholder(response))
    {
        say(format_args!(
            "the snapshot is an empty placeholder: a retention rule has discarded the messages \
             before offset {offset}"
        ));
    }
}
