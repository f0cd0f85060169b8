//! A stream can expire at a fixed time (`Stream-Expires-At`), or when it has not been used for some
//! time (`Stream-TTL`); see `protocol.md` §14. A crash must neither bring an expired stream back,
//! nor end one earlier than a response implied. But reads renew a TTL too, and logging each read
//! would be too expensive.
//!
//! So an expiry is a log entry, and replay gives the state that clients saw. A read logs its
//! renewal only if the last logged one is older than an eighth of the TTL, and then waits for that
//! commit. Recovery adds that eighth to each TTL. Restarting each TTL at recovery instead would
//! bring back the streams that expired while the server was down.
//!
//! Live readers never wait for a renewal. Maintenance logs theirs, at the same times for all
//! streams, because an object store bills each commit.

use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{NodeTime, StreamId, StreamName};
use crate::state::{Life, Now, State, Stream, View};
use crate::stream::delete;

/// Ends the stream if its lifetime is over, and does nothing otherwise.
pub(crate) fn expire(view: &View<'_>, name: &StreamName, now: Now) -> Result<Decision, Undecided> {
    match view.shard(name.shard())?.find(name) {
        Some(stream) if !stream.is_soft_deleted() && stream.expired(now) => end(view, stream),
        _ => Ok(Decision::Repeat(Receipt::Done)),
    }
}

/// Ends a stream that no client has deleted.
pub(crate) fn end(view: &View<'_>, stream: &Stream) -> Result<Decision, Undecided> {
    let group = if stream.has_forks() {
        delete::soft_delete(view, stream, Entry::Expired { id: stream.id })?
    } else {
        delete::end(view, stream)?
    };
    Ok(Decision::Write(group, Receipt::Done))
}

/// Records a renewal by reads, so that a crash does not shorten the window.
pub(crate) fn renew(view: &View<'_>, id: StreamId, now: Now) -> Result<Decision, Undecided> {
    match view.shard(id.shard())?.stream(id) {
        Some(stream)
            if stream.life().window_ms().is_some()
                && !stream.is_soft_deleted()
                && !stream.expired(now) =>
        {
            let entry = Entry::Renewed { id, at: now.node };
            Ok(Decision::Write(vec![entry.into()], Receipt::Done))
        }
        _ => Ok(Decision::Repeat(Receipt::Done)),
    }
}

impl State {
    pub(crate) fn apply_renewed(&mut self, id: StreamId, at: NodeTime) -> Effects {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.renew(at);
        }
        Effects::default()
    }

    /// Counts a live reader that connects (`joined`) or disconnects. The TTL window stops while
    /// there are readers, and restarts after the last one. A window that has ended is not
    /// restarted.
    pub fn count_reader(&mut self, id: StreamId, joined: bool, now: Now) {
        let stream = self.streams.get_mut(id).filter(|stream| !stream.expired(now));
        if let Some(Life::Ttl { grace, .. }) = stream.and_then(Stream::life_mut) {
            let readers = grace.0.readers;
            grace.0.readers = if joined { readers + 1 } else { readers.saturating_sub(1) };
            grace.0.renewed_at = grace.0.renewed_at.max(now.node);
        }
    }

    /// Renews the TTL window after a read. Returns true if a [`crate::command::Command::Renew`] is
    /// due: the newest *recorded* renewal is older than an eighth of the window. Recovery makes up
    /// for that much. A window that has ended is not renewed.
    pub fn renew(&mut self, id: StreamId, now: Now) -> bool {
        let stream = self.streams.get_mut(id).filter(|stream| !stream.expired(now));
        let life = stream.and_then(Stream::life_mut);
        let Some(Life::Ttl { window, renewed_at, grace, .. }) = life else {
            return false;
        };
        grace.0.renewed_at = grace.0.renewed_at.max(now.node);
        now.node.0.saturating_sub(renewed_at.0) > window.millis() / 8
    }

    /// Extends TTL windows after replay, because their last renewals may not have been recorded.
    pub fn grant_recovery_grace(&mut self) {
        self.streams.iter_mut().for_each(grant_recovery_grace);
    }

    /// The same for one stream.
    pub fn grant_recovery_grace_to(&mut self, id: StreamId) {
        self.streams.get_mut(id).into_iter().for_each(grant_recovery_grace);
    }
}

fn grant_recovery_grace(stream: &mut Stream) {
    if let Some(Life::Ttl { window, renewed_at, grace, .. }) = stream.life_mut() {
        let eighth = window.millis() / 8;
        grace.0.renewed_at = renewed_at.plus(eighth);
    }
}
