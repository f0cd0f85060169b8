//! Maintenance on a disk of which a part fails: that part is skipped and reported once, everything
//! else goes on, and what heals is taken up again.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use headwater_core::ids::{NodeTime, Offset, StreamId};
use headwater_storage::{Disk, Failure, MemDisk, NeededData, Options, Store, Task};
use headwater_testkit::{Call, with_hook};
use parking_lot::Mutex;

use crate::support::*;

/// The operating system's numbers.
const INPUT_OUTPUT_ERROR: i32 = 5;
const TOO_MANY_OPEN_FILES: i32 = 24;
const NOT_PERMITTED: i32 = 1;
const NO_SPACE: i32 = 28;

/// A disk that fails for chosen paths and calls.
#[derive(Clone, Default)]
struct FailingDisk {
    inner: MemDisk,
    faults: Arc<Mutex<Faults>>,
}

#[derive(Default)]
struct Faults {
    /// Files that cannot be read.
    unreadable: BTreeSet<String>,
    /// Files that cannot be removed.
    unremovable: BTreeSet<String>,
    /// Directories whose names cannot be synced.
    unsyncable: BTreeSet<String>,
    /// How many files are open, were at most, and may be.
    open: usize,
    most_open: usize,
    open_max: Option<usize>,
    /// Bytes written to segments.
    segment_bytes: u64,
    /// Whether segments get no space, although the disk reports much.
    refuses_segments: bool,
}

fn fail(code: i32, fails: bool) -> io::Result<()> {
    if fails { Err(io::Error::from_raw_os_error(code)) } else { Ok(()) }
}

impl Faults {
    fn on(&mut self, call: Call, path: &str) -> io::Result<()> {
        if matches!(call, Call::Create | Call::Open | Call::List | Call::SyncDir) {
            fail(TOO_MANY_OPEN_FILES, self.open_max.is_some_and(|max| self.open >= max))?;
        }
        match call {
            Call::Opened => self.open += 1,
            Call::Closed => self.open -= 1,
            Call::Remove => fail(NOT_PERMITTED, self.unremovable.contains(path))?,
            Call::SyncDir => fail(INPUT_OUTPUT_ERROR, self.unsyncable.contains(path))?,
            Call::Read => fail(INPUT_OUTPUT_ERROR, self.unreadable.contains(path))?,
            Call::Write(len) if path.starts_with("segment/") => {
                fail(NO_SPACE, self.refuses_segments)?;
                self.segment_bytes += len as u64;
            }
            _ => {}
        }
        self.most_open = self.most_open.max(self.open);
        Ok(())
    }
}

fn options() -> Options {
    Options {
        log_file_bytes: 4 << 10,
        tail_cache_bytes: 0,
        footer_cache_bytes: 0,
        compact_bytes: 24 << 10,
        segment_bytes: 16 << 10,
        long_run_bytes: 700,
        ..small()
    }
}

fn start_on(disk: &FailingDisk, log_id: u128, options: Options) -> Arc<TestStore> {
    let faults = Arc::clone(&disk.faults);
    let disk = with_hook(&disk.inner, move |call, path| faults.lock().on(call, path));
    Arc::new(Store::open(disk, options, start(log_id), &mut Recorder::default()).unwrap())
}

/// Messages of 60 bytes of 16 streams, in turn, all below a checkpoint.
fn fill(store: &TestStore, model: &mut Model, rounds: u64) {
    for round in 0..rounds {
        for n in 0..16 {
            append(store, model, stream((n % 4) as u8, n), &[message(round * 100 + n, 60)]);
        }
        maintenance(store);
    }
    save(store);
}

fn filled(rounds: u64) -> (FailingDisk, Arc<TestStore>, Model) {
    let disk = FailingDisk::default();
    let store = start_on(&disk, 1, options());
    let mut model = Model::default();
    fill(&store, &mut model, rounds);
    (disk, store, model)
}

/// Compacts until there is nothing to do, with everything needed that the model has.
fn compact(store: &TestStore, model: &Model) {
    let need = |id: StreamId, start: Offset, _| {
        let lives = model.streams.contains_key(&id);
        NeededData::starting_at(lives.then_some(start), lives && start > Offset::ZERO)
    };
    let mut steps = 0;
    while store.compact(&need).unwrap() || store.maintain().unwrap() {
        steps += 1;
        assert!(steps < 100_000, "compaction ends");
    }
}

/// The files of the reported failures.
fn reported(store: &TestStore) -> Vec<(String, bool)> {
    let path = |failure: &Failure| (failure.error.at.path.clone(), failure.is_retried);
    store.take_failures().iter().map(path).collect()
}

