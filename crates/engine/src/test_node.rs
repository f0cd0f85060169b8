//! An engine on a disk in memory and a manual clock, for tests of background work.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::command::{Body, Command};
use headwater_core::content::ContentType;
use headwater_core::ids::{BucketId, Offset, StreamName, WallTime};
use headwater_core::multi_append::{MultiAppend, NewStream, StreamAppend};
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_replication::{Client, Settings, Standby};
use headwater_storage::{Disk as _, MemDisk, Options};
use headwater_store_client::MemoryStore;

use crate::clock::ManualClock;
use crate::{Dependencies, Engine, EngineError, Remote};

pub(crate) struct Node {
    pub(crate) engine: Arc<Engine>,
    pub(crate) disk: MemDisk,
    clock: ManualClock,
    log_id: u128,
}

/// How a whole stream was read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Replay {
    pub(crate) messages: usize,
    pub(crate) chunks: usize,
}

const START_MS: u64 = 1_700_000_000_000;

/// No lease ends, and no request times out.
struct StoppedClock;

impl headwater_replication::Clock for StoppedClock {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_time(&self) -> WallTime {
        WallTime(START_MS)
    }

    fn sleep(&self, _: Duration) {}
}

fn name(no: usize) -> StreamName {
    StreamName::on_base(&format!("/{no}")).unwrap()
}

impl Node {
    pub(crate) fn open(disk: MemDisk, options: Options) -> Self {
        Self::start(disk, options, ManualClock::at(START_MS), 1)
    }

    /// The owner of an object store in memory, which ends a log file after `commits`.
    pub(crate) fn in_store(commits: u64, options: Options) -> Self {
        let settings = Settings { file_slots_max: commits, concurrency: 1, ..Settings::default() };
        let client =
            Client::new(Arc::new(MemoryStore::default()), Arc::new(StoppedClock), settings);
        let identity = headwater_replication::Node {
            id: 3,
            url: "http://127.0.0.1:4437".to_owned(),
            store_url: "s3://bucket".to_owned(),
            location_id: None,
        };
        let disk = MemDisk::new();
        let mut standby = Standby::new(client, Arc::new(disk.clone()), identity).unwrap();
        let owner = standby.take_over().unwrap().unwrap();
        let clock = ManualClock::at(START_MS);
        let dependencies = Dependencies {
            disk: owner.restore().unwrap(),
            clock: Box::new(clock.clone()),
            log_id: 1,
            directory_id: 2,
        };
        let engine = Engine::open_remote(dependencies, Remote::Owner(owner), options).unwrap();
        Self { engine, disk, clock, log_id: 1 }
    }

    /// Starts again without a clean stop.
    pub(crate) fn restart(self) -> Self {
        let Self { engine, disk, clock, log_id } = self;
        let options = engine.store().options().clone();
        drop(engine);
        Self::start(disk, options, clock, log_id + 1)
    }

    fn start(disk: MemDisk, options: Options, clock: ManualClock, log_id: u128) -> Self {
        let dependencies = Dependencies {
            disk: Arc::new(disk.clone()),
            clock: Box::new(clock.clone()),
            log_id,
            directory_id: 2,
        };
        Self { engine: Engine::open(dependencies, options).unwrap(), disk, clock, log_id }
    }

    /// Commits a message of `bytes` to each of `streams`, and creates the missing ones.
    pub(crate) fn append(
        &self,
        streams: RangeInclusive<usize>,
        bytes: usize,
    ) -> Result<(), EngineError> {
        let append = |no| {
            let body = Body::Message(vec![7; bytes].into());
            let append = Append::new(name(no), Some(ContentType::octet_stream()), body);
            StreamAppend::new(append, Conditions::default(), Some(NewStream::default()))
        };
        let appends = streams.map(append).collect();
        let request =
            MultiAppend { bucket: BucketId::base(), appends, is_atomic: true, lease: None };
        self.engine.writer.submit_multi(&request)?;
        while self.engine.commit()? {}
        Ok(())
    }

    pub(crate) fn delete(&self, no: usize) {
        self.engine.submit(&Command::Delete(name(no))).unwrap();
        assert!(self.engine.commit().unwrap());
    }

    /// Runs a whole purge.
    pub(crate) fn purge(&self) {
        self.engine.purges.request();
        let has_ended = (0..60).any(|_| {
            self.run(1);
            self.engine.purges.status().oldest_deletion.is_none()
        });
        assert!(has_ended, "{:?}", self.engine.purges.status());
    }

    /// Lets `seconds` of background work pass.
    pub(crate) fn run(&self, seconds: usize) {
        for _ in 0..2 * seconds {
            while self.engine.maintain().unwrap() | self.engine.commit().unwrap() | self.upload() {}
            self.clock.pass(500);
        }
    }

    fn upload(&self) -> bool {
        self.engine.remote.as_ref().is_some_and(|remote| remote.upload(self.engine.now()).unwrap())
    }

    /// Does one step of background work, which takes half a second.
    pub(crate) fn step(&self) {
        self.engine.maintain().unwrap();
        self.engine.commit().unwrap();
        self.clock.pass(500);
    }

    /// Lets others use or free disk space.
    pub(crate) fn leave_free(&self, bytes: u64) {
        let used = self.disk.capacity().unwrap() - self.disk.available().unwrap();
        self.disk.set_capacity(used + bytes);
    }

    pub(crate) fn files(&self, dir: &str) -> Vec<String> {
        self.disk.list(dir).unwrap()
    }

    pub(crate) fn read(&self, no: usize) -> Replay {
        let metadata = self.engine.stream_now(&name(no)).unwrap().metadata;
        let mut reader = self.engine.log.range(&metadata, Offset::ZERO, metadata.tail);
        let chunks: Vec<_> = std::iter::from_fn(|| reader.next().unwrap()).collect();
        Replay { messages: chunks.iter().map(|chunk| chunk.ends.len()).sum(), chunks: chunks.len() }
    }
}
