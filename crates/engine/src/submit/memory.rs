//! Streams remember their producers in memory, and an idempotency key is a producer too. When the
//! memory quota refuses a write, much of that memory may belong to writers that are long gone. This
//! module frees it, so that the write can be tried again. It forgets expired keys, and then idle
//! temporary producers (id `hw-tmp-…`). The bucket that has the most loses them first. A write does
//! one step of this work, and the maintenance thread does the rest.
//!
//! Low memory also lowers the limit of keys per stream. A stream beyond it accepts a new key only
//! in place of an expired one. So expired keys are forgotten only if that can admit the write.
//!
//! An index of idle producers would cost memory for each idle stream, on every server. Instead, a
//! server whose memory is full scans its streams, and keeps the result for further writes. Expired
//! keys need no full scan: only the few streams with very many keys lose them, and each shard knows
//! these.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};

use headwater_core::command::{Command, Decision};
use headwater_core::ids::{BucketId, NodeTime, StreamId};
use headwater_core::refusal::Refusal;
use headwater_core::state::{Now, Stream};
use headwater_core::stream::idle_producers::{ExpiredKeys, Forgettable};
use headwater_storage::Use;

use super::Writer;
use crate::EngineError;
use crate::shards::Shards;
use crate::usage::MemoryUse;

/// How often a write frees memory before it is refused. Other writes may take what it has freed.
const ATTEMPTS_MAX: usize = 3;

/// The most producers that are forgotten at once, while a worker may wait. The maintenance thread
/// forgets further ones.
const PRODUCERS_A_STEP: usize = 1_024;

/// The most producers that are forgotten under one lock of a shard.
const PRODUCERS_A_GROUP: usize = 64;

/// The most streams that are kept from one scan, and for how many milliseconds.
const CANDIDATES_MAX: usize = 65_536;
const CANDIDATES_KEPT_MS: u64 = 60_000;

/// After a scan that has found all candidates, the next one waits for a second, and for another
/// millisecond for each this many streams. Refused writes thus take little processor time.
const STREAMS_A_MS_OF_PAUSE: u64 = 100;
const PAUSE_MS_MIN: u64 = 1_000;

/// A scan counts expired keys in about this many samples, which takes a few milliseconds.
const SAMPLES_A_SCAN: usize = 4_096;

/// The producers that can be forgotten next.
#[derive(Default)]
pub(super) struct Forgetting {
    expired: Candidates,
    temporary: Candidates,
    /// What is left of the keys that the last scan has counted.
    expired_keys: ExpiredKeys,
    next_count: NodeTime,
    /// What the last step at full memory has freed too little for.
    unfinished: Option<MemoryUse>,
    /// The same for [`MemoryUse::ManyKeys`].
    unfinished_for_keys: Option<MemoryUse>,
}

/// The streams that may forget producers of one kind.
#[derive(Default)]
struct Candidates {
    /// In the order in which they lose their producers.
    streams: VecDeque<StreamId>,
    scanned_at: NodeTime,
    next_scan: NodeTime,
}

impl Writer {
    /// If a write was refused for lack of memory, forgets producers until the quota allows
    /// `wanted`. Returns whether the write is to be decided again. No shard may be locked.
    #[cold]
    pub(super) fn frees_memory(
        &self,
        refusal: &Refusal,
        wanted: MemoryUse,
        attempts: &mut usize,
    ) -> bool {
        let wanted = match refusal {
            Refusal::MemoryFull { .. } => wanted,
            _ if self.is_key_refused_for_memory(refusal) => MemoryUse::ManyKeys,
            _ => return false,
        };
        if *attempts == ATTEMPTS_MAX {
            return false;
        }
        *attempts += 1;
        let mut forgetting = self.idle_producers.lock();
        // Another write may have freed enough while this one has waited for the lock.
        if !self.usage.lacks_memory(wanted) {
            return true;
        }
        let before = self.usage.memory();
        if !self.begin_to_forget(&mut forgetting, wanted)
            && forgetting.unfinished(wanted).replace(wanted).is_none()
        {
            self.usage.begin_freeing(wanted, before);
        }
        !self.usage.lacks_memory(wanted)
    }

