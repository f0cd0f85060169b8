//! `Stream-Lease`: after the end of its lease, a request changes nothing.

use std::collections::BTreeMap;

use super::{Answer, Model, Settings};
use crate::ask::{Ask, Expect};

impl Model {
    /// Whether a request has a lease that has ended.
    pub(super) fn has_ended_lease(&self, ask: &Ask) -> bool {
        let mut running = self.subscriptions.values().flat_map(|it| it.pool.leases());
        ask.header("stream-lease").is_some_and(|lease| !running.any(|it| it == lease))
    }

    /// Refuses a request with an ended lease if it would change a stream. Duplicates and other
    /// refusals get their usual response.
    pub(super) fn dispatch_with_lease(&mut self, ask: &Ask) -> Answer {
        if ask.header("stream-lease").is_none() || matches!(ask.method, "GET" | "HEAD") {
            return self.dispatch(ask);
        }
        if !self.has_ended_lease(ask) {
            let answer = self.dispatch(ask);
            self.coverage.count("pool: running lease allows a write", answer.is_ok());
            return answer;
        }
        let mut trial = self.clone();
        // Only `/-/append` and the length of a snapshot meet the quotas before the lease.
        if ask.stream.is_some() && !ask.resource.starts_with("snapshot") {
            trial.settings = Settings { bucket_bytes: None, bucket_streams: None, ..self.settings };
            trial.limits = BTreeMap::new();
        }
        let is_accepted = trial.dispatch(ask).is_ok();
        let is_fenced = trial.stored_state() != self.stored_state();
        self.coverage.count("pool: ended lease refuses a write", is_fenced);
        self.coverage.count("pool: ended lease allows a repetition", is_accepted && !is_fenced);
        if is_fenced { Err(self.fenced(ask)) } else { self.dispatch(ask) }
    }

    fn fenced(&self, ask: &Ask) -> Expect {
        let key = ask.stream.as_ref().map(|id| super::key(ask.surface, &ask.bucket, id));
        let stream = key.and_then(|key| self.streams.get(&key));
        let retained = stream.filter(|_| ask.resource.split('/').next() == Some("retention"));
        Expect::problem(409, "FENCED")
            .with_some("stream-retained-offset", retained.map(|it| super::offset(it.retained)))
    }

    /// Each write changes this.
    fn stored_state(&self) -> Vec<impl PartialEq> {
        let all = self.streams.values();
        all.map(|it| (it.id, it.deleted, it.writes, it.retained, &it.snapshot)).collect()
    }
}
