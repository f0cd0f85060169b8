//! What needs all files leaves the lock of the inventory to commits in between.

use std::time::Duration;

use headwater_core::ids::{BlobId, Lsn, StreamId, WallTime};
use headwater_format::disk::MemDisk;
use headwater_format::manifest::Manifest;
use headwater_format::segment::{self, Segment, SegmentNo};
use headwater_store_client::MemoryStore;

use super::*;
use crate::Settings;
use crate::file_set::Changes;
use crate::inventory::PAGE_FILES;

const SEGMENTS: SegmentNo = 2_500;
const LEN: u64 = 10;

struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_time(&self) -> WallTime {
        WallTime(0)
    }

    fn sleep(&self, _: Duration) {}
}

fn file_set(numbers: impl Iterator<Item = SegmentNo>) -> FileSet {
    let segment = |no| Segment { no, level: 0, files: [1; 2], streams: [StreamId(1); 2], len: LEN };
    let manifest = Manifest { segments: numbers.map(segment).collect(), ..Manifest::new(1) };
    FileSet::new(&manifest, &[], Lsn::ZERO)
}

fn disk_with_segments() -> TieredDisk {
    let client =
        Client::new(Arc::new(MemoryStore::default()), Arc::new(Stopped), Settings::default());
    let disk = TieredDisk::new(&client, Arc::new(MemDisk::new()), None);
    disk.create_dir(segment::DIR).unwrap();
    for no in 0..SEGMENTS {
        disk.inventory.lock().inherit(StoredFile::new(FileName::Segment(1, no), LEN));
    }
    disk.set_files(file_set(0..SEGMENTS), &Stopped);
    disk
}

#[test]
fn the_inventory_gets_only_the_changes_of_a_set() {
    let next = file_set((0..=SEGMENTS).filter(|no| *no != 7));
    let expected = Changes {
        removed: vec![FileId::Segment(7)],
        added: vec![(FileId::Segment(SEGMENTS), LEN)],
    };
    assert_eq!(next.changes_since(Some(&file_set(0..SEGMENTS))), expected);

    let disk = disk_with_segments();
    disk.set_files(next, &Stopped);
    assert_eq!(disk.inventory.lock().unsent_bytes(), LEN);
    disk.set_files(file_set(0..5), &Stopped);
    assert_eq!(disk.inventory.lock().unsent_bytes(), 0);
}

#[test]
fn a_set_is_looked_up_whole_while_its_files_are_removed() {
    let disk = disk_with_segments();
    let ids = (0..SEGMENTS).map(FileId::Segment).inspect(|id| {
        assert!(!disk.inventory.is_locked());
        disk.remove(&id.path()).unwrap();
    });
    let (stored, missing) = disk.pin_set(|_| true).unwrap().look_up(ids);
    assert_eq!((stored.len(), missing.len()), (SEGMENTS as usize, 0));
    assert!(disk.list(segment::DIR).unwrap().is_empty());
    assert!(stored.iter().all(|file| disk.inventory.lock().has_inherited(file.name)));
}

#[test]
fn all_files_and_blobs_are_read_in_pages() {
    let disk = disk_with_segments();
    assert_eq!(disk.inventory.lock().stored_page(..).len(), PAGE_FILES);
    let names = disk.list(segment::DIR).unwrap();
    assert!(names.iter().filter_map(|name| segment::parse_name(name)).eq(0..SEGMENTS));

    let ids = (0..2_500).map(BlobId);
    disk.inventory.lock().inherit_blobs(ids.clone().collect());
    assert_eq!(disk.inventory.lock().blob_page(Bound::Unbounded).len(), PAGE_FILES);
    let ((), blobs) = disk.with_blobs(|_| ());
    assert!(blobs.iter().map(|(id, _)| *id).eq(ids));
}
