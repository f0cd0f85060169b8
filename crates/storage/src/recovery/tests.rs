use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use headwater_core::ids::{Offset, Record, ShardNo, StreamId};
use headwater_format::disk::MemDisk;
use headwater_format::entry::{Data, DataHead, Entry, Lens};
use headwater_testkit::{Call, with_hook};

use super::*;
use crate::store::{Options, Start, Store};
use crate::{Use, group_bytes};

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

fn open(disk: Arc<dyn Disk>, log_id: u128, visitor: &mut Late) -> Result<Store<()>> {
    let options = Options { disk_reserve: Some(0), log_file_bytes: 1 << 20, ..Options::default() };
    let start = Start { log_id, directory_id: 7, now: NodeTime(1) };
    Store::open(disk, options, start, visitor)
}

/// A disk with this number of streams. Each has one message in a commit of its own, and the stop
/// was clean.
fn filled(streams: u64) -> MemDisk {
    let disk = MemDisk::new();
    let store = open(Arc::new(disk.clone()), 1, &mut Late::default()).unwrap();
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
        let reads = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&reads);
        let disk = with_hook(&filled(streams), move |call, _| {
            counter.fetch_add(usize::from(call == Call::Read), Ordering::Relaxed);
            Ok(())
        });
        let mut visitor = Late::default();
        open(disk, 2, &mut visitor).unwrap();
        assert_eq!(visitor.entries, streams);
        reads.load(Ordering::Relaxed)
    });
    assert_eq!(reads[0], reads[1]);
}

#[test]
fn a_rejected_entry_fails_recovery_at_its_frame_and_changes_no_file() {
    let disk = filled(3);
    let before = disk.contents();
    let mut places = Vec::new();
    for lsn in 1..=3 {
        let mut visitor = Late { invalid: Some(Lsn(lsn)), ..Late::default() };
        let error = open(Arc::new(disk.clone()), 2, &mut visitor).err().unwrap();
        assert_eq!(error.kind, crate::Kind::Corrupt);
        assert_eq!(error.at.path, "log/0000000001.log");
        places.push(error.at.offset.unwrap());
    }
    assert_eq!(places[0], log_file::HEADER_BYTES);
    assert!(places.is_sorted() && places[0] < places[1] && places[1] < places[2]);
    assert!(disk.contents() == before);
}
