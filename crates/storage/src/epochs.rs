//! Compaction and deletion *retire* files and streams that a running read may still need. Removing
//! them at once would break that read. But a slow reader may take days, so waiting for all readers
//! would keep disk space in use for as long.
//!
//! Each reader therefore holds an [`EpochGuard`]. Guards are numbered in the order of their
//! creation, and an object can be protected only by those from before it was retired. A reader's
//! guard protects only the streams that it reads, and the files with bytes that it has yet to read.
//! All other retired objects are removed without waiting for it. A purge, which must erase deleted
//! data in time, waits for readers only until a deadline.
//!
//! An *epoch* here is only the number of a guard, not the term of an object store's owner.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use headwater_core::ids::{Offset, StreamId};
use headwater_format::hash::IdHash;
use headwater_format::log_file::FileNo;
use headwater_format::segment::SegmentNo;
use parking_lot::Mutex;
use smallvec::SmallVec;

/// An object that is removed once no epoch guard protects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retired {
    /// A log file that has no needed data, or that segments have replaced.
    File(FileNo),
    /// A segment that was replaced or is not needed.
    Segment(SegmentNo),
    /// A removed stream, whose positions can be forgotten.
    Stream(StreamId),
}

/// Protects objects that are retired after the guard was created, until the guard is dropped.
pub struct EpochGuard {
    epochs: Arc<EpochGuards>,
    no: u64,
}

/// The objects that an epoch guard protects.
#[derive(Clone)]
pub(crate) enum Protects {
    /// All objects, for short operations.
    Everything,
    /// The files that a reader still has to read.
    Rest(Arc<RemainingData>),
    /// The inputs of a compaction.
    Inputs(Arc<[Retired]>),
}

/// The data that a reader still has to read: some streams, each from an offset on.
pub(crate) struct RemainingData(SmallVec<[(StreamId, AtomicU64); 1]>);

/// The end of a stream's data in a retired file. `None` if the file has none.
pub(crate) type EndIn<'a> = &'a dyn Fn(Retired, StreamId) -> Option<Offset>;

/// The existing epoch guards, and the retired objects that wait for them.
#[derive(Default)]
pub(crate) struct EpochGuards {
    inner: Mutex<Inner>,
    removals: AtomicU64,
}

#[derive(Default)]
struct Inner {
    /// The number of the next epoch guard.
    next: u64,
    guards: BTreeMap<u64, Protects>,
    retired: Vec<RetiredItem>,
    /// Readers do not protect the objects whose `before` is less than this.
    overdue: u64,
}

/// A retired object that is not removed yet.
struct RetiredItem {
    retired: Retired,
    /// Guards with this or a higher number do not protect it.
    before: u64,
    /// A reader that needed it at the last check.
    needed_by: Option<ReaderHold>,
}

/// A reader that needs an object until it has reached an offset.
struct ReaderHold {
    rest: Weak<RemainingData>,
    stream: usize,
    until: Offset,
}

impl RemainingData {
    /// The data of each stream from an offset on.
    pub(crate) fn new(streams: impl Iterator<Item = (StreamId, Offset)>) -> Self {
        Self(streams.map(|(stream, from)| (stream, AtomicU64::new(from.0))).collect())
    }

    /// The reader has read the stream at index `stream` up to `from`. The maximum offset means that
    /// it will read no more of the stream.
    pub(crate) fn advance(&self, stream: usize, from: Offset) {
        if let Some((_, at)) = self.0.get(stream) {
            at.store(from.0, Ordering::Release);
        }
    }

    fn needs(&self, stream: usize, until: Offset) -> bool {
        self.0.get(stream).is_some_and(|(_, at)| at.load(Ordering::Acquire) < until.0)
    }
}

impl ReaderHold {
    fn holds(&self) -> bool {
        self.rest.upgrade().is_some_and(|rest| rest.needs(self.stream, self.until))
    }
}

impl Protects {
    /// Whether `retired` is protected, as far as this can be decided without reading files.
    fn includes(&self, retired: Retired) -> bool {
        match self {
            Self::Everything => true,
            Self::Inputs(inputs) => inputs.contains(&retired),
            Self::Rest(_) => false,
        }
    }

