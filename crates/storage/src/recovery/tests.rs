use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use headwater_core::ids::{Offset, Record, ShardNo, StreamId};
use headwater_format::disk::{DiskFile, MemDisk};
use headwater_format::entry::{Data, DataHead, Entry, Lens};

use super::*;
use crate::store::{Options, Start, Store};
use crate::{Use, group_bytes};

/// A disk in memory that counts reads.
struct Counting {
    disk: MemDisk,
    reads: Arc<AtomicUsize>,
}

struct CountingFile {
    file: Arc<dyn DiskFile>,
    reads: Arc<AtomicUsize>,
}

impl Counting {
    fn count(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(CountingFile { file, reads: Arc::clone(&self.reads) })
    }
}

impl Disk for Counting {
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(path).map(|file| self.count(file))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path).map(|file| self.count(file))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn available(&self) -> io::Result<u64> {
        self.disk.available()
    }

    fn capacity(&self) -> io::Result<u64> {
        self.disk.capacity()
    }
}

impl DiskFile for CountingFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.file.read_at(buf, position)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_at(bytes, position)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

/// Checks entries only at the end, and rejects one of them.
#[derive(Default)]
struct Late {
    entries: u64,
    invalid: Option<Lsn>,
}

impl Visitor for Late {
    fn image(
        &mut self,
        _shard: ShardNo,
        _lsn: Lsn,
        _image: &[u8],
    ) -> std::result::Result<(), String> {
        Ok(())
    }

    fn entry(
        &mut self,
        _lsn: Lsn,
        _shard: ShardNo,
        _meta: &[u8],
        _data: Option<&DataHead>,
    ) -> std::result::Result<(), String> {
        self.entries += 1;
        Ok(())
    }

    fn end(&mut self) -> std::result::Result<(), InvalidItem> {
        let invalid =
            |lsn| InvalidItem { item: RecoveredItem::Entry(lsn), detail: "no sense".to_owned() };
        self.invalid.map_or(Ok(()), |lsn| Err(invalid(lsn)))
    }
}

fn open(disk: &Arc<Counting>, log_id: u128, visitor: &mut Late) -> Result<Store<()>> {
    let options = Options { disk_reserve: Some(0), log_file_bytes: 1 << 20, ..Options::default() };
    let start = Start { log_id, directory_id: 7, now: NodeTime(1) };
    Store::open(Arc::clone(disk) as Arc<dyn Disk>, options, start, visitor)
}

/// A disk with this number of streams. Each has one message in a commit of its own, and the stop
/// was clean.
fn filled(streams: u64) -> Arc<Counting> {
    let disk = Arc::new(Counting { disk: MemDisk::new(), reads: Arc::default() });
    let store = open(&disk, 1, &mut Late::default()).unwrap();
    for counter in 0..streams {
        let stream = StreamId::new(ShardNo(counter.to_le_bytes()[0]), counter);
        let (offset, record, payload) = (Offset(0), Record(0), Bytes::from_static(b"one"));
        let data = Data { stream, offset, record, lens: Lens::One(3), payload, time: None };
        let group = [Entry { shard: stream.shard(), encoded: b"m"[..].into(), data: Some(data) }];
        let reservation = store.reserve(group_bytes(&group), Use::Normal).unwrap();
        store.enqueue(reservation, &group, ());
        store.commit(NodeTime(2)).unwrap();
    }
    store.seal(NodeTime(3)).unwrap();
    disk
}

/// Two system calls per stream would take a third of the time of a start.
#[test]
fn the_number_of_reads_in_recovery_is_independent_of_the_stream_count() {
    let reads = [2, 500].map(|streams| {
        let disk = filled(streams);
        disk.reads.store(0, Ordering::Relaxed);
        let mut visitor = Late::default();
        open(&disk, 2, &mut visitor).unwrap();
        assert_eq!(visitor.entries, streams);
        disk.reads.load(Ordering::Relaxed)
    });
    assert_eq!(reads[0], reads[1]);
}

#[test]
fn a_rejected_entry_fails_recovery_at_its_frame_and_changes_no_file() {
    let disk = filled(3);
    let before = disk.disk.contents();
    let mut places = Vec::new();
    for lsn in 1..=3 {
        let mut visitor = Late { invalid: Some(Lsn(lsn)), ..Late::default() };
        let error = open(&disk, 2, &mut visitor).err().unwrap();
        assert_eq!(error.kind, crate::Kind::Corrupt);
        assert_eq!(error.at.path, "log/0000000001.log");
        places.push(error.at.offset.unwrap());
    }
    assert_eq!(places[0], log_file::HEADER_BYTES);
    assert!(places.is_sorted() && places[0] < places[1] && places[1] < places[2]);
    assert!(disk.disk.contents() == before);
}
