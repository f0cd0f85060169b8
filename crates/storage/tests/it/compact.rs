//! Compaction: whatever is moved, every byte that is needed stays where readers find it, and what
//! is not needed gives its room back.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_core::ids::{Offset, Record, StreamId};
use headwater_storage::{Disk, MemDisk, NeededData, Options, Reader};
use headwater_testkit::Rng;

use crate::support::*;

/// Everything happens soon: files of a few KiB, and what counts as long is a few hundred bytes.
fn tiny() -> Options {
    Options {
        log_file_bytes: 4 << 10,
        tail_cache_bytes: 2 << 10,
        compact_bytes: 12 << 10,
        segment_bytes: 6 << 10,
        long_run_bytes: 700,
        ..small()
    }
}

/// Streams of which a prefix, or everything, is not needed any more.
#[derive(Default)]
struct World {
    model: Model,
    floors: BTreeMap<StreamId, Offset>,
}

impl World {
    fn floor(&self, id: StreamId) -> Offset {
        self.floors.get(&id).copied().unwrap_or(Offset::ZERO)
    }

    fn need(&self, id: StreamId, start: Offset, end: Offset) -> NeededData {
        let floor = self.floor(id);
        let live = self.model.streams.contains_key(&id);
        NeededData::starting_at(
            (live && end > floor).then_some(floor.max(start)),
            live && start > floor,
        )
    }

    /// Goes on until there is nothing to do.
    fn compact(&self, store: &TestStore) -> usize {
        let mut steps = 0;
        while store.compact(&|id, start, end| self.need(id, start, end)).unwrap() {
            steps += 1;
            assert!(steps < 100_000, "compaction ends");
        }
        maintenance(store);
        steps
    }

    /// Every needed byte and every question about it.
    fn check(&self, store: &TestStore) {
        for (id, messages) in &self.model.streams {
            let (id, floor) = (*id, self.floor(*id));
            let (tail, next) = (self.model.tail(id), self.model.next(id));
            check_range(&mut store.read(id, None, floor, tail), messages, floor, tail).unwrap();
            let mut start = Offset::ZERO;
            for (record, message) in (0..).map(Record).zip(messages) {
                let end = start.plus(message.len() as u64);
                if start >= floor {
                    let found = store.boundary(id, None, start, tail, next).unwrap();
                    assert_eq!(found, Some(record));
                    let offset = store.offset_of(id, None, record, tail, next).unwrap();
                    assert_eq!(offset, start);
                    let one = store.extent(id, None, start, tail, 1).unwrap();
                    assert_eq!((one.record, one.end), (record, end));
                }
                start = end;
            }
        }
    }
}

fn used(disk: &MemDisk, dir: &str) -> u64 {
    let files = disk.contents().into_iter().filter(|(path, _)| path.starts_with(dir));
    files.map(|(_, bytes)| bytes.len() as u64).sum()
}

fn segments(disk: &MemDisk) -> usize {
    disk.list("segment").unwrap().len()
}

/// A reader that was opened at some time and is read only later.
struct Late {
    reader: Reader,
    messages: Vec<Vec<u8>>,
    from: Offset,
    to: Offset,
}

#[test]
fn needed_bytes_stay_readable_through_random_compactions() {
    for seed in 1..16 {
        let mut rng = Rng::new(seed);
        let disk = MemDisk::new();
        let (mut store, _) = open_with(&disk, 1, tiny()).unwrap();
        let mut world = World::default();
        let mut late: Vec<Late> = Vec::new();
        for step in 0..400 {
            let id = stream(rng.below(4) as u8, 1 + rng.below(3));
            match rng.below(40) {
                0 => {
                    let messages = world.model.messages(id);
                    let kept = rng.below(messages.len() as u64 + 1) as usize;
                    let floor: u64 = messages[..kept].iter().map(|m| m.len() as u64).sum();
                    let old = world.floor(id);
                    store.note_freed(floor.saturating_sub(old.0));
                    world.floors.insert(id, old.max(Offset(floor)));
                }
                1 => save(&store),
                2 | 3 => {
                    world.compact(&store);
                }
                4 => {
                    let (from, to) = (world.floor(id), world.model.tail(id));
                    let (reader, messages) =
                        (store.read(id, None, from, to), world.model.messages(id).to_vec());
                    late.push(Late { reader, messages, from, to });
                }
                5 if late.len() > 2 => {
                    let mut late = late.remove(0);
                    check_range(&mut late.reader, &late.messages, late.from, late.to).unwrap();
                }
                6 if rng.below(4) == 0 => {
                    late.clear();
                    drop(store);
                    (store, _) = open_with(&disk, 100 + step, tiny()).unwrap();
                    world.check(&store);
                }
                _ => {
                    let count = 1 + rng.below(4);
                    let len = if rng.below(30) == 0 { 900 } else { 1 + rng.below(120) };
                    let new: Vec<_> =
                        (0..count).map(|n| message(step as u64 * 8 + n, len as usize)).collect();
                    append(&store, &mut world.model, id, &new);
                    maintenance(&store);
                }
            }
        }
        for mut late in late {
            check_range(&mut late.reader, &late.messages, late.from, late.to).unwrap();
        }
        save(&store);
        world.compact(&store);
        world.check(&store);
        drop(store);
        let (store, _) = open_with(&disk, 9, tiny()).unwrap();
        world.check(&store);
        assert!(segments(&disk) > 0, "seed {seed} compacted something");
    }
}

