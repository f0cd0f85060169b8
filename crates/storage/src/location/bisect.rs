//! Memory has only the newest file of each stream, and each part of a stream names the file before
//! it. To find an old position, a lookup walks back along this chain, which takes a read for each
//! file of a long stream.
//!
//! This module shortens such a walk by a binary search. After each step, it *probes* the segments
//! halfway between the current file and the oldest one that may have the position. If the stream's
//! part there ends after the position, the walk jumps to it. Otherwise the next probe is at a newer
//! file.
//!
//! A probe only ever moves the walk to a file that it would have reached anyway. So a segment that
//! lacks the stream or is damaged costs a read, but does not change the result.

use headwater_core::ids::StreamId;
use headwater_format::error::{Kind, Result};
use headwater_format::log_file::FileNo;

use super::{Blocking, FileRef, Found, Key, Location, Miss};

/// The probes of one walk.
pub(super) struct Bisection {
    stream: StreamId,
    key: Key,
    /// The position is after this log file.
    known_after: FileNo,
    /// The same, if the stream began after the probes that have found nothing.
    likely_after: FileNo,
}

impl Bisection {
    pub(super) fn new(stream: StreamId, key: Key) -> Self {
        Self { stream, key, known_after: 0, likely_after: 0 }
    }

    /// A log file before `next` at which the walk can continue, if one probe finds such a file.
    pub(super) fn skip(
        &mut self,
        location: &Location,
        next: FileNo,
        blocking: Blocking,
    ) -> Result<Option<FileNo>> {
        let has_files_after = |no| next.saturating_sub(no) > 1;
        if !has_files_after(self.known_after) {
            return Ok(None);
        }
        if !has_files_after(self.likely_after) {
            self.likely_after = self.known_after;
        }
        let middle = self.likely_after.midpoint(next);
        match self.probe(location, middle, blocking)? {
            Some(part) if self.key.is_before_end_of(&part.span) => {
                return Ok(Some(part.file.file_no).filter(|no| *no < next));
            }
            Some(part) => self.known_after = middle.max(part.file.file_no),
            None => {}
        }
        self.likely_after = middle.max(self.known_after);
        Ok(None)
    }

    /// The newest part of the stream up to log file `no`, in the segments that replace that file.
    fn probe(&self, location: &Location, no: FileNo, blocking: Blocking) -> Result<Option<Found>> {
        let segments = location.index.read().segments.covering(self.stream, no);
        let mut parts = Vec::new();
        for segment in segments {
            let file = FileRef { file_no: no, segment: Some(segment.no) };
            match location.newest_part(self.stream, file, blocking) {
                Ok(part) => parts.extend(part),
                Err(error) if error.kind == Kind::WouldWait || Miss::of(&error).is_some() => {
                    return Err(error);
                }
                Err(_unreadable) => {}
            }
        }
        Ok(parts.into_iter().max_by_key(|part| part.file.file_no))
    }
}
