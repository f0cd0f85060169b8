//! Directories with files that are missing, duplicated, swapped or older than the rest. Each is
//! refused and left unchanged, or read correctly.

use headwater_datadir::Verdict;
use headwater_storage::{Disk, Kind, MemDisk, NeededData};

use crate::golden;
use crate::support::*;
use crate::verify::scan;

/// What a start makes of it.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// It does not start, and nothing has changed.
    Refused,
    /// It starts; some reads fail, and none has wrong bytes.
    Unreadable,
    /// It starts with everything.
    Whole,
}

fn save(store: &TestStore) {
    save_images(store, [0, 1, 2, 3, 9], |shard| [shard; 5]);
}

/// Segments, log files below and above the checkpoint; and the same at an earlier time.
fn directory(clean: bool) -> (MemDisk, MemDisk, Model) {
    let disk = golden::load(2);
    let mut model = golden::example(2).1;
    let (store, _) = open_with(&disk, 3, golden::options()).unwrap();
    let earlier = disk.copy();
    for n in 0..8 {
        append(&store, &mut model, stream(3, 1 + n % 2), &[message(n, 200), message(n, 30)]);
        maintenance(&store);
    }
    save(&store);
    let all = |_, start, _| NeededData::starting_at(Some(start), true);
    while store.compact(&all).unwrap() {}
    for n in 0..8 {
        append(&store, &mut model, stream(3, 1), &[message(50 + n, 200)]);
        maintenance(&store);
    }
    save(&store);
    for n in 0..8 {
        append(&store, &mut model, stream(3, 2), &[message(70 + n, 200)]);
        maintenance(&store);
    }
    if clean {
        store.seal(headwater_core::ids::NodeTime(4_000)).unwrap();
    }
    drop(store);
    (disk, earlier, model)
}

fn read(disk: &MemDisk, path: &str) -> Vec<u8> {
    disk.contents().into_iter().find(|(name, _)| name == path).unwrap().1
}

fn put(disk: &MemDisk, path: &str, bytes: &[u8]) {
    if disk.contents().iter().any(|(name, _)| name == path) {
        disk.remove(path).unwrap();
    }
    disk.create(path).unwrap().write_at(bytes, 0).unwrap();
}

fn files(disk: &MemDisk, dir: &str) -> Vec<String> {
    disk.list(dir).unwrap().into_iter().map(|name| format!("{dir}/{name}")).collect()
}

fn outcome(disk: &MemDisk, model: &Model, what: &str) -> Outcome {
    let (notes, _) = scan(disk);
    let damaged = notes.worst() >= Some(Verdict::Version);
    let before = disk.contents();
    let outcome = match open_with(disk, 9, golden::options()) {
        Err(error) => {
            assert!(matches!(error.kind, Kind::Corrupt | Kind::Format), "{what}: {error}");
            assert!(before == disk.contents(), "{what}: refused, but something was changed");
            Outcome::Refused
        }
        Ok((store, _)) => match check_all(&store, model) {
            Ok(()) => Outcome::Whole,
            Err(error) => {
                assert!(matches!(error.kind, Kind::Corrupt | Kind::Format), "{what}: {error}");
                Outcome::Unreadable
            }
        },
    };
    assert!(damaged || outcome == Outcome::Whole, "{what}: {outcome:?}, but a scan finds nothing");
    outcome
}

#[test]
fn any_missing_file_with_data_is_detected() {
    for clean in [false, true] {
        let (good, _, model) = directory(clean);
        for path in files(&good, "log").into_iter().chain(files(&good, "checkpoint")) {
            let disk = good.copy();
            disk.remove(&path).unwrap();
            let unused = read(&good, &path)[60..].iter().all(|byte| *byte == 0);
            let outcome = outcome(&disk, &model, &format!("without {path}"));
            let expected = if unused { Outcome::Whole } else { Outcome::Refused };
            assert_eq!(outcome, expected, "without {path}");
        }
        for path in files(&good, "segment") {
            let disk = good.copy();
            disk.remove(&path).unwrap();
            assert_eq!(outcome(&disk, &model, &path), Outcome::Unreadable, "without {path}");
        }
    }
}

