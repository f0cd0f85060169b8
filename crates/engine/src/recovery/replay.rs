//! Parallel replay: one thread reads images and the log, others decode and apply them. Each shard
//! belongs to one thread, which gets its entries in log order. The result is the same as with one
//! thread.

use std::collections::HashMap;
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::thread;

use headwater_core::entry::{Effects, Entry};
use headwater_core::ids::{BucketId, Lsn, NodeTime, ShardNo};
use headwater_core::state::{Names, State};
use headwater_storage::{DataHead, InvalidItem, RecoveredItem, Visitor};

use super::joined;
use crate::deletions::earlier;
use crate::shard::{Shard, Tombstones};

/// The number of a shard's entries in a batch. Batches keep the data of a shard in the CPU cache.
const BATCH_ENTRIES: usize = 256;
/// A batch also ends at this many bytes, since each shard has one in memory.
const BATCH_BYTES: usize = 16 << 10;
/// The most batches and images queued for a thread, which limits the memory.
const WORK_MAX: usize = 16;
/// The most threads that apply entries. One reading thread cannot keep more of them busy.
const THREADS_MAX: usize = 4;

/// A unit of work for one shard.
enum ShardWork {
    Image(Lsn, Vec<u8>),
    Entries(Entries),
}

/// Encoded entries of one shard, in log order.
#[derive(Default)]
struct Entries {
    bytes: Vec<u8>,
    /// The log position, the time of the frame and the end in `bytes` of each entry.
    ends: Vec<(Lsn, NodeTime, usize)>,
    /// The newest entry of the shard so far, even if it is not in this batch or only affects
    /// listings.
    newest: Lsn,
}

/// The result of replay: the shards, without listings. Shards without an image also lack the index
/// of names, see [`State::index_names`].
#[derive(Default)]
pub(super) struct Replayed {
    pub(super) shards: Vec<Shard>,
    /// The names for the listings, from each thread.
    pub(super) names: Vec<Names>,
    /// The time of the first deletion after the images.
    pub(super) oldest_deletion: Option<NodeTime>,
    /// From each thread.
    pub(super) ends: Vec<Ends>,
}

/// For each bucket, the newest entry that has ended one of its streams.
pub(super) type Ends = HashMap<BucketId, Lsn>;

/// The number of threads for recovery.
pub(super) fn threads() -> usize {
    thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX)
}

/// Runs `read` with a visitor. Returns its result, and the state that was built from what it
/// visited.
pub(super) fn replay<T>(read: impl FnOnce(&mut dyn Visitor) -> T) -> (T, Replayed) {
    let threads = threads();
    thread::scope(|scope| {
        let (give_back, used) = mpsc::channel();
        let (found, invalid_items) = mpsc::channel();
        let (senders, appliers): (Vec<_>, Vec<_>) = (0..threads)
            .map(|first| {
                let (sender, receiver) = mpsc::sync_channel(WORK_MAX);
                let (give_back, found) = (give_back.clone(), found.clone());
                let share = ThreadShards::new(first, threads);
                (sender, scope.spawn(move || share.run(&receiver, &give_back, found)))
            })
            .unzip();
        drop(found);
        let entries = ShardNo::all().map(|_| Entries::default()).collect();
        let time = NodeTime(0);
        let mut distributor = Distributor { time, entries, senders, used, invalid_items };
        let outcome = read(&mut distributor);
        drop(distributor);
        let mut replayed = Replayed::default();
        for applier in appliers {
            let (ThreadShards { shards, oldest_deletion, ends, .. }, names) = joined(applier);
            replayed.shards.extend(shards);
            replayed.oldest_deletion = earlier(replayed.oldest_deletion, oldest_deletion);
            replayed.names.push(names);
            replayed.ends.push(ends);
        }
        replayed.shards.sort_by_key(|shard| shard.state.shard());
        (outcome, replayed)
    })
}

/// Distributes the visited images and entries to the threads.
struct Distributor {
    /// The time of the current frame.
    time: NodeTime,
    /// Entries that were not sent yet, by shard.
    entries: Vec<Entries>,
    /// The channels to the threads. Empty after the last entry.
    senders: Vec<SyncSender<(ShardNo, ShardWork)>>,
    /// Returned buffers, for reuse.
    used: Receiver<Entries>,
    /// Items that could not be applied. The channel closes when all threads have finished.
    invalid_items: Receiver<InvalidItem>,
}

impl Distributor {
    fn hand_over(&mut self, no: ShardNo) {
        let mut next = self.used.try_recv().unwrap_or_default();
        next.bytes.clear();
        next.ends.clear();
        next.newest = self.entries[no.index()].newest;
        let entries = std::mem::replace(&mut self.entries[no.index()], next);
        self.send(no, ShardWork::Entries(entries));
    }

    fn send(&self, no: ShardNo, work: ShardWork) {
        let sender = &self.senders[no.index() % self.senders.len()];
        // Sending fails if the thread has panicked. Joining it reports the panic.
        drop(sender.send((no, work)));
    }
}

impl Visitor for Distributor {
    fn image(&mut self, no: ShardNo, lsn: Lsn, image: &[u8]) -> Result<(), String> {
        self.send(no, ShardWork::Image(lsn, image.to_vec()));
        Ok(())
    }

    fn frame(&mut self, time: NodeTime) {
        self.time = time;
    }

