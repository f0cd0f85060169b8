//! What several handlers send of a stream: its metadata, and its pages.

pub(super) mod metadata;
pub(super) mod official;
pub(super) mod page;
