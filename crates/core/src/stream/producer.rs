//! Idempotent producers: a batch that is sent again is not stored again (`protocol.md` §8). The
//! producer's state is in the same log entry as the batch, so a crash cannot separate them.

use std::sync::Arc;

use crate::ids::{NodeTime, Record, RecordRange};
use crate::refusal::Refusal;
pub use crate::state::producers::TEMPORARY_PREFIX;
use crate::state::producers::{Idle, LAST_FORGOTTEN, is_temporary};
use crate::state::{Now, ProducerStamp, ProducerState, Stream};

/// The maximum number of producers that one stream remembers.
pub const PRODUCERS_MAX: usize = 10_000;

/// After this idle time, a producer may be forgotten to make room for a new one: seven days.
pub const PRODUCER_IDLE_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// After this idle time, a temporary producer may be forgotten to save memory. A younger retry
/// is never refused for that reason, and the client packages retry an append for this long.
pub const TEMPORARY_IDLE_MS: u64 = 60_000;

/// How long a retry may have been on its way, in addition to the age that it states.
const TRANSIT_MS: u64 = 1000;

/// The result of checking a producer's headers on an open stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It is the next batch.
    Accept {
        /// The producer that is forgotten to make room for a new one.
        evicted: Option<Arc<str>>,
    },
    /// The batch was accepted before.
    Repeat(ProducerState),
}

pub(crate) fn state(stream: &Stream, id: &str) -> Option<ProducerState> {
    stream.extra.as_ref()?.producers.get(id).map(|(_, state)| *state)
}

pub(crate) fn judge(
    stream: &Stream,
    stamp: &ProducerStamp,
    retry_age_ms: Option<u32>,
    now: Now,
) -> Result<Verdict, Refusal> {
    let Some(known) = state(stream, &stamp.id) else {
        judge_first(stamp)?;
        if is_temporary(&stamp.id)
            && retry_age_ms.is_some_and(|age| may_have_evicted(stream, age.into(), now))
        {
            return Err(Refusal::ProducerForgotten);
        }
        return Ok(Verdict::Accept { evicted: room_for_one(stream, now)? });
    };
    if stamp.epoch < known.epoch {
        Err(Refusal::ProducerFenced { current: known.epoch })
    } else if stamp.epoch > known.epoch {
        if stamp.seq == 0 {
            Ok(Verdict::Accept { evicted: None })
        } else {
            Err(Refusal::ProducerEpochStart { received: stamp.seq })
        }
    } else if stamp.seq <= known.seq {
        Ok(Verdict::Repeat(known))
    } else if stamp.seq == known.seq + 1 {
        Ok(Verdict::Accept { evicted: None })
    } else {
        Err(Refusal::ProducerGap { expected: known.seq + 1, received: stamp.seq })
    }
}

impl Stream {
    /// The number of the batch that has to come next, if the batch of `stamp` is a later one. The
    /// missing batches may only have been overtaken, so that it can be accepted after them.
    pub fn missing_batch(&self, stamp: &ProducerStamp) -> Option<u64> {
        let expected = match state(self, &stamp.id) {
            Some(known) if stamp.epoch < known.epoch => return None,
            Some(known) if stamp.epoch == known.epoch => known.seq + 1,
            _ => 0,
        };
        (stamp.seq > expected && !self.closed() && !self.is_soft_deleted()).then_some(expected)
    }
}

/// Checks that this can be the first batch of a producer.
pub(crate) fn judge_first(stamp: &ProducerStamp) -> Result<(), Refusal> {
    match stamp.seq {
        0 => Ok(()),
        received => Err(Refusal::ProducerGap { expected: 0, received }),
    }
}

/// The producers that can be forgotten first, if the stream has no room for another one.
fn at_limit(stream: &Stream) -> Option<impl Iterator<Item = &Idle>> {
    let producers = &stream.extra.as_ref()?.producers;
    (producers.len() >= PRODUCERS_MAX).then(|| producers.idle_longest())
}

/// For how many milliseconds a producer could have been forgotten. `None` if it has to be kept.
fn evictable_for(idle: &Idle, now: Now) -> Option<u64> {
    let kept_for = if is_temporary(&idle.id) { 0 } else { PRODUCER_IDLE_MS };
    now.node.0.saturating_sub(idle.since.0).checked_sub(kept_for)
}

/// The producer to forget at the limit: of those that may be forgotten, the one idle longest.
fn room_for_one(stream: &Stream, now: Now) -> Result<Option<Arc<str>>, Refusal> {
    let Some(producers) = at_limit(stream) else { return Ok(evicted_for_memory(stream, now)) };
    producers
        .filter(|idle| evictable_for(idle, now).is_some())
        .min()
        .map(|idle| Some(Arc::clone(&idle.id)))
        .ok_or(Refusal::ProducerLimit { limit: PRODUCERS_MAX })
}

/// The producer to forget below the limit, if memory is full: the temporary one idle longest.
fn evicted_for_memory(stream: &Stream, now: Now) -> Option<Arc<str>> {
    let extra = stream.extra.as_ref().filter(|_| now.is_memory_full)?;
    let oldest = extra.producers.oldest_temporary()?;
    (oldest.since.plus(TEMPORARY_IDLE_MS) <= now.node).then_some(oldest.id)
}

/// Whether a temporary producer that wrote in the last `age_ms` may be forgotten by now.
fn may_have_evicted(stream: &Stream, age_ms: u64, now: Now) -> bool {
    may_have_evicted_at_limit(stream, age_ms, now)
        || may_have_evicted_for_memory(stream, age_ms, now)
}

/// Producers go in the order of their last batches, so the last one that went decides.
fn may_have_evicted_for_memory(stream: &Stream, age_ms: u64, now: Now) -> bool {
    state(stream, LAST_FORGOTTEN).is_some_and(|last| last.at.plus(age_ms + TRANSIT_MS) >= now.node)
}

/// It cannot have happened if a remaining producer was evictable for all that time, because that
/// one would have gone first.
fn may_have_evicted_at_limit(stream: &Stream, age_ms: u64, now: Now) -> bool {
    at_limit(stream).is_some_and(|mut producers| {
        !producers.any(|idle| evictable_for(idle, now) > Some(age_ms + TRANSIT_MS))
    })
}

/// Forgets an evicted producer. Below the limit, the number of producers does not show that one is
/// gone, so its state stays as [`LAST_FORGOTTEN`].
pub(crate) fn forget(stream: &mut Stream, id: &str) {
    let kept = state(stream, id).filter(|_| at_limit(stream).is_none());
    let producers = &mut stream.extra_mut().producers;
    producers.remove(id);
    if let Some(state) = kept {
        producers.insert(&LAST_FORGOTTEN.into(), state);
    }
}

pub(crate) fn accept(stream: &mut Stream, stamp: &ProducerStamp, at: NodeTime, first: Record) {
    let last = RecordRange { start: first, next: stream.next() };
    let state = ProducerState { epoch: stamp.epoch, seq: stamp.seq, at, last };
    stream.extra_mut().producers.insert(&stamp.id, state);
}
