//! Somebody moves, copies or links the files of an open store.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use headwater_core::ids::BlobId;
use headwater_storage::{Kind, OsDisk, Store, Use};
use tempfile::TempDir;

use crate::support::*;

/// A store in `data`, with complete log files, a checkpoint, and a log file that gets frames.
struct Site {
    store: TestStore,
    model: Model,
    folder: TempDir,
}

fn open_at(path: PathBuf, log_id: u128) -> TestStore {
    let disk = Arc::new(OsDisk::open(path).unwrap());
    Store::open(disk, small(), start(log_id), &mut Recorder::default()).unwrap()
}

impl Site {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = open_at(folder.path().join("data"), 1);
        save(&store);
        let mut site = Self { store, model: Model::default(), folder };
        site.write(40);
        site
    }

    /// Appends `count` kilobytes, of which a log file takes about 15.
    fn write(&mut self, count: u64) {
        for seed in 0..count {
            append(&self.store, &mut self.model, stream(1, 0), &[message(seed, 1_000)]);
            maintenance(&self.store);
        }
    }

    /// Writes until the next log file is allocated, and returns the path of the current one.
    fn write_until_next_file(&mut self) -> String {
        let newest = self.log_files().pop();
        while self.log_files().pop() == newest {
            self.write(1);
        }
        newest.unwrap()
    }

    /// Writes without a check of the files, until the store refuses.
    fn write_until_refused(&mut self) {
        for _ in 0..40 {
            if let Err(error) = self.store.reserve(2_000, Use::Normal) {
                return assert!(error.is_missing_file(), "{error}");
            }
            self.write(1);
        }
        panic!("the log has gone on in the copy");
    }

    fn shell(&self, script: &str) {
        let status = Command::new("sh").args(["-ec", script]).current_dir(&self.folder).status();
        assert!(status.unwrap().success(), "{script}");
    }

    /// The paths of the log files below `data`, in their order.
    fn log_files(&self) -> Vec<String> {
        let entries = fs::read_dir(self.folder.path().join("data/log")).unwrap();
        let mut paths: Vec<_> =
            entries.map(|entry| format!("log/{}", entry.unwrap().file_name().display())).collect();
        paths.sort();
        paths
    }

    #[track_caller]
    fn assert_refuses(&self, reason: &str) {
        let error = self.store.check_files().unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert!(self.store.reserve(100, Use::Normal).is_err());
    }

    /// Writes on into new log files, and finds all messages after a crash.
    #[track_caller]
    fn assert_keeps_writes(mut self) {
        self.store.check_files().unwrap();
        self.write(40);
        self.store.check_files().unwrap();
        drop(self.store);
        check_all(&open_at(self.folder.path().join("data"), 2), &self.model).unwrap();
    }
}

#[test]
fn writes_are_refused_from_a_copy_until_the_originals_are_moved_back() {
    for (slip, repair) in [
        ("mv data old; cp -a old data", "rm -r data; mv old data"),
        ("mkdir old; mv data/* old; cp -a old/* data", "rm -r data/*; mv old/* data"),
        ("mv data/log old; cp -a old data/log", "mv old/* data/log"),
        ("cp -a data new; mv data old; ln -s new data", "rm data; ln -s old data"),
    ] {
        let site = Site::new();
        site.shell(slip);
        site.assert_refuses("move the original back");
        site.shell(repair);
        site.assert_keeps_writes();
    }
}

#[test]
fn writes_are_refused_as_soon_as_another_directory_has_the_path() {
    let site = Site::new();
    site.shell("mv data old");
    site.store.check_files().unwrap();
    site.shell("mkdir data");
    site.assert_refuses("it was deleted");
}