    /// Whether `refusal` is that of a key which the stream would take if more memory were free.
    pub(super) fn is_key_refused_for_memory(&self, refusal: &Refusal) -> bool {
        let Refusal::ProducerLimit { lowered_at: Some(keys), .. } = *refusal else { return false };
        keys < self.usage.full_producer_limit() as usize
    }

    /// Continues after a write that needed more than one step. Returns false if there is none.
    pub(crate) fn continue_to_free_memory(&self) -> bool {
        let Some(mut forgetting) = self.idle_producers.try_lock() else { return false };
        let Some(wanted) = forgetting.unfinished.or(forgetting.unfinished_for_keys) else {
            return false;
        };
        let mut left = PRODUCERS_A_STEP;
        if self.forget_both_kinds(&mut forgetting, wanted, &mut left) {
            *forgetting.unfinished(wanted) = None;
            self.usage.end_freeing(wanted);
        }
        true
    }

    /// Does the step of a write. Returns false if a further one may free more for `wanted`.
    fn begin_to_forget(&self, forgetting: &mut Forgetting, wanted: MemoryUse) -> bool {
        let mut left = PRODUCERS_A_STEP;
        forgetting.count_expired_keys(&self.shards, self.clock.now());
        if !self.can_keys_admit(forgetting, wanted, left) {
            if !self.forget(forgetting, Forgettable::Temporary, wanted, &mut left) {
                return false;
            }
            if !self.can_keys_admit(forgetting, wanted, left) {
                return true;
            }
        }
        self.forget_both_kinds(forgetting, wanted, &mut left)
    }

    /// Whether forgetting expired keys would admit a write whose step has `left` producers to go.
    /// At full memory, a whole step is enough for that: see [`crate::Usage::begin_freeing`].
    fn can_keys_admit(&self, forgetting: &Forgetting, wanted: MemoryUse, left: usize) -> bool {
        let ExpiredKeys { count, bytes } = forgetting.expired_keys;
        bytes >= self.usage.excess(wanted) || (wanted != MemoryUse::ManyKeys && count >= left)
    }

    /// Like [`Self::forget`], for expired keys and then for temporary producers.
    fn forget_both_kinds(
        &self,
        forgetting: &mut Forgetting,
        wanted: MemoryUse,
        left: &mut usize,
    ) -> bool {
        self.forget(forgetting, Forgettable::Expired, wanted, left)
            && self.forget(forgetting, Forgettable::Temporary, wanted, left)
    }

    /// Forgets about `left` producers at most. Returns false if more of them may help `wanted`.
    fn forget(
        &self,
        forgetting: &mut Forgetting,
        which: Forgettable,
        wanted: MemoryUse,
        left: &mut usize,
    ) -> bool {
        if which == Forgettable::Temporary && wanted == MemoryUse::ManyKeys {
            return true;
        }
        while !self.usage.has_spare_memory(wanted) {
            if *left == 0 {
                return false;
            }
            let candidates = forgetting.candidates(which);
            let Some(id) = candidates.first(&self.shards, which, self.clock.now()) else { break };
            // If the log takes no entries, the write is refused as without idle producers.
            let Ok(count) = self.forget_producers_of(id, which) else { break };
            if count < PRODUCERS_A_GROUP {
                candidates.streams.pop_front();
            }
            if which == Forgettable::Expired {
                forgetting.note_forgotten_keys(count);
            }
            *left = left.saturating_sub(count.max(1));
        }
        true
    }

    /// Returns the number of producers that the stream has forgotten.
    fn forget_producers_of(&self, id: StreamId, which: Forgettable) -> Result<usize, EngineError> {
        let mut locked = self.shards.lock(&[id.shard()]);
        let now = self.clock.now();
        let command = Command::ForgetProducers(id, which, PRODUCERS_A_GROUP);
        let Ok(Decision::Write(group, _)) = locked.view(|view| command.decide(view, now)) else {
            return Ok(0);
        };
        self.write(&mut locked, &group, Use::Normal, now, &mut Vec::new())?;
        Ok(group.len())
    }
}

