//! When checkpoints are written.

use std::cell::Cell;

use headwater_core::command::Body;
use headwater_core::content::ContentType;
use headwater_core::ids::{BucketId, StreamName};
use headwater_core::multi_append::{MultiAppend, NewStream, StreamAppend};
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_storage::MemDisk;

use super::*;
use crate::clock::SystemClock;
use crate::{Dependencies, Engine};

const STREAMS: usize = 4_000;

/// Appends to 200 streams with long names, which it creates if they are missing.
fn request(first: usize) -> MultiAppend {
    let append = |no: usize| {
        let name = StreamName::on_base(&format!("/{:0300}", no % STREAMS)).unwrap();
        let body = Body::Message(vec![7; 200].into());
        let append = Append::new(name, Some(ContentType::octet_stream()), body);
        StreamAppend::new(append, Conditions::default(), Some(NewStream::default()))
    };
    let appends = (first..first + 200).map(append).collect();
    MultiAppend { bucket: BucketId::base(), appends, is_atomic: false, lease: None }
}

fn open(is_replay_adaptive: bool) -> Arc<Engine> {
    let (disk, clock) = (Arc::new(MemDisk::new()), Box::new(SystemClock::new()));
    let options = Options {
        log_file_bytes: 1 << 20,
        disk_reserve: Some(0),
        replay_bytes_max: 256 << 10,
        is_replay_adaptive,
        ..Options::default()
    };
    let dependencies = Dependencies { disk, clock, log_id: 1, directory_id: 2 };
    Engine::open(dependencies, options).unwrap()
}

/// The bytes that checkpoints and the log write.
fn written(is_replay_adaptive: bool) -> (u64, u64) {
    let engine = open(is_replay_adaptive);
    let (mut checkpoints, mut log) = (0, 0);
    for first in (0..10 * STREAMS).step_by(200) {
        engine.writer.submit_multi(&request(first)).unwrap();
        log += engine.commit_frame().unwrap().unwrap().bytes;
        let backlog = engine.store().replay_backlog();
        while engine.maintain().unwrap() {}
        if engine.store().replay_backlog() < backlog {
            checkpoints += engine.store().checkpoint_bytes();
        }
    }
    (checkpoints, log)
}

#[test]
fn checkpoints_of_many_streams_write_fewer_bytes_than_the_log_unless_the_limit_is_fixed() {
    let (checkpoints, log) = written(true);
    assert!((log / 2..log).contains(&checkpoints), "{checkpoints} and {log}");
    let (checkpoints, log) = written(false);
    assert!(checkpoints > 3 * log, "{checkpoints} and {log}");
}

#[test]
fn a_stop_can_ask_for_the_size_of_the_state_during_a_step_of_maintenance() {
    let engine = open(true);
    for first in (0..5 * STREAMS).step_by(200) {
        engine.writer.submit_multi(&request(first)).unwrap();
        engine.commit_frame().unwrap();
    }
    engine.checkpoints.begin().unwrap();
    assert!(engine.checkpoints.finish().unwrap());
    let has_asked = Cell::new(false);
    // Storage calls this with the lock of maintenance.
    let is_needed = |_, _, _| {
        has_asked.set(true);
        !engine.is_slow_to_recover()
    };
    assert_eq!(engine.store().reclaim(&is_needed).unwrap(), 0);
    assert!(has_asked.get());
}
