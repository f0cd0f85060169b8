//! Lookups in files that are in an object store. A lookup first runs without downloads. If it fails
//! for bytes that are not local, these are prefetched, together with those of other lookups.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use derive_more::Display;
use headwater_format::disk::DiskFile;
use headwater_format::error::{Error, Result};
use headwater_format::footer;
use headwater_format::segment::{self, Segment};

use super::{Blocking, HandleKey, Location};
use crate::mirror::Downloads;

/// The most reads of one lookup: the trailer, the directory and a page of a segment, then items.
const READS_MAX: usize = 4;

/// The trailer of a segment is downloaded with this many bytes, which have its directory.
const SEGMENT_END_BYTES: u64 = 64 << 10;

/// The most segments whose ends are downloaded at a time. Readers keep half of the requests.
const SEGMENT_ENDS_MAX: usize = 32;

/// The bytes that a read with [`Blocking::DiskOnly`] would have to download.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("bytes {_1:?} of {_0} are not local")]
pub(crate) struct Miss(String, Range<u64>);

/// A read-only file whose reads fail with a [`Miss`] instead of a download.
pub(super) struct LocalPart {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) key: HandleKey,
    pub(super) downloads: Arc<dyn Downloads>,
}

impl Location {
    /// `None` if all files are local.
    pub(crate) fn downloads(&self) -> Option<&dyn Downloads> {
        self.downloads.as_deref()
    }

    /// Downloads the ends of the first few `segments` side by side, unless the first end is local.
    /// An end has the table of up to 900 runs, for which a plain read would download a whole part.
    pub(crate) fn prefetch_tables(&self, segments: &[Segment]) {
        let Some(downloads) = self.downloads() else { return };
        let end_of = |&Segment { no, len, .. }: &Segment| {
            (segment::path(no), len.saturating_sub(SEGMENT_END_BYTES)..len)
        };
        let mut ends = segments.iter().take(SEGMENT_ENDS_MAX).map(end_of).peekable();
        if ends.peek().is_some_and(|(path, bytes)| !downloads.is_local(path, bytes)) {
            // After a failure, the reads try again, and report theirs.
            drop(downloads.prefetch(&ends.collect::<Vec<_>>()));
        }
    }

    /// Runs a lookup that may wait. It downloads no more than it reads.
    pub(crate) fn with_downloads<T>(&self, look_up: impl Fn(Blocking) -> Result<T>) -> Result<T> {
        if self.downloads.is_some()
            && let Some(Some(found)) =
                self.side_by_side(&[()], |()| look_up(Blocking::DiskOnly))?.pop()
        {
            return Ok(found);
        }
        look_up(Blocking::Allowed)
    }

    /// Runs a lookup with [`Blocking::DiskOnly`] for each item, and downloads for all of them at
    /// the same time. The result is `None` for one that fails.
    ///
    /// # Errors
    /// `Unavailable` if a download for the first item fails.
    pub(crate) fn side_by_side<I, T>(
        &self,
        items: &[I],
        look_up: impl Fn(&I) -> Result<T>,
    ) -> Result<Vec<Option<T>>> {
        let mut results: Vec<_> = items.iter().map(|_| None).collect();
        let mut pending: Vec<_> = (0..items.len()).map(|at| (at, None)).collect();
        for reads in 0..=READS_MAX {
            pending.retain_mut(|(at, before)| {
                let result = look_up(&items[*at]);
                let miss = result.as_ref().err().and_then(Miss::of).cloned();
                results[*at] = result.ok();
                // If the same bytes are missing again, the store lacks them, or the cache is full.
                let is_new = miss.is_some() && miss != *before;
                *before = miss;
                is_new
            });
            let (Some((first, _)), Some(downloads)) = (pending.first(), self.downloads()) else {
                break;
            };
            let misses = pending.iter().filter_map(|(_, miss)| miss.clone());
            let ranges: Vec<_> = misses.map(|Miss(path, bytes)| (path, bytes)).collect();
            match (reads < READS_MAX).then(|| downloads.prefetch(&ranges)) {
                Some(Ok(())) => {}
                Some(Err(error)) if *first == 0 => return Err(error),
                _ => break,
            }
        }
        Ok(results)
    }
}

impl Miss {
    /// The miss that has caused `error`.
    pub(crate) fn of(error: &Error) -> Option<&Self> {
        error.source.as_ref()?.get_ref()?.downcast_ref()
    }
}

impl std::error::Error for Miss {}

impl DiskFile for LocalPart {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let (path, mut bytes) = (self.key.path(), position..position + buf.len() as u64);
        if self.downloads.is_local(&path, &bytes) {
            return self.file.read_at(buf, position);
        }
        if bytes.end == self.len()? {
            // The bytes before the trailer are read next.
            bytes.start = position.min(match self.key {
                HandleKey::Log(_) => footer::likely_start(bytes.end),
                HandleKey::Segment(_) => bytes.end.saturating_sub(SEGMENT_END_BYTES),
            });
        }
        Err(io::Error::new(io::ErrorKind::WouldBlock, Miss(path, bytes)))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}
