//! Checks that nothing is late: when the server has done all its work, no rule, wake or lease may
//! be overdue, and the status of each subscription is true.

use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::values::WaitsFor;

use super::World;
use crate::bug::Bug;
use crate::model::{Subscription, Wake};
use crate::oracle::subscription::equal;
use crate::oracle::{Check, violation};

/// More rounds of work at one instant are a loop without a delay.
pub(super) const ROUNDS_MAX: usize = 64;

impl World {
    /// Lets some time pass without clients.
    pub(super) fn check_deadlines(&mut self) -> Check {
        self.finish_background_work()?;
        self.clients.absent_since = Some(self.now());
        for _ in 0..*self.rng.pick(&[0, 1, 1, 4]) {
            let (model, now) = (&self.history.live, self.now());
            let due = model.streams.iter().map(|(name, stream)| {
                let was_waiting = matches!(self.waits_for(name), Some(WaitsFor::Subscription(_)));
                (stream.id, model.overdue_trim(name, now, was_waiting))
            });
            let due: Vec<_> = due.collect();
            self.pass(1_001);
            self.finish_background_work()?;
            for (id, first) in due.into_iter().filter(|_| self.must_be_on_time()) {
                let stream = self.history.live.by_id(id);
                if let Some((name, stream)) =
                    stream.filter(|(_, it)| !it.hidden && it.first < first)
                {
                    return violation!(
                        "{}: {} is late to trim to {first}",
                        name.key(),
                        stream.rule
                    );
                }
            }
        }
        self.clients.absent_since = None;
        Ok(())
    }

    /// What the rule of a stream waits for, according to the server.
    pub(super) fn waits_for(&self, name: &StreamName) -> Option<WaitsFor> {
        self.engine().stream_now(name)?.metadata.rule?.1
    }

    /// Runs the server's threads until they log nothing more. No time passes.
    pub(super) fn finish_background_work(&mut self) -> Check {
        let engine = self.engine();
        for _ in 0..ROUNDS_MAX {
            self.commit_all()?;
            if self.down {
                return Ok(());
            }
            let before = engine.enqueued_lsn();
            if self.bug != Some(Bug::RuleTimerLost) {
                self.maintain()?;
            }
            let mut is_busy = self.bug != Some(Bug::WakeTimerLost);
            for _ in 0..ROUNDS_MAX {
                is_busy = is_busy && self.notify()?;
            }
            self.start_webhooks()?;
            if !is_busy && engine.enqueued_lsn() == before {
                return self.check_subscriptions_on_time();
            }
        }
        violation!("the server's work does not end although no time passes")
    }

    /// After a failed write, the server rests before it tries again.
    fn must_be_on_time(&self) -> bool {
        !(self.down || self.was_tight || self.has_disk_failed())
    }

    fn check_subscriptions_on_time(&mut self) -> Check {
        if !self.must_be_on_time() {
            return Ok(());
        }
        self.history.live.notice_pending();
        self.history.live.subscriptions.iter().try_for_each(|(name, it)| {
            let checked = self.check_wake_on_time(it).and_then(|()| self.check_status(name, it));
            checked.map_err(|wrong| wrong.prefixed(&name.to_string()))
        })
    }

    fn check_wake_on_time(&self, it: &Subscription) -> Check {
        let (model, now) = (&self.history.live, self.now());
        let is_idle = model.pending(it).next().is_none();
        let may_lack_slot = it.wake_stream().is_none() && !self.clients.webhooks.is_empty();
        let is_overdue = match &it.wakes.current {
            Some(Wake { lease_until: Some(until), .. }) if *until <= now => true,
            _ if it.is_paused => false,
            Some(Wake { event: Some(event), .. }) => {
                is_idle
                    || !model.is_readable(event.stream, event.offset)
                    || event.at + it.claim_wait_ms() <= now
            }
            Some(Wake { is_delivered: true, .. }) => false,
            None if is_idle => it.wakes.stalls > 0,
            _ => !it.wakes.noticed.is_empty() && it.logged.retry_at.0 <= now && !may_lack_slot,
        };
        if is_overdue { violation!("overdue at {now}: {:?}", it.wakes) } else { Ok(()) }
    }

    fn check_status(&self, name: &SubscriptionName, it: &Subscription) -> Check {
        let (engine, model) = (self.engine(), &self.history.live);
        let Ok(status) = engine.subscriptions.status_now(name) else {
            return violation!("it is missing");
        };
        let pending = it.wakes.noticed.len()..=model.pending(it).count();
        if !pending.contains(&status.pending_streams) {
            return violation!(
                "{} streams are pending instead of {pending:?}",
                status.pending_streams
            );
        }
        let has_skipped = status.pending_streams
            < model.linked(it).filter(|(_, stream)| it.needs_wake(stream)).count();
        let has_failed = has_skipped || (status.pending_streams > 0 && it.wakes.has_failed());
        // The error at the limit of links lasts until the next scan.
        if has_failed || (model.links_max.is_none() && !it.wakes.may_be_narrow()) {
            equal("status is failed", &status.has_failed, &has_failed)?;
        }
        if status.has_failed || it.wakes.expiries == 0 {
            equal("has an error", &status.last_error.is_some(), &status.has_failed)?;
        }
        let (mut stored, mut new) = (0, 0);
        for (_, other) in model.subscriptions_in(name.bucket()) {
            stored += other.stored_links();
            new += model
                .pending(other)
                .filter(|(name, stream)| other.is_new_link(name, stream))
                .count();
        }
        let [_, links] = engine.subscriptions.quotas(name.bucket());
        if !(stored..=stored + new).contains(&links.used) {
            return violation!(
                "the bucket uses {} links, with {stored} stored and {new} new ones",
                links.used
            );
        }
        Ok(())
    }
}