    /// The hold of a reader that needs `retired`, if there is one.
    fn reader_hold(&self, retired: Retired, end_in: EndIn<'_>) -> Option<ReaderHold> {
        let Self::Rest(rest) = self else { return None };
        let whole = Offset(u64::MAX);
        rest.0.iter().enumerate().filter(|(at, _)| rest.needs(*at, whole)).find_map(
            |(at, (stream, _))| {
                let until = match retired {
                    Retired::Stream(ended) => (ended == *stream).then_some(whole),
                    Retired::File(_) | Retired::Segment(_) => end_in(retired, *stream),
                };
                let until = until.filter(|until| rest.needs(at, *until))?;
                Some(ReaderHold { rest: Arc::downgrade(rest), stream: at, until })
            },
        )
    }
}

impl EpochGuards {
    pub(crate) fn guard(self: &Arc<Self>, protects: Protects) -> EpochGuard {
        let mut inner = self.inner.lock();
        let no = inner.next;
        inner.next += 1;
        inner.guards.insert(no, protects);
        EpochGuard { epochs: Arc::clone(self), no }
    }

    /// Adds objects that only existing readers can still use.
    pub(crate) fn retire(&self, retired: impl IntoIterator<Item = Retired>) {
        let mut inner = self.inner.lock();
        let before = inner.next;
        let retired =
            retired.into_iter().map(|retired| RetiredItem { retired, before, needed_by: None });
        inner.retired.extend(retired);
    }

    /// A number that separates the objects retired so far from later ones.
    pub(crate) fn mark(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.next += 1;
        inner.next
    }

    /// Whether a file that was retired before `mark` still exists.
    pub(crate) fn has_files_before(&self, mark: u64) -> bool {
        let is_file = |item: &RetiredItem| !matches!(item.retired, Retired::Stream(_));
        self.inner.lock().retired.iter().any(|item| item.before < mark && is_file(item))
    }

    /// Lets the objects retired before `mark` be removed though readers need them.
    pub(crate) fn end_reader_holds(&self, mark: u64) {
        self.inner.lock().overdue = mark;
    }

    /// Returns the objects that no epoch guard protects. `end_in` may read files, so no lock is
    /// held during its calls.
    pub(crate) fn take_free(&self, end_in: EndIn<'_>) -> Vec<Retired> {
        let overdue = self.inner.lock().overdue;
        let (waiting, held) = {
            let mut inner = self.inner.lock();
            let is_open = |item: &mut RetiredItem| {
                item.before < overdue || !item.needed_by.as_ref().is_some_and(ReaderHold::holds)
            };
            let waiting: Vec<_> = inner.retired.extract_if(.., is_open).collect();
            let Some(before) = waiting.iter().map(|item| item.before).max() else {
                return Vec::new();
            };
            let held = inner.guards.range(..before).map(|(no, protects)| (*no, protects.clone()));
            (waiting, held.collect::<Vec<_>>())
        };
        let (mut free, mut kept) = (Vec::new(), Vec::new());
        for item in waiting {
            // Several readers may read the same stream, so the result is cached.
            let ends = RefCell::new(HashMap::<StreamId, Option<Offset>, IdHash>::default());
            let end_in = |retired, stream| {
                let known = ends.borrow().get(&stream).copied();
                known.unwrap_or_else(|| {
                    let end = end_in(retired, stream);
                    ends.borrow_mut().insert(stream, end);
                    end
                })
            };
            let older = || held.iter().take_while(|(no, _)| *no < item.before).map(|(_, p)| p);
            let mut readers = older().take_while(|_| item.before >= overdue);
            let needed_by = readers.find_map(|it| it.reader_hold(item.retired, &end_in));
            if needed_by.is_some() || older().any(|protects| protects.includes(item.retired)) {
                kept.push(RetiredItem { needed_by, ..item });
            } else {
                free.push(item.retired);
            }
        }
        drop(held);
        self.inner.lock().retired.append(&mut kept);
        free
    }

