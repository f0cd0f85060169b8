//! What reads and maintenance cost in a store with many segments, in calls of the disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use headwater_core::ids::{NodeTime, Offset, Record, StreamId};
use headwater_format::manifest::{self, Manifest};
use headwater_format::segment::{self, LEVEL_LAST, Segment};
use headwater_storage::{Disk, MemDisk, NeededData, Options, RewriteProgress, Store};
use headwater_testkit::{Call, with_hook};

use crate::support::*;

const SEGMENTS: u64 = 640;
/// A log file and a segment have one message.
const MESSAGE_BYTES: u64 = 700;
/// The node time that a read of a segment takes, as in an object store.
const READ_MS: u64 = 10;

/// One stream lies in all segments.
static AGED: LazyLock<(MemDisk, Model)> = LazyLock::new(|| written(|_| id()));

fn id() -> StreamId {
    stream(1, 1)
}

fn options() -> Options {
    Options {
        log_file_bytes: 1_200,
        tail_cache_bytes: 0,
        segment_bytes: 1,
        long_run_bytes: 1,
        ..small()
    }
}

fn written(stream_of: impl Fn(u64) -> StreamId) -> (MemDisk, Model) {
    let world = World::open(MemDisk::new(), options());
    let mut model = Model::default();
    // The last message stays in the open log file.
    for no in 0..=SEGMENTS {
        append(&world.store, &mut model, stream_of(no), &[message(no, MESSAGE_BYTES as usize)]);
        maintenance(&world.store);
    }
    save(&world.store);
    while world.step(0) {}
    assert_eq!(world.segments().len() as u64, SEGMENTS);
    (world.disk, model)
}

#[derive(Default)]
struct Counts {
    segment_reads: AtomicU64,
    segment_bytes: AtomicU64,
    segment_listings: AtomicU64,
    manifests: AtomicU64,
    now: AtomicU64,
}

fn take(count: &AtomicU64) -> u64 {
    count.swap(0, Ordering::Relaxed)
}

struct World {
    disk: MemDisk,
    store: TestStore,
    counts: Arc<Counts>,
}

impl World {
    fn aged() -> Self {
        Self::open(AGED.0.copy(), options())
    }

    fn open(disk: MemDisk, options: Options) -> Self {
        let counts = Arc::new(Counts::default());
        let shared = Arc::clone(&counts);
        let counting = with_hook(&disk, move |call, path| {
            let add = |count: &AtomicU64, more| _ = count.fetch_add(more, Ordering::Relaxed);
            match call {
                Call::Read if path.starts_with(segment::DIR) => {
                    add(&shared.segment_reads, 1);
                    add(&shared.now, READ_MS);
                }
                Call::Write(len) if path.starts_with(segment::DIR) => {
                    add(&shared.segment_bytes, len as u64);
                }
                Call::List if path == segment::DIR => add(&shared.segment_listings, 1),
                Call::Create if path == manifest::NEXT_PATH => add(&shared.manifests, 1),
                _ => {}
            }
            Ok(())
        });
        let log_id = 1 + disk.contents().len() as u128;
        let store = Store::open(counting, options, start(log_id), &mut Recorder::default());
        Self { disk, store: store.unwrap(), counts }
    }

    /// One step of compaction, for which the first `deleted` messages are not needed.
    fn step(&self, deleted: u64) -> bool {
        let floor = Offset(deleted * MESSAGE_BYTES);
        self.store.age(NodeTime(self.counts.now.fetch_add(READ_MS, Ordering::Relaxed)));
        let need = |_, start, _| NeededData::starting_at(Some(floor), start > floor);
        self.store.compact(&need).unwrap()
    }

    /// Returns how many steps have found nothing to do.
    fn run_until(&self, deleted: u64, is_done: impl Fn() -> bool) -> u64 {
        let steps = (0..100_000).take_while(|_| !is_done());
        let pauses = steps.filter(|_| !self.step(deleted)).count();
        assert!(is_done());
        pauses as u64
    }

