//! The tail cache: the newest log frames in memory. Readers get slices of the frames without a
//! copy, so a thousand live readers of one stream share one buffer.
//!
//! A slice keeps its whole frame in memory, even after the frame has left the cache. Slow readers
//! could thereby keep any number of large frames. So the shared frames outside of the cache are
//! limited to the size of the cache. Above this limit, readers get copies of small parts, and read
//! the rest from files.

use std::collections::VecDeque;
use std::hint::black_box;
use std::ops::Range;

use bytes::Bytes;
use headwater_format::log_file::FileNo;
use parking_lot::{RwLock, RwLockWriteGuard};

/// Shorter frames are not counted as shared.
const SHARED_BYTES_MIN: usize = 64 << 10;

/// The maximum number of bytes that one read copies while too many frames are shared.
const COPIED_BYTES_MAX: usize = 64 << 10;

/// The most frames that are removed at a time. Commits wait meanwhile.
const REMOVED_FRAMES_MAX: usize = 256;

/// The content of the tail cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CachedLogs {
    /// The log file of the newest frame.
    pub last: FileNo,
    /// The bytes of all frames.
    pub bytes: u64,
}

/// Frames in log order. The oldest are removed when the total exceeds `bytes_max` and the growth.
pub(crate) struct TailCache {
    bytes_max: u64,
    frames: RwLock<Frames>,
}

#[derive(Default)]
struct Frames {
    queue: VecDeque<CachedFrame>,
    bytes: u64,
    /// By how many bytes the cache may exceed its usual size.
    growth: u64,
    /// Frames that have left the cache while readers were using parts of them.
    shared: Vec<Bytes>,
    shared_bytes: u64,
}

struct CachedFrame {
    file_no: FileNo,
    position: u64,
    bytes: Bytes,
}

/// Moves forward through the two slices of the queue.
struct Cursor<'a> {
    /// The current frame, and the rest of its slice.
    ahead: &'a [CachedFrame],
    wrapped: &'a [CachedFrame],
    /// By how many frames it has moved last. The appends of a stream often have a steady rate.
    distance: usize,
}

