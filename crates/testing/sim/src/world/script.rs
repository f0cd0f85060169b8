//! Scripted simulations, for tests that repeat the same operations with a fault at each point.

use bytes::Bytes;
use headwater_core::command::{Body, Command, StoredBlob, Target};
use headwater_core::content::ContentType;
use headwater_core::ids::{BlobId, Offset, StreamName};
use headwater_core::lifetime::{Lifetime, Ttl};
use headwater_core::state::{Digest, ProducerStamp};
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::create::{Create, NewStream};
use headwater_core::stream::fork::{Anchor, Fork};
use headwater_core::stream::retention::Retain;
use headwater_core::stream::snapshot::Publish;
use headwater_engine::Engine;
use headwater_storage::Options;

use super::{Config, World};
use crate::model::Action;
use crate::oracle::{self, Check};

/// Message size. A frame with one message spans two or three sectors.
const MESSAGE_BYTES: usize = 600;

/// One step of a script. Streams are numbered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Op {
    Create(u8),
    /// With a TTL of one second.
    CreateShort(u8),
    Append(u8),
    AppendBy(u8),
    Close(u8),
    Delete(u8),
    /// Creates the second stream as a fork of the first, at its tail.
    Fork(u8, u8),
    Snapshot(u8),
    Retain(u8),
    Batch(u8),
    Commit,
    Checkpoint,
    /// Runs all background work.
    Maintenance,
    /// Advances the clock by this number of milliseconds.
    Pass(u64),
    Stop,
    /// Kills and restarts the process.
    Kill,
}

impl World {
    /// A simulation without random faults and with a running server.
    pub(super) fn scripted(options: Options) -> Check<Self> {
        let mut world = Self::new(0, &Config::default());
        world.options = options;
        world.scripted = true;
        world.recover()?;
        Ok(world)
    }

    /// Runs the script until the process is down.
    pub(super) fn follow(&mut self, script: &[Op]) -> Check {
        for op in script {
            let done = self.perform(*op);
            self.down |= self.disk.with(|medium| medium.dead || medium.failed.is_some());
            if self.down {
                // Results during a disk failure are ignored. The state after the restart is
                // checked.
                return match done {
                    Err(violation) if !violation.0.contains(headwater_testkit::disk::SIMULATED) => {
                        Err(violation)
                    }
                    _ => Ok(()),
                };
            }
            done?;
        }
        Ok(())
    }

    pub(super) fn perform(&mut self, op: Op) -> Check {
        match op {
            Op::Commit => self.commit_all(),
            Op::Checkpoint => {
                self.begin_checkpoint()?;
                self.commit_all()?;
                if self.down { Ok(()) } else { self.finish_checkpoint() }
            }
            Op::Maintenance => self.maintenance(),
            Op::Pass(ms) => {
                self.pass(ms);
                Ok(())
            }
            Op::Stop => {
                if self.stop_cleanly()? {
                    self.restart()?;
                }
                Ok(())
            }
            Op::Kill => {
                let _unanswered = self.end_process();
                self.disk = self.disk.crash(false);
                self.restart()
            }
            Op::Batch(_) => self.submit_batch(),
            _ => {
                let action = self.action(op);
                self.submit(action)
            }
        }
    }

    fn maintenance(&mut self) -> Check {
        for _ in 0..200 {
            if self.down {
                break;
            }
            let before = self.disk.with(|medium| medium.changes);
            self.maintain()?;
            self.commit_all()?;
            if self.disk.with(|medium| medium.changes) == before {
                break;
            }
        }
        Ok(())
    }

    /// Starts the process. If the disk prevents that, the process is down.
    pub(super) fn restart(&mut self) -> Check {
        match Engine::open(self.dependencies(), self.options.clone()) {
            Ok(engine) => {
                self.engine = Some(engine);
                self.settle_history()
            }
            Err(error) => {
                self.failed("starting", &error.0)?;
                self.down = true;
                Ok(())
            }
        }
    }

    /// Compares everything, without a commit.
    pub(super) fn compare(&self) -> Check {
        oracle::check_everything(&self.engine(), &self.history.live)
    }

