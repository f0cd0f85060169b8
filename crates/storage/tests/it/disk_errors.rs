//! Each call to the disk fails in turn. The result is that error: never success, and never damage.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use headwater_core::ids::ShardNo;
use headwater_datadir::{
    Backup, Finding, FoundEntry, Watcher, restore, survey, verify, verify_file,
};
use headwater_storage::{Disk, Error, Kind, MemDisk, Store, is_data_directory};
use headwater_testkit::{Call, with_hook};

use crate::backup::{back_up, copy, shared};
use crate::golden;
use crate::support::*;
use crate::verify::Notes;

const INPUT_OUTPUT_ERROR: i32 = 5;

/// Runs `work` on a copy of `disk` once for each of its calls that `may_fail`, which then fails.
#[track_caller]
fn fail_each(
    disk: &MemDisk,
    may_fail: fn(Call, &str) -> bool,
    work: impl Fn(Arc<dyn Disk>) -> Result<(), Error>,
) {
    for failing in 0.. {
        let calls = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&calls);
        let result = work(with_hook(&disk.copy(), move |call, path| {
            if may_fail(call, path) && counter.fetch_add(1, Ordering::Relaxed) == failing {
                return Err(io::Error::from_raw_os_error(INPUT_OUTPUT_ERROR));
            }
            Ok(())
        }));
        if calls.load(Ordering::Relaxed) <= failing {
            assert!(failing > 0, "the disk was not used");
            return result.unwrap();
        }
        let Err(error) = result else { panic!("success after the failure of call {failing}") };
        let code = error.source.as_ref().and_then(io::Error::raw_os_error);
        assert_eq!((error.kind, code), (Kind::Io, Some(INPUT_OUTPUT_ERROR)), "{failing}: {error}");
    }
}

fn any(call: Call, _path: &str) -> bool {
    !matches!(call, Call::Closed | Call::FreeSpace)
}

/// A directory with each kind of file, and its backup.
fn example() -> (MemDisk, MemDisk) {
    let (disk, place) = (golden::load(7), MemDisk::new());
    back_up(&disk, &place).unwrap();
    (disk, place)
}

/// Runs a scan of intact data.
fn without_findings<T>(scan: impl FnOnce(&mut Notes) -> Result<T, Error>) -> Result<(), Error> {
    let mut notes = Notes::default();
    let scanned = scan(&mut notes);
    assert_eq!(notes.findings, []);
    scanned.map(drop)
}

#[test]
fn a_scan_of_a_directory_returns_the_error() {
    let (disk, _) = example();
    fail_each(&disk, any, |disk| without_findings(|notes| verify(&*disk, notes)));
    fail_each(&disk, any, |disk| without_findings(|notes| survey(&*disk, notes)));
    for (path, _) in disk.contents() {
        fail_each(&disk, any, |disk| without_findings(|notes| verify_file(&*disk, &path, notes)));
    }
    fail_each(&disk, any, |disk| is_data_directory(&*disk).map(|found| assert!(found)));
}

#[test]
fn a_scan_of_a_backup_returns_the_error() {
    fail_each(&example().1, any, |place| {
        let view = Backup::load(&*place)?.unwrap().view(place)?;
        assert_eq!(view.mismatches(), []);
        without_findings(|notes| verify(&view, notes))
    });
}

#[test]
fn a_backup_returns_the_error_of_its_source_or_target() {
    let (disk, earlier) = example();
    fail_each(&disk, any, |disk| copy(&*disk, &shared(&MemDisk::new())).map(drop));
    for place in [MemDisk::new(), earlier] {
        fail_each(&place, any, |place| copy(&disk, &place)?.0.publish(&*place));
    }
}

#[test]
fn a_restore_returns_the_error_of_its_source_or_target() {
    let (_, place) = example();
    fail_each(&place, any, |place| restore(&*place, &MemDisk::new(), 2).map(drop));
    fail_each(&MemDisk::new(), any, |target| restore(&place, &*target, 2).map(drop));
}

#[test]
fn a_start_returns_the_error_of_a_read() {
    // A start also lists these to remove unused files, which maintenance tries again.
    let reads = |call, path: &str| match call {
        Call::List => !["checkpoint", "segment"].contains(&path),
        _ => matches!(call, Call::Open | Call::Read),
    };
    fail_each(&example().0, reads, |disk| {
        Store::<u64>::open(disk, golden::options(), start(9), &mut Recorder::default()).map(drop)
    });
}