    fn purge(&self, deleted: u64) -> Vec<String> {
        self.store.begin_rewrite();
        self.run_until(deleted, || {
            matches!(self.store.rewrite_progress(), RewriteProgress::Done(_))
        });
        self.store.remove_replaced(u64::MAX, true).unwrap().unwrap()
    }

    fn segments(&self) -> Vec<Segment> {
        Manifest::load(&self.disk).unwrap().unwrap().segments
    }

    /// Finds a message by its ordinal, reads it, and returns the reads of segments.
    fn read(&self, model: &Model, id: StreamId, record: u64) -> u64 {
        let found = self.store.offset_of(id, None, Record(record), model.tail(id), model.next(id));
        let from = found.unwrap();
        let read = chunks(&mut self.store.read(id, None, from, from.plus(MESSAGE_BYTES))).unwrap();
        assert_eq!(read[0].bytes, model.messages(id)[record as usize]);
        take(&self.counts.segment_reads)
    }

    fn check_from(&self, record: u64) {
        let from = Offset(record * MESSAGE_BYTES);
        let tail = AGED.1.tail(id());
        let read = chunks(&mut self.store.read(id(), None, from, tail)).unwrap();
        assert!(
            read.iter().map(|chunk| &chunk.bytes).eq(&AGED.1.messages(id())[record as usize..])
        );
    }
}

#[test]
fn an_old_message_of_a_stream_in_all_segments_takes_few_reads() {
    for record in [0, 1, 213, 320, 600] {
        let reads = World::aged().read(&AGED.1, id(), record);
        assert!(reads <= 90, "{reads} reads for message {record}");
    }
    World::aged().check_from(0);
}

#[test]
fn so_does_one_of_a_stream_that_began_late_or_is_missing_in_many_segments() {
    let (disk, model) = written(|no| stream(1, if no >= 440 { 2 } else { no % 2 }));
    for id in model.streams.keys() {
        let reads = World::open(disk.copy(), options()).read(&model, *id, 3);
        assert!(reads <= 200, "{reads} reads for {id:?}");
    }
    check_all(&World::open(disk, options()).store, &model).unwrap();
}

#[test]
fn a_read_does_not_depend_on_the_older_segments_that_it_probes() {
    let world = World::aged();
    for old in &world.segments()[..500] {
        world.disk.remove(&segment::path(old.no)).unwrap();
    }
    world.check_from(500);
}

#[test]
fn maintenance_does_not_list_the_segments_again_after_a_start() {
    let disk = AGED.0.copy();
    let unnamed = segment::path(9_999);
    disk.create(&unnamed).unwrap();
    let world = World::open(disk, options());
    maintenance(&world.store);
    save(&world.store);
    assert_eq!(take(&world.counts.segment_listings), 1);
    assert!(world.disk.open(&unnamed).is_err());
}

#[test]
fn log_files_are_compacted_while_a_survey_or_a_purge_reads_the_tables() {
    for begin in [TestStore::note_earlier_deletions, TestStore::begin_rewrite] {
        let world = World::open(AGED.0.copy(), Options { compact_bytes: 1, ..options() });
        begin(&world.store);
        assert!(world.step(0));
        save(&world.store);
        world.run_until(0, || world.counts.segment_bytes.load(Ordering::Relaxed) > 0);
        let reads = take(&world.counts.segment_reads);
        assert!((1..=12).contains(&reads), "{reads}");
    }
}

#[test]
fn a_survey_pauses_for_other_work_and_frees_old_deletions_with_few_manifests() {
    let world = World::aged();
    let freed: u64 = world.segments()[..400].iter().map(|segment| segment.len).sum();
    let left = world.store.stored_bytes() - freed;
    world.store.note_earlier_deletions();
    let pauses = world.run_until(400, || world.store.stored_bytes() == left);
    assert!(pauses > SEGMENTS, "{pauses}");
    assert!((2..=4).contains(&take(&world.counts.manifests)));
    assert_eq!(world.disk.list(segment::DIR).unwrap().len(), 240);
    world.check_from(400);
}

