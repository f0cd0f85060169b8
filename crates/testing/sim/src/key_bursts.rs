//! Bursts of idempotency keys, on an engine whose limit of keys follows its memory.
//!
//! Streams get thousands of keys, days pass, and the engine crashes and starts with another quota,
//! like a successor with less memory. A stream may refuse a key only at the limit that `limits.md`
//! states. It may forget one only after seven days, the oldest first, and never below 10,000.
//! Expired keys above that number must make room for a write if they are enough for it, and must
//! stay otherwise. A further stream has temporary producers, which must not lower the limit.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use headwater_core::command::{Body, Command, Receipt};
use headwater_core::content::ContentType;
use headwater_core::ids::{BucketId, NodeTime};
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::state::{ProducerStamp, Stream};
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::create::Create;
use headwater_core::stream::producer::TEMPORARY_IDLE_MS;
use headwater_engine::clock::ManualClock;
use headwater_engine::{Engine, MemoryQuota, MultiOutcome, Outcome, Quotas};
use headwater_storage::MemDisk;
use headwater_testkit::Rng;

use crate::clock::EPOCH_MS;
use crate::oracle::{Check, Violation, check_memory, violation};
use crate::page_loads::{failed, name, open};

/// The rare events that a few seeds must reach.
pub const EVENTS: [&str; 11] = [
    "expired keys freed for a new stream",
    "expired keys freed for keys",
    "expired keys freed in the background",
    "expired keys stay, being too few",
    "key accepted above 80 % with temporary producers",
    "key accepted above half of the memory",
    "key refused at 80 % of the memory",
    "key refused at the limit",
    "key refused when keys take half",
    "key replaced",
    "start with more keys than fit",
];

const STEPS: usize = 120;
const STREAMS: usize = 2;
const KEYS_A_REQUEST: usize = 250;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const KEY_LIFETIME_MS: u64 = 7 * DAY_MS;

/// Each step takes longer than the engine pauses between two searches for expired keys.
const STEP_MS: u64 = 2_000;

/// A stream takes this many keys at any time, and keeps them at any age.
const KEYS_MIN: usize = 10_000;

/// The number of the stream with temporary producers, and of the one that is created and deleted.
const PAGES: usize = STREAMS;
const FURTHER: usize = STREAMS + 1;

/// The memory of a key, and what each one beyond this number adds for the image of its shard.
const KEY_BYTES: u64 = 212;
const IMAGE_BYTES: u64 = 36;
const IMAGE_COUNTED_FROM: usize = 20_000;

/// More than the memory of [`PAGES`] without its producers, which the model leaves out.
const STREAM_BYTES_MAX: u64 = 1_000;

/// More than the memory that the keys of one request take.
const REQUEST_BYTES_MAX: u64 = 300 * KEYS_A_REQUEST as u64;

/// Keys with the time of their append, in the order in which they are forgotten.
type Keys = BTreeSet<(NodeTime, Arc<str>)>;

/// The settings of one run of the engine.
#[derive(Clone, Copy)]
struct Settings {
    /// From here on, creates are refused.
    quota_bytes: u64,
    /// The memory limit of the server.
    memory_mib: usize,
    max_producers: Option<u32>,
}

/// By how many bytes the memory is beyond each mark. Zero if it has not reached that one.
#[derive(Clone, Copy, Debug)]
struct Need {
    /// Keys beyond [`KEYS_MIN`] take half of the quota.
    half: u64,
    /// All but temporary producers take 80 % of it.
    warning: u64,
    full: u64,
}

impl Need {
    fn for_keys(self) -> u64 {
        self.half.max(self.warning)
    }
}

struct World {
    rng: Rng,
    clock: ManualClock,
    disk: MemDisk,
    engine: Arc<Engine>,
    settings: Settings,
    streams: [Keys; STREAMS],
    /// The number of temporary producers.
    pages: usize,
    /// Whether a write has forgotten producers, so that the maintenance may go on with that.
    has_begun_freeing: bool,
    events: BTreeSet<&'static str>,
}