/// Damages bytes in a third of a file, but nothing of what describes them at its end.
fn damage(disk: &MemDisk, path: &str) {
    let file = disk.open(path).unwrap();
    let third = file.len().unwrap() / 3;
    for at in (third / 2..third * 3 / 2).step_by(40) {
        let mut byte = [0];
        file.read_at(&mut byte, at).unwrap();
        file.write_at(&[byte[0] ^ 0x55], at).unwrap();
    }
}

#[test]
fn an_unreadable_file_is_reported_once_and_skipped_until_it_is_readable() {
    let (disk, store, model) = filled(40);
    let bad = "log/0000000003.log".to_owned();
    disk.faults.lock().unreadable.insert(bad.clone());
    let before = disk.inner.list("log").unwrap().len();
    compact(&store, &model);
    let found = reported(&store);
    assert!(found.iter().all(|failure| *failure == (bad.clone(), true)), "{found:?}");
    assert_eq!(found.len(), 1);
    let left = disk.inner.list("log").unwrap();
    assert!(left.len() < before / 2 && left[0] == bad[4..], "{left:?} of {before}");
    // Checkpoints and reclaims go on beside it.
    save(&store);
    assert!(store.reclaim(&|_, _, _| false).unwrap() > 0);
    assert!(disk.inner.list("log").unwrap().contains(&bad[4..].to_owned()));
    store.take_failures();
    for seconds in 1..40 {
        store.age(NodeTime(seconds * 1_000));
        compact(&store, &model);
    }
    assert_eq!(reported(&store), [], "it is reported once");
    disk.faults.lock().unreadable.clear();
    store.age(NodeTime(3_600_000));
    compact(&store, &model);
    assert_eq!(store.reclaim(&|_, _, _| false).unwrap(), 1);
    assert!(!disk.inner.list("log").unwrap().contains(&bad[4..].to_owned()));
}

#[test]
fn damage_is_reported_once_and_write_amplification_stays_bounded() {
    let (disk, store, mut model) = filled(200);
    compact(&store, &model);
    drop(store);
    let segments = disk.inner.list("segment").unwrap();
    let bad: Vec<_> = segments.iter().step_by(3).map(|name| format!("segment/{name}")).collect();
    for path in &bad {
        damage(&disk.inner, path);
    }
    let store = start_on(&disk, 2, options());
    let whole = |id: &StreamId| {
        let tail = model.tail(*id);
        let mut reader = store.read(*id, None, Offset::ZERO, tail);
        check_range(&mut reader, model.messages(*id), Offset::ZERO, tail).is_ok()
    };
    let sound: Vec<_> = model.streams.keys().copied().filter(whole).collect();
    assert!(!sound.is_empty() && sound.len() < model.streams.len(), "{sound:?}");
    let held: u64 = disk.inner.contents().iter().map(|(_, bytes)| bytes.len() as u64).sum();
    disk.faults.lock().segment_bytes = 0;
    // Each deletion makes compaction look for waste.
    let (kept, deleted) = sound.split_at(sound.len() / 2);
    for id in deleted {
        store.note_freed(model.tail(*id).0 * 100);
        model.streams.remove(id);
        compact(&store, &model);
    }
    let written = disk.faults.lock().segment_bytes;
    assert!(written < 2 * held, "{written} bytes were written, and there were {held}");
    let found = reported(&store);
    let paths: BTreeSet<_> = found.iter().map(|(path, _)| path.clone()).collect();
    assert_eq!(paths.len(), found.len(), "each file once: {found:?}");
    assert!(found.iter().all(|(path, is_retried)| bad.contains(path) && !is_retried), "{found:?}");
    assert!(!found.is_empty());
    for id in kept {
        let tail = model.tail(*id);
        let mut reader = store.read(*id, None, Offset::ZERO, tail);
        check_range(&mut reader, model.messages(*id), Offset::ZERO, tail).unwrap();
    }
}

/// All of them are found in one go, so that what was written is given up once.
#[test]
fn log_files_beside_many_damaged_ones_are_compacted() {
    let (disk, store, model) = filled(60);
    drop(store);
    let logs = disk.inner.list("log").unwrap();
    let bad: Vec<_> = logs.iter().take(30).step_by(2).map(|name| format!("log/{name}")).collect();
    for path in &bad {
        damage(&disk.inner, path);
    }
    let store = start_on(&disk, 2, options());
    disk.faults.lock().segment_bytes = 0;
    compact(&store, &model);
    let left = disk.inner.list("log").unwrap();
    assert!(bad.iter().all(|path| left.contains(&path[4..].to_owned())), "{left:?}");
    assert!(left.len() < bad.len() + 10, "{left:?}");
    let total: u64 = model.streams.keys().map(|id| model.tail(*id).0).sum();
    let written = disk.faults.lock().segment_bytes;
    assert!(written < 2 * total, "{written} bytes were written of {total}");
    let found = reported(&store);
    assert_eq!(found.len(), bad.len(), "{found:?}");
    // What is in other files is still found, on both sides of the damage.
    let mut read = 0;
    for (id, messages) in &model.streams {
        for (n, message) in (0..).zip(messages) {
            let from = Offset(n * 60);
            let mut reader = store.read(*id, None, from, from.plus(60));
            read += reader.next().map_or(0, |chunk| {
                assert_eq!(chunk.unwrap().bytes, *message);
                60
            });
        }
    }
    assert!(read > total * 3 / 4, "{read} of {total}");
}

