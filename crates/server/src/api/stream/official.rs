//! The reads that `--whole-reads` and `--state-offsets` change (`protocol.md` §9.1, §9.5), so that
//! they are like those of the protocol's official servers.

use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::headers::Fields;

use crate::config::Config;
use crate::http::Head;

/// Whether a catch-up read goes up to the tail, and not to the size of a page.
pub(crate) fn is_whole(config: &Config, head: &Head) -> bool {
    config.whole_reads
        && is_plain(head)
        && head.query().read.as_ref().is_ok_and(|read| read.max_bytes.is_none())
}

/// Whether the events of the State Protocol get their offsets. They do only under `/v1/stream`.
pub(crate) fn has_state_offsets(config: &Config, head: &Head, metadata: &StreamMetadata) -> bool {
    config.state_offsets
        && metadata.is_json()
        && metadata.name.bucket_str().is_empty()
        && is_plain(head)
}

/// Whether a read asks neither for a form that the official servers lack, nor for a number of
/// records. The client packages and the commands rely on those for exact bytes in pages.
fn is_plain(head: &Head) -> bool {
    Fields::of(&head.headers).representation() == Representation::Array
        && !head.query().wants_envelopes
        && head.query().read.as_ref().is_ok_and(|read| read.max_records.is_none())
}