/// Runs the simulation of `seed`, and returns which of the [`EVENTS`] it has reached.
///
/// # Errors
/// The first violated guarantee.
pub fn run(seed: u64) -> Result<BTreeSet<&'static str>, Violation> {
    let mut world = World::new(seed)?;
    if seed % 4 == 3 {
        world.flood()?;
    }
    for _ in 0..STEPS {
        world.clock.pass(STEP_MS);
        let stream = world.rng.index(STREAMS);
        match world.rng.below(100) {
            0..50 => world.burst(stream)?,
            50..55 => world.retry(stream)?,
            55..60 => world.load_pages()?,
            60..70 => world.clock.pass(world.rng.below(6 * DAY_MS)),
            70..83 => world.create_further_stream()?,
            83..92 => world.maintain()?,
            _ => world.restart(None)?,
        }
    }
    // A week later, a successor finds its memory full.
    world.clock.pass(KEY_LIFETIME_MS);
    let quota_bytes = world.memory();
    world.restart(Some(Settings { quota_bytes, memory_mib: 128, max_producers: None }))?;
    world.create_further_stream()?;
    world.compare_keys()?;
    Ok(world.events)
}

impl Settings {
    /// Room for fewer keys than the streams have, for a few more, or for all.
    fn draw(rng: &mut Rng) -> Self {
        Self {
            quota_bytes: *rng.pick(&[4_400_000, 5_600_000, 5_600_000, 7_000_000, 100_000_000]),
            memory_mib: 128,
            max_producers: rng.one_in(4).then_some(11_500),
        }
    }

    fn quotas(self) -> Quotas {
        let memory = MemoryQuota {
            limit: (self.memory_mib as u64) << 20,
            create_max: self.quota_bytes,
            enlarge_max: self.quota_bytes,
            covers_all_state: false,
            is_enforced: true,
        };
        Quotas { memory: Some(memory), producers_max: self.max_producers, ..Quotas::default() }
    }

    fn keys_max(self) -> usize {
        self.max_producers.map_or(100_000 * self.memory_mib / 1024, |max| max as usize)
    }
}

fn bytes_of_keys(count: usize) -> u64 {
    count as u64 * KEY_BYTES + count.saturating_sub(IMAGE_COUNTED_FROM) as u64 * IMAGE_BYTES
}

impl World {
    fn new(seed: u64) -> Check<Self> {
        let mut rng = Rng::new(seed);
        let clock = ManualClock::at(EPOCH_MS);
        let disk = MemDisk::new();
        let settings = Settings::draw(&mut rng);
        let engine = open(&disk, &clock, &mut rng, settings.quotas())?;
        let (streams, pages, has_begun_freeing, events) = Default::default();
        let world =
            Self { rng, clock, disk, engine, settings, streams, pages, has_begun_freeing, events };
        for stream in 0..=PAGES {
            world.submit(&Command::Create(Box::new(Create::new(name(stream)?))))?;
        }
        Ok(world)
    }

    /// Fills one stream of a larger server, whose keys can take half of the memory before 80 %.
    fn flood(&mut self) -> Check {
        let settings = Settings { quota_bytes: 7_500_000, memory_mib: 512, max_producers: None };
        self.restart(Some(settings))?;
        while self.send_new_keys(0)? {}
        Ok(())
    }

    /// Adds temporary producers, and waits until they are idle.
    fn load_pages(&mut self) -> Check {
        for _ in 0..4 {
            self.clock.pass(STEP_MS);
            let id = |_| format!("hw-tmp-{:0200x}", self.rng.below(1 << 48)).into();
            let ids: Vec<Arc<str>> = (0..KEYS_A_REQUEST).map(id).collect();
            let before = self.need()?;
            self.append(PAGES, &ids)?;
            self.follow_forgetting(before, 0)?;
        }
        self.clock.pass(TEMPORARY_IDLE_MS);
        Ok(())
    }

