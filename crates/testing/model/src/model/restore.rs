//! Restores: of one stream by the operator's routes, and of the whole server from a backup.

use std::mem::take;

use super::{Answer, Key, Model, Settings, offset};
use crate::ask::{Ask, Expect};

impl Model {
    /// `{stream}/restore`, where no limit of the bucket applies.
    pub(super) fn restore_stream(&mut self, ask: &Ask, key: Key, below: Option<&str>) -> Answer {
        let is_full = self.free_bytes(&key.0) == 0;
        self.coverage.count("usage: restore into a full bucket", is_full);
        let (limits, settings) = (take(&mut self.limits), self.settings);
        self.settings = Settings { bucket_bytes: None, bucket_streams: None, ..settings };
        let answer = match (ask.method, below) {
            ("PUT", None) => self.create(ask, key),
            ("PUT", Some(below)) => self.publish(ask, &key, below.strip_prefix("snapshot/")),
            _ => self.restore_message(ask, &key),
        };
        (self.limits, self.settings) = (limits, settings);
        answer
    }

    fn restore_message(&mut self, ask: &Ask, key: &Key) -> Answer {
        self.append(ask, key)?;
        let stream = self.stream(key)?;
        stream.restored += ask.body.len() as u64;
        Ok(Expect::empty(204).with("stream-next-offset", offset(stream.tail())))
    }

    /// Returns to the state of a backup. The time goes on, and no incarnation or lease stays.
    pub fn restore(&mut self, saved: Self) {
        let later = std::mem::replace(self, saved);
        self.pass(later.now - self.now);
        (self.coverage, self.incarnations) = (later.coverage, later.incarnations);
        (self.wakes, self.subscriptions_created) = (later.wakes, later.subscriptions_created);
        for subscription in self.subscriptions.values_mut() {
            let has_leases = subscription.pool.leases().next().is_some();
            self.coverage.count("pool: restore ends a lease", has_leases);
            subscription.pool.end_all_leases();
        }
        self.restart();
        for stream in self.streams.values_mut() {
            stream.tag = None;
            stream.redactions.earlier_incarnations.clear();
        }
        self.feed_tokens.clear();
        self.coverage.count("usage: restore lowers a total", later.read_bytes != self.read_bytes);
        self.usage_incarnations.clear();
        self.outdated_usage_incarnations.extend(later.usage_incarnations.into_values());
    }
}