/// Fills a store with the messages of `streams` streams, in turn.
fn fill(store: &TestStore, world: &mut World, streams: u64, rounds: u64, len: usize) {
    for round in 0..rounds {
        for n in 0..streams {
            let id = stream((n % 4) as u8, n);
            append(store, &mut world.model, id, &[message(round * 1_000 + n, len)]);
        }
        maintenance(store);
    }
}

/// A store of that kind, filled with messages of 60 bytes, all of them below a checkpoint.
fn filled(options: Options, streams: u64, rounds: u64) -> (MemDisk, Arc<TestStore>, World) {
    let disk = MemDisk::new();
    let (store, _) = open_with(&disk, 1, options).unwrap();
    let mut world = World::default();
    fill(&store, &mut world, streams, rounds, 60);
    save(&store);
    (disk, store, world)
}

#[test]
fn only_the_first_read_of_a_cached_file_needs_a_thread_that_may_wait() {
    let (disk, store, world) = filled(tiny(), 600, 1);
    world.compact(&store);
    drop(store);
    let (store, _) = open_with(&disk, 2, tiny()).unwrap();
    let waits = world.model.streams.keys().filter(|id| {
        let mut reader = store.read(**id, None, Offset::ZERO, world.model.tail(**id));
        reader.next_now().unwrap().is_none() && reader.next().unwrap().is_some()
    });
    assert!(segments(&disk) > 0);
    assert!(waits.count() <= segments(&disk) + disk.list("log").unwrap().len());
}

#[test]
fn log_files_are_removed_once_segments_replace_them() {
    let disk = MemDisk::with_capacity(1 << 30);
    let (store, _) = open_with(&disk, 1, tiny()).unwrap();
    let mut world = World::default();
    fill(&store, &mut world, 16, 60, 60);
    let before = used(&disk, "log/");
    assert_eq!(world.compact(&store), 0, "nothing is below a checkpoint yet");
    save(&store);
    world.check(&store);
    world.compact(&store);
    assert!(used(&disk, "log/") < before / 3, "{} of {before}", used(&disk, "log/"));
    let taken = (1 << 30) - store.available().unwrap();
    assert_eq!(taken, used(&disk, ""), "an open file keeps its room");
    let total: u64 = world.model.streams.keys().map(|id| world.model.tail(*id).0).sum();
    let regrouped = used(&disk, "segment/");
    assert!(regrouped > total / 2 && regrouped < total * 3 / 2, "{regrouped} of {total}");
    world.check(&store);
}

#[test]
fn compaction_is_behind_while_several_batches_wait() {
    let (store, _) = open_with(&MemDisk::new(), 1, tiny()).unwrap();
    let mut world = World::default();
    fill(&store, &mut world, 16, 10, 60);
    assert!(!store.is_behind(), "nothing is below a checkpoint yet");
    save(&store);
    assert!(!store.is_behind(), "a batch or two is no backlog");
    fill(&store, &mut world, 16, 60, 60);
    save(&store);
    assert!(store.is_behind());
    world.compact(&store);
    assert!(!store.is_behind());
}

#[test]
fn log_files_are_compacted_only_after_leaving_the_tail_cache() {
    let options = Options { tail_cache_bytes: 1 << 20, ..tiny() };
    let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
    let mut world = World::default();
    fill(&store, &mut world, 16, 60, 60);
    save(&store);
    assert_eq!(world.compact(&store), 0, "readers are served from memory");
    store.forget_newest();
    assert!(world.compact(&store) > 0);
    world.check(&store);
}

