//! When log files become segments, and how many checkpoints that takes.

use headwater_storage::MemDisk;

use super::*;
use crate::test_node::{Node, Replay};

const MIB: u64 = 1 << 20;

/// So many chats are written side by side, that each delta in a log file takes a read.
const CHATS: usize = 50;
const DELTAS: usize = 10;
/// The log grows by a MiB in about four seconds.
const DELTA_BYTES: usize = 480;

fn open(tail_cache_bytes: u64) -> Node {
    let options = Options { disk_reserve: Some(0), tail_cache_bytes, ..Options::default() };
    Node::open(MemDisk::new(), options)
}

/// Lets `seconds` pass. In each, `streams` streams get a message of 2,000 bytes.
fn write(node: &Node, seconds: usize, streams: usize) {
    for _ in 0..seconds {
        node.append(0..=streams - 1, 2_000).unwrap();
        node.run(1);
    }
}

fn segments(node: &Node) -> usize {
    node.files("segment").len()
}

#[test]
fn after_a_restart_an_idle_server_compacts_its_log_once() {
    let first = open(u64::MAX);
    write(&first, 15, 100);
    first.run(60);
    assert_eq!(segments(&first), 0, "the cache has the whole log");
    let second = first.restart();
    assert_eq!(second.read(99), Replay { messages: 15, chunks: 15 });
    write(&second, 20, 1);
    assert_eq!((second.read(99), segments(&second)), (Replay { messages: 15, chunks: 1 }, 1));
    write(&second, 60, 1);
    assert_eq!(segments(&second), 1);
}

#[test]
fn the_open_log_file_is_compacted_when_it_has_left_the_cache_and_the_writes_end() {
    let node = open(1 << 20);
    write(&node, 15, 100);
    assert_eq!(segments(&node), 0, "the server is busy");
    node.run(30);
    assert_eq!(node.read(99), Replay { messages: 15, chunks: 1 });
}

#[test]
fn a_large_tail_cache_is_released_once_beside_a_trickle_of_writes() {
    let node = open(u64::MAX);
    write(&node, 45, 100);
    assert_eq!(segments(&node), 0, "the server is busy");
    write(&node, 20, 1);
    assert_eq!(node.read(99), Replay { messages: 45, chunks: 1 });
    assert!(node.engine.store().cached_logs().unwrap().bytes < 50_000);
    let files = || ["log", "segment", "checkpoint"].map(|dir| node.files(dir));
    let before = files();
    write(&node, 300, 1);
    assert_eq!(files(), before);
}

/// A 32nd of the default sizes.
fn small(replay_bytes_max: u64) -> Options {
    Options {
        disk_reserve: Some(0),
        log_file_bytes: 2 * MIB,
        tail_cache_bytes: 2 * MIB,
        compact_bytes: 8 * MIB,
        replay_bytes_max,
        ..Options::default()
    }
}

/// Writes the chats of `second`, and lets it pass.
fn chat(node: &Node, second: usize) {
    let first = second * CHATS;
    for _ in 0..DELTAS {
        node.append(first..=first + CHATS - 1, DELTA_BYTES).unwrap();
    }
    node.run(1);
}

/// Whether a chat of `second` takes more reads than one in each of two files.
fn is_scattered(node: &Node, second: usize) -> bool {
    let replay = node.read(second * CHATS);
    assert_eq!(replay.messages, DELTAS);
    replay.chunks > 2
}

fn checkpoints(node: &Node) -> u64 {
    let names = node.files("checkpoint");
    let numbers = names.iter().filter_map(|name| headwater_format::checkpoint::parse_name(name));
    numbers.max().unwrap_or(0)
}

fn written(node: &Node) -> u64 {
    node.engine.store().log_bytes_written()
}

#[test]
fn the_number_of_appends_releases_no_tail_cache() {
    let node = open(u64::MAX);
    (0..110).for_each(|_| node.append(0..=99, 8).unwrap());
    node.run(60);
    assert_eq!((segments(&node), checkpoints(&node)), (0, 0));
    assert_eq!(node.read(99), Replay { messages: 110, chunks: 1 });
}

