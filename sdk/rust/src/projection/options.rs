//! The options of a projection.

/// What [`AsyncBucket::follow`](crate::AsyncBucket::follow) yields.
#[derive(Debug, Clone, Copy, Default)]
pub struct BucketFollowOptions<'a> {
    /// Only streams whose names begin with it.
    pub prefix: &'a str,
    /// Yields a [`deleted`](crate::BucketBatch::deleted) batch for a stream that has a position and
    /// is gone.
    pub deletions: bool,
    /// Begins with the snapshot if a stream has no position, or if that was discarded.
    pub bootstrap: bool,
    /// Continues after discarded messages with a gap, instead of failing with `OFFSET_TRIMMED`.
    pub skip_gaps: bool,
}

/// [`BucketFollowOptions`] with further options, for
/// [`AsyncBucket::follow_with`](crate::AsyncBucket::follow_with).
#[derive(Debug, Clone, Copy, Default)]
pub struct ProjectionOptions<'a> {
    pub(super) basic: BucketFollowOptions<'a>,
    pub(super) has_times: bool,
    pub(super) skips_inherited: bool,
}

impl<'a> From<BucketFollowOptions<'a>> for ProjectionOptions<'a> {
    fn from(basic: BucketFollowOptions<'a>) -> Self {
        Self { basic, has_times: false, skips_inherited: false }
    }
}

impl ProjectionOptions<'_> {
    /// Fills [`BucketBatch::times`](crate::BucketBatch::times) for JSON streams. It cannot be
    /// combined with `bootstrap`.
    #[must_use]
    pub fn with_times(self) -> Self {
        Self { has_times: true, ..self }
    }

    /// Begins each fork after the messages that it has inherited. It cannot be combined with
    /// `bootstrap`.
    ///
    /// If the source is deleted, trimmed or outside the prefix, a rebuild gets these messages from
    /// no stream. A copy of a fork is an ordinary stream, and has all messages.
    #[must_use]
    pub fn skip_inherited(self) -> Self {
        Self { skips_inherited: true, ..self }
    }
}
