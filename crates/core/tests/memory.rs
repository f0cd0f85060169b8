//! What a stream costs in memory when nothing happens to it. A test counts only the allocations of
//! its own thread, since the harness and the other tests allocate at the same time.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed")]

use headwater_core::codec::Encoded;
use headwater_core::content::ContentType;
use headwater_core::entry::{Appended, Created, Entry};
use headwater_core::ids::{
    Boundary, BucketId, NodeTime, Offset, Record, SHARD_COUNT, ShardNo, StreamId, StreamName,
};
use headwater_core::state::{Life, Listings, Names, ProducerStamp, State};

/// What each shard of a node with a million streams holds.
const STREAMS_A_SHARD: usize = 1_000_000 / SHARD_COUNT;

/// Some shards, the one with the listing of the base name space among them.
fn shards() -> Vec<State> {
    let base = BucketId::base().shard();
    (0..4).map(|no| State::new(ShardNo(base.0 + no))).collect()
}

/// The entries that create the streams of [`shards`], as the log brings them.
fn log(shards: &[State]) -> Vec<Encoded> {
    let mut created = vec![0_u64; shards.len()];
    let mut log = Vec::new();
    for number in 0.. {
        let path = format!("/tests-19ad0c2d3e4-{number:07}");
        let name = StreamName::on_base(&path).unwrap();
        let Some(shard) = shards.iter().position(|state| state.shard() == name.shard()) else {
            continue;
        };
        if created[shard] < STREAMS_A_SHARD as u64 {
            let id = StreamId::new(name.shard(), created[shard]);
            created[shard] += 1;
            log.push(Entry::Created(Box::new(plain(id, name.clone()))).encode());
            log.push(Entry::Listed { name }.encode());
        } else if created.iter().all(|count| *count == STREAMS_A_SHARD as u64) {
            break;
        }
    }
    log
}

/// A stream that nobody asked anything special of.
fn plain(id: StreamId, name: StreamName) -> Created {
    Created {
        id,
        name,
        content: ContentType::parse("text/plain; charset=utf-8").unwrap(),
        at: NodeTime(1_700_000_000_000),
        life: Life::Endless,
        closed: false,
        attributes: None,
        start: Boundary { offset: Offset::ZERO, record: Record(0) },
        retained: Boundary { offset: Offset::ZERO, record: Record(0) },
        bytes: 0,
        count: 0,
        origin: None,
        snapshot: None,
    }
}

/// What `states` become with their listings.
fn listed(mut states: Vec<State>) -> Vec<State> {
    let mut listings = Listings::of(vec![Names::of(states.iter())]);
    for state in &mut states {
        listings.give(state);
    }
    states
}

/// What `make` makes, and how much memory that takes per stream.
fn measure_memory<T>(make: impl FnOnce() -> T) -> (T, usize) {
    let (made, bytes) = measure_bytes(make);
    (made, bytes / (4 * STREAMS_A_SHARD))
}

#[test]
fn an_idle_stream_costs_at_most_146_bytes() {
    let log = log(&shards());
    let apply = |with_listings: bool| {
        let mut states = shards();
        for bytes in &log {
            if with_listings || !Entry::is_of_listing(bytes) {
                let entry = Entry::decode(bytes).unwrap();
                let state = states.iter_mut().find(|state| state.shard() == entry.shard());
                state.unwrap().apply(&entry);
            }
        }
        states
    };
    let live = apply(true);
    let (replayed, after_replay) = measure_memory(|| listed(apply(false)));
    let images: Vec<_> = replayed.iter().map(State::image).collect();
    let read = |image: &bytes::Bytes| State::from_image(image).unwrap();
    let (restored, after_restore) = measure_memory(|| listed(images.iter().map(read).collect()));
    assert!(live == replayed && live == restored);
    assert!(after_replay <= 146, "{after_replay} bytes a stream when the log brings it");
    assert!(after_restore <= 146, "{after_restore} bytes a stream when an image brings it");
}

