//! Many threads on one store, as in production.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_core::ids::{Lsn, NodeTime, Offset, ShardNo};
use headwater_storage::{MemDisk, NeededData, Options};

use crate::support::*;

const WRITERS: u8 = 4;
const APPENDS: u64 = 400;

/// One writer: every append is read back once it is durable.
fn write(store: &TestStore, shard: u8) -> Model {
    let mut model = Model::default();
    let id = stream(shard, 1);
    for n in 0..APPENDS {
        let group = [model.append(id, &[message(n, 20 + (n % 200) as usize)])];
        let lsn = enqueue(store, &group, n);
        while n % 16 == 0 && store.durable() < lsn {
            std::thread::yield_now();
        }
        if n % 16 == 0 {
            let (from, to) = (Offset(model.tail(id).0 / 2), model.tail(id));
            let extent = store.extent(id, None, Offset::ZERO, to, from.0.max(1)).unwrap();
            let mut reader = store.read(id, None, extent.end, to);
            check_range(&mut reader, model.messages(id), extent.end, to).unwrap();
        }
    }
    model
}

#[test]
fn concurrent_appends_reads_commits_and_maintenance_lose_no_data() {
    let disk = MemDisk::new();
    let options = Options { tail_cache_bytes: 20_000, ..small() };
    let (store, _) = open_with(&disk, 1, options).unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let log_writer = {
        let (store, stop) = (Arc::clone(&store), Arc::clone(&stop));
        std::thread::spawn(move || {
            let mut last = Lsn(0);
            while !stop.load(Ordering::SeqCst) || store.durable() < store.enqueued() {
                store.wait_for_work(Duration::from_millis(5));
                for (lsn, _) in store.commit(NodeTime(1)).unwrap().done {
                    assert!(lsn == last.next() && lsn <= store.durable());
                    last = lsn;
                }
            }
        })
    };
    let maintenance = {
        let (store, stop) = (Arc::clone(&store), Arc::clone(&stop));
        std::thread::spawn(move || {
            while !stop.load(Ordering::SeqCst) {
                while store.maintain().unwrap() {}
                let mut round = store.begin_checkpoint().unwrap();
                let lsn = store.durable();
                for shard in 0..WRITERS {
                    round.add(ShardNo(shard), lsn, b"image").unwrap();
                }
                store.finish_checkpoint(round).unwrap();
                store.reclaim(&|_, _, _| true).unwrap();
            }
        })
    };
    let writers: Vec<_> = (0..WRITERS)
        .map(|shard| {
            let store = Arc::clone(&store);
            std::thread::spawn(move || write(&store, shard))
        })
        .collect();
    let models: Vec<_> = writers.into_iter().map(|writer| writer.join().unwrap()).collect();
    stop.store(true, Ordering::SeqCst);
    log_writer.join().unwrap();
    maintenance.join().unwrap();
    assert_eq!(store.durable(), Lsn(u64::from(WRITERS) * APPENDS));
    store.seal(NodeTime(2)).unwrap();
    let (store, _) = open(&disk, 2);
    for model in models {
        check_all(&store, &model).unwrap();
    }
}

#[test]
fn concurrent_reads_with_few_open_files_and_small_caches_succeed_during_compaction() {
    let disk = MemDisk::new();
    let options = Options {
        open_files_max: 4,
        tail_cache_bytes: 1_000,
        footer_cache_bytes: 1_000,
        compact_bytes: 64 << 10,
        compact_step_bytes: 8 << 10,
        segment_bytes: 16 << 10,
        ..small()
    };
    let (store, _) = open_with(&disk, 1, options).unwrap();
    let mut model = Model::default();
    for (n, shard) in (0..300).zip((0..WRITERS).cycle()) {
        append(&store, &mut model, stream(shard, 1), &[message(n, 2_000)]);
        maintenance(&store);
    }
    save_images(&store, 0..WRITERS, |_| b"image");
    let is_compacted = AtomicBool::new(false);
    let read = || {
        while !is_compacted.load(Ordering::SeqCst) {
            check_all(&store, &model).unwrap();
        }
        check_all(&store, &model).unwrap();
    };
    let compact = || {
        let all = |_, start, _| NeededData::starting_at(Some(start), true);
        let step = || store.compact(&all).unwrap() | store.maintain().unwrap();
        (0..100_000).take_while(|_| step()).count()
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(read);
        }
        let steps = scope.spawn(compact).join();
        is_compacted.store(true, Ordering::SeqCst);
        assert!(steps.unwrap() > 10, "too little was compacted");
    });
}
