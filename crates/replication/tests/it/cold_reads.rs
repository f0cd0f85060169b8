//! What a read costs after a failover: round trips, requests and bytes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{BlobId, Lineage, Lsn, NodeTime, Offset, Record, ShardNo, StreamId};
use headwater_format::footer::Summary;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_replication::layout::FileName;
use headwater_replication::{Client, Owner, Settings, Standby};
use headwater_storage::{
    Data, Downloads, Entry, Kind, MemDisk, Mirror, NeededData, Options, Result, Store, Use,
    group_bytes,
};
use headwater_store_client::{self as objects, Created, Listed, ObjectStore};
use headwater_testkit::Rng;
use parking_lot::{Condvar, Mutex};

use crate::support::{AWAY, NOW, World, settings};

const MIB: u64 = 1 << 20;
/// Against hanging.
const GUARD: Duration = Duration::from_mins(2);
/// The requests that readers make at a time.
const WIDTH: u64 = 62;

/// A few messages far apart, many small ones, most of all bytes, and a fork of the second.
const CHAT: u64 = 1;
const DOCUMENT: u64 = 2;
const LONG: u64 = 3;
const FORK: u64 = 4;
/// The first of the streams that share the rest.
const OTHERS: u64 = 10;
const SNAPSHOT_BYTES: usize = 12 << 20;

/// The objects of a store, and the content of its streams.
struct Stored {
    objects: BTreeMap<String, Bytes>,
    streams: BTreeMap<u64, Vec<u8>>,
    /// The end of the document, where the bytes of its fork begin.
    fork_at: u64,
}

/// 36 MiB of incompressible messages in six log files, and a snapshot.
static LOGS: LazyLock<Stored> = LazyLock::new(|| write(2_400, 7 * MIB, 0));
/// The same kinds of streams, with 9 MiB in 128 segments and some small log files.
static SEGMENTS: LazyLock<Stored> = LazyLock::new(|| write(600, 64 << 10, 128));

fn id(stream: u64) -> StreamId {
    StreamId::new(ShardNo(0), stream)
}

fn write(rounds: u64, log_file_bytes: u64, segments: usize) -> Stored {
    let (world, mut rng) = (World::new(), Rng::new(1));
    let settings = Settings { file_slots_max: 1_000, cache_bytes: 64 * MIB, ..settings() };
    let owner = world.standby(&MemDisk::new(), settings).unwrap().take_over().unwrap().unwrap();
    let options =
        Options { log_file_bytes, compact_bytes: 1, long_run_bytes: u64::MAX, ..options() };
    let mirror = Some(Arc::clone(&owner) as _);
    let store = world.open_with(owner.restore().unwrap(), mirror, options).unwrap();
    let (mut streams, mut records) = (BTreeMap::<_, Vec<u8>>::new(), BTreeMap::new());
    let mut append = |stream, len: u32| {
        if stream == FORK {
            streams.insert(FORK, streams[&DOCUMENT].clone());
        }
        let (bytes, record) =
            (streams.entry(stream).or_default(), records.entry(stream).or_insert(0));
        let (offset, payload) = (Offset(bytes.len() as u64), Bytes::from(rng.bytes(len as usize)));
        bytes.extend_from_slice(&payload);
        let lens = [len].into_iter().collect();
        let data =
            Data { stream: id(stream), offset, record: Record(*record), lens, payload, time: None };
        *record += 1;
        let group =
            [Entry { shard: ShardNo(0), encoded: b"entry".to_vec().into(), data: Some(data) }];
        store.enqueue(store.reserve(group_bytes(&group), Use::Normal).unwrap(), &group, ());
    };
    let commit = || {
        while store.durable() < store.enqueued() {
            store.commit(NOW.node).unwrap();
        }
        while store.maintain().unwrap() {}
    };
    for round in 0..rounds {
        append(DOCUMENT, 40);
        append(LONG, 15_000);
        append(if round % 80 == 0 { CHAT } else { OTHERS + round % 200 }, 200);
        if round % 4 == 0 {
            commit();
        }
    }
    append(FORK, 10);
    commit();
    let mut checkpoint = store.begin_checkpoint().unwrap();
    checkpoint.add(ShardNo(0), store.durable(), b"image").unwrap();
    store.finish_checkpoint(checkpoint).unwrap();
    // Segments are merged only after the last log file.
    while world.keys("segment/").len() < segments {
        assert!(store.compact(&need_all).unwrap() | owner.upload(NOW).unwrap());
    }
    if segments == 0 {
        let mut blob = store.blobs().create(BlobId(1)).unwrap();
        blob.write(&streams[&LONG][..SNAPSHOT_BYTES]).unwrap();
        blob.finish().unwrap();
    }
    world.settle(&owner).unwrap();
    let objects = world.memory.objects().clone();
    Stored { objects, fork_at: streams[&DOCUMENT].len() as u64, streams }
}