impl Forgetting {
    fn unfinished(&mut self, wanted: MemoryUse) -> &mut Option<MemoryUse> {
        match wanted {
            MemoryUse::Create | MemoryUse::Enlarge => &mut self.unfinished,
            MemoryUse::ManyKeys => &mut self.unfinished_for_keys,
        }
    }

    /// Scans for expired keys and counts them, unless that was done a moment ago.
    fn count_expired_keys(&mut self, shards: &Shards, now: Now) {
        if now.node < self.next_count {
            return;
        }
        self.next_count = now.node.plus(PAUSE_MS_MIN);
        self.expired.scan(shards, Forgettable::Expired, now);
        self.expired_keys = ExpiredKeys::default();
        let samples = SAMPLES_A_SCAN.div_ceil(self.expired.streams.len().max(1));
        for id in &self.expired.streams {
            let locked = shards.lock(&[id.shard()]);
            let stream = locked.get(id.shard()).and_then(|state| state.stream(*id));
            let keys = stream.map(|it| it.expired_keys(now, samples)).unwrap_or_default();
            self.expired_keys.count += keys.count;
            self.expired_keys.bytes += keys.bytes;
        }
    }

    fn note_forgotten_keys(&mut self, forgotten: usize) {
        let ExpiredKeys { count, bytes } = &mut self.expired_keys;
        let bytes_a_key = bytes.div_ceil((*count).max(1) as u64);
        *bytes = bytes.saturating_sub(bytes_a_key * forgotten as u64);
        *count = count.saturating_sub(forgotten);
    }

    fn candidates(&mut self, which: Forgettable) -> &mut Candidates {
        match which {
            Forgettable::Expired => &mut self.expired,
            Forgettable::Temporary => &mut self.temporary,
        }
    }
}

impl Candidates {
    fn first(&mut self, shards: &Shards, which: Forgettable, now: Now) -> Option<StreamId> {
        let is_outdated = self.scanned_at.plus(CANDIDATES_KEPT_MS) <= now.node;
        if (self.streams.is_empty() || is_outdated) && self.next_scan <= now.node {
            self.scan(shards, which, now);
        }
        self.streams.front().copied()
    }

    fn scan(&mut self, shards: &Shards, which: Forgettable, now: Now) {
        self.streams = scan(shards, which, now);
        self.scanned_at = now.node;
        if self.streams.len() < CANDIDATES_MAX {
            let pause_ms = PAUSE_MS_MIN + shards.stream_count() / STREAMS_A_MS_OF_PAUSE;
            self.next_scan = now.node.plus(pause_ms);
        }
    }
}

/// The streams of one bucket that may forget producers.
#[derive(Default)]
struct BucketCandidates {
    producers: usize,
    streams: Vec<(NodeTime, StreamId)>,
}

/// The first candidates: by bucket, and in a bucket from the stream with the oldest producer on.
fn scan(shards: &Shards, which: Forgettable, now: Now) -> VecDeque<StreamId> {
    let mut by_bucket: HashMap<BucketId, BucketCandidates> = HashMap::new();
    let mut add = |stream: &Stream| {
        let Some(idle) = stream.idle_producers(which, now) else { return };
        let bucket = match by_bucket.get_mut(stream.name.bucket_str()) {
            Some(known) => known,
            None => by_bucket.entry(stream.name.bucket()).or_default(),
        };
        bucket.producers += idle.count;
        bucket.streams.push((idle.since, stream.id));
    };
    for shard in shards.all() {
        let state = &shard.lock().state;
        match which {
            Forgettable::Temporary => state.streams_unsorted().for_each(&mut add),
            Forgettable::Expired => state.streams_with_many_producers().for_each(&mut add),
        }
    }
    let mut buckets = Vec::from_iter(by_bucket);
    buckets.sort_by_cached_key(|(id, bucket)| (Reverse(bucket.producers), id.clone()));
    let streams = buckets.into_iter().flat_map(|(_, mut bucket)| {
        bucket.streams.sort_unstable();
        bucket.streams
    });
    streams.map(|(_, id)| id).take(CANDIDATES_MAX).collect()
}
