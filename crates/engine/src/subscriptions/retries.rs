//! Spreads the retries of many failing webhooks, and writes their entries at shared times. The
//! rules are in `core/subscription/retry.rs`.

use std::ops::ControlFlow;

use headwater_core::ids::NodeTime;
use headwater_core::subscription::{Failure, Retry, SHARED_PERIOD_MS, Update, Verb};
use headwater_core::values::Progress;

use super::{SubscriptionNo, Tracker};

/// A time in which the server does nothing for a webhook. Each command of a client ends it.
pub(super) struct Deferral {
    until: NodeTime,
    /// What to record at its end. If a restart loses this, the request is repeated.
    pub(super) retry: Option<Retry>,
}

impl Tracker {
    pub(super) fn progress(&self, no: SubscriptionNo) -> Option<Progress> {
        let name = &self.tracked.get(&no)?.name;
        self.shards.with_subscription(name, |found| found.progress.clone()).ok()
    }

    /// Spreads the retries that are overdue at the start of the server.
    pub(super) fn defer_if_overdue(&mut self, no: SubscriptionNo) -> Option<()> {
        if self.failing.are_spread() && self.failing.contains(no) {
            let now = self.clock.now().node;
            let progress = self.progress(no)?;
            if progress.has_longest_delay() && progress.retry_at <= now {
                let until = now.plus(self.random() % SHARED_PERIOD_MS);
                self.defer(no, Deferral { until, retry: None });
            }
        }
        Some(())
    }

    /// Schedules the retry of the current wake.
    pub(super) fn spread_retry(&mut self, no: SubscriptionNo, of: &Progress, failure: &Failure) {
        let now = self.clock.now().node;
        let until = of.record_at(now);
        let retry = Some(of.retry(failure, self.random(), now));
        self.defer(no, Deferral { until, retry });
        // A paused webhook is not among the failing ones, whose deferrals `advance_retry` ends.
        if until <= now || !self.failing.contains(no) {
            self.end_deferral(no);
        }
    }

    fn defer(&mut self, no: SubscriptionNo, deferral: Deferral) {
        let Some(tracked) = self.tracked.get_mut(&no) else { return };
        self.timers.set(no, deferral.until);
        tracked.in_flight = None;
        tracked.last_response = None;
        tracked.deferral = Some(Box::new(deferral));
    }

    pub(super) fn end_deferral(&mut self, no: SubscriptionNo) -> Option<()> {
        let tracked = self.tracked.get_mut(&no)?;
        let deferral = tracked.deferral.take()?;
        let response = tracked.last_response.take();
        self.timers.set(no, NodeTime(0));
        self.submit_own(no, Verb::RecordRetry(deferral.retry?))?;
        self.tracked.get_mut(&no)?.last_response = response;
        Some(())
    }

    /// Ends the delay of a webhook whose receiver is back.
    pub(super) fn retry_early(&mut self, no: SubscriptionNo) {
        self.end_deferral(no);
        self.submit_own(no, Verb::Update(Update { retry_now: true, ..Update::default() }));
    }

    /// Does what is due for a spread retry. Continues if the usual rules apply instead.
    pub(super) fn advance_retry(&mut self, no: SubscriptionNo) -> ControlFlow<()> {
        let is_spread = self.failing.are_spread() && self.failing.contains(no);
        let progress = is_spread.then(|| self.progress(no)).flatten();
        let Some((progress, tracked)) = progress.zip(self.tracked.get(&no)) else {
            return ControlFlow::Continue(());
        };
        let now = self.clock.now();
        let is_unanswered = tracked.in_flight.is_some_and(|sent| progress.is_undelivered(sent));
        let deferred_until = tracked.deferral.as_ref().map(|deferral| deferral.until);
        match deferred_until.or(progress.prepare_at(tracked.pending.backlog(), now)) {
            Some(at) if now.node < at => self.timers.set(no, at),
            Some(_) if deferred_until.is_some() => {
                self.end_deferral(no);
            }
            Some(_) => return self.prepare(no, progress.current(now.node).is_none()),
            None if is_unanswered && progress.current(now.node).is_none() => {
                let failure = Failure::unanswered();
                self.spread_retry(no, &progress, &failure);
                self.failing.note_failure(no, &failure, now.node);
            }
            None => return ControlFlow::Continue(()),
        }
        ControlFlow::Break(())
    }

    /// Prepares the wake of a retry. Continues if all its streams have ended.
    fn prepare(&mut self, no: SubscriptionNo, is_new_wake: bool) -> ControlFlow<()> {
        let Some(tracked) = self.tracked.get_mut(&no) else { return ControlFlow::Continue(()) };
        let pending = if is_new_wake {
            let pending = tracked.pending.next_wake(&self.shards);
            tracked.pending.note_lease();
            pending
        } else {
            tracked.pending.tails(&self.shards).take(1).collect()
        };
        if pending.is_empty() {
            return ControlFlow::Continue(());
        }
        let announced = self.shards.announcement(&tracked.name, pending);
        self.submit_own(no, Verb::Prepare(announced));
        ControlFlow::Break(())
    }
}
