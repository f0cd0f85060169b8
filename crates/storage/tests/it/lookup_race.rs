//! A lookup finds a file in the index, and opens it a moment later. Whatever ends in between, the
//! file must still be there.

use std::sync::Arc;

use headwater_core::ids::{Offset, Record, ShardNo, StreamId};
use headwater_storage::{Disk, Error, MemDisk, NeededData, Options, Store};
use headwater_testkit::{Call, with_hook};
use parking_lot::Mutex;

use crate::support::*;

/// What happens just before the next file is opened, once.
type BeforeOpen = Arc<Mutex<Option<Box<dyn FnOnce() + Send>>>>;

/// Everything of one stream is about to be compacted, and no file is open.
fn about_to_compact() -> (MemDisk, Arc<TestStore>, Model, BeforeOpen) {
    let (disk, before_open) = (MemDisk::new(), BeforeOpen::default());
    let options = Options {
        log_file_bytes: 2 << 10,
        tail_cache_bytes: 0,
        footer_cache_bytes: 0,
        open_files_max: 1,
        compact_bytes: 1,
        ..small()
    };
    let next = Arc::clone(&before_open);
    let shared = with_hook(&disk, move |call, _| {
        let action = next.lock().take_if(|_| call == Call::Open);
        if let Some(action) = action {
            action();
        }
        Ok(())
    });
    let store = Store::open(shared, options, start(1), &mut Recorder::default()).unwrap();
    let mut model = Model::default();
    for n in 0..60 {
        append(&store, &mut model, stream(1, 1), &[message(n, 100)]);
        maintenance(&store);
    }
    let mut round = store.begin_checkpoint().unwrap();
    round.add(ShardNo(1), store.durable(), b"image").unwrap();
    store.finish_checkpoint(round).unwrap();
    (disk, Arc::new(store), model, before_open)
}

/// Compacts everything and removes what nobody holds.
fn compact(store: &TestStore) {
    let all = |_: StreamId, start, _| NeededData::starting_at(Some(start), true);
    while store.compact(&all).unwrap() {}
    maintenance(store);
}

/// Runs `lookup` with a whole compaction between its finding a file and opening it.
fn race<T>(lookup: impl Fn(&TestStore, &Model) -> Result<T, Error>) -> T {
    let (disk, store, model, before_open) = about_to_compact();
    let before = disk.list("log").unwrap();
    let other = Arc::clone(&store);
    *before_open.lock() = Some(Box::new(move || compact(&other)));
    let found = lookup(&store, &model);
    assert!(before_open.lock().is_none(), "the lookup opened a file");
    maintenance(&store);
    let after = disk.list("log").unwrap();
    assert!(after.len() < before.len() / 2, "the compaction was for real: {before:?} {after:?}");
    found.unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_boundary_is_found_during_a_concurrent_compaction() {
    let found = race(|store, model| {
        let (tail, next) = (model.tail(stream(1, 1)), model.next(stream(1, 1)));
        store.boundary(stream(1, 1), None, Offset(300), tail, next)
    });
    assert_eq!(found, Some(Record(3)));
}

#[test]
fn an_offset_is_found_during_a_concurrent_compaction() {
    let found = race(|store, model| {
        let (tail, next) = (model.tail(stream(1, 1)), model.next(stream(1, 1)));
        store.offset_of(stream(1, 1), None, Record(3), tail, next)
    });
    assert_eq!(found, Offset(300));
}

#[test]
fn an_extent_is_found_during_a_concurrent_compaction() {
    let found = race(|store, model| {
        store.extent(stream(1, 1), None, Offset(300), model.tail(stream(1, 1)), 250)
    });
    assert_eq!((found.record, found.end, found.record_end), (Record(3), Offset(500), Record(5)));
}

#[test]
fn a_read_continues_during_a_concurrent_compaction() {
    let bytes = race(|store, model| {
        let mut reader = store.read(stream(1, 1), None, Offset(0), model.tail(stream(1, 1)));
        let chunks = chunks(&mut reader)?;
        Ok(chunks.iter().flat_map(|chunk| chunk.bytes.to_vec()).collect::<Vec<_>>())
    });
    assert_eq!(bytes, about_to_compact().2.messages(stream(1, 1)).concat());
}