    /// Counts a file that was removed from the index and is about to be deleted.
    pub(crate) fn note_removal(&self) {
        self.removals.fetch_add(1, Ordering::AcqRel);
    }

    /// The number of files removed so far. If a reader finds a file missing and this number has
    /// changed, it repeats the lookup. The reader does not need the removed file, and the index
    /// does not contain it.
    fn removals(&self) -> u64 {
        self.removals.load(Ordering::Acquire)
    }
}

impl EpochGuard {
    /// See [`EpochGuards::removals`].
    pub(crate) fn removals(&self) -> u64 {
        self.epochs.removals()
    }
}

impl Drop for EpochGuard {
    fn drop(&mut self) {
        // The protected objects are dropped after the lock is released.
        let _protected = self.epochs.inner.lock().guards.remove(&self.no);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each file has 10 bytes of each stream with an even id, starting with file 1.
    fn end_in(retired: Retired, stream: StreamId) -> Option<Offset> {
        let Retired::File(no) = retired else { panic!("only files have bytes here") };
        stream.0.is_multiple_of(2).then_some(Offset(u64::from(no) * 10))
    }

    fn rest(streams: &[(u64, u64)]) -> Arc<RemainingData> {
        let streams = streams.iter().map(|(stream, from)| (StreamId(*stream), Offset(*from)));
        Arc::new(RemainingData::new(streams))
    }

    #[test]
    fn a_retired_file_waits_only_for_older_guards() {
        let epochs = Arc::new(EpochGuards::default());
        let before = epochs.guard(Protects::Everything);
        epochs.retire([Retired::File(1), Retired::File(2)]);
        let after = epochs.guard(Protects::Everything);
        assert!(epochs.take_free(&end_in).is_empty());
        drop(before);
        assert_eq!(epochs.take_free(&end_in), [Retired::File(1), Retired::File(2)]);
        epochs.retire([Retired::File(3)]);
        assert!(epochs.take_free(&end_in).is_empty());
        drop(after);
        assert_eq!(epochs.take_free(&end_in), [Retired::File(3)]);
        assert_eq!(epochs.take_free(&end_in), []);
    }

    #[test]
    fn a_reader_protects_the_files_that_it_has_yet_to_read() {
        let epochs = Arc::new(EpochGuards::default());
        let (odd, even) = (rest(&[(7, 0)]), rest(&[(4, 15)]));
        let _odd = epochs.guard(Protects::Rest(odd));
        let guard = epochs.guard(Protects::Rest(Arc::clone(&even)));
        epochs.retire((1..=4).map(Retired::File));
        assert_eq!(epochs.take_free(&end_in), [Retired::File(1)]);
        even.advance(0, Offset(30));
        assert_eq!(epochs.take_free(&end_in), [Retired::File(2), Retired::File(3)]);
        drop((guard, even));
        assert_eq!(epochs.take_free(&end_in), [Retired::File(4)]);
    }

    #[test]
    fn a_reader_of_a_fork_protects_each_ancestor_until_it_has_left_it() {
        let epochs = Arc::new(EpochGuards::default());
        let rest = rest(&[(2, 35), (4, 0)]);
        let _pin = epochs.guard(Protects::Rest(Arc::clone(&rest)));
        epochs.retire([Retired::File(3), Retired::File(4), Retired::Stream(StreamId(4))]);
        assert_eq!(epochs.take_free(&end_in), []);
        rest.advance(1, Offset(u64::MAX));
        assert_eq!(epochs.take_free(&end_in), [Retired::File(3), Retired::Stream(StreamId(4))]);
    }

    #[test]
    fn a_compaction_protects_its_inputs() {
        let epochs = Arc::new(EpochGuards::default());
        let guard = epochs.guard(Protects::Inputs(Arc::new([Retired::File(2)])));
        epochs.retire([Retired::File(1), Retired::File(2)]);
        assert_eq!(epochs.take_free(&end_in), [Retired::File(1)]);
        drop(guard);
        assert_eq!(epochs.take_free(&end_in), [Retired::File(2)]);
    }
}
