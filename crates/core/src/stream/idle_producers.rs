//! Forgets idle temporary producers and expired keys, so that their memory is free for other
//! streams (`protocol.md` §8).

use smallvec::SmallVec;

use crate::decision::{Decision, Logged, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{NodeTime, StreamId};
pub use crate::state::producers::ExpiredKeys;
use crate::state::producers::{Idle, REPLACED_FROM};
use crate::state::{Now, State, Stream, View};
use crate::stream::producer::{self, TEMPORARY_IDLE_MS, is_idle_for};

/// Which producers a stream forgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forgettable {
    /// Temporary ones that have been idle for a minute.
    Temporary,
    /// Others that have expired, as far as the stream has more than 10,000 of them. A smaller
    /// stream forgets none, since a job that runs once a month relies on its producer.
    Expired,
}

/// The producers of one kind, of a stream that may forget one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdleProducers {
    /// The number of all its producers of that kind.
    pub count: usize,
    /// The time of the last batch of the one that is idle longest.
    pub since: NodeTime,
}

impl Stream {
    /// `None` if the stream may forget no such producer to free memory.
    pub fn idle_producers(&self, which: Forgettable, now: Now) -> Option<IdleProducers> {
        let producers = &self.extra.as_ref()?.producers;
        let since = self.forgettable(which, 1, now).first()?.since;
        let count = match which {
            Forgettable::Temporary => producers.temporary_count(),
            Forgettable::Expired => producers.key_count(),
        };
        Some(IdleProducers { count, since })
    }

    /// What forgetting all of [`Forgettable::Expired`] would free. The time for this grows with
    /// `samples`, each of which has up to 64 keys. With more keys, the result is an estimate.
    pub fn expired_keys(&self, now: Now, samples: usize) -> ExpiredKeys {
        let of_extra = self.extra.as_ref().map(|it| it.producers.expired_keys(now.node, samples));
        of_extra.unwrap_or_default()
    }

    /// The producer that has closed the stream stays, so that it can repeat its request.
    fn forgettable(&self, which: Forgettable, most: usize, now: Now) -> SmallVec<[Idle; 1]> {
        let Some(extra) = &self.extra else { return SmallVec::new() };
        let may_go = |idle: &Idle| extra.closed_by.as_ref() != Some(&idle.id);
        match which {
            Forgettable::Temporary => (extra.producers.temporary())
                .take_while(|idle| is_idle_for(TEMPORARY_IDLE_MS, idle, now))
                .filter(may_go)
                .take(most)
                .collect(),
            Forgettable::Expired => {
                let surplus = extra.producers.key_count().saturating_sub(REPLACED_FROM);
                extra.producers.expired(now.node).filter(may_go).take(most.min(surplus)).collect()
            }
        }
    }
}

/// Forgets up to `most` producers of a stream, from the one that is idle longest on.
pub(crate) fn forget(
    view: &View<'_>,
    id: StreamId,
    which: Forgettable,
    most: usize,
    now: Now,
) -> Result<Decision, Undecided> {
    let entries = view.shard(id.shard())?.stream(id).into_iter().flat_map(|stream| {
        let written_at = stream.written_at;
        let entry =
            move |idle: Idle| Entry::ProducerForgotten { id, written_at, producer: idle.id };
        stream.forgettable(which, most, now).into_iter().map(entry)
    });
    let group: Vec<_> = entries.map(Logged::from).collect();
    if group.is_empty() {
        return Ok(Decision::Repeat(Receipt::Done));
    }
    Ok(Decision::Write(group, Receipt::Done))
}

impl State {
    pub(crate) fn apply_producer_forgotten(&mut self, id: StreamId, producer: &str) -> Effects {
        if let Some(stream) = self.streams.get_mut(id) {
            producer::forget(stream, producer);
        }
        Effects::default()
    }
}