#[test]
fn waste_above_the_checkpoint_is_reported_until_the_next_checkpoint() {
    let (store, _) = open_with(&MemDisk::new(), 1, tiny()).unwrap();
    let mut world = World::default();
    fill(&store, &mut world, 16, 60, 60);
    world.compact(&store);
    assert_eq!(store.waste_above_checkpoint(), 0, "all of it is needed");
    for (id, messages) in std::mem::take(&mut world.model.streams) {
        let bytes = messages.iter().map(|message| message.len() as u64).sum();
        world.floors.insert(id, Offset(bytes));
        store.note_freed(bytes);
    }
    world.compact(&store);
    assert!(store.waste_above_checkpoint() > 0);
    save(&store);
    assert_eq!(store.waste_above_checkpoint(), 0);
}

/// The images are taken before an append that may begin a new file, and count behind it.
#[test]
fn a_checkpoint_at_the_end_of_a_log_file_covers_that_file() {
    let options = Options { tail_cache_bytes: 1 << 20, ..tiny() };
    let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
    let mut world = World::default();
    let id = stream(1, 1);
    append(&store, &mut world.model, id, &[message(0, 90)]);
    for n in 1..200 {
        let mut round = store.begin_checkpoint().unwrap();
        round.add(id.shard(), store.durable(), b"image").unwrap();
        append(&store, &mut world.model, id, &[message(n, 90)]);
        maintenance(&store);
        store.finish_checkpoint(round).unwrap();
        world.floors.insert(id, world.model.tail(id));
        store.note_freed(1 << 20);
        world.compact(&store);
        assert_eq!(store.waste_above_checkpoint(), 0, "after {n} appends");
    }
}

#[test]
fn unneeded_log_files_are_removed_without_waiting_for_a_batch() {
    let options = Options { compact_bytes: 1 << 30, ..tiny() };
    let (disk, store, mut world) = filled(options, 16, 60);
    let before = used(&disk, "log/");
    assert_eq!(world.compact(&store), 0, "all of it is needed");
    for id in world.model.streams.keys() {
        world.floors.insert(*id, world.model.tail(*id));
    }
    store.note_freed(before);
    world.compact(&store);
    assert!(used(&disk, "log/") < before / 3, "{} of {before}", used(&disk, "log/"));
}

#[test]
fn a_batch_of_log_files_becomes_one_segment() {
    let disk = MemDisk::new();
    let options =
        Options { tail_cache_bytes: 0, compact_bytes: 10 << 10, segment_bytes: 1 << 20, ..tiny() };
    let (store, _) = open_with(&disk, 1, options.clone()).unwrap();
    let mut world = World::default();
    while segments(&disk) == 0 {
        append(&store, &mut world.model, stream(1, 1), &[message(1, 100)]);
        maintenance(&store);
        save(&store);
        world.compact(&store);
    }
    assert_eq!(segments(&disk), 1);
    let len = used(&disk, "segment/");
    assert!(len > options.log_file_bytes, "{len} bytes are those of one log file");
}

#[test]
fn a_disk_with_little_room_is_compacted_in_smaller_steps() {
    let (disk, store, world) = filled(Options { compact_bytes: 64 << 10, ..tiny() }, 16, 60);
    let before = used(&disk, "log/");
    disk.set_capacity(used(&disk, "") + 20_000);
    world.compact(&store);
    assert!(used(&disk, "log/") < before / 3, "{} of {before}", used(&disk, "log/"));
    world.check(&store);
}

/// A survey goes on behind a file that it cannot read.
#[test]
fn waste_is_found_beside_a_damaged_file() {
    let (disk, store, mut world) = filled(tiny(), 16, 100);
    world.compact(&store);
    drop(store);
    let name = format!("segment/{}", disk.list("segment").unwrap()[0]);
    let file = disk.open(&name).unwrap();
    file.write_at(&[0x33; 40], file.len().unwrap() - 120).unwrap();
    let (store, _) = open_with(&disk, 2, tiny()).unwrap();
    let before = used(&disk, "segment/");
    for (id, messages) in std::mem::take(&mut world.model.streams) {
        store.note_freed(messages.iter().map(|message| message.len() as u64).sum());
        world.floors.remove(&id);
    }
    world.compact(&store);
    let after = used(&disk, "segment/");
    assert!(disk.list("segment").unwrap().iter().any(|left| name.ends_with(left)));
    assert!(after * 3 < before, "{after} of {before}");
}

