//! File ranges for `sendfile`: they have the same bytes as a read, and are offered only for a
//! short time after the bytes were written or checked.

use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::thread;

use headwater_core::ids::{NodeTime, Offset, StreamId};
use headwater_storage::{FileRange, MemDisk, NeededData, Options};

use crate::support::*;

/// Advances the time until all earlier checks have expired.
fn age(store: &TestStore) {
    for now in [1_000_000, 2_000_000] {
        store.age(NodeTime(now));
    }
}

fn options() -> Options {
    Options { log_file_bytes: 2 << 20, ..small() }
}

fn sent(mut range: FileRange) -> Vec<u8> {
    let (here, mut there) = UnixStream::pair().unwrap();
    let reader = thread::spawn(move || {
        let mut bytes = Vec::new();
        there.read_to_end(&mut bytes).unwrap();
        bytes
    });
    while !range.is_sent() {
        assert!(range.send(here.as_fd()).unwrap() > 0);
    }
    drop(here);
    reader.join().unwrap()
}

/// Reads a range, with as much as possible sent as file ranges. Returns the bytes and the number
/// of these ranges.
fn check(store: &TestStore, model: &Model, id: StreamId, from: u64) -> (usize, usize) {
    let (all, tail) = (model.messages(id).concat(), model.tail(id));
    let mut reader = store.read(id, None, Offset(from), tail).bytes_only();
    let (mut read, mut as_ranges, mut pieces) = (Vec::new(), 0, 0);
    loop {
        if let Some(range) = reader.next_file_range() {
            let end = range.end();
            let bytes = sent(range);
            (as_ranges, pieces) = (as_ranges + bytes.len(), pieces + 1);
            read.extend(bytes);
            assert_eq!(from + read.len() as u64, end.0);
        } else {
            match reader.next().unwrap() {
                Some(chunk) => read.extend_from_slice(&chunk.bytes),
                None => break,
            }
        }
    }
    assert!(read == all[from as usize..], "from {from}");
    (as_ranges, pieces)
}

#[test]
fn recently_written_long_entries_are_sent_as_file_ranges() {
    let (store, _) = open_with(&MemDisk::new(), 1, options()).unwrap();
    let mut model = Model::default();
    let id = stream(1, 1);
    for (seed, len) in (0..).zip([100_000, 10, 700_000, 40_000, 5_000]) {
        append(&store, &mut model, id, &[message(seed, len)]);
    }
    assert_eq!(check(&store, &model, id, 0), (840_000, 3));
    // What is left of the first entry is too short.
    assert_eq!(check(&store, &model, id, 99_000), (740_000, 2));
    assert_eq!(check(&store, &model, id, 150_000), (690_010, 2));
}

#[test]
fn entries_whose_check_has_expired_are_not_sent_as_file_ranges() {
    let (store, _) = open_with(&MemDisk::new(), 1, options()).unwrap();
    let mut model = Model::default();
    let id = stream(1, 1);
    // The second is read in parts.
    for (seed, len) in (0..).zip([100_000, 700_000]) {
        append(&store, &mut model, id, &[message(seed, len)]);
    }
    maintenance(&store);
    age(&store);
    let (first_time, _) = check(&store, &model, id, 0);
    assert_eq!(first_time, 0);
    // A reader checks bytes that come from a file, but not bytes from the tail cache.
    let (again, _) = check(&store, &model, id, 0);
    assert_eq!(again, 0, "the tail_cache has them");
}

#[test]
fn bytes_checked_by_one_reader_are_sent_as_file_ranges_to_the_next() {
    let disk = MemDisk::new();
    let options = Options { tail_cache_bytes: 0, ..options() };
    let (store, _) = open_with(&disk, 1, options.clone()).unwrap();
    let mut model = Model::default();
    let id = stream(1, 1);
    for (seed, len) in (0..).zip([100_000, 700_000, 2_000]) {
        append(&store, &mut model, id, &[message(seed, len)]);
    }
    store.seal(NodeTime(3_000)).unwrap();
    drop(store);
    let (store, _) = open_with(&disk, 2, options).unwrap();
    assert_eq!(check(&store, &model, id, 0).0, 0);
    assert_eq!(check(&store, &model, id, 0).0, 800_000);
    age(&store);
    assert_eq!(check(&store, &model, id, 0).0, 0);
}

#[test]
fn small_messages_are_sent_as_file_ranges_after_compaction() {
    let options = Options {
        log_file_bytes: 256 << 10,
        tail_cache_bytes: 0,
        compact_bytes: 256 << 10,
        ..small()
    };
    let (store, _) = open_with(&MemDisk::new(), 1, options).unwrap();
    let mut model = Model::default();
    for seed in 0..3_000 {
        append(&store, &mut model, stream(seed as u8 % 3, 1), &[message(seed, 500)]);
    }
    assert_eq!(check(&store, &model, stream(1, 1), 0), (0, 0));
    maintenance(&store);
    save(&store);
    let all = |_, start, _| NeededData::starting_at(Some(start), start > Offset::ZERO);
    while store.compact(&all).unwrap() {}
    maintenance(&store);
    // The first reader checks what the second is sent.
    check(&store, &model, stream(1, 1), 0);
    let (as_ranges, pieces) = check(&store, &model, stream(1, 1), 0);
    assert!(as_ranges > 300_000 && pieces < 20, "{as_ranges} bytes in {pieces} pieces");
}