#[test]
fn the_loss_of_any_suffix_of_the_log_files_is_detected() {
    let (good, _, model) = directory(false);
    let logs = files(&good, "log");
    for kept in 0..logs.len() {
        let disk = good.copy();
        let gone = &logs[kept..];
        for path in gone {
            disk.remove(path).unwrap();
        }
        let unused = gone.iter().all(|path| read(&good, path)[60..].iter().all(|byte| *byte == 0));
        let expected = if unused { Outcome::Whole } else { Outcome::Refused };
        assert_eq!(outcome(&disk, &model, "a prefix of the log"), expected, "without {gone:?}");
    }
}

#[test]
fn swapped_files_are_detected() {
    let (good, _, model) = directory(true);
    for dir in ["log", "segment"] {
        for pair in files(&good, dir).windows(2) {
            let [one, two] = pair else { unreachable!("windows of two") };
            let disk = good.copy();
            put(&disk, one, &read(&good, two));
            put(&disk, two, &read(&good, one));
            assert_ne!(
                outcome(&disk, &model, "swapped"),
                Outcome::Whole,
                "{one} and {two} swapped"
            );
        }
    }
}

#[test]
fn a_copy_under_another_file_number_is_refused_or_ignored() {
    let (good, _, model) = directory(true);
    for (dir, name) in [("log", "0000000099.log"), ("segment", "0000000099.seg")] {
        for path in files(&good, dir) {
            let disk = good.copy();
            put(&disk, &format!("{dir}/{name}"), &read(&good, &path));
            let outcome = outcome(&disk, &model, &format!("{path} twice"));
            let expected = if dir == "log" { Outcome::Refused } else { Outcome::Whole };
            assert_eq!(outcome, expected, "{path} twice");
        }
    }
}

#[test]
fn an_older_manifest_or_checkpoint_next_to_newer_files_is_refused() {
    let (good, earlier, model) = directory(true);
    let disk = good.copy();
    put(&disk, "MANIFEST", &read(&earlier, "MANIFEST"));
    assert_eq!(outcome(&disk, &model, "an older manifest"), Outcome::Refused);
    let newest = files(&good, "checkpoint").pop().unwrap();
    let old = files(&earlier, "checkpoint").pop().unwrap();
    let disk = good.copy();
    put(&disk, &newest, &read(&earlier, &old));
    assert_eq!(outcome(&disk, &model, "an older checkpoint"), Outcome::Refused);
}

#[test]
fn trailing_zeroes_and_empty_log_files_are_harmless() {
    let (good, _, model) = directory(false);
    let newest = files(&good, "log").pop().unwrap();
    for more in [1, 512, 100_000] {
        let disk = good.copy();
        let file = disk.open(&newest).unwrap();
        file.set_len(file.len().unwrap() + more).unwrap();
        assert_eq!(outcome(&disk, &model, "a longer file"), Outcome::Whole, "{more} zeroes");
    }
    let disk = good.copy();
    put(&disk, "log/0000000099.log", &[]);
    assert_eq!(outcome(&disk, &model, "an empty file"), Outcome::Whole);
    let disk = good.copy();
    put(&disk, "log/0000000099.log", &[0; 5_000]);
    assert_eq!(outcome(&disk, &model, "a file of zeroes"), Outcome::Whole);
    let disk = good.copy();
    put(&disk, &newest, &vec![0; read(&good, &newest).len()]);
    let unused = read(&good, &newest)[60..].iter().all(|byte| *byte == 0);
    let expected = if unused { Outcome::Whole } else { Outcome::Refused };
    assert_eq!(outcome(&disk, &model, "zeroes in place of the newest file"), expected);
}
