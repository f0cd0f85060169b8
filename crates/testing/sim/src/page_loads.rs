//! Temporary producers, one for each page load, on an engine whose memory fills up.
//!
//! Each page appends one message. Requests and responses get lost, and pages retry up to minutes
//! later. Meanwhile the engine crashes or restarts from a checkpoint, its quota changes, and a
//! delete frees memory. No message may be stored twice, and an idle producer must make room, even
//! for a new stream. A retry may be refused only if its stream has forgotten a producer since, and
//! a stream may forget one only while the memory is full.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use headwater_core::command::{Body, Command, Receipt};
use headwater_core::content::ContentType;
use headwater_core::ids::{NodeTime, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::state::{ProducerStamp, Stream};
use headwater_core::stream::append::Append;
use headwater_core::stream::create::Create;
use headwater_engine::clock::ManualClock;
use headwater_engine::{Dependencies, Engine, MemoryQuota, Outcome, Quotas};
use headwater_storage::{MemDisk, Options};
use headwater_testkit::Rng;

use crate::clock::EPOCH_MS;
use crate::oracle::{Check, Violation, violation};

/// The rare events that a few seeds must reach.
pub const EVENTS: [&str; 6] = [
    "forgotten producer refused",
    "late retry deduplicated",
    "late retry stored",
    "memory full",
    "new page at full memory",
    "new stream at full memory",
];

const STEPS: usize = 250;
const STREAMS: usize = 3;

/// The idle time after which `protocol.md` lets a temporary producer make room.
const IDLE_MS: u64 = 60_000;

/// For how long after a scan the engine may overlook producers that have become idle.
const SCAN_PAUSE_MS: u64 = 1_000;

/// A quota of this size stands for a server without one.
const UNLIMITED: u64 = u64::MAX;

/// A page that has had no response.
struct Page {
    id: String,
    stream: usize,
    first_attempt_ms: u64,
    is_stored: bool,
}

struct World {
    rng: Rng,
    clock: ManualClock,
    now_ms: u64,
    disk: MemDisk,
    engine: Arc<Engine>,
    quota: MemoryQuota,
    loads: usize,
    waiting: Vec<Page>,
    /// By stream: when a page has last stored a message in it.
    written_ms: [Option<u64>; STREAMS],
    /// By stream: when it has last forgotten a producer.
    replaced_ms: [Option<u64>; STREAMS],
    events: BTreeSet<&'static str>,
}

/// Runs the simulation of `seed`, and returns which of the [`EVENTS`] it has reached.
///
/// # Errors
/// The first violated guarantee.
pub fn run(seed: u64) -> Result<BTreeSet<&'static str>, Violation> {
    let mut world = World::new(seed)?;
    for _ in 0..STEPS {
        match world.rng.below(100) {
            0..50 => world.load_page()?,
            50..65 => world.retry()?,
            65..92 => world.pass_time(),
            92..96 => world.create_further_stream()?,
            96..99 => world.restart()?,
            _ => world.replace_stream()?,
        }
    }
    Ok(world.events)
}

impl World {
    fn new(seed: u64) -> Check<Self> {
        let mut rng = Rng::new(seed);
        let clock = ManualClock::at(EPOCH_MS);
        let disk = MemDisk::new();
        let quota = draw_quota(&mut rng);
        let engine = open(&disk, &clock, &mut rng, quotas(quota))?;
        let mut world = Self {
            rng,
            clock,
            now_ms: 0,
            disk,
            engine,
            quota,
            loads: 0,
            waiting: Vec::new(),
            written_ms: [None; STREAMS],
            replaced_ms: [None; STREAMS],
            events: BTreeSet::new(),
        };
        (0..STREAMS).try_for_each(|stream| world.create(stream))?;
        Ok(world)
    }

    fn pass_time(&mut self) {
        let longest = *self.rng.pick(&[100, 10_000, 80_000]);
        let ms = self.rng.below(longest);
        self.clock.pass(ms);
        self.now_ms += ms;
    }