#[test]
fn a_damaged_segment_is_removed_when_none_of_its_data_is_needed() {
    let (disk, store, mut model) = filled(60);
    compact(&store, &model);
    drop(store);
    let path = format!("segment/{}", disk.inner.list("segment").unwrap()[0]);
    damage(&disk.inner, &path);
    let store = start_on(&disk, 2, options());
    // Half of it first: that finds the damage.
    for id in model.streams.keys().copied().step_by(2).collect::<Vec<_>>() {
        model.streams.remove(&id);
    }
    store.note_freed(1 << 30);
    compact(&store, &model);
    assert!(disk.inner.open(&path).is_ok());
    model.streams.clear();
    store.note_freed(1 << 30);
    compact(&store, &model);
    assert!(disk.inner.open(&path).is_err());
}

#[test]
fn a_file_that_cannot_be_removed_is_reported_once_and_removed_later() {
    let (disk, store, _) = filled(40);
    let bad = "log/0000000003.log".to_owned();
    disk.faults.lock().unremovable.insert(bad.clone());
    assert!(store.reclaim(&|_, _, _| false).unwrap() > 10);
    maintenance(&store);
    assert_eq!(reported(&store), [(bad.clone(), true)]);
    assert_eq!(disk.inner.list("log").unwrap()[0], bad[4..]);
    for seconds in 1..20 {
        store.age(NodeTime(seconds * 1_000));
        maintenance(&store);
    }
    drop(store);
    // A start does without, too.
    let store = start_on(&disk, 2, options());
    maintenance(&store);
    assert_eq!(reported(&store), [(bad.clone(), true)]);
    disk.faults.lock().unremovable.clear();
    store.age(NodeTime(3_600_000));
    maintenance(&store);
    assert!(!disk.inner.list("log").unwrap().contains(&bad[4..].to_owned()));
}

#[test]
fn new_file_numbers_skip_leftover_files_that_cannot_be_removed() {
    let (disk, store, model) = filled(40);
    drop(store);
    // Left by a compaction and a checkpoint that did not finish.
    let left = ["segment/0000000001.seg", "checkpoint/0000000002.ckpt"];
    for path in left {
        disk.inner.create(path).unwrap();
        disk.faults.lock().unremovable.insert(path.to_owned());
    }
    let store = start_on(&disk, 2, options());
    save(&store);
    compact(&store, &model);
    assert!(disk.inner.list("segment").unwrap().len() > 1);
    check_all(&store, &model).unwrap();
    let found = reported(&store);
    assert!(found.iter().all(|(path, _)| left.contains(&path.as_str())), "{found:?}");
}

#[test]
fn files_are_closed_and_reopened_to_stay_within_the_open_file_limit() {
    let disk = FailingDisk::default();
    // The log has up to three of its own, and a compaction writes two.
    disk.faults.lock().open_max = Some(14);
    let options = Options { open_files_max: 8, tail_cache_bytes: 1 << 20, ..options() };
    let store = start_on(&disk, 1, options);
    let mut model = Model::default();
    fill(&store, &mut model, 60);
    assert!(disk.inner.list("log").unwrap().len() > 20);
    let tail = model.tail(stream(1, 1));
    let mut readers: Vec<_> =
        (0..50).map(|_| store.read(stream(1, 1), None, Offset::ZERO, tail)).collect();
    check_all(&store, &model).unwrap();
    store.forget_newest();
    for reader in &mut readers {
        check_range(reader, model.messages(stream(1, 1)), Offset::ZERO, tail).unwrap();
    }
    compact(&store, &model);
    check_all(&store, &model).unwrap();
    assert_eq!(reported(&store), []);
    let most = disk.faults.lock().most_open;
    assert!(most <= 12, "{most} were open at a time");
}