#[test]
fn a_busy_server_compacts_short_appends_with_at_most_twice_the_checkpoints() {
    let little_memory = Options {
        log_file_bytes: MIB / 4,
        tail_cache_bytes: MIB / 2,
        compact_bytes: MIB,
        ..small(8 * MIB)
    };
    for options in [small(8 * MIB), little_memory] {
        let node = Node::open(MemDisk::new(), options);
        for second in 0..52 {
            chat(&node, second);
            assert!(second < 20 || !is_scattered(&node, second - 20), "at {second} s");
            assert!(checkpoints(&node) <= written(&node) / (4 * MIB), "at {second} s");
        }
        assert_eq!(checkpoints(&node), 3);
    }
}

#[test]
fn a_busy_server_reads_no_chat_from_a_log_file() {
    let fixed_cache = Options { tail_cache_bytes: 4 * MIB, ..small(6 * MIB) };
    for (options, growth_max) in [(small(8 * MIB), u64::MAX), (fixed_cache, 0)] {
        let node = Node::open(MemDisk::new(), options);
        node.engine.store().limit_cache_growth(growth_max);
        for second in 0..40 {
            chat(&node, second);
            assert!((0..=second).all(|earlier| !is_scattered(&node, earlier)), "at {second} s");
        }
    }
}

#[test]
fn the_small_log_files_of_a_store_stay_cached_until_the_checkpoint_for_their_number() {
    check_small_log_files_of_a_store(u64::MAX);
}

#[test]
fn the_small_log_files_of_a_store_also_stay_in_a_cache_that_cannot_grow() {
    check_small_log_files_of_a_store(0);
}

fn check_small_log_files_of_a_store(growth_max: u64) {
    let options = Options { disk_reserve: Some(0), log_file_bytes: MIB, ..Options::default() };
    let node = Node::in_store(DELTAS as u64 / 2, options);
    node.engine.store().limit_cache_growth(growth_max);
    let is_released = |second| {
        let cached = node.engine.store().cached_logs().unwrap();
        cached.bytes < (second as u64 + 1) * (CHATS * DELTAS * DELTA_BYTES) as u64
    };
    for second in 0..70 {
        chat(&node, second);
        assert!(!is_scattered(&node, second / 3), "at {second} s");
        assert!(second > 55 || !is_released(second), "at {second} s");
    }
    assert!(is_released(69));
    assert_eq!(node.engine.remote.as_ref().unwrap().segment_count(), 1);
    assert_eq!(node.engine.store().checkpoint_files(), 1);
}

#[test]
fn the_cache_grows_only_by_its_factor_and_only_for_short_appends() {
    let node = Node::open(MemDisk::new(), small(1000 * MIB));
    let cached = || node.engine.store().cached_logs().unwrap().bytes;
    (0..30).for_each(|_| chat(&node, 0));
    assert!((5 * MIB..=6 * MIB).contains(&cached()), "{}", cached());
    while written(&node) < 20 * MIB {
        node.append(0..=0, 500_000).unwrap();
        node.run(1);
    }
    assert!(cached() <= 2 * MIB, "{}", cached());
}

#[test]
fn a_grown_cache_returns_the_memory_that_is_no_longer_spare() {
    let node = Node::open(MemDisk::new(), small(1000 * MIB));
    let store = node.engine.store();
    (0..30).for_each(|second| chat(&node, second));
    for growth_mib in [3, 1, 0] {
        store.limit_cache_growth(growth_mib * MIB);
        chat(&node, 30);
        assert_eq!(store.cached_logs().unwrap().bytes.div_ceil(MIB), 2 + growth_mib);
    }
    assert!((0..30).all(|second| node.read(second * CHATS).messages == DELTAS));
}

#[test]
fn a_busy_server_compacts_the_log_from_before_its_start_once() {
    let first = Node::open(MemDisk::new(), small(8 * MIB));
    (0..12).for_each(|second| chat(&first, second));
    let node = first.restart();
    assert!(is_scattered(&node, 0));
    (12..18).for_each(|second| chat(&node, second));
    assert!((0..18).all(|second| !is_scattered(&node, second)));
    (18..24).for_each(|second| chat(&node, second));
    assert_eq!((segments(&node), checkpoints(&node)), (1, 1));
}