    fn load_page(&mut self) -> Check {
        self.loads += 1;
        let mut page = Page {
            id: format!("hw-tmp-{:04}", self.loads),
            stream: self.rng.index(STREAMS),
            first_attempt_ms: self.now_ms,
            is_stored: false,
        };
        let is_request_lost = self.rng.one_in(6);
        if !is_request_lost {
            self.append(&mut page, None)?;
        }
        let is_response_lost = self.rng.one_in(3);
        if is_request_lost || is_response_lost {
            self.waiting.push(page);
        }
        Ok(())
    }

    fn retry(&mut self) -> Check {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let mut page = self.waiting.swap_remove(self.rng.index(self.waiting.len()));
        let age_ms = self.now_ms - page.first_attempt_ms;
        self.append(&mut page, Some(age_ms))?;
        if self.rng.one_in(3) {
            self.waiting.push(page);
        }
        Ok(())
    }

    fn append(&mut self, page: &mut Page, age_ms: Option<u64>) -> Check {
        let body = Body::Message(Bytes::from_static(b"x"));
        let append = Append {
            producer: Some(ProducerStamp { id: page.id.as_str().into(), epoch: 0, seq: 0 }),
            retry_age_ms: age_ms.map(u32::try_from).transpose().map_err(failed)?,
            ..Append::new(name(page.stream)?, Some(ContentType::default()), body)
        };
        let is_full = self.is_full();
        let is_late = age_ms.is_some_and(|age_ms| age_ms >= IDLE_MS);
        let has_idle = self.written_ms[page.stream].is_some_and(|at| at + IDLE_MS <= self.now_ms);
        // A retry may have been on its way for a second.
        let may_be_replaced = self.replaced_ms[page.stream]
            .is_some_and(|at| at + 1_000 >= page.first_attempt_ms + IDLE_MS);
        let event = match self.submit(&Command::Append(append))? {
            Outcome::Accepted(Receipt::Appended(receipt)) if receipt.repeated != page.is_stored => {
                return violation!("the message of {} is stored twice, or not at all", page.id);
            }
            Outcome::Accepted(_) if page.is_stored => is_late.then_some("late retry deduplicated"),
            Outcome::Accepted(_) => {
                page.is_stored = true;
                self.written_ms[page.stream] = Some(self.now_ms);
                let at_full_memory = is_full.then_some("new page at full memory");
                is_late.then_some("late retry stored").or(at_full_memory)
            }
            Outcome::Refused(Refusal::ProducerForgotten) if may_be_replaced => {
                page.is_stored.then_some("forgotten producer refused")
            }
            Outcome::Refused(Refusal::MemoryFull { .. }) if is_full && !has_idle => {
                Some("memory full")
            }
            other => return violation!("{} gets {other:?} at the age of {age_ms:?} ms", page.id),
        };
        self.events.extend(event);
        Ok(())
    }

    /// Creates a stream and deletes it again. If that is refused, no idle producer may be left.
    fn create_further_stream(&mut self) -> Check {
        let was_full = self.is_full();
        let name = name(STREAMS)?;
        match self.submit(&Command::Create(Box::new(Create::new(name.clone()))))? {
            Outcome::Accepted(_) => {
                self.events.extend(was_full.then_some("new stream at full memory"));
                self.submit(&Command::Delete(name)).map(drop)
            }
            Outcome::Refused(Refusal::MemoryFull { .. }) if was_full => {
                let idle_since = self.engine.now().node.0 - IDLE_MS - SCAN_PAUSE_MS;
                match self.producers()?.iter().flatten().find(|(_, at)| at.0 < idle_since) {
                    Some((id, _)) => violation!("a create is refused, although {id} is idle"),
                    None => Ok(()),
                }
            }
            other => violation!("a further create gets {other:?}"),
        }
    }

    fn is_full(&self) -> bool {
        self.engine.usage.memory_bytes() >= self.quota.enlarge_max
    }

    /// By stream: its producers, and when they have last written.
    fn producers(&self) -> Check<Vec<BTreeMap<Arc<str>, NodeTime>>> {
        let of_number = |number| {
            let name = name(number)?;
            let found = self.engine.with_state(name.shard(), |it| it.find(&name).map(producers_of));
            Ok(found.unwrap_or_default())
        };
        (0..STREAMS).map(of_number).collect()
    }

