//! Idempotent producers: a batch that is sent again is not stored again (`protocol.md` §8). The
//! producer's state is in the same log entry as the batch, so a crash cannot separate them.

use std::sync::Arc;

use crate::ids::{NodeTime, Record, RecordRange};
use crate::refusal::Refusal;
use crate::state::producers::{Idle, LAST_FORGOTTEN, Producers, REPLACED_FROM, is_temporary};
pub use crate::state::producers::{PRODUCER_IDLE_MS, TEMPORARY_PREFIX};
use crate::state::{Now, ProducerStamp, ProducerState, Stream};

/// A stream has room for this many temporary producers, however many other producers it has.
pub const TEMPORARY_PLACES: usize = 1_000;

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

pub(crate) fn judge(
    stream: &Stream,
    stamp: &ProducerStamp,
    retry_age_ms: Option<u32>,
    now: Now,
) -> Result<Verdict, Refusal> {
    let Some(known) = stream.producer(&stamp.id) else {
        judge_first(stamp)?;
        if is_temporary(&stamp.id)
            && retry_age_ms.is_some_and(|age| may_have_evicted(stream, age.into(), now))
        {
            return Err(Refusal::ProducerForgotten);
        }
        return Ok(Verdict::Accept { evicted: room_for(stream, &stamp.id, now)? });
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
        let expected = match self.producer(&stamp.id) {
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

/// The producer to forget for the new producer `id`.
fn room_for(stream: &Stream, id: &str, now: Now) -> Result<Option<Arc<str>>, Refusal> {
    let Some(producers) = stream.extra.as_ref().map(|it| &it.producers) else { return Ok(None) };
    let limit = now.producer_limit as usize;
    let count = producers.len();
    if count >= limit && !is_temporary(id) && producers.key_count() >= limit {
        let lowered_at = now.is_producer_limit_lowered.then(|| producers.key_count());
        let refusal = Refusal::ProducerLimit { limit, lowered_at };
        let expired = producers.expired(now.node).next().ok_or(refusal)?;
        return Ok(Some(expired.id));
    }
    if count >= REPLACED_FROM
        && let Some(evicted) = evicted_among_many(producers, id, now)
    {
        return Ok(Some(evicted.id));
    }
    Ok(now.is_memory_full.then(|| evicted_for_memory(producers, id, now)).flatten())
}

/// Of the producers that may be forgotten, the one idle longest. Up to [`TEMPORARY_PLACES`]
/// temporary ones stay, and come on top of the limit.
fn evicted_among_many(producers: &Producers, id: &str, now: Now) -> Option<Idle> {
    let temporary = producers.temporary_count();
    let lacks_place = temporary + usize::from(is_temporary(id)) > TEMPORARY_PLACES;
    let old_temporary = (lacks_place || now.is_memory_full).then(|| producers.temporary().next());
    producers.expired(now.node).take(1).chain(old_temporary.flatten()).min()
}

/// The producer to forget if memory is full: the temporary one idle longest. A stream that has
/// lost all of them to other streams may have one again.
fn evicted_for_memory(producers: &Producers, id: &str, now: Now) -> Option<Arc<str>> {
    match producers.temporary().next() {
        Some(oldest) => is_idle_for(TEMPORARY_IDLE_MS, &oldest, now).then_some(oldest.id),
        None if is_temporary(id) => producers.shared_id(LAST_FORGOTTEN),
        None => None,
    }
}

pub(crate) fn is_idle_for(ms: u64, idle: &Idle, now: Now) -> bool {
    idle.since.plus(ms) <= now.node
}

/// Whether a temporary producer that wrote in the last `age_ms` may be forgotten by now.
fn may_have_evicted(stream: &Stream, age_ms: u64, now: Now) -> bool {
    let until = stream.extra.as_ref().and_then(|extra| extra.producers.forgotten_until());
    until.is_some_and(|until| until.plus(age_ms + TRANSIT_MS) >= now.node)
}

/// Forgets a producer. An open stream keeps the time of a temporary one, to judge its retries.
pub(crate) fn forget(stream: &mut Stream, id: &str) {
    let keeps_time = is_temporary(id) && !stream.closed();
    let producers = &mut stream.extra_mut().producers;
    if let Some(state) = producers.remove(id)
        && keeps_time
    {
        producers.note_forgotten(state.at);
    }
}

pub(crate) fn accept(stream: &mut Stream, stamp: &ProducerStamp, at: NodeTime, first: Record) {
    let last = RecordRange { start: first, next: stream.next() };
    let state = ProducerState { epoch: stamp.epoch, seq: stamp.seq, at, last };
    let producers = &mut stream.extra_mut().producers;
    producers.insert(&stamp.id, state);
    if stamp.seq == 0 && producers.len() >= REPLACED_FROM {
        // Without this, an image of the stream would look like one of an older version.
        producers.note_forgotten(NodeTime(0));
    }
}