/// Forks may need the start of a stream whose own readers need its end.
#[test]
fn bytes_on_both_sides_of_a_gap_keep_their_offsets() {
    let disk = MemDisk::new();
    let (store, _) = open_with(&disk, 1, Options { segment_bytes: 1 << 20, ..tiny() }).unwrap();
    let (mut model, id) = (Model::default(), stream(1, 1));
    for n in 0..200 {
        append(&store, &mut model, id, &[message(n, 100)]);
        maintenance(&store);
    }
    save(&store);
    let gap = Offset(3_000)..Offset(8_000);
    let need = |_, start, end| {
        let is_gone = gap.contains(&start) && end <= gap.end;
        NeededData::starting_at((!is_gone).then_some(start), true)
    };
    while store.compact(&need).unwrap() {}
    let kept = used(&disk, "segment/");
    assert!(kept > 8_000 && kept < 18_000, "{kept} bytes");
    for (from, to) in [(Offset::ZERO, gap.start), (gap.end, model.tail(id))] {
        check_range(&mut store.read(id, None, from, to), model.messages(id), from, to).unwrap();
    }
}

/// Of each pair, one ends where the other's needed bytes begin.
#[test]
fn adjacent_runs_of_different_streams_are_not_merged() {
    let disk = MemDisk::new();
    let options = Options { compact_bytes: 40 << 10, segment_bytes: 1 << 20, ..tiny() };
    let (store, _) = open_with(&disk, 1, options).unwrap();
    let mut world = World::default();
    for round in 0..24 {
        for pair in 0..20 {
            if round < pair {
                append(&store, &mut world.model, stream(1, 2 * pair), &[message(round, 60)]);
            }
            append(&store, &mut world.model, stream(1, 2 * pair + 1), &[message(pair, 60)]);
        }
        maintenance(&store);
    }
    for pair in 0..20 {
        world.floors.insert(stream(1, 2 * pair + 1), Offset(60 * pair));
    }
    save(&store);
    world.compact(&store);
    assert!(segments(&disk) > 0);
    world.check(&store);
}

#[test]
fn a_segment_finds_each_of_many_streams() {
    let options = Options { compact_bytes: 40 << 10, segment_bytes: 1 << 20, ..tiny() };
    let (disk, store, world) = filled(options, 200, 2);
    world.compact(&store);
    assert!(segments(&disk) > 0);
    world.check(&store);
}

#[test]
fn short_runs_are_merged_and_long_ones_are_left_alone() {
    let disk = MemDisk::new();
    let (store, _) = open_with(&disk, 1, tiny()).unwrap();
    let mut world = World::default();
    for _ in 0..24 {
        fill(&store, &mut world, 40, 4, 60);
        save(&store);
        world.compact(&store);
    }
    // Each batch of 12 KiB has about 300 bytes of every stream: eight of them make a long run.
    let total: u64 = world.model.streams.keys().map(|id| world.model.tail(*id).0).sum();
    let segments = segments(&disk) as u64;
    assert!(segments < 3 * total / tiny().segment_bytes, "{segments} segments of {total} bytes");
    world.check(&store);
}

#[test]
fn an_open_reader_delays_the_removal_of_compacted_files() {
    let disk = MemDisk::new();
    let (store, _) = open_with(&disk, 1, tiny()).unwrap();
    let mut world = World::default();
    fill(&store, &mut world, 4, 200, 80);
    save(&store);
    let id = stream(1, 1);
    let tail = world.model.tail(id);
    let mut reader = store.read(id, None, Offset::ZERO, tail);
    let before = used(&disk, "log/");
    let messages = world.model.messages(id).to_vec();
    for id in world.model.streams.keys() {
        world.floors.insert(*id, world.model.tail(*id));
    }
    world.compact(&store);
    assert_eq!(used(&disk, "log/"), before, "the reader needs every file");
    check_range(&mut reader, &messages, Offset::ZERO, tail).unwrap();
    drop(reader);
    maintenance(&store);
    assert!(used(&disk, "log/") < before / 3);
}

/// If a lookup ends exactly with a file, the reader still has that file in its path.
#[test]
fn a_reader_continues_when_the_file_that_it_has_just_read_is_removed() {
    for skipped in 0..32 {
        let options = Options { log_file_bytes: 8 << 10, footer_cache_bytes: 0, ..tiny() };
        let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
        let (mut world, id) = (World::default(), stream(1, 1));
        for n in 0..150 {
            append(&store, &mut world.model, id, &[message(n, 80)]);
            maintenance(&store);
        }
        save(&store);
        let (before, wanted) = world.model.messages(id).split_at(skipped);
        let from = Offset(before.concat().len() as u64);
        let mut reader = store.read(id, None, from, world.model.tail(id));
        let mut bytes = Vec::new();
        while let Some(chunk) = reader.next().unwrap() {
            bytes.extend_from_slice(&chunk.bytes);
            world.compact(&store);
        }
        assert!(bytes == wanted.concat(), "from message {skipped}");
    }
}