/// The blobs of a store with room for four open files.
#[test]
fn a_discarded_blob_stays_readable_at_the_open_file_limit() {
    let disk = FailingDisk::default();
    let store = start_on(&disk, 1, Options { open_files_max: 4, ..options() });
    let body = |n: u128| message(n as u64, 200_000);
    let ids = (1..=10).map(headwater_core::ids::BlobId);
    for id in ids.clone() {
        let mut writer = store.blobs().create(id).unwrap();
        writer.write(&body(id.0)).unwrap();
        writer.finish().unwrap();
    }
    let readers: Vec<_> = ids.clone().map(|id| (id, store.blobs().open(id).unwrap())).collect();
    assert!(disk.faults.lock().open <= 5);
    for id in ids.take(3) {
        store.blobs().discard(id);
    }
    for (id, reader) in &readers {
        assert_eq!(reader.read(100_000, 200_000).unwrap(), body(id.0)[100_000..]);
    }
    drop(readers);
    assert!(disk.faults.lock().open <= 4);
    assert_eq!(store.blobs().list().unwrap().len(), 7);
}

#[test]
fn the_store_recovers_from_a_temporary_lack_of_descriptors() {
    let (disk, store, mut model) = filled(40);
    let logs = disk.inner.list("log").unwrap().len();
    disk.faults.lock().open_max = Some(0);
    let need = |_, start, _| NeededData::starting_at(Some(start), true);
    let mut refused = 0;
    for seconds in 1..30 {
        store.age(NodeTime(seconds * 1_000));
        store.maintain().unwrap();
        store.compact(&need).unwrap();
        store.attempt(Task::Checkpoint, || store.begin_checkpoint().map(|_| true)).unwrap();
        // Appends go on while there is room in the log files that there are.
        let id = stream(1, 1);
        let entry = model.clone().append(id, &[message(seconds, 60)]);
        match store
            .reserve(headwater_storage::group_bytes(&[entry]), headwater_storage::Use::Normal)
        {
            Ok(reservation) => {
                drop(reservation);
                append(&store, &mut model, id, &[message(seconds, 60)]);
            }
            Err(error) => {
                assert!(error.lacks_descriptors(), "{error}");
                refused += 1;
            }
        }
    }
    assert!(refused < 29, "some went through");
    let found = store.take_failures();
    assert!(found.iter().all(|failure| failure.error.lacks_descriptors()), "{found:?}");
    assert!(found.len() <= 4, "each kind of work once: {found:?}");
    disk.faults.lock().open_max = None;
    store.age(NodeTime(60_000));
    append(&store, &mut model, stream(1, 1), &[message(77, 60)]);
    save(&store);
    compact(&store, &model);
    assert!(disk.inner.list("log").unwrap().len() < logs / 2);
    check_all(&store, &model).unwrap();
}

/// A quota does that, and its end does not change the free space.
#[test]
fn a_compaction_that_gets_no_space_on_a_roomy_disk_is_reported_and_retried() {
    let (disk, store, model) = filled(40);
    disk.faults.lock().refuses_segments = true;
    compact(&store, &model);
    assert!(matches!(&reported(&store)[..], [(_, true)]));
    assert!(disk.inner.list("segment").unwrap().is_empty());
    disk.faults.lock().refuses_segments = false;
    store.age(NodeTime(60_000));
    compact(&store, &model);
    assert!(!disk.inner.list("segment").unwrap().is_empty());
    check_all(&store, &model).unwrap();
}

/// A failed sync of the directory leaves open which manifest a restart finds.
#[test]
fn no_file_is_removed_until_the_new_manifest_is_durable() {
    let (disk, store, model) = filled(40);
    let manifest = |disk: &MemDisk| {
        let files = disk.contents().into_iter();
        files.filter(|(path, _)| path == "MANIFEST").map(|(_, bytes)| bytes).next().unwrap()
    };
    let old = manifest(&disk.inner);
    disk.faults.lock().unsyncable.insert(String::new());
    let logs = disk.inner.list("log").unwrap().len();
    compact(&store, &model);
    save(&store);
    compact(&store, &model);
    assert!(old != manifest(&disk.inner));
    assert!(disk.inner.list("log").unwrap().len() >= logs, "nothing is removed");
    assert_eq!(reported(&store), [("MANIFEST".to_owned(), true)]);
    // Either of them will do.
    for is_old in [true, false] {
        let copy = disk.inner.copy();
        if is_old {
            let file = copy.open("MANIFEST").unwrap();
            file.set_len(0).unwrap();
            file.write_at(&old, 0).unwrap();
        }
        let (store, _) = open_with(&copy, 5, options()).unwrap();
        check_all(&store, &model).unwrap();
    }
    disk.faults.lock().unsyncable.clear();
    store.age(NodeTime(3_600_000));
    compact(&store, &model);
    assert!(disk.inner.list("log").unwrap().len() < logs / 2);
    check_all(&store, &model).unwrap();
}
