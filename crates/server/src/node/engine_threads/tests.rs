use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use headwater_core::command::Command;
use headwater_core::ids::BucketId;
use headwater_engine::clock::SystemClock;
use headwater_engine::{Dependencies, Engine};
use headwater_storage::{MemDisk, Options};
use headwater_testkit::{Call, with_hook};
use tokio::time::Instant;

use crate::common::metrics::Metrics;

use super::*;

#[test]
fn a_failure_to_remove_obsolete_log_files_does_not_stop_the_engine() {
    let refused = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&refused);
    let disk = with_hook(&MemDisk::new(), move |call, path| {
        if call == Call::Remove && path.starts_with("log/") {
            counter.fetch_add(1, Ordering::Relaxed);
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(())
    });
    let options = Options {
        log_file_bytes: 4 << 10,
        replay_bytes_max: 4 << 10,
        disk_reserve: Some(0),
        ..Options::default()
    };
    let clock = Box::new(SystemClock::new());
    let dependencies = Dependencies { disk, clock, log_id: 1, directory_id: 2 };
    let engine = Engine::open(dependencies, options).unwrap();
    let has_failed = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_failed);
    let on_failure = Arc::new(move |_| flag.store(true, Ordering::Release));
    let threads =
        Threads::start(&engine, &Metrics::new(Vec::new(), 0), Duration::ZERO, on_failure).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let create = |name: String| {
        let command = Command::CreateBucket(BucketId::parse(&name).unwrap(), None);
        runtime.block_on(engine.submit(&command).unwrap().wait()).unwrap();
    };
    let began = Instant::now();
    let mut buckets = 0;
    while refused.load(Ordering::Relaxed) < 5 {
        assert!(began.elapsed() < Duration::from_mins(1), "after {buckets} buckets");
        create(format!("bucket-{buckets}"));
        buckets += 1;
    }
    create("the-last".to_owned());
    assert!(!has_failed.load(Ordering::Acquire));
    threads.stop().unwrap();
}