fn options() -> Options {
    Options { disk_reserve: Some(0), tail_cache_bytes: 0, ..Options::default() }
}

/// An owner that counts the round trips of its prefetches.
struct Counting {
    world: Arc<World>,
    owner: Arc<Owner>,
    /// The requests that would have run at the same time as others.
    parallel: AtomicU64,
}

/// A new owner with an empty cache.
struct Cold {
    stored: &'static Stored,
    counting: Arc<Counting>,
    store: Store<()>,
    /// The downloads of the failover.
    before: (u64, u64),
}

#[derive(Debug)]
struct Cost {
    round_trips: u64,
    requests: u64,
    bytes: u64,
}

impl Cold {
    fn new(stored: &'static Stored) -> Self {
        Self::with(stored, settings(), |world| world)
    }

    /// Takes over through the store that `wrap` returns.
    fn with(
        stored: &'static Stored,
        settings: Settings,
        wrap: impl FnOnce(Arc<World>) -> Arc<dyn ObjectStore>,
    ) -> Self {
        let world = World::new();
        world.memory.objects().clone_from(&stored.objects);
        let client = Client::new(wrap(Arc::clone(&world)), Arc::clone(&world) as _, settings);
        // The writer has had the first ids.
        (0..3).for_each(|_| drop(world.node(1)));
        let node = world.node(1);
        let mut standby = Standby::new(client, Arc::new(MemDisk::new()), node).unwrap();
        let owner = standby.take_over().unwrap().unwrap();
        let disk = owner.restore().unwrap();
        let counting = Arc::new(Counting { world, owner, parallel: AtomicU64::new(0) });
        let mirror = Some(Arc::new(CountingMirror(Arc::clone(&counting))) as _);
        let store = counting.world.open_with(disk, mirror, options()).unwrap();
        Self { stored, before: counting.world.downloads(), counting, store }
    }

    fn len(&self, stream: u64) -> u64 {
        self.stored.streams[&stream].len() as u64
    }

    fn try_read(&self, stream: u64, bytes: Range<u64>) -> Result<()> {
        let parent =
            Lineage { stream: id(DOCUMENT), end: Offset(self.stored.fork_at), parent: None };
        let lineage = (stream == FORK).then_some(&parent);
        let mut reader =
            self.store.read(id(stream), lineage, Offset(bytes.start), Offset(bytes.end));
        let mut read = Vec::new();
        while let Some(chunk) =
            reader.next_now()?.map_or_else(|| reader.next(), |it| Ok(Some(it)))?
        {
            read.extend_from_slice(&chunk.bytes);
        }
        let [start, end] = [bytes.start, bytes.end].map(|it| usize::try_from(it).unwrap());
        assert!(read == self.stored.streams[&stream][start..end], "stream {stream} differs");
        Ok(())
    }

    fn read_all(&self, stream: u64) {
        self.try_read(stream, 0..self.len(stream)).unwrap();
    }

    /// Reads like a client that asks for one page after another.
    fn read_pages(&self, stream: u64, page_bytes: u64) {
        let (mut from, tail) = (Offset::ZERO, Offset(self.len(stream)));
        while from < tail {
            let end = self.store.extent(id(stream), None, from, tail, page_bytes).unwrap().end;
            self.try_read(stream, from.0..end.0).unwrap();
            from = end;
        }
    }

    fn downloads(&self) -> (u64, u64) {
        let (requests, bytes) = self.counting.world.downloads();
        (requests - self.before.0, bytes - self.before.1)
    }

    /// Only for one reader at a time.
    fn cost(&self) -> Cost {
        let (requests, bytes) = self.downloads();
        let round_trips = requests - self.counting.parallel.load(Ordering::Relaxed);
        Cost { round_trips, requests, bytes }
    }

    #[track_caller]
    fn assert_cost(&self, round_trips: u64, bytes: u64) {
        let cost = self.cost();
        assert!(cost.requests > 0, "the data was not cold");
        assert!(cost.round_trips <= round_trips && cost.bytes <= bytes, "{cost:?}");
    }
}

impl Downloads for Counting {
    fn is_local(&self, path: &str, bytes: &Range<u64>) -> bool {
        self.owner.downloads().unwrap().is_local(path, bytes)
    }

