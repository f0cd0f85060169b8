//! What several handlers send of a stream: its metadata, and its pages.

pub(super) mod metadata;
pub(crate) mod official;
pub(super) mod page;