#[test]
fn links_and_copies_of_complete_files_stop_no_write() {
    for script in [
        "cp -al data linked",
        "mv data old; cp -al old data",
        "mv data old; ln -s old data",
        "mv data/log elsewhere; ln -s ../elsewhere data/log",
        "mv data/checkpoint data/MANIFEST .; cp -a checkpoint MANIFEST data",
        "first=$(ls data/log/* | head -1); mv $first old; cp old $first",
    ] {
        let site = Site::new();
        site.shell(script);
        site.assert_keeps_writes();
    }
}

#[test]
fn a_copy_of_the_next_log_file_is_noticed_before_it_gets_a_frame() {
    let mut site = Site::new();
    site.write_until_next_file();
    let next = site.log_files().pop().unwrap();
    site.shell(&format!("mv data/{next} old; cp old data/{next}"));
    site.assert_refuses(&next);
}

#[test]
fn a_copy_is_noticed_although_the_log_has_left_that_file_before_the_check() {
    let mut site = Site::new();
    let current = site.write_until_next_file();
    site.shell(&format!("mv data/{current} old; cp old data/{current}"));
    site.write_until_refused();
    site.assert_refuses("move the original back");
    site.shell(&format!("mv old data/{current}"));
    site.assert_keeps_writes();
}

#[test]
fn the_log_does_not_go_on_in_a_copy_before_the_check() {
    // The copy arrives at each position in a log file.
    for count in (0..15).step_by(2) {
        let mut site = Site::new();
        site.write(count);
        site.shell("mv data old; cp -a old data");
        site.write_until_refused();
        site.assert_refuses("move the original back");
        site.shell("rm -r data; mv old data");
        site.assert_keeps_writes();
    }
}

#[test]
fn no_snapshot_or_checkpoint_is_created_in_a_copy_before_the_check() {
    let site = Site::new();
    site.shell("mv data old; cp -a old data");
    assert!(site.store.blobs().create(BlobId(1)).err().unwrap().is_missing_file());
    assert!(site.store.begin_checkpoint().err().unwrap().is_missing_file());
    site.shell("diff -r old data; rm -r data; mv old data");
    site.assert_keeps_writes();
}

#[test]
fn a_file_that_is_copied_while_it_is_written_is_not_used() {
    let site = Site::new();
    let blob = site.store.blobs().create(BlobId(1)).unwrap();
    let checkpoint = site.store.begin_checkpoint().unwrap();
    site.shell("mv data/blob data/checkpoint .; cp -a blob checkpoint data");
    assert!(blob.finish().unwrap_err().is_missing_file());
    assert!(site.store.finish_checkpoint(checkpoint).unwrap_err().is_missing_file());
    site.assert_keeps_writes();
}

#[test]
fn no_checkpoint_is_completed_in_a_copy_of_the_directory() {
    let site = Site::new();
    let checkpoint = site.store.begin_checkpoint().unwrap();
    site.shell("mv data old; cp -a old data");
    assert!(site.store.finish_checkpoint(checkpoint).unwrap_err().is_missing_file());
    site.shell("rm -r data; mv old data");
    site.assert_keeps_writes();
}

#[test]
fn a_directory_stays_locked_without_its_original_lock_file() {
    let folder = tempfile::tempdir().unwrap();
    let lock_file = folder.path().join("LOCK");
    drop(open_at(folder.path().to_owned(), 1));
    let _first = OsDisk::open(&folder).unwrap();
    fs::remove_file(&lock_file).unwrap();
    assert_eq!(OsDisk::open(&folder).err().unwrap().kind, Kind::Locked);
    fs::write(&lock_file, "").unwrap();
    assert_eq!(OsDisk::open(&folder).err().unwrap().kind, Kind::Locked);
}

#[test]
fn a_script_may_lock_the_directory_before_and_after_it_is_opened() {
    let folder = tempfile::tempdir().unwrap();
    drop(open_at(folder.path().to_owned(), 1));
    let script = fs::File::open(&folder).unwrap();
    script.try_lock().unwrap();
    drop(OsDisk::open(&folder).unwrap());
    script.unlock().unwrap();

    let _open = OsDisk::open(&folder).unwrap();
    script.try_lock().unwrap();
}