    fn budget(&self) -> Result<u64> {
        self.owner.downloads().unwrap().budget()
    }

    /// Assumes the worst: half of the requests have to wait for an index.
    fn prefetch(&self, ranges: &[(String, Range<u64>)]) -> Result<()> {
        let before = self.world.downloads().0;
        let result = self.owner.downloads().unwrap().prefetch(ranges);
        let requests = self.world.downloads().0 - before;
        let round_trips = requests.min(2 * requests.div_ceil(2 * WIDTH));
        self.parallel.fetch_add(requests - round_trips, Ordering::Relaxed);
        result
    }
}

/// Writes nothing to the store.
struct CountingMirror(Arc<Counting>);

impl Mirror for CountingMirror {
    fn is_primary(&self) -> bool {
        true
    }

    fn downloads(&self) -> Option<Arc<dyn Downloads>> {
        Some(Arc::clone(&self.0) as _)
    }

    fn frame(&self, _: &Summary, _: &[u8]) -> Result<()> {
        Ok(())
    }

    fn blob(&self, _: &str, _: u64) -> Result<()> {
        Ok(())
    }

    fn segment(&self, _: &str, _: u64) {}

    fn files(&self, _: &Manifest, _: &[(FileNo, IndexedFile)], _: Lsn) {}

    fn file_to_end(&self) -> Option<FileNo> {
        None
    }

    fn has_backlog(&self) -> bool {
        false
    }
}

/// A store that holds downloads from log files until a number of them are waiting.
struct Gate {
    world: Arc<World>,
    /// How many are still to arrive.
    missing: Arc<Mutex<u64>>,
    opened: Condvar,
}

impl ObjectStore for Gate {
    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        timeout: Duration,
    ) -> objects::Result<Option<Bytes>> {
        if matches!(FileName::of_key(key), Some((FileName::Log(..), _))) {
            let mut missing = self.missing.lock();
            *missing = missing.saturating_sub(1);
            self.opened.notify_all();
            let waited = self.opened.wait_while_for(&mut missing, |it| *it > 0, GUARD);
            assert!(!waited.timed_out(), "the requests do not run side by side");
        }
        self.world.get(key, range, timeout)
    }

    fn create(&self, key: &str, body: Bytes, timeout: Duration) -> objects::Result<Created> {
        self.world.create(key, body, timeout)
    }

    fn put(&self, key: &str, body: Bytes, timeout: Duration) -> objects::Result<()> {
        self.world.put(key, body, timeout)
    }

    fn delete(&self, key: &str, timeout: Duration) -> objects::Result<()> {
        self.world.delete(key, timeout)
    }

    fn list(&self, prefix: &str, after: &str, timeout: Duration) -> objects::Result<Vec<Listed>> {
        self.world.list(prefix, after, timeout)
    }
}

fn with_threads() -> Settings {
    Settings { concurrency: 32, timeout: GUARD, ..settings() }
}

#[test]
fn a_short_stream_among_others_costs_few_round_trips_and_little_more_than_its_pages() {
    let cold = Cold::new(&LOGS);
    cold.read_all(CHAT);
    cold.assert_cost(2, MIB);
}

#[test]
fn a_document_and_its_fork_cost_few_round_trips_and_each_byte_once() {
    for stream in [DOCUMENT, FORK] {
        let cold = Cold::new(&LOGS);
        cold.read_all(stream);
        cold.assert_cost(2, 33 * MIB);
    }
}

#[test]
fn the_read_ahead_grows_from_one_request_of_a_client_to_the_next() {
    for (page_bytes, round_trips) in [(4 * MIB, 6), (128 << 10, 8)] {
        let cold = Cold::new(&LOGS);
        cold.read_pages(LONG, page_bytes);
        cold.assert_cost(round_trips, 33 * MIB);
    }
}

#[test]
fn a_read_from_the_middle_downloads_neither_the_start_nor_the_end() {
    for (stored, record, round_trips) in [(&*LOGS, 1_000, 2), (&*SEGMENTS, 130, 4)] {
        let cold = Cold::new(stored);
        let (tail, next) = (Offset(cold.len(LONG)), Record(u64::MAX));
        let from = cold.store.offset_of(id(LONG), None, Record(record), tail, next).unwrap();
        assert_eq!(from.0, record * 15_000);
        cold.try_read(LONG, from.0..from.0 + 30_000).unwrap();
        cold.assert_cost(round_trips, 2 * MIB);
        assert!(cold.cost().requests <= 40, "{:?}", cold.cost());
    }
}