    fn entry(
        &mut self,
        lsn: Lsn,
        no: ShardNo,
        meta: &[u8],
        _data: Option<&DataHead>,
    ) -> Result<(), String> {
        let entries = &mut self.entries[no.index()];
        entries.newest = lsn;
        // Listings are built after everything else.
        if Entry::is_of_listing(meta) {
            return Ok(());
        }
        entries.bytes.extend_from_slice(meta);
        entries.ends.push((lsn, self.time, entries.bytes.len()));
        if entries.ends.len() == BATCH_ENTRIES || entries.bytes.len() >= BATCH_BYTES {
            self.hand_over(no);
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), InvalidItem> {
        for no in ShardNo::all() {
            // Each batch wakes a thread, and a short log leaves most shards without entries.
            if self.entries[no.index()].newest > Lsn::ZERO {
                self.hand_over(no);
            }
        }
        self.senders.clear();
        // The oldest one, so that the result does not depend on the speed of the threads.
        self.invalid_items.iter().min_by_key(|invalid| invalid.item).map_or(Ok(()), Err)
    }
}

/// The shards of one thread.
struct ThreadShards {
    shards: Vec<Shard>,
    stride: usize,
    oldest_deletion: Option<NodeTime>,
    ends: Ends,
}

impl ThreadShards {
    /// Every `stride`-th shard, starting with `first`.
    fn new(first: usize, stride: usize) -> Self {
        let shards = ShardNo::all().skip(first).step_by(stride).map(Shard::new).collect();
        Self { shards, stride, oldest_deletion: None, ends: Ends::new() }
    }

    /// Processes all work until the end, or until an item cannot be applied.
    fn run(
        mut self,
        work: &Receiver<(ShardNo, ShardWork)>,
        give_back: &Sender<Entries>,
        found: Sender<InvalidItem>,
    ) -> (Self, Names) {
        // This concerns shards without an image. Loading an image indexes its names.
        for shard in &mut self.shards {
            shard.state.postpone_names();
        }
        for (no, work) in work {
            let shard = &mut self.shards[no.index() / self.stride];
            let done = match work {
                ShardWork::Image(lsn, image) => restore(shard, lsn, &image),
                ShardWork::Entries(entries) => {
                    let applied = apply(shard, &entries, &mut self.ends);
                    // At the end, the buffer is not reused.
                    drop(give_back.send(entries));
                    applied.map(|it| self.oldest_deletion = earlier(self.oldest_deletion, it))
                }
            };
            if let Err(invalid) = done {
                drop(found.send(invalid));
                return (self, Names::default());
            }
        }
        // Signals that storage may continue and change files.
        drop(found);
        let names = Names::of(self.shards.iter().map(|shard| &shard.state));
        (self, names)
    }
}

fn restore(shard: &mut Shard, lsn: Lsn, image: &[u8]) -> Result<(), InvalidItem> {
    let no = shard.state.shard();
    let invalid =
        |detail: &str| InvalidItem { item: RecoveredItem::Image(no), detail: detail.to_owned() };
    let state = State::from_image(image).map_err(|damaged| invalid(damaged.what))?;
    if state.shard() != no {
        return Err(invalid("the image of another shard"));
    }
    shard.state = state;
    shard.applied = lsn;
    shard.checkpointed = lsn;
    shard.tombstones = Tombstones::after_image(lsn);
    Ok(())
}

/// Returns the time of the first deletion among the entries.
fn apply(
    shard: &mut Shard,
    entries: &Entries,
    ends: &mut Ends,
) -> Result<Option<NodeTime>, InvalidItem> {
    let (mut start, mut first_deletion) = (0, None);
    for (lsn, time, end) in &entries.ends {
        let invalid = |detail: &str| InvalidItem {
            item: RecoveredItem::Entry(*lsn),
            detail: detail.to_owned(),
        };
        let bytes = &entries.bytes[start..*end];
        let entry = Entry::decode(bytes).map_err(|damaged| invalid(damaged.what))?;
        if entry.shard() != shard.state.shard() {
            return Err(invalid("an entry of another shard"));
        }
        if entry.is_deletion(&apply_one(shard, *lsn, &entry, ends)) {
            first_deletion.get_or_insert(*time);
        }
        start = *end;
    }
    shard.applied = shard.applied.max(entries.newest);
    Ok(first_deletion)
}

/// Applies an entry. Its log position is recorded for the change feed.
pub(super) fn apply_one(shard: &mut Shard, lsn: Lsn, entry: &Entry, ends: &mut Ends) -> Effects {
    if entry.ends_stream()
        && let Some(change) = shard.state.change_by(entry)
    {
        let newest = ends.entry(change.name.bucket()).or_default();
        *newest = lsn.max(*newest);
        shard.tombstones.add(lsn, change.name);
    }
    let effects = shard.state.apply(entry);
    shard.state.mark(entry, lsn);
    effects
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::StreamId;

    use super::*;

    #[test]
    fn each_image_and_each_entry_reaches_its_own_shard() {
        let image = State::new(ShardNo(4)).image();
        let removed = Entry::Removed { id: StreamId::new(ShardNo(4), 1) }.encode();
        for (no, is_well) in [(ShardNo(4), true), (ShardNo(3), false)] {
            let (ended, _) = replay(|visitor| {
                visitor.image(no, Lsn(1), &image).unwrap();
                visitor.end()
            });
            assert_eq!(
                ended.map_err(|invalid| invalid.item),
                is_well.then_some(()).ok_or(RecoveredItem::Image(no))
            );
            let (ended, _) = replay(|visitor| {
                visitor.entry(Lsn(7), no, &removed, None).unwrap();
                visitor.end()
            });
            assert_eq!(
                ended.map_err(|invalid| invalid.item),
                is_well.then_some(()).ok_or(RecoveredItem::Entry(Lsn(7)))
            );
        }
    }
}
