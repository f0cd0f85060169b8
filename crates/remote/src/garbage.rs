//! Objects that are no longer used, and their deletion after [`crate::Settings::delete_after`].
//! The queue is in memory only: what a crash leaves behind is found by the next owner's sweep.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_format::error::Result;
use parking_lot::Mutex;

use crate::client::Client;
use crate::layout::{BodyName, FileName, LogName, PART_BYTES, StoredFile};
use crate::parallel;

/// The approximate number of objects that one step deletes.
const STEP_OBJECTS: u64 = 256;

/// Beyond this length of the queue, blobs are left to the sweep of the next owner.
const QUEUE_MAX: usize = 1_000_000;

/// The shortest time after which postponed garbage is checked again.
const RECHECK_AFTER: Duration = Duration::from_secs(1);

/// Objects that the data directory does not use any more.
#[derive(Debug, Clone)]
pub(crate) enum Garbage {
    Slots(LogName, Range<u64>),
    Body(BodyName),
    File(StoredFile),
    /// A blob that no state from this group on refers to.
    Blob(FileName, Lsn),
}

/// Garbage in the order in which it arose.
pub(crate) struct GarbageQueue {
    client: Arc<Client>,
    /// The store's newest state may still need it.
    new: Mutex<VecDeque<Garbage>>,
    /// It is deleted at its time.
    queue: Mutex<VecDeque<(Duration, Garbage)>>,
}

impl GarbageQueue {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        Self { client, new: Mutex::default(), queue: Mutex::default() }
    }

    pub(crate) fn push(&self, garbage: Garbage) {
        self.new.lock().push_back(garbage);
    }

    /// Starts the delay of new garbage, up to the first that the store's newest state needs.
    pub(crate) fn schedule(&self, is_needed: impl Fn(&Garbage) -> bool) {
        let due = self.client.now() + self.client.settings().delete_after;
        while let Some(garbage) = self.new.lock().pop_front_if(|garbage| !is_needed(garbage)) {
            let mut queue = self.queue.lock();
            if queue.len() < QUEUE_MAX || !matches!(garbage, Garbage::Blob(..)) {
                queue.push_back((due, garbage));
            }
        }
    }

    /// Returns garbage to the queue, because it has readers or could not be deleted.
    pub(crate) fn postpone(&self, garbage: Vec<Garbage>) {
        let due = self.client.now() + self.client.settings().delete_after.max(RECHECK_AFTER);
        self.queue.lock().extend(garbage.into_iter().map(|garbage| (due, garbage)));
    }

    /// Takes the garbage for one step.
    pub(crate) fn take_due(&self) -> Vec<Garbage> {
        let (now, mut queue) = (self.client.now(), self.queue.lock());
        let (mut taken, mut objects) = (Vec::new(), 0);
        while objects < STEP_OBJECTS
            && let Some((_, garbage)) = queue.pop_front_if(|(due, _)| *due <= now)
        {
            objects += match &garbage {
                Garbage::Slots(_, slots) => slots.end - slots.start,
                Garbage::File(file) => file.len.div_ceil(PART_BYTES),
                Garbage::Body(_) | Garbage::Blob(..) => 1,
            };
            taken.push(garbage);
        }
        taken
    }
}

impl Garbage {
    /// The file, if this is one.
    pub(crate) fn file(&self) -> Option<FileName> {
        match self {
            Self::File(StoredFile { name, .. }) | Self::Blob(name, _) => Some(*name),
            Self::Slots(..) | Self::Body(_) => None,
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
            Self::File(file) => (file.name, file.len),
            Self::Blob(name, _) => (*name, measure(*name)?.unwrap_or(0)),
        };
        Ok((0..len.div_ceil(PART_BYTES)).map(|part| name.key(part)).collect())
    }
}

pub(crate) fn delete_keys(client: &Client, keys: &[String]) -> Result<()> {
    parallel::map(keys, client.settings().concurrency, |key| client.delete(key)).map(drop)
}
