//! Retention rules. The server chooses when a rule acts, so the model checks two bounds: a rule
//! never acts early, and does what is due within a limited time.

use super::retention::{Retention, Rule, Verdict};
use super::write::Conditions;
use super::{Answer, Key, Model, Snapshot, Stream};
use crate::ask::{Ask, Expect};
use crate::check;

/// How long a due action may take, without and with a wait for subscriptions.
const LATE_MS: u64 = 2_000;
const LATE_AFTER_ACK_MS: u64 = 61_000;

/// How long a limit of size waits for subscriptions without `max-unacked-age`.
const DEFAULT_WAIT_MS: u64 = 3_600_000;

impl Model {
    pub(super) fn set_rule(&mut self, ask: &Ask, key: &Key) -> Answer {
        let stream = self.stream(key)?;
        let rule = Rule::of(ask)?.unwrap_or_default();
        if rule != stream.retention.rule {
            Conditions::of(ask).check(stream)?;
            let state = &mut stream.retention;
            (state.rule, state.ages_from) = (rule.clone(), stream.written_at);
            (state.waits_for, state.overdue) = (None, None);
            stream.writes += 1;
        }
        Ok(Expect::empty(204).with("stream-retention", rule.0))
    }

    /// The streams that have a rule.
    pub fn with_rule(&self) -> Vec<Key> {
        let all =
            self.streams.iter().filter(|(_, it)| !it.deleted && it.retention.rule.text().is_some());
        all.map(|(key, _)| key.clone()).collect()
    }

    /// Checks and applies what the rule of a stream has done, according to a response to HEAD.
    pub fn learn_rule(&mut self, key: &Key, head: &check::Answer) -> Result<(), String> {
        let (now, [allowed, due]) =
            (self.now, [false, true].map(|is_late| self.verdict(key, is_late)));
        if head.status == 404 && allowed.ends {
            self.coverage.count("rule ends a stream", true);
            let _ended = self.settle(key, false);
            return Ok(());
        }
        let stream = self.streams.get_mut(key).expect("it has a rule");
        let retained = head.header("stream-retained-offset").and_then(|it| it.parse().ok());
        let waits_for = head.header("stream-retention-waits-for").map(str::to_owned);
        let found =
            Verdict { ends: head.status != 200, retained: retained.unwrap_or(0), waits_for };
        let is_allowed = (stream.retained..=allowed.retained).contains(&found.retained);
        if found.ends || !is_allowed || stream.record_at(found.retained).is_none() {
            return Err(format!("the rule has left {found:?}, but allows only {allowed:?}"));
        }
        if found.retained > stream.retained {
            self.coverage.count("rule trims a fork", stream.is_fork());
            self.coverage.count("rule trims under a snapshot", stream.own_snapshot().is_some());
            stream.trim_by_rule(found.retained);
        }
        let reason = found.waits_for.as_deref().unwrap_or_default();
        self.coverage.count("rule waits for the grace", reason == "snapshot-grace");
        self.coverage.count("rule waits for a subscription", reason.starts_with("subscription"));
        let is_by_default = stream.retention.rule.value("max-unacked-age").is_none();
        let waits_by_default = is_by_default && reason.starts_with("subscription");
        self.coverage.count("limit of size waits by default", waits_by_default);
        let is_behind =
            due.ends || found.retained < due.retained || (allowed == due && found != due);
        stream.retention.waits_for = found.waits_for;
        stream.retention.check_delay(is_behind.then_some(due), now)
    }

    /// What the rule of a stream may do now, or with `is_late`, what it has to do.
    fn verdict(&self, key: &Key, is_late: bool) -> Verdict {
        let stream = &self.streams[key];
        let Retention { rule, publishes, .. } = &stream.retention;
        let older =
            |name| rule.value(name).map(|age| stream.older_than(age * 1000, self.now, is_late));
        let mut retained =
            stream.over_size().max(older("max-age").unwrap_or(0)).max(stream.retained);
        let mut waits_for = None;
        if let Some(snapshot) = stream.own_snapshot() {
            let verified =
                publishes.iter().filter(|it| it.0 + self.settings.snapshot_grace_ms <= self.now);
            let covered = verified.map(|it| it.1).fold(stream.retained, u64::max);
            if covered < retained {
                let reason = if covered < snapshot.offset { "snapshot-grace" } else { "snapshot" };
                (retained, waits_for) = (covered, Some(reason.to_owned()));
            }
        }
        let mut ends =
            rule.value("delete-after").is_some_and(|age| stream.written_at + age * 1000 < self.now);
        // The default wait delays no age. It ends in a bucket that is nearly full, which one with a
        // quota may have been at the time of the server's check.
        let has_quota = self.limits_of(&key.0).bucket_bytes.is_some();
        let waits_by_default = rule.value("max-unacked-age").is_none() && !ends;
        let by_default = (waits_by_default && (is_late || !has_quota)).then(|| {
            stream.older_than(DEFAULT_WAIT_MS, self.now, is_late).max(older("max-age").unwrap_or(0))
        });
        let too_old = older("max-unacked-age").or(by_default);
        if let Some((too_old, (cursor, id))) = too_old.zip(self.slowest(key)) {
            let kept = cursor.max(too_old).max(stream.retained);
            if kept < retained || (ends && kept < stream.tail()) {
                (ends, retained) = (false, retained.min(kept));
                waits_for = Some(format!("subscription={id}"));
            }
        }
        Verdict { ends, retained, waits_for }
    }
}

impl Retention {
    fn check_delay(&mut self, due: Option<Verdict>, now: u64) -> Result<(), String> {
        let same = self.overdue.take().filter(|(before, _)| Some(before) == due.as_ref());
        self.overdue = same.or(due.map(|due| (due, now)));
        let is_waiting = self.waits_for.as_ref().is_some_and(|it| it.starts_with("subscription"));
        let may_wait = is_waiting || self.rule.value("max-unacked-age").is_some();
        let limit = if may_wait { LATE_AFTER_ACK_MS } else { LATE_MS };
        match &self.overdue {
            Some((due, since)) if now - since > limit => Err(format!("the rule is late: {due:?}")),
            _ => Ok(()),
        }
    }
}

impl Stream {
    /// The visible snapshot, unless it is a placeholder.
    pub(super) fn own_snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref().filter(|snapshot| !snapshot.is_placeholder)
    }

    /// The end of the messages that are older than `age`, or with `is_late`, by an eighth older.
    fn older_than(&self, age: u64, now: u64, is_late: bool) -> u64 {
        let Retention { times, ages_from, .. } = &self.retention;
        let counted = |at: u64| if is_late { at.max(*ages_from) + age / 8 } else { at };
        self.offset_of(times.iter().take_while(|at| counted(**at) + age < now).count() as u64)
    }

    /// The end of the messages that exceed `max-bytes` or `max-messages`.
    fn over_size(&self) -> u64 {
        let within = |name, size| self.retention.rule.value(name).is_none_or(|max| size <= max);
        let fits = |first: &u64| {
            within("max-messages", self.next() - first)
                && within("max-bytes", self.tail() - self.offset_of(*first))
        };
        let newest = self.next().saturating_sub(1);
        self.offset_of((self.first()..newest).find(fits).unwrap_or(newest))
    }

    fn trim_by_rule(&mut self, offset: u64) {
        if self.own_snapshot().is_none() {
            self.snapshot = Some(Snapshot { offset, is_placeholder: true, ..Snapshot::empty() });
        }
        self.trim(offset);
    }
}
