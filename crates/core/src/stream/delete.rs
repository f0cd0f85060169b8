//! `DELETE {stream}`: removes a stream (`protocol.md` §12). If forks need its bytes, it is
//! soft-deleted first, and removed with its last fork. A chain of forks is removed from the fork to
//! its source, one stream per group of entries.

use super::usage;
use crate::decision::{Decision, Logged, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{StreamId, StreamName};
use crate::refusal::Refusal;
use crate::state::{DiscardedProducers, Now, Rare, State, Stream, View};

pub(crate) fn delete(view: &View<'_>, name: &StreamName, now: Now) -> Result<Decision, Undecided> {
    let stream = view.shard(name.shard())?.live(name, now)?;
    let group = if stream.has_forks() {
        soft_delete(view, stream, Entry::SoftDeleted { id: stream.id })?
    } else {
        end(view, stream)?
    };
    Ok(Decision::Write(group, Receipt::Done))
}

/// Removes a soft-deleted stream. Does nothing if the stream is gone or forks need it.
pub(crate) fn remove(view: &View<'_>, id: StreamId) -> Result<Decision, Undecided> {
    match view.shard(id.shard())?.stream(id) {
        Some(stream) if stream.is_soft_deleted() && !stream.has_forks() => {
            Ok(Decision::Write(end(view, stream)?, Receipt::Done))
        }
        _ => Ok(Decision::Repeat(Receipt::Done)),
    }
}

/// The entries that soft-delete `stream`, which has forks. `reason` is [`Entry::SoftDeleted`] or
/// [`Entry::Expired`].
pub(crate) fn soft_delete(
    view: &View<'_>,
    stream: &Stream,
    reason: Entry,
) -> Result<Vec<Logged>, Undecided> {
    view.shard(stream.name.bucket().shard())?;
    let listed = Entry::ListedAsSoftDeleted { name: stream.name.clone() };
    Ok(vec![reason.into(), listed.into()])
}

/// The entries that remove `stream`, which has no forks, on all shards that they affect.
pub(crate) fn end(view: &View<'_>, stream: &Stream) -> Result<Vec<Logged>, Undecided> {
    view.shard(stream.name.bucket().shard())?;
    let (id, name) = (stream.id, stream.name.clone());
    let was_soft_deleted = stream.is_soft_deleted();
    let mut group =
        vec![Entry::Removed { id }.into(), Entry::Unlisted { name, was_soft_deleted }.into()];
    if let Some(origin) = stream.origin() {
        let source = origin.source_id;
        view.shard(source.shard())?;
        group.push(Entry::ForkReleased { source, fork: id }.into());
    }
    group.extend(usage::of_removed(stream).map(Logged::from));
    Ok(group)
}

impl Stream {
    /// Checks that clients may use the stream. An expired stream gives 404. A stream that a client
    /// deleted gives 410 while forks need its bytes. Later it is removed, and its name gives 404.
    pub fn check_live(&self, now: Now) -> Result<(), Refusal> {
        match self.rare().filter(|rare| rare.soft_deleted) {
            Some(rare) if rare.expired => Err(Refusal::StreamNotFound),
            Some(_) => Err(Refusal::StreamDeleted),
            None if self.expired(now) => Err(Refusal::StreamNotFound),
            None => Ok(()),
        }
    }
}

impl State {
    /// Takes the producers out of a stream that `entry` ends, if they are too many to drop under a
    /// lock. The entry must be applied next, and then has the same effect as without this.
    pub fn discard_producers_for(&mut self, entry: &Entry) -> Option<DiscardedProducers> {
        let (Entry::SoftDeleted { id } | Entry::Expired { id } | Entry::Removed { id }) = entry
        else {
            return None;
        };
        self.streams.get_mut(*id)?.extra.as_mut()?.producers.discard()
    }

    /// Soft-deletes a stream. `expired` is true if its lifetime ended, and false if a client
    /// deleted it.
    pub(crate) fn apply_soft_deleted(&mut self, id: StreamId, expired: bool) -> Effects {
        let Some(stream) = self.streams.get_mut(id) else {
            return Effects::default();
        };
        // Data that no request can reach is dropped. The source, the forks and the masks are kept.
        stream.change_rare(|rare| {
            let Rare { origin, unmetered_bytes, forks, revision, masks, .. } = std::mem::take(rare);
            let kept = Rare { origin, unmetered_bytes, forks, revision, masks, ..Rare::default() };
            *rare = Rare { soft_deleted: true, expired, ..kept };
        });
        let extra = stream.extra_mut();
        (extra.producers, extra.closed_by, extra.attributes) = Default::default();
        let dropped = stream.change_history(|history| {
            (history.rule, history.publish_times) = Default::default();
            history.snapshot.take()
        });
        Effects {
            changed: Some(id),
            blob_dropped: dropped.and_then(|snapshot| snapshot.stored_blob()),
            ..Effects::default()
        }
    }

    pub(crate) fn apply_removed(&mut self, id: StreamId) -> Effects {
        let Some(stream) = self.streams.remove(id) else {
            return Effects::default();
        };
        Effects {
            changed: Some(id),
            removed: Some(id),
            blob_dropped: stream.snapshot().and_then(|snapshot| snapshot.stored_blob()),
            freed: stream.tail.0.saturating_sub(stream.retained().0),
            ..Effects::default()
        }
    }

    pub(crate) fn apply_fork_released(&mut self, source: StreamId, fork: StreamId) -> Effects {
        let Some(stream) = self.streams.get_mut(source) else {
            return Effects::default();
        };
        stream.change_rare(|rare| {
            rare.forks.remove(&fork);
        });
        if stream.has_forks() {
            return Effects::default();
        }
        let hidden = stream.is_soft_deleted();
        Effects {
            removable: hidden.then_some(source),
            // The lifetime may have ended while forks needed the stream, so its deadline is checked
            // again.
            timed: stream.deadline().map(|_| source),
            ..Effects::default()
        }
    }
}