#[test]
fn long_appends_wait_for_a_batch() {
    let node = Node::open(MemDisk::new(), small(8 * MIB));
    while written(&node) < 7 * MIB {
        node.append(0..=24, 10_000).unwrap();
        node.run(1);
    }
    assert_eq!((segments(&node), checkpoints(&node)), (0, 0));
}

#[test]
fn with_many_streams_checkpoints_still_write_less_than_the_log() {
    for replay_bytes_max in [2 * MIB, MIB] {
        let options =
            Options { tail_cache_bytes: MIB, is_replay_adaptive: true, ..small(replay_bytes_max) };
        let node = Node::open(MemDisk::new(), options);
        for first in (0..13_000).step_by(1_000) {
            node.append(first..=first + 999, 1).unwrap();
        }
        (0..22).for_each(|_| chat(&node, 0));
        let allowed = written(&node) / node.engine.checkpoints.estimated_bytes();
        assert!((3..=allowed).contains(&checkpoints(&node)), "{} of {allowed}", checkpoints(&node));
        assert!(segments(&node) > 0 || replay_bytes_max == MIB);
    }
}

#[test]
fn frames_stay_cached_until_their_segment_exists_and_are_selected_once() {
    let options = Options { compact_step_bytes: 14_000, ..small(8 * MIB) };
    let node = Node::open(MemDisk::new(), options);
    chat(&node, 0);
    chat(&node, 1);
    let mut waiting_steps = 0;
    for _ in 0..150 {
        node.step();
        waiting_steps += usize::from(node.engine.store().caches_selected_logs());
        assert!(!is_scattered(&node, 0));
    }
    assert!(waiting_steps > 10, "{waiting_steps}");
    assert_eq!((segments(&node), checkpoints(&node)), (1, 1));
    assert!(node.engine.store().cached_logs().unwrap().bytes < 1_000);
}

#[test]
fn the_frames_of_deleted_streams_are_released_without_a_segment() {
    let node = Node::open(MemDisk::new(), small(8 * MIB));
    node.append(0..=0, 500_000).unwrap();
    node.delete(0);
    node.run(30);
    assert_eq!(segments(&node), 0);
    assert!(node.engine.store().cached_logs().unwrap().bytes < 1_000);
}

#[test]
fn one_checkpoint_covers_the_log_although_quiet_shards_change_meanwhile() {
    let node = Node::open(MemDisk::new(), small(8 * MIB));
    node.append(0..=0, 1).unwrap();
    (0..5).for_each(|_| node.append(1..=1, 500_000).unwrap());
    let finished = node.engine.store().newest_log(u64::MAX).unwrap();
    node.engine.checkpoints.select_logs(finished, Use::Normal).unwrap();
    node.engine.checkpoints.begin().unwrap();
    node.append(0..=9, 1).unwrap();
    assert!(node.engine.checkpoints.finish().unwrap());
    assert_eq!(node.engine.store().select_logs(finished), LogSelection::Selected);
    node.run(1);
    let node = node.restart();
    assert_eq!([0, 1, 9].map(|no| node.read(no).messages), [2, 6, 1]);
}

#[test]
fn the_long_runs_of_early_compactions_are_merged_into_final_segments() {
    let sizes = Options { segment_bytes: 2 * MIB, long_run_bytes: 2_000, ..small(2 * MIB) };
    let node = Node::open(MemDisk::new(), Options { tail_cache_bytes: MIB, ..sizes });
    let mut seconds = 0;
    while checkpoints(&node) < 8 {
        chat(&node, 0);
        seconds += 1;
    }
    node.run(1);
    assert!(segments(&node) as u64 <= written(&node).div_ceil(2 * MIB), "{}", segments(&node));
    assert_eq!(node.restart().read(0).messages, seconds * DELTAS);
}