/// Whoever reads slowly keeps the files of its own stream from where it is, whether these are log
/// files or segments.
#[test]
fn a_slow_reader_protects_only_files_that_it_has_yet_to_read() {
    for is_compacted in [false, true] {
        let disk = MemDisk::new();
        let (store, _) = open_with(&disk, 1, tiny()).unwrap();
        let (mut world, id) = (World::default(), stream(1, 99));
        // Its bytes are on both sides of much that is not its own.
        for round in 0..2 {
            for n in 0..300 {
                append(&store, &mut world.model, id, &[message(round * 1_000 + n, 80)]);
                maintenance(&store);
            }
            fill(&store, &mut world, 16, 40, 60);
        }
        save(&store);
        if is_compacted {
            world.compact(&store);
        }
        let before = used(&disk, "log/") + used(&disk, "segment/");
        let (tail, messages) = (world.model.tail(id), world.model.messages(id).to_vec());
        let mut reader = store.read(id, None, Offset::ZERO, tail);
        for (id, messages) in std::mem::take(&mut world.model.streams) {
            store.note_freed(messages.iter().map(|message| message.len() as u64).sum());
            world.floors.remove(&id);
            store.forget(id);
        }
        world.compact(&store);
        save(&store);
        store.reclaim(&|_, _, _| false).unwrap();
        let held = used(&disk, "log/") + used(&disk, "segment/");
        assert!(held >= tail.0 && held < before * 6 / 10, "{held} of {before}");
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < tail.0 * 2 / 3 {
            bytes.extend_from_slice(&reader.next().unwrap().unwrap().bytes);
        }
        maintenance(&store);
        let rest = used(&disk, "log/") + used(&disk, "segment/");
        assert!(rest < held * 2 / 3, "{rest} of {held}: what was read goes, too");
        while let Some(chunk) = reader.next().unwrap() {
            bytes.extend_from_slice(&chunk.bytes);
        }
        assert!(bytes == messages.concat());
        drop(reader);
        maintenance(&store);
        assert!(used(&disk, "segment/") == 0 && used(&disk, "log/") < before / 8);
    }
}

#[test]
fn mostly_unneeded_segments_are_rewritten_to_free_space() {
    let (disk, store, mut world) = filled(tiny(), 16, 100);
    world.compact(&store);
    let before = used(&disk, "segment/");
    for n in 0..12 {
        let id = stream((n % 4) as u8, n);
        store.note_freed(world.model.tail(id).0);
        world.model.streams.remove(&id);
    }
    world.compact(&store);
    let after = used(&disk, "segment/");
    assert!(after * 3 < before, "{after} of {before}");
    world.check(&store);
}

#[test]
fn damage_in_a_segment_fails_reads_and_never_returns_wrong_bytes() {
    let (disk, store, world) = filled(tiny(), 16, 60);
    world.compact(&store);
    drop(store);
    let name = format!("segment/{}", disk.list("segment").unwrap()[0]);
    let len = disk.open(&name).unwrap().len().unwrap();
    let golden = disk.contents();
    let mut failures = 0;
    for at in (0..len).step_by(97) {
        let disk = MemDisk::new();
        for dir in ["", "log", "segment", "checkpoint", "blob", "cut"] {
            disk.create_dir(dir).unwrap();
        }
        for (path, bytes) in &golden {
            disk.create(path).unwrap().write_at(bytes, 0).unwrap();
        }
        let file = disk.open(&name).unwrap();
        let mut byte = [0];
        file.read_at(&mut byte, at).unwrap();
        file.write_at(&[byte[0] ^ 4], at).unwrap();
        let (store, _) = open_with(&disk, 2, tiny()).unwrap();
        for (id, messages) in &world.model.streams {
            let tail = world.model.tail(*id);
            let mut reader = store.read(*id, None, Offset::ZERO, tail);
            // Bytes that come are right; otherwise there is an error.
            failures +=
                usize::from(check_range(&mut reader, messages, Offset::ZERO, tail).is_err());
        }
    }
    assert!(failures > 10, "{failures}");
}
