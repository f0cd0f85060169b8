//! How streams end, by a delete or by their lifetime, and what time and restarts do to them.

use super::write::Conditions;
use super::{Answer, Key, Life, Model, Stream, live};
use crate::ask::{Ask, Expect};

impl Model {
    pub(super) fn delete(&mut self, ask: &Ask, key: &Key) -> Answer {
        let stream = self.stream(key)?;
        Conditions::of(ask).check(stream)?;
        self.delete_stream(key);
        Ok(Expect::empty(204))
    }

    /// Deletes a stream. It is removed if no fork needs it, and so is its source if this was its
    /// last fork.
    fn delete_stream(&mut self, key: &Key) {
        let stream = &self.streams[key];
        let is_pending = self.slowest(key).is_some_and(|(cursor, _)| cursor < stream.tail());
        self.coverage.count("pending stream expires", is_pending && stream.expired);
        self.coverage.count("pending stream is deleted", is_pending && !stream.expired);
        self.streams.get_mut(key).expect("the caller has it").deleted = true;
        while let Some(key) = self.streams.iter().find_map(|(key, stream)| {
            let held = self.streams.values().any(|fork| fork.parent == Some(stream.id));
            (stream.deleted && !held).then(|| key.clone())
        }) {
            let removed = self.streams.remove(&key).map_or(0, |stream| stream.appended_bytes());
            *self.removed_bytes.entry(key.0.clone()).or_default() += removed;
            self.removed.push(key);
        }
    }

    /// Advances the clock.
    pub fn pass(&mut self, ms: u64) {
        for stream in self.streams.values_mut() {
            stream.times.resize(stream.messages.len(), self.now);
            stream.retention.times.resize(stream.messages.len(), self.now);
        }
        self.now += ms;
    }

    /// Restarts the server, which can extend each TTL by an eighth.
    pub fn restart(&mut self) {
        for stream in self.streams.values_mut() {
            if let Life::Ttl { seconds, late, .. } = &mut stream.life {
                *late += *seconds * 125;
            }
            (stream.secondary, stream.retention.overdue) = (0..0, None);
        }
        for (key, subscription) in &mut self.subscriptions {
            self.coverage.count("restart during a lease", subscription.is_leased());
            let has_leases = subscription.pool.leases().next().is_some();
            self.coverage.count("pool: lease outlasts a restart", has_leases);
            subscription.restart(&live(&self.streams, &key.0), self.now);
        }
    }

    /// Streams that have or may have expired. A request for each resolves its state.
    pub fn doubtful(&self) -> Vec<Key> {
        let now = self.now;
        let in_doubt = |stream: &Stream| match stream.life {
            Life::Endless => false,
            Life::Ttl { early, .. } => early <= now,
            Life::Until { at, .. } => at <= now,
        };
        let live = self.streams.iter().filter(|(_, stream)| !stream.deleted);
        live.filter(|(_, stream)| in_doubt(stream)).map(|(key, _)| key.clone()).collect()
    }

    /// Records whether a possibly expired stream still exists. Returns false if that is impossible.
    #[must_use]
    pub fn settle(&mut self, key: &Key, alive: bool) -> bool {
        let now = self.now;
        if !alive {
            self.streams.get_mut(key).expect("it was in doubt").expired = true;
            self.delete_stream(key);
        }
        !alive || matches!(self.streams[key].life, Life::Ttl { late, .. } if now < late)
    }
}
