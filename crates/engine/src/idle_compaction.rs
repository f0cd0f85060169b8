//! Compacts old log files while the server writes little. Otherwise they would wait for a whole
//! batch, which can take months.

use headwater_core::ids::NodeTime;
use headwater_storage::{Error, LogFileEnd, UncachedLogs};
use parking_lot::Mutex;

use super::{Checkpoints, Log, Writer};

/// The server is idle if its log has grown by at most this many bytes in [`PERIOD_MS`].
const IDLE_BYTES_MAX: u64 = 1 << 20;
const PERIOD_MS: u64 = 10_000;

/// The pause between two steps.
const REST_MS: u64 = 1_000;

/// Measures how much the server writes.
#[derive(Default)]
pub(super) struct IdleCompaction(Mutex<Option<Period>>);

struct Period {
    end: NodeTime,
    /// The bytes of the log at its start.
    written: u64,
    /// `None` if the server was not idle in the period before.
    next_step: Option<NodeTime>,
}

impl IdleCompaction {
    /// Does one step. Returns false if none is due, or if it has to wait.
    pub(super) fn step(
        &self,
        now: NodeTime,
        log: &Log,
        writer: &Writer,
        checkpoints: &Checkpoints,
    ) -> Result<bool, Error> {
        if !self.is_due(now, log.store.log_bytes_written()) {
            return Ok(false);
        }
        match log.store.select_uncached_logs() {
            UncachedLogs::Selected => Ok(false),
            UncachedLogs::NeedEnd(lsn) => Ok(writer.end_log_file(lsn) == LogFileEnd::NeedsGroup),
            UncachedLogs::NeedCheckpoint => checkpoints.start_unless_pending(),
        }
    }

    fn is_due(&self, now: NodeTime, written: u64) -> bool {
        let mut period = self.0.lock();
        let ended = period.take_if(|period| period.end <= now);
        let next_step = ended.filter(|it| written - it.written <= IDLE_BYTES_MAX).map(|_| now);
        let period = period.get_or_insert(Period { end: now.plus(PERIOD_MS), written, next_step });
        let is_due = period.next_step.is_some_and(|at| at <= now);
        if is_due {
            period.next_step = Some(now.plus(REST_MS));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use headwater_core::command::Body;
    use headwater_core::content::ContentType;
    use headwater_core::ids::{BucketId, Offset, StreamName};
    use headwater_core::multi_append::{MultiAppend, NewStream, StreamAppend};
    use headwater_core::stream::append::Append;
    use headwater_core::stream::condition::Conditions;
    use headwater_storage::{Disk as _, MemDisk, Options};

    use crate::clock::ManualClock;
    use crate::{Dependencies, Engine};

    const MESSAGE_BYTES: usize = 2_000;

    struct Node {
        engine: Arc<Engine>,
        disk: Arc<MemDisk>,
        clock: ManualClock,
    }

    fn name(no: usize) -> StreamName {
        StreamName::on_base(&format!("/{no}")).unwrap()
    }

    impl Node {
        fn open(disk: MemDisk, log_id: u128, tail_cache_bytes: u64) -> Self {
            let (disk, clock) = (Arc::new(disk), ManualClock::at(1_700_000_000_000));
            let options = Options { disk_reserve: Some(0), tail_cache_bytes, ..Options::default() };
            let dependencies = Dependencies {
                disk: Arc::clone(&disk) as _,
                clock: Box::new(clock.clone()),
                log_id,
                directory_id: 2,
            };
            Self { engine: Engine::open(dependencies, options).unwrap(), disk, clock }
        }

        /// Lets `seconds` pass. In each, `streams` streams get one message.
        fn run(&self, seconds: usize, streams: usize) {
            let append = |no| {
                let body = Body::Message(vec![7; MESSAGE_BYTES].into());
                let append = Append::new(name(no), Some(ContentType::octet_stream()), body);
                StreamAppend::new(append, Conditions::default(), Some(NewStream::default()))
            };
            for _ in 0..seconds {
                let appends = (0..streams).map(append).collect();
                let request = MultiAppend { bucket: BucketId::base(), appends, is_atomic: false };
                self.engine.writer.submit_multi(&request).unwrap();
                while self.engine.commit().unwrap() | self.engine.maintain().unwrap() {}
                self.clock.pass(1_000);
            }
        }

        fn segments(&self) -> usize {
            self.disk.list(headwater_format::segment::DIR).unwrap_or_default().len()
        }

        /// How many messages the last of 100 streams has, and in how many chunks it is read.
        fn read(&self) -> (usize, usize) {
            let metadata = self.engine.stream_now(&name(99)).unwrap().metadata;
            let mut reader = self.engine.log.range(&metadata, Offset::ZERO, metadata.tail);
            let chunks: Vec<_> = std::iter::from_fn(|| reader.next().unwrap()).collect();
            (chunks.iter().map(|chunk| chunk.ends.len()).sum(), chunks.len())
        }
    }

    #[test]
    fn after_a_restart_an_idle_server_compacts_its_log_once() {
        let first = Node::open(MemDisk::new(), 1, u64::MAX);
        first.run(15, 100);
        first.run(60, 0);
        assert_eq!(first.segments(), 0, "the cache has the whole log");
        let second = Node::open(first.disk.copy(), 2, u64::MAX);
        assert_eq!(second.read(), (15, 15));
        second.run(20, 1);
        assert_eq!((second.read(), second.segments()), ((15, 1), 1));
        second.run(60, 1);
        assert_eq!(second.segments(), 1);
    }

    #[test]
    fn the_open_log_file_is_compacted_when_it_has_left_the_cache_and_the_writes_end() {
        let node = Node::open(MemDisk::new(), 1, 1 << 20);
        node.run(15, 100);
        assert_eq!(node.segments(), 0, "the server is busy");
        node.run(30, 0);
        assert_eq!(node.read(), (15, 1));
    }
}
