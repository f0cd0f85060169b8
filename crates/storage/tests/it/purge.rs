//! The rewrite of a purge: no unneeded byte stays, at a bounded rate, and readers have a deadline.

use std::ops::Range;

use headwater_core::ids::{BlobId, Masks, NodeTime, Offset, StreamId};
use headwater_storage::{
    Deletions, Kind, LogFileEnd, MemDisk, NeededData, Options, RewriteProgress, StoredPurge, Use,
};
use headwater_testkit::Rng;

use crate::golden;
use crate::support::*;

const MESSAGE_BYTES: u64 = 40;

/// One stream with messages of equal length, some of which are needed.
struct World {
    disk: MemDisk,
    model: Model,
    is_needed: Vec<bool>,
    masks: Masks,
    /// The time of the store, in milliseconds.
    now: u64,
}

fn id() -> StreamId {
    stream(1, 1)
}

impl World {
    fn new() -> Self {
        let (model, is_needed, masks) = Default::default();
        Self { disk: MemDisk::new(), model, is_needed, masks, now: 1_000 }
    }

    fn append(&mut self, store: &TestStore, count: usize) {
        for _ in 0..count {
            let message = message(self.is_needed.len() as u64 + 1, MESSAGE_BYTES as usize);
            append(store, &mut self.model, id(), &[message]);
            self.is_needed.push(true);
            maintenance(store);
        }
    }

    fn ranges(&self) -> Vec<Range<Offset>> {
        let mut start = Offset::ZERO;
        let ranges = self.is_needed.chunk_by(|one, next| one == next).filter_map(|same| {
            let range = start..start.plus(same.len() as u64 * MESSAGE_BYTES);
            start = range.end;
            same[0].then_some(range)
        });
        ranges.collect()
    }

    /// Runs a purge up to the removal of the replaced files.
    fn rewrite(&mut self, store: &TestStore) -> u64 {
        let through = store.durable();
        while store.end_log_file(through, Use::Essential) != LogFileEnd::Done {
            maintenance(store);
            append(store, &mut self.model, stream(0, 1), &[message(0, 1)]);
        }
        save(store);
        store.begin_rewrite();
        let ranges = self.ranges();
        let need = |of, start, _| NeededData {
            masks: if of == id() { self.masks.clone() } else { Masks::default() },
            ranges: ranges.iter().filter(|_| of == id()).cloned().collect(),
            older: of == id() && ranges.first().is_some_and(|first| first.start < start),
        };
        for _ in 0..100_000 {
            store.age(NodeTime(self.now));
            self.now += 10 * u64::from(!store.compact(&need).unwrap());
            if let RewriteProgress::Done(mark) = store.rewrite_progress() {
                return mark;
            }
        }
        panic!("the rewrite does not end");
    }

    fn check(&self, store: &TestStore) {
        let (messages, files) = (self.model.messages(id()), self.disk.contents());
        for Range { start, end } in self.ranges() {
            check_range(&mut store.read(id(), None, start, end), messages, start, end).unwrap();
            let extent = store.extent(id(), None, start, end, u64::MAX).unwrap();
            assert_eq!((extent.record.0, extent.end), (start.0 / MESSAGE_BYTES, end));
            let (tail, next) = (self.model.tail(id()), self.model.next(id()));
            assert_eq!(store.offset_of(id(), None, extent.record, tail, next).unwrap(), start);
        }
        let bytes = files.iter().flat_map(|(_, bytes)| bytes.windows(MESSAGE_BYTES as usize));
        let stored: std::collections::HashSet<_> = bytes.collect();
        for (no, message) in messages.iter().enumerate() {
            assert_eq!(stored.contains(&message[..]), self.is_needed[no], "message {no}");
        }
    }
}

/// A page of a segment's table has 64 runs, so the runs of one log file also span pages.
#[test]
fn exactly_the_needed_messages_stay_through_repeated_purges_with_many_gaps() {
    for seed in 0..8 {
        let (mut rng, mut world) = (Rng::new(seed), World::new());
        let options = Options {
            log_file_bytes: *rng.pick(&[4 << 10, 64 << 10]),
            segment_bytes: *rng.pick(&[500, 1 << 20]),
            long_run_bytes: *rng.pick(&[100, 1 << 20]),
            ..small()
        };
        for round in 0..10 {
            let (store, _) = open_with(&world.disk, round + 1, options.clone()).unwrap();
            world.append(&store, if round == 0 { 400 } else { 20 });
            let odds = *rng.pick(&[4, 30]);
            world.is_needed.iter_mut().for_each(|is_needed| *is_needed &= !rng.one_in(odds));
            let mark = world.rewrite(&store);
            assert_eq!(store.remove_replaced(mark, true).unwrap(), Some(Vec::new()));
            world.check(&store);
        }
    }
}