impl TailCache {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, frames: RwLock::default() }
    }

    /// Adds the frame at `position` of file `file_no`, and removes the oldest ones above the limit.
    /// Returns one of the removed frames, so that its memory can be reused.
    pub(crate) fn push(&self, file_no: FileNo, position: u64, bytes: Bytes) -> Option<Bytes> {
        let mut frames = self.frames.write();
        frames.bytes += bytes.len() as u64;
        frames.queue.push_back(CachedFrame { file_no, position, bytes });
        let mut gone = None;
        while frames.bytes.saturating_sub(frames.growth) > self.bytes_max {
            gone = frames.remove_oldest().or(gone);
        }
        if frames.shared_bytes > self.bytes_max {
            frames.settle();
        }
        gone
    }

    /// By how many bytes the cache may exceed its usual size.
    pub(crate) fn growth(&self) -> u64 {
        self.frames.read().growth
    }

    /// Lets the cache exceed its usual size by `bytes`, and removes the oldest frames above that.
    pub(crate) fn set_growth(&self, bytes: u64) {
        if bytes == self.growth() {
            return;
        }
        self.remove_while(|frames| {
            // It falls with each removed frame, so that no commit has to remove the rest.
            frames.growth = bytes.max(frames.bytes.saturating_sub(self.bytes_max));
            frames.growth > bytes
        });
    }

    /// Removes the frames of the files before `file_no`.
    pub(crate) fn remove_before(&self, file_no: FileNo) {
        self.remove_while(|frames| frames.queue.front().is_some_and(|old| old.file_no < file_no));
    }

    fn remove_while(&self, has_surplus: impl Fn(&mut Frames) -> bool) {
        let mut frames = self.frames.write();
        let mut removed = Vec::new();
        while has_surplus(&mut frames) {
            removed.push(frames.remove_oldest());
            if removed.len() == REMOVED_FRAMES_MAX {
                RwLockWriteGuard::unlocked_fair(&mut frames, || removed.clear());
            }
        }
        // The queue takes as much memory as small frames do.
        let capacity = 2 * frames.queue.len();
        frames.queue.shrink_to(capacity);
        // Before the last frames are freed.
        drop(frames);
    }

    /// Frees frames that have left the cache and have no readers.
    pub(crate) fn settle(&self) {
        if !self.frames.read().shared.is_empty() {
            self.frames.write().settle();
        }
    }

    /// Removes all frames. Later frames are cached again.
    pub(crate) fn clear(&self) {
        let mut frames = self.frames.write();
        *frames = Frames { growth: frames.growth, ..Frames::default() };
    }

    /// The `len` bytes at `position` of a file, if one cached frame has all of them.
    pub(crate) fn get(&self, file_no: FileNo, position: u32, len: u32) -> Option<Bytes> {
        let frames = self.frames.read();
        let held = frames.find(file_no, u64::from(position))?;
        let start = usize::try_from(u64::from(position) - held.position).ok()?;
        let end = start.checked_add(len as usize).filter(|end| *end <= held.bytes.len())?;
        if frames.shared_bytes <= self.bytes_max || held.bytes.len() < SHARED_BYTES_MIN {
            return Some(held.bytes.slice(start..end));
        }
        let is_small = end - start <= COPIED_BYTES_MAX;
        is_small.then(|| Bytes::copy_from_slice(&held.bytes[start..end]))
    }

    /// Copies ascending `ranges` of a file. `None` unless all of them are cached.
    pub(crate) fn join(
        &self,
        file_no: FileNo,
        ranges: impl ExactSizeIterator<Item = Range<u64>>,
    ) -> Option<Bytes> {
        let frames = self.frames.read();
        let (ahead, wrapped) = frames.queue.as_slices();
        let mut cursor = Cursor { ahead, wrapped, distance: 0 };
        let mut parts = Vec::with_capacity(ranges.len());
        for range in ranges {
            parts.push(cursor.advance_to(file_no, range)?);
        }
        prefetch(&parts);
        Some(parts.concat().into())
    }

    /// Whether the byte at `position` of a file is in the cache.
    pub(crate) fn holds(&self, file_no: FileNo, position: u32) -> bool {
        self.frames.read().find(file_no, u64::from(position)).is_some()
    }

    /// What the cache has. `None` if it is empty.
    pub(crate) fn content(&self) -> Option<CachedLogs> {
        let Frames { queue, bytes, .. } = &*self.frames.read();
        Some(CachedLogs { last: queue.back()?.file_no, bytes: *bytes })
    }

    /// The file of the oldest frame in the cache.
    pub(crate) fn oldest_file(&self) -> Option<FileNo> {
        self.oldest_frame().map(|(file_no, _)| file_no)
    }

    /// The file of the oldest frame in the cache, and its position there.
    pub(crate) fn oldest_frame(&self) -> Option<(FileNo, u64)> {
        self.frames.read().queue.front().map(|held| (held.file_no, held.position))
    }

    /// The same for the newest frame.
    pub(crate) fn newest_frame(&self) -> Option<(FileNo, u64)> {
        self.frames.read().queue.back().map(|held| (held.file_no, held.position))
    }
}

/// Loads short, scattered parts into the processor's cache. The cache misses of these loads
/// overlap, while a copy would wait for one after the other.
fn prefetch(parts: &[&[u8]]) {
    let bytes = parts.iter().flat_map(|part| [part.first(), part.get(part.len() / 2), part.last()]);
    black_box(bytes.fold(0, |all, byte| all | byte.unwrap_or(&0)));
}

impl CachedFrame {
    /// A range of a file, if this frame has all of it.
    fn part(&self, file_no: FileNo, range: Range<u64>) -> Option<&[u8]> {
        let index = |at: u64| usize::try_from(at.checked_sub(self.position)?).ok();
        self.bytes.get(index(range.start)?..index(range.end)?).filter(|_| self.file_no == file_no)
    }
}

