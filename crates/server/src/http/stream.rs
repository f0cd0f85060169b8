//! What several handlers need of a stream: lookups, its metadata, and its pages.

pub(super) mod incarnation;
pub(super) mod lookup;
pub(super) mod metadata;
pub(super) mod page;
pub(super) mod producer;
pub(super) mod scan;
pub(super) mod usage;
pub(super) mod watch;