#[test]
fn streams_in_many_segments_are_read_side_by_side() {
    for stream in [LONG, DOCUMENT, CHAT] {
        let cold = Cold::new(&SEGMENTS);
        cold.read_all(stream);
        cold.assert_cost(8, 9 * MIB);
    }
}

#[test]
fn the_readers_of_many_streams_do_not_cost_a_request_for_each_message() {
    let cold = Cold::new(&LOGS);
    cold.stored.streams.range(OTHERS..).for_each(|(stream, _)| cold.read_all(*stream));
    assert!(cold.cost().requests <= 250 && cold.cost().bytes <= 42 * MIB, "{:?}", cold.cost());
}

#[test]
fn a_snapshot_is_read_ahead() {
    let cold = Cold::new(&LOGS);
    let (blob, mut read, mut waits) = (cold.store.blobs().open(BlobId(1)).unwrap(), Vec::new(), 0);
    while read.len() < SNAPSHOT_BYTES {
        let before = cold.cost().requests;
        read.extend_from_slice(&blob.read(read.len() as u64, 256 << 10).unwrap());
        waits += u64::from(cold.cost().requests > before);
    }
    assert!(read == cold.stored.streams[&LONG][..SNAPSHOT_BYTES]);
    assert_eq!(waits, 1);
    cold.assert_cost(4, 13 * MIB);
}

#[test]
fn the_requests_of_a_prefetch_run_at_the_same_time() {
    let missing = Arc::new(Mutex::new(0));
    let gate = |world| {
        Arc::new(Gate { world, missing: Arc::clone(&missing), opened: Condvar::new() }) as _
    };
    let cold = Cold::with(&LOGS, with_threads(), gate);
    // Most of the 30 messages are in files that the failover has not downloaded.
    *missing.lock() = 16;
    cold.read_all(CHAT);
    assert_eq!(*missing.lock(), 0);
}

#[test]
fn concurrent_readers_share_their_downloads() {
    let cold = Cold::with(&LOGS, with_threads(), |world| world);
    thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(|| cold.read_all(DOCUMENT)))));
    let (requests, bytes) = cold.downloads();
    assert!(requests <= 100 && bytes <= 34 * MIB, "{requests} requests, {bytes} bytes");
}

#[test]
fn a_small_cache_or_none_does_not_multiply_the_downloads() {
    for cache_bytes in [0, 8 * MIB] {
        let settings = Settings { cache_bytes, memory_cache_bytes: 8 * MIB, ..settings() };
        let cold = Cold::with(&LOGS, settings, |world| world);
        cold.read_all(DOCUMENT);
        cold.assert_cost(20, 33 * MIB);
    }
}

#[test]
fn a_read_does_not_depend_on_searched_files_without_its_data() {
    for is_lost in [true, false] {
        let cold = Cold::new(&SEGMENTS);
        let world = &cold.counting.world;
        let oldest = world.keys("segment/")[..2].to_vec();
        if is_lost {
            world.memory.objects().retain(|key, _| !oldest.contains(key));
        } else {
            world.inject(move |_, key| oldest.iter().any(|it| it == key).then_some(AWAY));
        }
        cold.try_read(LONG, 150_000..180_000).unwrap();
        let expected = if is_lost { Kind::Corrupt } else { Kind::Unavailable };
        assert_eq!(cold.try_read(LONG, 0..15_000).unwrap_err().kind, expected);
    }
}

/// All data is needed.
fn need_all(_: StreamId, start: Offset, _: Offset) -> NeededData {
    NeededData::starting_at(Some(start), true)
}

#[test]
fn a_purge_reads_the_tables_of_segments_side_by_side() {
    let cold = Cold::new(&SEGMENTS);
    // The first second of its rate covers all tables.
    cold.store.age(NodeTime(NOW.node.0 + 1_000));
    cold.store.begin_rewrite();
    while cold.store.read_urgent_table(&need_all).unwrap() {}
    let cost = cold.cost();
    assert!(cost.requests >= 120 && cost.round_trips <= 10, "{cost:?}");
}

#[test]
fn a_survey_and_a_purge_download_only_the_end_of_a_segment() {
    static LARGE: LazyLock<Stored> = LazyLock::new(|| write(160, MIB, 2));
    for begin in [Store::note_earlier_deletions, Store::begin_rewrite] {
        let cold = Cold::new(&LARGE);
        begin(&cold.store);
        cold.store.request_survey_if_worthwhile();
        while cold.cost().requests == 0 {
            assert!(cold.store.compact(&need_all).unwrap());
        }
        cold.assert_cost(2, MIB / 4);
    }
}
