//! Idempotent producers: a batch that is sent again is not stored again (`protocol.md` §8). The
//! producer's state is in the same log entry as the batch, so a crash cannot separate them.

use std::sync::Arc;

use crate::ids::{NodeTime, Record};
use crate::refusal::Refusal;
use crate::state::{Now, ProducerStamp, ProducerState, Stream};

/// The maximum number of producers that one stream remembers.
pub const PRODUCERS_MAX: usize = 10_000;

/// After this idle time, a producer may be forgotten to make room for a new one: seven days.
pub const PRODUCER_IDLE_MS: u64 = 7 * 24 * 60 * 60 * 1000;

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
    stream.extra.as_ref()?.producers.get(id).copied()
}

pub(crate) fn judge(stream: &Stream, stamp: &ProducerStamp, now: Now) -> Result<Verdict, Refusal> {
    let Some(known) = state(stream, &stamp.id) else {
        judge_first(stamp)?;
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

/// The producer to forget at the limit: the one that has been idle longest, if that is long enough.
fn room_for_one(stream: &Stream, now: Now) -> Result<Option<Arc<str>>, Refusal> {
    let Some(extra) = &stream.extra else {
        return Ok(None);
    };
    if extra.producers.len() < PRODUCERS_MAX {
        return Ok(None);
    }
    extra
        .producers
        .iter()
        .min_by_key(|(_, state)| state.at)
        .filter(|(_, state)| now.node.0.saturating_sub(state.at.0) >= PRODUCER_IDLE_MS)
        .map(|(id, _)| Some(Arc::clone(id)))
        .ok_or(Refusal::ProducerLimit { limit: PRODUCERS_MAX })
}

pub(crate) fn accept(stream: &mut Stream, stamp: &ProducerStamp, at: NodeTime, first: Record) {
    let last = (first, stream.next());
    let state = ProducerState { epoch: stamp.epoch, seq: stamp.seq, at, last };
    stream.extra_mut().producers.insert(Arc::clone(&stamp.id), state);
}
