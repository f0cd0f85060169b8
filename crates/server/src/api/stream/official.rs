//! The reads that `--whole-reads` and `--state-offsets` change (`protocol.md` §9.5), so that they
//! are like those of the protocol's official servers.

use headwater_core::ids::StreamName;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::query;
use http::request::Parts;

use crate::config::Config;

/// Whether a catch-up read goes up to the tail, and not to the size of a page.
pub(crate) fn is_whole(config: &Config, head: &Parts, stream: &StreamName) -> bool {
    config.whole_reads && is_of_base_protocol(head, stream)
}

/// Whether the events of the State Protocol get their offsets.
pub(crate) fn has_state_offsets(config: &Config, head: &Parts, metadata: &StreamMetadata) -> bool {
    config.state_offsets && metadata.is_json() && is_of_base_protocol(head, &metadata.name)
}

/// Whether a read is under `/v1/stream`, and asks for no form or limit that the official servers
/// lack. The client packages and the commands rely on those for exact bytes in pages.
fn is_of_base_protocol(head: &Parts, stream: &StreamName) -> bool {
    stream.bucket_str().is_empty()
        && Fields::of(&head.headers).representation() == Representation::Array
        && !query::wants_envelopes(head.uri.query())
        && query::first(head.uri.query(), "max_records").is_none()
}
