//! Marks the responses that have no limit of size: whole reads and downloads. An
//! owner that stops cuts them early, since all writers of its cluster wait for its drain.

use super::respond::Reply;
use crate::config::Config;

/// The extension of such a response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WholeRead;

impl WholeRead {
    /// Marks the response to a whole read, unless its `len` is known to be that of a page at most.
    pub(crate) fn mark(reply: &mut Reply, config: &Config, len: Option<u64>) {
        if len.is_none_or(|len| len > config.read_page_bytes) {
            reply.extensions_mut().insert(Self);
        }
    }

    pub(crate) fn is_marked(reply: &Reply) -> bool {
        reply.extensions().get::<Self>().is_some()
    }
}