    /// Kills the engine, perhaps after a checkpoint, and starts it with another quota.
    fn restart(&mut self) -> Check {
        if self.rng.one_in(2) {
            self.engine.checkpoints.begin().map_err(failed)?;
            self.commit()?;
            self.engine.checkpoints.finish().map_err(failed)?;
        }
        self.disk = self.disk.copy();
        self.pass_time();
        self.quota = draw_quota(&mut self.rng);
        self.engine = open(&self.disk, &self.clock, &mut self.rng, quotas(self.quota))?;
        Ok(())
    }

    /// Frees the memory of a stream's producers. Its pages give up.
    fn replace_stream(&mut self) -> Check {
        if self.engine.usage.memory_bytes() >= self.quota.create_max {
            return Ok(());
        }
        let stream = self.rng.index(STREAMS);
        self.submit(&Command::Delete(name(stream)?))?;
        self.waiting.retain(|page| page.stream != stream);
        self.written_ms[stream] = None;
        self.replaced_ms[stream] = None;
        self.create(stream)
    }

    fn create(&mut self, stream: usize) -> Check {
        match self.submit(&Command::Create(Box::new(Create::new(name(stream)?))))? {
            Outcome::Accepted(_) => Ok(()),
            other => violation!("a create gets {other:?}"),
        }
    }

    /// Submits a command, and notes the streams that have forgotten producers for it.
    fn submit(&mut self, command: &Command) -> Check<Outcome> {
        let may_forget = self.is_full();
        let before = self.producers()?;
        let mut pending = self.engine.submit(command).map_err(failed)?;
        self.commit()?;
        let after = if let Command::Delete(_) = command { Vec::new() } else { self.producers()? };
        for (stream, (before, after)) in before.iter().zip(&after).enumerate() {
            for (id, at) in before.iter().filter(|(id, _)| !after.contains_key(*id)) {
                if !may_forget || at.plus(IDLE_MS) > self.engine.now().node {
                    return violation!("{id} is forgotten with free memory, or within a minute");
                }
                self.replaced_ms[stream] = Some(self.now_ms);
            }
        }
        pending.poll().map_err(failed)?.cloned().ok_or_else(|| failed("a commit leaves a request"))
    }

    fn commit(&self) -> Check {
        while self.engine.commit().map_err(failed)? {}
        Ok(())
    }
}

fn producers_of(stream: &Stream) -> BTreeMap<Arc<str>, NodeTime> {
    stream.producers("", "").map(|(id, state)| (id.into(), state.at)).collect()
}

/// Room for a few producers in each stream, for some dozens, or for all.
fn draw_quota(rng: &mut Rng) -> MemoryQuota {
    let enlarge_max = *rng.pick(&[2_000, 8_000, UNLIMITED]);
    MemoryQuota {
        limit: enlarge_max,
        create_max: enlarge_max,
        enlarge_max,
        covers_all_state: false,
        is_enforced: true,
    }
}

fn quotas(quota: MemoryQuota) -> Quotas {
    Quotas { memory: (quota.limit != UNLIMITED).then_some(quota), ..Quotas::default() }
}

pub(crate) fn open(
    disk: &MemDisk,
    clock: &ManualClock,
    rng: &mut Rng,
    quotas: Quotas,
) -> Check<Arc<Engine>> {
    let dependencies = Dependencies {
        disk: Arc::new(disk.clone()),
        clock: Box::new(clock.clone()),
        log_id: rng.id(),
        directory_id: rng.id(),
    };
    let options = Options { log_file_bytes: 256 << 10, ..Options::default() };
    let engine = Engine::open(dependencies, options).map_err(|error| failed(error.0))?;
    engine.usage.set_quotas(quotas);
    Ok(engine)
}

pub(crate) fn name(stream: usize) -> Check<StreamName> {
    StreamName::on_base(&format!("/doc-{stream}")).map_err(|invalid| failed(invalid.rule))
}

pub(crate) fn failed(error: impl Display) -> Violation {
    Violation(error.to_string())
}