#[test]
fn a_purge_does_not_end_while_it_cannot_list_old_checkpoints() {
    let (disk, fails) = (MemDisk::new(), Arc::new(AtomicBool::new(false)));
    let switch = Arc::clone(&fails);
    let hooked = with_hook(&disk, move |call, path| {
        let is_hit = (call, path) == (Call::List, "checkpoint") && switch.load(Ordering::Relaxed);
        if is_hit { Err(io::Error::from_raw_os_error(INPUT_OUTPUT_ERROR)) } else { Ok(()) }
    });
    let store = Store::open(hooked, small(), start(1), &mut Recorder::default()).unwrap();
    save(&store);
    fails.store(true, Ordering::Relaxed);
    save(&store);
    assert_eq!(store.remove_replaced(0, false).unwrap_err().kind, Kind::Io);
    fails.store(false, Ordering::Relaxed);
    assert_eq!(store.remove_replaced(0, false).unwrap(), Some(Vec::new()));
    assert_eq!(disk.list("checkpoint").unwrap().len(), 1);
}

#[test]
fn a_purge_removes_a_leftover_file_that_the_start_could_not_list() {
    let disk = MemDisk::new();
    save(&Store::open(shared(&disk), small(), start(1), &mut Recorder::default()).unwrap());
    disk.create_dir("segment").unwrap();
    disk.create(&headwater_format::segment::path(7)).unwrap();
    let fails = Arc::new(AtomicBool::new(true));
    let switch = Arc::clone(&fails);
    let hooked = with_hook(&disk, move |call, path| {
        let is_hit = (call, path) == (Call::List, "segment") && switch.load(Ordering::Relaxed);
        if is_hit { Err(io::Error::from_raw_os_error(INPUT_OUTPUT_ERROR)) } else { Ok(()) }
    });
    let store = Store::open(hooked, small(), start(2), &mut Recorder::default()).unwrap();
    save(&store);
    assert_eq!(store.remove_replaced(0, false).unwrap_err().kind, Kind::Io);
    fails.store(false, Ordering::Relaxed);
    assert_eq!(store.remove_replaced(0, false).unwrap(), Some(Vec::new()));
    assert!(disk.list("segment").unwrap().is_empty());
}

#[test]
fn maintenance_removes_a_leftover_segment_that_the_start_could_not_remove() {
    let disk = MemDisk::new();
    save(&Store::open(shared(&disk), small(), start(1), &mut Recorder::default()).unwrap());
    disk.create(&headwater_format::segment::path(7)).unwrap();
    let fails = AtomicBool::new(true);
    let hooked = with_hook(&disk, move |call, path| {
        let is_removal = call == Call::Remove && path.starts_with("segment");
        let is_hit = is_removal && fails.swap(false, Ordering::Relaxed);
        if is_hit { Err(io::Error::from_raw_os_error(INPUT_OUTPUT_ERROR)) } else { Ok(()) }
    });
    let store = Store::open(hooked, small(), start(2), &mut Recorder::default()).unwrap();
    assert_eq!(disk.list("segment").unwrap().len(), 1);
    maintenance(&store);
    assert!(disk.list("segment").unwrap().is_empty());
}

/// Counts the entries that a scan finds despite errors.
struct Salvage(usize);

impl Watcher for Salvage {
    fn finding(&mut self, finding: Finding) {
        panic!("{finding:?}");
    }

    fn image(&mut self, _: ShardNo, _: bool, _: &[u8]) -> Result<(), String> {
        Ok(())
    }

    fn entry(&mut self, _: FoundEntry<'_>) -> Result<(), String> {
        self.0 += 1;
        Ok(())
    }

    fn reads_past_errors(&self) -> bool {
        true
    }
}

#[test]
fn a_scan_can_read_past_an_error_and_still_returns_it() {
    let (disk, _) = example();
    fail_each(&disk, any, |disk| verify(&*disk, &mut Salvage(0)).map(drop));
    let mut whole = Salvage(0);
    verify(&disk, &mut whole).unwrap();
    assert!(whole.0 > 0);
    let in_checkpoint = |call, path: &str| call == Call::Read && path.starts_with("checkpoint/");
    fail_each(&disk, in_checkpoint, |disk| {
        let mut salvage = Salvage(0);
        let scanned = verify(&*disk, &mut salvage);
        assert_eq!(salvage.0, whole.0);
        scanned.map(drop)
    });
}
