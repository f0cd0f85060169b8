//! How many rewrites of segments share one manifest. A manifest lists all segments, so one for each
//! rewrite would cost a purge the square of their number.

use headwater_format::manifest::Manifest;
use headwater_format::segment::Segment;

/// The most rewrites in a batch. A merge counts as one.
pub(super) const BATCH_REWRITES_MAX: usize = 256;
/// A batch writes up to this many times the bytes that the list of segments has.
const LIST_FACTOR: u64 = 16;

/// The size of a batch so far.
pub(super) struct RewriteBatch {
    rewrites: usize,
    bytes: u64,
    bytes_max: u64,
}

impl RewriteBatch {
    pub(super) fn new(manifest: &Manifest, bytes_max: u64) -> Self {
        let list_bytes = (manifest.segments.len() * size_of::<Segment>()) as u64;
        Self { rewrites: 0, bytes: 0, bytes_max: bytes_max.min(LIST_FACTOR * list_bytes) }
    }

    /// Counts a rewrite, and returns whether it fits. The first one always does.
    pub(super) fn add(&mut self, output_bytes: u64) -> bool {
        self.rewrites += 1;
        self.bytes = self.bytes.saturating_add(output_bytes);
        self.rewrites == 1 || self.rewrites <= BATCH_REWRITES_MAX && self.bytes <= self.bytes_max
    }
}