impl<'a> Cursor<'a> {
    /// A range of a file, if the current frame or a later one has all of it.
    #[inline]
    fn advance_to(&mut self, file_no: FileNo, range: Range<u64>) -> Option<&'a [u8]> {
        let likely = self.ahead.get(self.distance);
        let part = likely.and_then(|frame| frame.part(file_no, range.clone()));
        let part = part.or_else(|| self.search(file_no, range.start)?.part(file_no, range))?;
        self.ahead = &self.ahead[self.distance..];
        Some(part)
    }

    /// Sets the distance to the last frame that begins at or before `position`. This galloping
    /// search takes few steps if that frame is near.
    fn search(&mut self, file_no: FileNo, position: u64) -> Option<&'a CachedFrame> {
        let is_early = |frame: &CachedFrame| (frame.file_no, frame.position) <= (file_no, position);
        if self.wrapped.first().is_some_and(is_early) {
            self.ahead = std::mem::take(&mut self.wrapped);
        }
        let mut end = 2 * self.distance + 2;
        while self.ahead.get(end).is_some_and(is_early) {
            end *= 2;
        }
        let near = self.ahead.get(..end).unwrap_or(self.ahead);
        self.distance = near.partition_point(is_early).checked_sub(1)?;
        near.get(self.distance)
    }
}

impl Frames {
    /// Removes the oldest frame. Returns it, unless it counts as shared.
    fn remove_oldest(&mut self) -> Option<Bytes> {
        let oldest = self.queue.pop_front()?.bytes;
        self.bytes -= oldest.len() as u64;
        if oldest.len() < SHARED_BYTES_MIN || oldest.is_unique() {
            return Some(oldest);
        }
        self.shared_bytes += oldest.len() as u64;
        self.shared.push(oldest);
        None
    }

    fn settle(&mut self) {
        self.shared.retain(|frame| !frame.is_unique());
        self.shared_bytes = self.shared.iter().map(|frame| frame.len() as u64).sum();
    }

