//! Objects that are no longer used, and their deletion after [`crate::Settings::delete_after`].
//! The queue is in memory only: what a crash leaves behind is found by the next owner's sweep.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_format::error::Result;
use parking_lot::Mutex;

use crate::client::Client;
use crate::layout::{BodyName, FileName, ListName, LogName, PART_BYTES, StoredFile};
use crate::parallel;

/// The approximate number of objects that one step deletes.
const STEP_OBJECTS: u64 = 256;

/// Beyond this length of the queue, blobs are left to the sweep of the next owner, and purges wait
/// for that.
const QUEUE_MAX: usize = 1_000_000;

/// The shortest time after which postponed garbage is checked again.
const RECHECK_AFTER: Duration = Duration::from_secs(1);

/// Objects that the data directory does not use any more.
#[derive(Debug, Clone)]
pub(crate) enum Garbage {
    Slots(LogName, Range<u64>),
    Body(BodyName),
    List(ListName),
    File(StoredFile),
    /// A blob that no state from this group on refers to. Its length is 0 if it is unknown.
    Blob(StoredFile, Lsn),
}

/// Garbage in the queue.
pub(crate) struct Queued {
    pub(crate) garbage: Garbage,
    generation: u64,
}

/// Purges divide the garbage into generations, and wait until theirs is deleted.
#[derive(Default)]
struct Generations {
    current: u64,
    /// How much garbage each has left.
    counts: BTreeMap<u64, usize>,
}

/// Garbage in the order in which it arose.
pub(crate) struct GarbageQueue {
    client: Arc<Client>,
    /// The store's newest state may still need it.
    new: Mutex<VecDeque<Queued>>,
    /// It is deleted at its time.
    queue: Mutex<VecDeque<(Duration, Queued)>>,
    generations: Mutex<Generations>,
}

impl GarbageQueue {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        let (new, queue, generations) = Default::default();
        Self { client, new, queue, generations }
    }

    pub(crate) fn push(&self, garbage: Garbage) {
        let mut generations = self.generations.lock();
        let generation = generations.current;
        *generations.counts.entry(generation).or_default() += 1;
        drop(generations);
        self.new.lock().push_back(Queued { garbage, generation });
    }

    /// Ends the current generation, and returns it.
    pub(crate) fn end_generation(&self) -> u64 {
        let mut generations = self.generations.lock();
        generations.current += 1;
        generations.current - 1
    }

    /// Whether all garbage up to the end of `generation` is deleted.
    pub(crate) fn is_deleted(&self, generation: u64) -> bool {
        self.generations.lock().counts.range(..=generation).next().is_none()
    }

    /// Records the deletion of garbage that was taken.
    pub(crate) fn note_deleted(&self, deleted: &[Queued]) {
        let counts = &mut self.generations.lock().counts;
        for Queued { generation, .. } in deleted {
            if let Some(count) = counts.remove(generation).filter(|count| *count > 1) {
                counts.insert(*generation, count - 1);
            }
        }
    }

    /// Starts the delay of new garbage, up to the first that the store's newest state needs.
    pub(crate) fn schedule(&self, is_needed: impl Fn(&Garbage) -> bool) {
        let due = self.client.now() + self.client.delete_after();
        while let Some(next) = self.new.lock().pop_front_if(|it| !is_needed(&it.garbage)) {
            let mut queue = self.queue.lock();
            if queue.len() < QUEUE_MAX || !matches!(next.garbage, Garbage::Blob(..)) {
                queue.push_back((due, next));
            }
        }
    }

    /// Returns garbage to the queue, because it has readers or could not be deleted.
    pub(crate) fn postpone(&self, garbage: Vec<Queued>) {
        let due = self.client.now() + self.client.delete_after().max(RECHECK_AFTER);
        self.queue.lock().extend(garbage.into_iter().map(|garbage| (due, garbage)));
    }

    /// Takes the garbage for one step.
    pub(crate) fn take_due(&self) -> Vec<Queued> {
        let (now, mut queue) = (self.client.now(), self.queue.lock());
        let (mut taken, mut objects) = (Vec::new(), 0);
        while objects < STEP_OBJECTS
            && let Some((_, next)) = queue.pop_front_if(|(due, _)| *due <= now)
        {
            objects += match &next.garbage {
                Garbage::Slots(_, slots) => slots.end - slots.start,
                Garbage::File(file) => file.len.div_ceil(PART_BYTES),
                Garbage::Body(_) | Garbage::List(_) | Garbage::Blob(..) => 1,
            };
            taken.push(next);
        }
        taken
    }
}

impl Garbage {
    /// The file, if this is one.
    pub(crate) fn file(&self) -> Option<FileName> {
        match self {
            Self::File(file) | Self::Blob(file, _) => Some(file.name),
            Self::Slots(..) | Self::Body(_) | Self::List(_) => None,
        }
    }

    /// The keys of its objects. `measure` finds the length of a blob.
    pub(crate) fn keys(
        &self,
        measure: impl Fn(FileName) -> Result<Option<u64>>,
    ) -> Result<Vec<String>> {
        let (name, len) = match self {
            Self::Slots(log, slots) => {
                return Ok(slots.clone().map(|slot| log.key(slot)).collect());
            }
            Self::Body(body) => return Ok(vec![body.key()]),
            Self::List(list) => return Ok(vec![list.key()]),
            Self::Blob(file, _) if file.len == 0 => (file.name, measure(file.name)?.unwrap_or(0)),
            Self::File(file) | Self::Blob(file, _) => (file.name, file.len),
        };
        Ok((0..len.div_ceil(PART_BYTES)).map(|part| name.key(part)).collect())
    }
}

pub(crate) fn delete_keys(client: &Client, keys: &[String]) -> Result<()> {
    parallel::map(keys, client.settings().concurrency, |key| client.delete(key)).map(drop)
}
