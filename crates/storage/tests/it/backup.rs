//! Backups: a copy of a directory that is being written to is a directory of its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::ids::BlobId;
use headwater_datadir::{Backup, Capture, Copied, restore};
use headwater_storage::{Disk, Error, Kind, MemDisk};

use crate::golden;
use crate::support::*;
use crate::verify::scan;

const BLOB: BlobId = BlobId(0xb10b);
const OTHER: u128 = 0xd2;

/// Copies a directory in which no snapshot changes, without publishing the copy.
pub(crate) fn copy(from: &dyn Disk, to: &Arc<dyn Disk>) -> Result<(Backup, Copied), Error> {
    Capture::new(from, |_| None, 2)?.copy_to(to, |_| Ok(BTreeSet::from([BLOB])))
}

pub(crate) fn shared(disk: &MemDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

pub(crate) fn back_up(from: &MemDisk, to: &MemDisk) -> Result<Copied, Error> {
    let (backup, copied) = copy(from, &shared(to))?;
    let (notes, _) = scan(&backup.view(shared(to))?);
    assert!(notes.findings.is_empty(), "{:?}", notes.findings);
    backup.publish(to)?;
    Ok(copied)
}

#[test]
fn a_restored_backup_of_a_directory_in_use_has_all_durable_data() {
    let disk = golden::load(2);
    let mut model = golden::example(2).1;
    let (store, _) = open_with(&disk, 3, golden::options()).unwrap();
    let place = MemDisk::new();
    let mut copied = Vec::new();
    for n in 0..12 {
        append(&store, &mut model, stream(3, 1), &[message(n, 200)]);
        if n % 3 == 0 {
            maintenance(&store);
        }
        if n == 5 {
            save_images(&store, [0, 1, 2, 3, 9], |shard| [shard; 5]);
        }
        copied.push(back_up(&disk, &place).unwrap());
        let target = MemDisk::new();
        restore(&place, &target, OTHER).unwrap();
        let (notes, _) = scan(&target);
        assert!(notes.findings.is_empty(), "{:?}", notes.findings);
        let (again, _) = open_with(&target, 4, golden::options()).unwrap();
        assert_eq!(again.directory_id(), OTHER);
        check_all(&again, &model).unwrap();
        let blob = again.blobs().open(BLOB).unwrap();
        assert_eq!(blob.read(0, 100).unwrap(), &b"a snapshot"[..]);
    }
    let again = &copied[11];
    assert!(again.copied_files <= 4 && again.files > 8, "only what is new is copied: {again:?}");
}

#[test]
fn a_preallocated_log_file_without_frames_is_not_copied() {
    let (disk, place, target) = (MemDisk::new(), MemDisk::new(), MemDisk::new());
    let (store, _) = open_with(&disk, 1, small()).unwrap();
    let mut model = Model::default();
    while disk.list("log").unwrap().len() == 1 {
        append(&store, &mut model, stream(1, 1), &[message(1, 100)]);
        maintenance(&store);
    }
    back_up(&disk, &place).unwrap();
    restore(&place, &target, OTHER).unwrap();
    assert_eq!(target.list("log").unwrap().len(), 1);
}

#[test]
fn a_backup_and_an_unfinished_restore_are_never_opened_as_a_directory() {
    let (disk, place) = (golden::load(2), MemDisk::new());
    back_up(&disk, &place).unwrap();
    let before = place.contents();
    let refused = open(&place).unwrap_err();
    assert!(refused.to_string().contains("this is a backup"), "{refused}");
    assert!(place.contents() == before);

    // Damage in the backup ends the restore in the middle.
    let broken = place.copy();
    let name = format!("segment/{}", broken.list("segment").unwrap()[2]);
    broken.open(&name).unwrap().write_at(b"x", 100).unwrap();
    let target = MemDisk::new();
    let error = restore(&broken, &target, OTHER).unwrap_err();
    assert_eq!((error.kind, error.at.path.as_str()), (Kind::Corrupt, name.as_str()));
    let refused = open(&target).unwrap_err();
    assert!(refused.to_string().contains("has not finished"), "{refused}");

    // Run again, it starts anew.
    restore(&place, &target, OTHER).unwrap();
    open(&target).unwrap();
    let error = restore(&place, &target, OTHER).unwrap_err();
    assert!(error.to_string().contains("not empty"), "{error}");
}

fn open(disk: &MemDisk) -> Result<(), Error> {
    open_with(disk, 9, golden::options()).map(|_| ())
}

#[test]
fn a_backup_that_never_finished_is_recognised_and_can_be_run_again() {
    let (disk, place) = (golden::load(2), MemDisk::new());
    copy(&disk, &shared(&place)).unwrap();
    let error = Backup::load(&place).unwrap_err();
    assert!(error.to_string().contains("the backup is incomplete"), "{error}");
    assert_eq!(restore(&place, &MemDisk::new(), OTHER).unwrap_err().kind, Kind::Format);
    assert!(open(&place).unwrap_err().to_string().contains("this is a backup"));
    back_up(&disk, &place).unwrap();
    restore(&place, &MemDisk::new(), OTHER).unwrap();
}

#[test]
fn a_backup_refuses_a_destination_with_foreign_content() {
    let disk = golden::load(2);
    let stranger = MemDisk::new();
    stranger.create("notes.txt").unwrap();
    let directory = golden::load(1);
    let other = MemDisk::new();
    let (store, _) = open_with(&other, 1, golden::options()).unwrap();
    drop(store);
    let taken = MemDisk::new();
    back_up(&disk, &taken).unwrap();
    let moved = MemDisk::new();
    restore(&taken, &moved, OTHER).unwrap();
    for (from, place) in [(&disk, &stranger), (&disk, &directory), (&moved, &taken)] {
        let before = place.contents();
        assert_eq!(back_up(from, place).unwrap_err().kind, Kind::Format);
        assert!(place.contents() == before);
    }
}

#[test]
fn any_flipped_bit_of_a_backup_is_noticed_by_its_restore() {
    let (disk, place) = (golden::load(2), MemDisk::new());
    back_up(&disk, &place).unwrap();
    for (path, good) in place.contents() {
        let file = place.open(&path).unwrap();
        for at in (0..good.len()).step_by(7) {
            file.write_at(&[good[at] ^ 4], at as u64).unwrap();
            let error = restore(&place, &MemDisk::new(), OTHER).unwrap_err();
            assert!(matches!(error.kind, Kind::Corrupt | Kind::Format), "{path} {at}: {error}");
            file.write_at(&good[at..=at], at as u64).unwrap();
        }
    }
}

#[test]
fn a_damaged_header_or_frame_in_the_newest_log_file_fails_the_backup() {
    let disk = MemDisk::new();
    let (store, _) = open_with(&disk, 1, small()).unwrap();
    let mut model = Model::default();
    for n in 0..5 {
        append(&store, &mut model, stream(1, 1), &[message(n, 300)]);
    }
    let file = disk.open("log/0000000001.log").unwrap();
    for at in [20, 70, 900] {
        let mut byte = [0];
        file.read_at(&mut byte, at).unwrap();
        file.write_at(&[byte[0] ^ 1], at).unwrap();
        let error = back_up(&disk, &MemDisk::new()).unwrap_err();
        assert_eq!((error.kind, error.at.path.as_str()), (Kind::Corrupt, "log/0000000001.log"));
        file.write_at(&byte, at).unwrap();
    }
    back_up(&disk, &MemDisk::new()).unwrap();
}

#[test]
fn a_tail_that_has_lost_frames_differs_from_the_list_of_its_backup() {
    let (disk, place) = (golden::load(2), MemDisk::new());
    back_up(&disk, &place).unwrap();
    let backup = Backup::load(&place).unwrap().unwrap();
    assert_eq!(backup.view(shared(&place)).unwrap().mismatches(), []);
    let tail = format!("tail/{}", place.list("tail").unwrap().last().unwrap());
    let last = place.open(&tail).unwrap().len().unwrap() - 1;
    let (removed, cut, changed) = (place.copy(), place.copy(), place.copy());
    removed.remove(&tail).unwrap();
    cut.open(&tail).unwrap().set_len(last).unwrap();
    changed.open(&tail).unwrap().write_at(b"none", last - 3).unwrap();
    for (damaged, detail) in [(removed, "missing"), (cut, "length"), (changed, "checksum")] {
        let view = backup.view(shared(&damaged)).unwrap();
        let [mismatch] = view.mismatches() else { panic!("{:?}", view.mismatches()) };
        assert!(mismatch.is_tail && mismatch.detail.contains(detail), "{mismatch:?}");
    }
}