    fn action(&mut self, op: Op) -> Action {
        match op {
            Op::Create(no) => Action::plain(create(no, None)),
            Op::CreateShort(no) => {
                let ttl = Ttl::from_seconds(1).expect("a short window");
                Action::plain(create(no, Some(Lifetime::Ttl(ttl))))
            }
            Op::Append(no) => self.append(no, None, false),
            Op::AppendBy(no) => {
                let found = self.history.live.streams.get(&name(no));
                let known = found.and_then(|stream| stream.producers.get("ann"));
                let seq = known.map_or(0, |known| known.seq + 1);
                self.append(no, Some(ProducerStamp { id: "ann".into(), epoch: 0, seq }), false)
            }
            Op::Close(no) => self.append(no, None, true),
            Op::Delete(no) => Action::plain(Command::Delete(name(no))),
            Op::Fork(from, to) => {
                let Command::Create(mut create) = create(to, None) else {
                    unreachable!("a create is a create")
                };
                let source = name(from);
                create.content = None;
                create.fork =
                    Some(Fork { source, anchor: Anchor::Tail, sub_offset: 0, evidence: None });
                Action::plain(Command::Create(create))
            }
            Op::Snapshot(no) => self.snapshot(no),
            Op::Retain(no) => {
                let found = self.history.live.streams.get(&name(no));
                let covered = found.and_then(|stream| stream.snapshot.as_ref());
                let target = Target::Offset(Offset(covered.map_or(0, |it| it.offset)));
                let (name, conditions) = (name(no), Conditions::default());
                Action::plain(Command::Retain(Retain {
                    name,
                    target,
                    evidence: None,
                    discarded_until: None,
                    conditions,
                }))
            }
            other => unreachable!("{other:?} is no command"),
        }
    }

    fn append(&mut self, no: u8, producer: Option<ProducerStamp>, close: bool) -> Action {
        let mut bytes = vec![0; MESSAGE_BYTES];
        // All messages differ, and no part of a message is constant.
        bytes.fill_with(|| self.rng.number().to_le_bytes()[0]);
        let message = Bytes::from(bytes);
        let body = Body::Message(message.clone());
        let append = Append {
            producer,
            close,
            ..Append::new(name(no), Some(ContentType::octet_stream()), body)
        };
        Action { messages: vec![message], ..Action::plain(Command::Append(append)) }
    }

    fn snapshot(&mut self, no: u8) -> Action {
        let found = self.history.live.streams.get(&name(no));
        let target = Target::Offset(Offset(found.map_or(0, crate::model::Stream::tail)));
        let blob = Bytes::from(vec![no + 1; 700]);
        let stored = StoredBlob {
            blob: BlobId(self.rng.id()),
            len: blob.len() as u64,
            digest: Digest([no; 32]),
        };
        let publish = Publish {
            name: name(no),
            target,
            evidence: None,
            discarded_until: None,
            conditions: Conditions::default(),
            expected: None,
            content: ContentType::octet_stream(),
            blob: Some(stored),
            retain: false,
        };
        Action { blob, ..Action::plain(Command::Publish(publish)) }
    }
}

fn name(no: u8) -> StreamName {
    let local = format!("s{no}");
    StreamName::on_base(&format!("/base/{local}")).expect("a legal name")
}

fn create(no: u8, lifetime: Option<Lifetime>) -> Command {
    Command::Create(Box::new(Create {
        content: Some(ContentType::octet_stream()),
        settings: NewStream { lifetime, ..NewStream::default() },
        ..Create::new(name(no))
    }))
}

/// Small limits, so that a few steps fill several files.
pub(super) fn options() -> Options {
    Options {
        log_file_bytes: 4 << 10,
        disk_reserve: Some(12 << 10),
        frame_bytes_max: 4 << 10,
        tail_cache_bytes: 0,
        footer_cache_bytes: 0,
        open_files_max: 2,
        compact_bytes: 1,
        segment_bytes: 2 << 10,
        compact_step_bytes: 1 << 10,
        long_run_bytes: 1 << 10,
        replay_bytes_max: 1 << 20,
        ..Options::default()
    }
}