/// A shard whose streams have this many keys each, with ids like random UUIDs.
fn with_keys(streams: u64, keys: u64) -> State {
    let mut state = State::new(ShardNo(7));
    for counter in 0..streams {
        let id = StreamId::new(ShardNo(7), counter);
        let name = StreamName::on_base(&format!("/{counter:04}")).unwrap();
        state.apply(&Entry::Created(Box::new(plain(id, name))));
        for number in 0..keys {
            let hash = blake3::hash(&(counter * keys + number).to_le_bytes()).to_hex();
            state.apply(&Entry::Appended(Appended {
                id,
                at: NodeTime(number),
                bytes: 1,
                count: 1,
                producer: Some(ProducerStamp { id: hash[..36].into(), epoch: 0, seq: 0 }),
                evicted: None,
                stream_seq: None,
                close: false,
                is_restored: false,
            }));
        }
    }
    state
}

/// The result of `change`, and the bytes that it has allocated minus those that it has freed.
fn measure_growth<T>(change: impl FnOnce() -> T) -> (T, i64) {
    let mut result = None;
    let allocations = allocation_counter::measure(|| result = Some(change()));
    (result.unwrap(), allocations.bytes_current)
}

/// What `make` makes, and the bytes that it takes.
fn measure_bytes<T>(make: impl FnOnce() -> T) -> (T, usize) {
    let (made, growth) = measure_growth(make);
    (made, usize::try_from(growth).unwrap())
}

/// The result of `change`, and the bytes that it has freed.
fn measure_freed<T>(change: impl FnOnce() -> T) -> (T, usize) {
    let (result, growth) = measure_growth(change);
    (result, usize::try_from(-growth).unwrap_or(0))
}

#[test]
fn a_stream_with_few_keys_stays_within_its_memory() {
    const STREAMS: usize = 128;
    for (keys, bytes_max) in [(1, 346), (16, 2_026), (17, 4_258), (65, 12_560), (300, 57_826)] {
        let (_state, of_all) = measure_bytes(|| with_keys(STREAMS as u64, keys));
        let bytes = of_all / STREAMS;
        println!("{keys} keys: {bytes} bytes");
        assert!(bytes <= bytes_max, "{bytes} bytes for a stream with {keys} keys");
    }
}

#[test]
fn under_the_lock_an_image_and_a_delete_hardly_touch_the_memory_of_many_keys() {
    const KEYS: usize = 30_000;
    let (mut state, of_keys) = measure_bytes(|| with_keys(1, KEYS as u64));
    assert!(of_keys < 130 * KEYS, "{of_keys} bytes");

    let (pending, of_pending) = measure_bytes(|| state.begin_image());
    assert!(of_pending < KEYS, "{of_pending} bytes");
    assert!(pending.finish().len() > 36 * KEYS);

    let removal = Entry::Removed { id: StreamId::new(ShardNo(7), 0) };
    let (discarded, under_lock) = measure_freed(|| {
        let discarded = state.discard_producers_for(&removal);
        state.apply(&removal);
        discarded
    });
    assert!(under_lock < KEYS, "{under_lock} bytes");
    let ((), later) = measure_freed(|| drop(discarded));
    assert!(of_keys < under_lock + later + KEYS, "{later} of {of_keys} bytes");
}

#[test]
fn many_discarded_keys_are_freed_in_parts() {
    const KEYS: usize = 250_000;
    let (mut state, of_keys) = measure_bytes(|| with_keys(1, KEYS as u64));
    let removal = Entry::Removed { id: StreamId::new(ShardNo(7), 0) };
    let mut discarded = state.discard_producers_for(&removal).unwrap();
    let (has_more, freed) = measure_freed(|| discarded.free_part());
    assert!(has_more);
    assert!(freed > of_keys / 10 && freed < of_keys / 2, "{freed} of {of_keys} bytes");

    let ((), later) = measure_freed(|| {
        assert!((0..10).any(|_| !discarded.free_part()));
        drop(discarded);
    });
    assert!(of_keys < freed + later + KEYS, "{later} of {of_keys} bytes");
}