    /// Sends new keys, until one is refused or the burst ends.
    fn burst(&mut self, stream: usize) -> Check {
        for _ in 0..=self.rng.below(12) {
            self.clock.pass(STEP_MS);
            if !self.send_new_keys(stream)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether all of them are stored.
    fn send_new_keys(&mut self, stream: usize) -> Check<bool> {
        let ids: Vec<Arc<str>> = (0..KEYS_A_REQUEST)
            .map(|_| format!("{:012x}", self.rng.below(1 << 48)).into())
            .collect();
        let count_before = self.streams[stream].len();
        let before = self.need()?;
        let memory_before = self.memory();
        let mut refusal = None;
        for (id, result) in ids.iter().zip(self.append(stream, &ids)?) {
            match result {
                Ok(Receipt::Appended(receipt)) if !receipt.repeated => {
                    self.streams[stream].insert((self.engine.now().node, Arc::clone(id)));
                }
                Ok(other) => return violation!("the new key {id} gets {other:?}"),
                Err(refused) => refusal = Some(refused),
            }
        }
        let stored = self.streams[stream].len() - count_before;
        let forgotten = self.follow_forgetting(before, stored)?;
        if forgotten > 0 && stored == 0 {
            return violation!("{forgotten} keys are forgotten for a refused one");
        }
        self.events.extend((forgotten > stored).then_some("expired keys freed for keys"));

        let count = self.streams[stream].len();
        if count > count_before.max(KEYS_MIN) {
            self.check_growth(count, memory_before)?;
        }
        self.events.extend((stored > 0 && count == count_before).then_some("key replaced"));
        let Some(refusal) = refusal else { return Ok(true) };
        self.check_refusal(stream, &refusal).map(|()| false)
    }

    /// Checks that a stream was allowed to grow to `count` keys, which are more than [`KEYS_MIN`].
    fn check_growth(&mut self, count: usize, memory_before: u64) -> Check {
        let need = self.need()?;
        let has_memory = need.for_keys() < REQUEST_BYTES_MAX || self.has_begun_freeing;
        if count > self.settings.keys_max() || !has_memory {
            return violation!("a stream has grown to {count} keys at {need:?}");
        }
        if self.settings.max_producers.is_none() && need.for_keys() == 0 {
            match memory_before * 100 / self.settings.quota_bytes {
                0..50 => false,
                50..80 => self.events.insert("key accepted above half of the memory"),
                _ => self.events.insert("key accepted above 80 % with temporary producers"),
            };
        }
        Ok(())
    }

    fn check_refusal(&mut self, stream: usize, refusal: &Refusal) -> Check {
        let count = self.streams[stream].len();
        let need = self.need()?;
        let freeable = self.freeable_bytes();
        let is_at_limit = count >= self.settings.keys_max();
        // Without the expired keys, a new one is always taken below half of the quota.
        let is_above_half = self.memory() - freeable >= self.settings.quota_bytes / 2;
        let lacks_memory = is_above_half && need.for_keys() > freeable;
        match *refusal {
            Refusal::ProducerLimit { .. } if self.has_expired_key(stream) => {
                return violation!("a key does not replace an expired one");
            }
            Refusal::ProducerLimit { limit, lowered_at: None }
                if is_at_limit && limit == self.settings.keys_max() =>
            {
                self.events.insert("key refused at the limit");
            }
            Refusal::ProducerLimit { limit: KEYS_MIN, lowered_at: Some(keys) }
                if keys == count && need.for_keys() > 0 && (lacks_memory || is_at_limit) =>
            {
                self.events.insert(match need.warning {
                    0 => "key refused when keys take half",
                    _ => "key refused at 80 % of the memory",
                });
                self.events.extend((freeable > 0).then_some("expired keys stay, being too few"));
            }
            Refusal::MemoryFull { .. } if need.full > freeable => {}
            _ => return violation!("a stream with {count} keys at {need:?} gets {refusal:?}"),
        }
        Ok(())
    }

    /// Repeats the oldest and the newest append that the stream must know.
    fn retry(&mut self, stream: usize) -> Check {
        let keys = &self.streams[stream];
        let ends = keys.first().into_iter().chain(keys.last());
        let ids: Vec<_> = ends.map(|(_, id)| Arc::clone(id)).collect();
        for (id, result) in ids.iter().zip(self.append(stream, &ids)?) {
            if !matches!(&result, Ok(Receipt::Appended(receipt)) if receipt.repeated) {
                return violation!("the retry of {id} gets {result:?}");
            }
        }
        Ok(())
    }

    /// Creates a stream and deletes it again.
    fn create_further_stream(&mut self) -> Check {
        let before = self.need()?;
        let name = name(FURTHER)?;
        let outcome = self.submit(&Command::Create(Box::new(Create::new(name.clone()))))?;
        let freed = self.follow_forgetting(before, 0)?;
        match outcome {
            Outcome::Accepted(_) => {
                self.events.extend((freed > 0).then_some("expired keys freed for a new stream"));
                self.submit(&Command::Delete(name)).map(drop)
            }
            Outcome::Refused(Refusal::MemoryFull { .. })
                if freed == 0 && self.need()?.full > self.freeable_bytes() =>
            {
                Ok(())
            }
            other => violation!("a further create frees {freed} keys, and gets {other:?}"),
        }
    }

    fn maintain(&mut self) -> Check {
        let memory_before = self.memory();
        while self.engine.maintain().map_err(failed)? | self.engine.commit().map_err(failed)? {}
        if !std::mem::take(&mut self.has_begun_freeing) && self.memory() != memory_before {
            return violation!("the maintenance forgets producers without a write");
        }
        self.pages = self.read(PAGES, Stream::producer_count)?;
        if self.follow_keys()? > 0 {
            self.events.insert("expired keys freed in the background");
        }
        Ok(())
    }

    /// Kills the engine, perhaps after a checkpoint, and starts it with these or random settings.
    fn restart(&mut self, settings: Option<Settings>) -> Check {
        if self.rng.one_in(2) {
            self.engine.checkpoints.begin().map_err(failed)?;
            self.commit()?;
            self.engine.checkpoints.finish().map_err(failed)?;
        }
        let memory_before = self.memory();
        self.disk = self.disk.copy();
        self.settings = settings.unwrap_or_else(|| Settings::draw(&mut self.rng));
        self.engine = open(&self.disk, &self.clock, &mut self.rng, self.settings.quotas())?;
        if self.memory() != memory_before {
            return violation!("a start counts {} bytes, not {memory_before}", self.memory());
        }
        self.has_begun_freeing = false;
        self.events.extend((self.need()?.full > 0).then_some("start with more keys than fit"));
        self.compare_keys()
    }

    /// Follows what a write has forgotten, and returns the number of keys. Up to `stored` of them
    /// may have been replaced.
    fn follow_forgetting(&mut self, before: Need, stored: usize) -> Check<usize> {
        let pages = self.read(PAGES, Stream::producer_count)?;
        let has_lost_pages = pages < std::mem::replace(&mut self.pages, pages);
        if has_lost_pages && before.full == 0 {
            return violation!("temporary producers are forgotten at {before:?}");
        }
        let forgotten = self.follow_keys()?;
        if forgotten > stored && before.for_keys() == 0 && before.full == 0 {
            return violation!("{forgotten} keys are forgotten with free memory");
        }
        self.has_begun_freeing |= has_lost_pages || forgotten > stored;
        Ok(forgotten)
    }

    /// Removes as many keys from the model as the engine has forgotten, and returns that number.
    fn follow_keys(&mut self) -> Check<usize> {
        let mut forgotten = 0;
        for stream in 0..STREAMS {
            let count = self.read(stream, Stream::producer_count)?;
            while self.streams[stream].len() > count {
                if count < KEYS_MIN || !self.has_expired_key(stream) {
                    return violation!("a stream has forgotten a key too early, and has {count}");
                }
                self.streams[stream].pop_first();
                forgotten += 1;
            }
        }
        check_memory(&self.engine).map(|()| forgotten)
    }

    fn compare_keys(&self) -> Check {
        let keys_of = |stream: &Stream| -> Keys {
            stream.producers("", "").map(|(id, state)| (state.at, id.into())).collect()
        };
        for (stream, expected) in self.streams.iter().enumerate() {
            if self.read(stream, keys_of)? != *expected {
                return violation!("stream {stream} has other keys than the model");
            }
        }
        Ok(())
    }

    fn has_expired_key(&self, stream: usize) -> bool {
        let oldest = self.streams[stream].first();
        oldest.is_some_and(|(at, _)| at.plus(KEY_LIFETIME_MS) <= self.engine.now().node)
    }

    /// The memory of the expired keys beyond [`KEYS_MIN`].
    fn freeable_bytes(&self) -> u64 {
        let now = self.engine.now().node;
        let of_stream = |keys: &Keys| {
            let surplus = keys.iter().take(keys.len().saturating_sub(KEYS_MIN));
            let expired = surplus.take_while(|(at, _)| at.plus(KEY_LIFETIME_MS) <= now).count();
            bytes_of_keys(keys.len()) - bytes_of_keys(keys.len() - expired)
        };
        self.streams.iter().map(of_stream).sum()
    }

    fn need(&self) -> Check<Need> {
        let Settings { quota_bytes, max_producers, .. } = self.settings;
        let beyond = |bytes: u64, mark: u64| (bytes + 1).saturating_sub(mark);
        let full = beyond(self.memory(), quota_bytes);
        if max_producers.is_some() {
            return Ok(Need { half: 0, warning: 0, full });
        }
        let extra = |keys: &Keys| bytes_of_keys(keys.len()).saturating_sub(bytes_of_keys(KEYS_MIN));
        let extra_keys = self.streams.iter().map(extra).sum();
        let pages = self.read(PAGES, |stream| stream.memory().total)?;
        let without_temporary = self.memory() - pages + STREAM_BYTES_MAX;
        Ok(Need {
            half: beyond(extra_keys, quota_bytes / 2),
            warning: beyond(without_temporary, quota_bytes * 4 / 5),
            full,
        })
    }

    fn memory(&self) -> u64 {
        self.engine.usage.memory_bytes()
    }

    fn read<T>(&self, stream: usize, read: impl FnOnce(&Stream) -> T) -> Check<T> {
        let name = name(stream)?;
        let found = self.engine.with_state(name.shard(), |state| state.find(&name).map(read));
        found.ok_or_else(|| failed("a stream is missing"))
    }

    fn append(&self, stream: usize, ids: &[Arc<str>]) -> Check<Vec<Result<Receipt, Refusal>>> {
        let name = name(stream)?;
        let append_of = |id: &Arc<str>| {
            let body = Body::Message(Bytes::from_static(b"x"));
            let append = Append {
                producer: Some(ProducerStamp { id: Arc::clone(id), epoch: 0, seq: 0 }),
                ..Append::new(name.clone(), Some(ContentType::default()), body)
            };
            StreamAppend::new(append, Conditions::default(), None)
        };
        let appends = ids.iter().map(append_of).collect();
        let request =
            MultiAppend { bucket: BucketId::base(), appends, is_atomic: false, lease: None };
        let (outcome, _durable) = self.engine.writer.submit_multi(&request).map_err(failed)?;
        self.commit()?;
        match outcome {
            MultiOutcome::Results(results, None) => Ok(results),
            other => violation!("a request gets {other:?}"),
        }
    }

    fn submit(&self, command: &Command) -> Check<Outcome> {
        let mut pending = self.engine.submit(command).map_err(failed)?;
        self.commit()?;
        pending.poll().map_err(failed)?.cloned().ok_or_else(|| failed("a commit leaves a request"))
    }

    fn commit(&self) -> Check {
        while self.engine.commit().map_err(failed)? {}
        Ok(())
    }
}