#[test]
fn a_purge_overwrites_exactly_the_masked_bytes_and_rewrites_no_clean_segment() {
    let (mut rng, mut world) = (Rng::new(1), World::new());
    let options = Options { segment_bytes: 2_000, long_run_bytes: 100, ..small() };
    let segments = |world: &World| {
        let files = world.disk.contents().into_iter().filter(|(path, _)| path.contains(".seg"));
        files.map(|(path, _)| path).collect::<Vec<_>>()
    };
    for round in 0..4 {
        let (store, _) = open_with(&world.disk, round + 1, options.clone()).unwrap();
        world.append(&store, 150);
        let (all, tail) = (world.model.messages(id()).concat(), world.model.tail(id()));
        // From the second round on, most of these messages are in segments.
        let starts = (0..tail.0).step_by(MESSAGE_BYTES as usize).filter(|_| rng.one_in(20));
        let added = starts.map(|start| Offset(start + 4)..Offset(start + MESSAGE_BYTES));
        world.masks = world.masks.with(&added.collect());
        let mark = world.rewrite(&store);
        assert_eq!(store.remove_replaced(mark, true).unwrap(), Some(Vec::new()));

        let mut expected = all.clone();
        world.masks.apply(Offset::ZERO, &mut expected);
        let read = chunks(&mut store.read(id(), None, Offset::ZERO, tail)).unwrap();
        assert!(read.iter().flat_map(|chunk| &chunk.bytes).eq(&expected), "round {round}");
        for mask in world.masks.ranges() {
            let original = &all[mask.start.0 as usize..mask.end.0 as usize];
            for (path, bytes) in world.disk.contents() {
                assert!(!bytes.windows(original.len()).any(|it| it == original), "{path}");
            }
        }

        let before = segments(&world);
        let mark = world.rewrite(&store);
        assert_eq!(store.remove_replaced(mark, true).unwrap(), Some(Vec::new()));
        assert!(before.len() > 1 && segments(&world).starts_with(&before), "round {round}");
    }
}

#[test]
fn a_rewrite_takes_as_long_as_its_rate_requires() {
    let mut world = World::new();
    let options = Options { purge_rate: 4_000, compact_step_bytes: 1_000, ..small() };
    let (store, _) = open_with(&world.disk, 1, options).unwrap();
    world.append(&store, 1_000);
    let began = world.now;
    world.rewrite(&store);
    let seconds = (world.now - began) / 1_000;
    assert!((9..100).contains(&seconds), "{seconds} s for 40,000 bytes");
}

#[test]
fn after_the_deadline_a_reader_of_deleted_data_fails_and_one_of_live_data_goes_on() {
    let mut world = World::new();
    let (store, _) = open_with(&world.disk, 1, Options { tail_cache_bytes: 0, ..small() }).unwrap();
    world.append(&store, 400);
    let [middle, tail] = [200, 400].map(|count| Offset(count * MESSAGE_BYTES));
    let mut deleted = store.read(id(), None, Offset::ZERO, middle);
    let mut live = store.read(id(), None, middle, tail);
    let first = live.next().unwrap().unwrap();
    world.is_needed[..200].fill(false);
    let mark = world.rewrite(&store);
    assert_eq!(store.remove_replaced(mark, true).unwrap(), None);
    assert!(deleted.next().unwrap().is_some());

    assert_eq!(store.remove_replaced(mark, false).unwrap(), Some(Vec::new()));
    world.check(&store);
    assert_eq!(chunks(&mut deleted).unwrap_err().kind, Kind::Corrupt);
    let rest = middle.plus(first.bytes.len() as u64);
    check_range(&mut live, world.model.messages(id()), rest, tail).unwrap();
}

#[test]
fn a_purge_waits_for_readers_of_earlier_removed_blobs_and_closes_these_at_the_deadline() {
    let mut world = World::new();
    let (store, _) = open_with(&world.disk, 1, small()).unwrap();
    world.append(&store, 1);
    let [slow, finishing, removed_later, live] = [1, 2, 3, 4].map(|no| {
        let mut writer = store.blobs().create(BlobId(no)).unwrap();
        writer.write(b"a snapshot").unwrap();
        writer.finish().unwrap();
        store.blobs().open(BlobId(no)).unwrap()
    });
    store.blobs().remove(BlobId(1)).unwrap();
    store.blobs().remove(BlobId(2)).unwrap();
    let mark = world.rewrite(&store);
    assert_eq!(store.remove_replaced(mark, true).unwrap(), None);
    assert_eq!(finishing.read(0, 100).unwrap(), &b"a snapshot"[..]);
    drop(finishing);
    store.blobs().remove(BlobId(3)).unwrap();
    assert_eq!(store.remove_replaced(mark, true).unwrap(), None);

    assert_eq!(store.remove_replaced(mark, false).unwrap(), Some(Vec::new()));
    assert!(slow.read(0, 100).is_err());
    assert!(removed_later.read(0, 100).is_ok() && live.read(0, 100).is_ok());

    let mark = world.rewrite(&store);
    assert_eq!(store.remove_replaced(mark, true).unwrap(), None);
    drop(removed_later);
    assert_eq!(store.remove_replaced(mark, true).unwrap(), Some(Vec::new()));
}

#[test]
fn the_golden_directory_with_gaps_and_deletions_is_still_written_and_opens() {
    let mut world = World::new();
    let (store, _) = open_with(&world.disk, 1, golden::options()).unwrap();
    world.append(&store, 20);
    world.is_needed.iter_mut().step_by(3).for_each(|is_needed| *is_needed = false);
    let mark = world.rewrite(&store);
    store.remove_replaced(mark, true).unwrap();
    let in_store = vec![StoredPurge { oldest: NodeTime(700), epoch: 3 }];
    let deletions = Deletions { oldest: Some(NodeTime(900)), in_store };
    store.save_deletions(deletions.clone()).unwrap();
    golden::assert_is_golden(&world.disk, "v7-purged");

    world.disk = golden::load_folder("v7-purged");
    let (store, _) = open_with(&world.disk, 2, golden::options()).unwrap();
    world.check(&store);
    assert_eq!(store.deletions(), deletions);
}
