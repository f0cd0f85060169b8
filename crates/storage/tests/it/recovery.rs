//! What a crash leaves, and what damage is refused.

use std::io::ErrorKind;
use std::sync::Arc;

use headwater_core::ids::NodeTime;
use headwater_storage::{Disk, Kind, MemDisk, Store, Use};
use headwater_testkit::disk::FaultDisk;

use crate::support::*;

fn some_frames(store: &TestStore, model: &mut Model, frames: u64) {
    for n in 0..frames {
        append(store, model, stream(3, 1), &[message(n, 40)]);
    }
}

#[test]
fn a_crash_loses_nothing_that_was_committed() {
    let disk = MemDisk::new();
    let mut model = Model::default();
    for log_id in 1..10 {
        let (store, recorder) = open(&disk, log_id);
        let lsns: Vec<_> = recorder.entries.iter().map(|(lsn, ..)| lsn.0).collect();
        assert!(lsns.iter().copied().eq(1..=lsns.len() as u64));
        check_all(&store, &model).unwrap();
        some_frames(&store, &mut model, 70);
        if log_id % 2 == 0 {
            maintenance(&store);
        }
    }
    let (store, recorder) = open(&disk, 10);
    assert_eq!(recorder.entries.len(), 9 * 70);
    check_all(&store, &model).unwrap();
    check_boundaries(&store, &model, stream(3, 1));
}

#[test]
fn a_torn_last_frame_is_truncated_and_saved_in_a_separate_file() {
    let disk = MemDisk::new();
    let (store, _) = open(&disk, 1);
    let mut model = Model::default();
    some_frames(&store, &mut model, 3);
    let before = disk.copy();
    let kept = model.clone();
    append(&store, &mut model, stream(3, 1), &[message(99, 40)]);
    let path = "log/0000000001.log";
    let content = |disk: &MemDisk| {
        let contents = disk.contents();
        contents.into_iter().find(|(name, _)| name == path).unwrap().1
    };
    let (old, new) = (content(&before), content(&disk));
    let start = (0..new.len()).find(|at| old[*at] != new[*at]).unwrap();
    let end = new.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    for cut in start..end {
        let torn = before.copy();
        torn.open(path).unwrap().write_at(&new[start..cut], start as u64).unwrap();
        let (store, recorder) = open(&torn, 2);
        assert_eq!(recorder.entries.len(), 3, "cut at {cut}");
        let written = new[start..cut].iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
        assert_eq!(store.recovered().cut_bytes, written as u64);
        if written > 0 {
            let name = &store.recovered().cut_files[0];
            let cuts = torn.contents();
            let kept = &cuts.iter().find(|(path, _)| path == name).unwrap().1;
            assert_eq!(kept[..], new[start..start + written]);
        }
        check_all(&store, &kept).unwrap();
        let mut model = kept.clone();
        append(&store, &mut model, stream(3, 1), &[message(100, 40)]);
        drop(store);
        let (store, _) = open(&torn, 3);
        assert_eq!(store.recovered().cut_bytes, 0);
        check_all(&store, &model).unwrap();
    }
}

#[test]
fn damage_in_the_middle_is_refused_and_nothing_is_touched() {
    let disk = MemDisk::new();
    let (store, _) = open(&disk, 1);
    let mut model = Model::default();
    some_frames(&store, &mut model, 200);
    drop(store);
    let path = "log/0000000001.log";
    let damaged = disk.copy();
    damaged.open(path).unwrap().write_at(&[0x55], 300).unwrap();
    let before = damaged.contents();
    let error = open_with(&damaged, 2, small()).err().unwrap();
    assert_eq!((error.kind, error.at.path.as_str()), (Kind::Corrupt, path));
    assert!(error.at.offset.is_some_and(|at| at <= 300), "{error}");
    assert!(before == damaged.contents());
    let missing = disk.copy();
    missing.remove("log/0000000002.log").unwrap();
    let error = open_with(&missing, 2, small()).err().unwrap();
    assert_eq!((error.kind, error.at.path.as_str()), (Kind::Corrupt, "log/0000000002.log"));
}

#[test]
fn a_lost_manifest_is_corruption() {
    let disk = MemDisk::new();
    let (store, _) = open(&disk, 1);
    some_frames(&store, &mut Model::default(), 1);
    store.seal(NodeTime(1)).unwrap();
    disk.remove("MANIFEST").unwrap();
    assert_eq!(open_with(&disk, 2, small()).err().unwrap().kind, Kind::Corrupt);
}

fn open_crashed(disk: &FaultDisk, log_id: u128) -> TestStore {
    let disk = Arc::new(disk.clone());
    Store::open(disk, small(), start(log_id), &mut Recorder::default()).unwrap()
}

/// A directory whose process was killed in the middle of a write, with old and new log files, a
/// checkpoint, and what was given up but not removed.
fn torn() -> (FaultDisk, Model) {
    let (disk, mut model) = (FaultDisk::worst_case(7), Model::default());
    let store = open_crashed(&disk, 1);
    for n in 0..150 {
        append(&store, &mut model, stream(1, n % 3), &[message(n, 200)]);
        maintenance(&store);
    }
    save(&store);
    for n in 0..150 {
        append(&store, &mut model, stream(1, n % 3), &[message(n, 200)]);
    }
    let unanswered = [model.clone().append(stream(1, 1), &[message(1, 5_000)])];
    enqueue(&store, &unanswered, 0);
    disk.with(|medium| medium.faults.die_in = Some(0));
    store.commit(NodeTime(1)).unwrap_err();
    (disk.crash(false), model)
}

#[test]
fn a_start_on_an_unwritable_disk_serves_reads_and_resumes_writes_later() {
    let (torn, model) = torn();
    for kind in [ErrorKind::StorageFull, ErrorKind::ReadOnlyFilesystem] {
        for after in 0.. {
            let (disk, mut model) = (torn.copy(), model.clone());
            disk.refuse(after, u64::MAX, kind);
            let mut store = open_crashed(&disk, 2);
            assert!(store.recovered().cut_bytes > 0);
            check_all(&store, &model).unwrap();
            if after % 2 == 1 {
                // A stop changes nothing, and neither does the next start.
                store.seal(NodeTime(1)).unwrap();
                store = open_crashed(&disk, 3);
            }
            let refused = store.reserve(100, Use::Essential).err().map(|error| error.kind);
            let writable = store.check_writable().is_ok();
            if !disk.accept() {
                assert!(refused.is_none() && writable && after > 10, "{after} calls");
                break;
            }
            assert_eq!((refused, writable), (Some(Kind::Full), false), "after {after} calls");
            check_all(&store, &model).unwrap();
            maintenance(&store);
            append(&store, &mut model, stream(1, 1), &[message(9, 200)]);
            check_all(&store, &model).unwrap();
            drop(store);
            let disk = disk.crash(true);
            let store = open_crashed(&disk, 4);
            assert_eq!(store.recovered().cut_bytes, 0, "it is kept elsewhere");
            check_all(&store, &model).unwrap();
            assert_eq!(disk.list("cut").unwrap().len(), 1);
        }
    }
}