#[test]
fn a_purge_of_many_segments_writes_few_manifests() {
    let world = World::aged();
    assert_eq!(world.purge(400), [""; 0]);
    assert_eq!(take(&world.counts.manifests), 2);
    assert_eq!(world.disk.list(segment::DIR).unwrap().len(), 240);
    World::open(world.disk.copy(), options()).check_from(400);
}

#[test]
fn a_purge_keeps_its_rewrites_through_a_restart() {
    let world = World::aged();
    world.store.begin_rewrite();
    world.run_until(400, || world.counts.manifests.load(Ordering::Relaxed) > 0);
    let restarted = World::open(world.disk.copy(), options());
    assert_eq!(restarted.purge(400), [""; 0]);
    assert_eq!(take(&restarted.counts.manifests), 1);
    assert_eq!(restarted.segments().len(), 240);
}

#[test]
fn a_segment_that_is_damaged_after_its_check_does_not_keep_the_rest_of_its_batch() {
    let world = World::aged();
    world.store.begin_rewrite();
    world.run_until(400, || world.counts.segment_reads.load(Ordering::Relaxed) > 100);
    let damaged = segment::path(world.segments()[5].no);
    world.disk.open(&damaged).unwrap().set_len(100).unwrap();
    world.run_until(400, || matches!(world.store.rewrite_progress(), RewriteProgress::Done(_)));
    assert_eq!(world.store.remove_replaced(u64::MAX, true).unwrap(), Some(vec![damaged]));
    assert_eq!(world.segments().len(), 241);
    world.check_from(400);
}

/// At 400 appends of 200 bytes a second, an idle server compacts a 32nd of a segment at a time.
#[test]
fn small_compactions_end_in_nearly_full_segments_and_write_each_byte_about_three_times() {
    const FULL: u64 = 256 << 10;
    for (streams, compactions_a_segment) in [(1, 32), (4, 32), (4, 9), (4, 2)] {
        let bytes = FULL / compactions_a_segment;
        let options = Options {
            log_file_bytes: bytes * 3 / 2,
            compact_bytes: 1,
            segment_bytes: FULL,
            long_run_bytes: FULL >> 10,
            ..options()
        };
        let world = World::open(MemDisk::new(), options);
        let mut model = Model::default();
        let messages = [message(1, (bytes / streams) as usize)];
        for _ in 0..=4 * compactions_a_segment {
            let group: Vec<_> =
                (0..streams).map(|no| model.append(stream(1, no), &messages)).collect();
            enqueue(&world.store, &group, 0);
            commit(&world.store);
            save(&world.store);
            while world.step(0) {}
        }
        let finals = world.segments().into_iter().filter(|segment| segment.level == LEVEL_LAST);
        let lens: Vec<_> = finals.map(|segment| segment.len).collect();
        assert!(lens.iter().all(|len| *len >= FULL * 3 / 4), "{lens:?}");
        assert!(lens.iter().sum::<u64>() >= 3 * FULL, "{lens:?}");
        let percent = take(&world.counts.segment_bytes) * 100 / (4 * FULL);
        assert!(percent <= if compactions_a_segment == 32 { 315 } else { 210 }, "{percent}");
        check_all(&world.store, &model).unwrap();
    }
}

#[test]
fn a_long_manifest_is_written_in_parts() {
    let disk = with_hook(&MemDisk::new(), |call, _| {
        assert!(!matches!(call, Call::Write(len) if len > 1 << 20));
        Ok(())
    });
    let segment = |no| Segment { no, level: 0, files: [no; 2], streams: [id(); 2], len: 1 };
    let segments = (1..=60_000).map(segment).collect();
    let manifest = Manifest { segments, last_segment: 60_000, ..Manifest::new(DIRECTORY) };
    manifest.store(&*disk).unwrap();
    assert!(Manifest::load(&*disk).unwrap() == Some(manifest));
}