    fn find(&self, file_no: FileNo, position: u64) -> Option<&CachedFrame> {
        let after = self.queue.partition_point(|h| (h.file_no, h.position) <= (file_no, position));
        let held = self.queue.get(after.checked_sub(1)?)?;
        let inside = held.file_no == file_no && position - held.position < held.bytes.len() as u64;
        inside.then_some(held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_frames_are_found_by_file_and_position() {
        let tail_cache = TailCache::new(30);
        tail_cache.push(1, 50, Bytes::from_static(b"0123456789"));
        tail_cache.push(1, 60, Bytes::from_static(b"abcdefghij"));
        tail_cache.push(2, 50, Bytes::from_static(b"ABCDEFGHIJ"));
        assert_eq!(tail_cache.get(1, 52, 3).as_deref(), Some(&b"234"[..]));
        assert_eq!(tail_cache.get(1, 60, 10).as_deref(), Some(&b"abcdefghij"[..]));
        assert_eq!(tail_cache.get(2, 59, 1).as_deref(), Some(&b"J"[..]));
        for (file_no, position, len) in [(1, 49, 1), (1, 58, 3), (1, 70, 1), (3, 50, 1)] {
            assert_eq!(tail_cache.get(file_no, position, len), None, "{file_no} {position} {len}");
        }
        assert!(tail_cache.holds(1, 69) && !tail_cache.holds(1, 70));
        tail_cache.push(2, 60, Bytes::from_static(b"!"));
        assert_eq!((tail_cache.holds(1, 52), tail_cache.holds(1, 60)), (false, true));
        assert_eq!(tail_cache.oldest_file(), Some(1));
        assert_eq!(tail_cache.content(), Some(CachedLogs { last: 2, bytes: 21 }));
    }

    #[test]
    fn ranges_are_joined_at_any_distance_if_all_are_cached() {
        let tail_cache = TailCache::new(205);
        for no in 0..200 {
            tail_cache.push(1, 900 + 2 * no, Bytes::from_static(b"no"));
        }
        for no in 0..100 {
            tail_cache.push(2, 50 + 2 * u64::from(no), vec![0, no].into());
        }
        assert!(!tail_cache.frames.read().queue.as_slices().1.is_empty(), "the queue wraps");
        for distance in 1..100 {
            let numbers: Vec<u8> = (0..100).step_by(distance).filter(|no| no % 7 != 3).collect();
            let starts = numbers.iter().map(|no| 51 + 2 * u64::from(*no));
            let mut ranges: Vec<_> = starts.map(|start| start..start + 1).collect();
            assert_eq!(tail_cache.join(2, ranges.iter().cloned()).unwrap(), numbers);
            ranges.push(250..251);
            assert_eq!(tail_cache.join(2, ranges.into_iter()), None);
        }
        for (file_no, range) in [(1, 50..51), (2, 49..51), (2, 51..53), (3, 248..249)] {
            assert_eq!(tail_cache.join(file_no, std::iter::once(range)), None);
        }
    }

    #[test]
    fn any_number_of_frames_before_a_file_is_removed() {
        let tail_cache = TailCache::new(u64::MAX);
        for position in 0..=2 * REMOVED_FRAMES_MAX as u64 {
            tail_cache.push(1, position, Bytes::from_static(b"a"));
        }
        tail_cache.push(2, 50, Bytes::from_static(b"bc"));
        tail_cache.remove_before(2);
        assert_eq!(tail_cache.content(), Some(CachedLogs { last: 2, bytes: 2 }));
    }

    #[test]
    fn a_grown_cache_keeps_more_frames_until_its_growth_ends() {
        let tail_cache = TailCache::new(10);
        let growth = 2 * REMOVED_FRAMES_MAX as u64;
        tail_cache.set_growth(growth);
        for position in 0..1000 {
            tail_cache.push(1, position, Bytes::from_static(b"a"));
        }
        assert_eq!(tail_cache.oldest_frame(), Some((1, 990 - growth)));
        tail_cache.set_growth(0);
        assert_eq!(tail_cache.oldest_frame(), Some((1, 990)));
        tail_cache.push(1, 1000, Bytes::from_static(b"a"));
        assert_eq!(tail_cache.oldest_frame(), Some((1, 991)));
    }

    #[test]
    fn a_cleared_cache_is_empty_and_accepts_new_frames() {
        let tail_cache = TailCache::new(10);
        tail_cache.push(1, 50, Bytes::from_static(b"01234"));
        tail_cache.clear();
        assert_eq!((tail_cache.get(1, 50, 1), tail_cache.oldest_file()), (None, None));
        tail_cache.push(2, 50, Bytes::from_static(b"0123456789"));
        assert_eq!(
            (tail_cache.get(2, 59, 1).as_deref(), tail_cache.oldest_file()),
            (Some(&b"9"[..]), Some(2))
        );
    }

    #[test]
    fn evicted_frames_that_readers_share_are_bounded() {
        let len = u32::try_from(SHARED_BYTES_MIN).unwrap();
        let tail_cache = TailCache::new(2 * u64::from(len));
        let push = |no| tail_cache.push(1, u64::from(no * len), vec![7; SHARED_BYTES_MIN].into());
        let get = |no: u32, part| tail_cache.get(1, no * len, part);
        push(0);
        let whole = get(0, len).unwrap();
        let is_shared = |bytes: &Bytes| !bytes.is_unique();
        assert!(is_shared(&whole));
        let mut stuck: Vec<Bytes> = Vec::new();
        for no in 1..=4 {
            push(no);
            stuck.push(get(no, 1).unwrap());
        }
        // Three frames have left the cache, and one more is too many.
        assert!(is_shared(&stuck[0]) && !is_shared(stuck.last().unwrap()));
        drop((whole, stuck));
        tail_cache.settle();
        assert!(is_shared(&get(4, 1).unwrap()));
    }

    #[test]
    fn a_frame_larger_than_the_cache_leaves_it_empty() {
        let tail_cache = TailCache::new(4);
        tail_cache.push(1, 50, Bytes::from_static(b"01234"));
        assert_eq!((tail_cache.get(1, 50, 1), tail_cache.oldest_file()), (None, None));
    }
}
