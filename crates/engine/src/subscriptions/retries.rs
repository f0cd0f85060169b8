//! Spreads the retries of many failing webhooks, and writes their entries at shared times. The
//! rules are in `core/subscription/retry.rs`.

use std::ops::ControlFlow;

use headwater_core::ids::NodeTime;
use headwater_core::subscription::{Failure, Retry, SHARED_PERIOD_MS, Verb};
use headwater_core::values::{Progress, Tail};

use super::{SubscriptionNo, Subscriptions, Tracker};

/// A time in which the server does nothing for a webhook. Each command of a client ends it.
pub(super) struct Deferral {
    until: NodeTime,
    /// What to record at its end. If a crash loses this, the request is repeated.
    pub(super) retry: Option<Retry>,
}

/// Where a failing webhook is between two requests.
///
/// ```text
/// failure ─► Deferred ─► DeferralOver ─► Scheduled ─► NeedsWake ─► request
///               ▲                                                     │
///               └──────────────────── Unanswered ◄────────────────────┘
/// ```
enum RetryState {
    /// Nothing is written or sent until this time.
    Deferred(NodeTime),
    /// The retry has to be recorded now.
    DeferralOver,
    /// The retry is recorded, and gets its wake at this time.
    Scheduled(NodeTime),
    /// That time has come. A wake that is still running is extended.
    NeedsWake { is_new: bool },
    /// The lease of the request has ended without a response.
    Unanswered(Progress),
}

impl Subscriptions {
    /// Writes each `Retry-After` that waits for a shared time, so that the next owner honours it.
    pub fn stop(&self) {
        let mut tracker = self.tracker.lock();
        for no in tracker.failing.asked_to_wait() {
            tracker.end_deferral(no);
        }
    }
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
                let until = now.plus(self.random.next() % SHARED_PERIOD_MS);
                self.defer(no, Deferral { until, retry: None });
            }
        }
        Some(())
    }

    /// Schedules the retry of the current wake.
    pub(super) fn spread_retry(&mut self, no: SubscriptionNo, of: &Progress, failure: &Failure) {
        let now = self.clock.now().node;
        // A repeated `Retry-After` can go on without end, so it has to share commits.
        let is_urgent = self.failing.is_new_retry_after(no, failure);
        let until = if is_urgent { now } else { of.record_at(now) };
        let retry = Some(of.retry(failure, self.random.next(), now));
        self.defer(no, Deferral { until, retry });
        if until <= now {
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

    /// The deferral stays while its retry cannot be written, as behind the fence of a split.
    pub(super) fn end_deferral(&mut self, no: SubscriptionNo) -> Option<()> {
        let tracked = self.tracked.get(&no)?;
        let retry = tracked.deferral.as_ref()?.retry.clone();
        let response = tracked.last_response.clone();
        self.timers.set(no, NodeTime(0));
        if let Some(retry) = retry {
            self.submit_own(no, Verb::RecordRetry(retry))?;
        }
        let tracked = self.tracked.get_mut(&no)?;
        tracked.deferral = None;
        tracked.last_response = response;
        Some(())
    }

    /// Whether a success of the webhook's next request brings other retries forward. A few webhooks
    /// need that only at the longest delay, where their requests arrive together.
    pub(super) fn can_earn_turns(&self, no: SubscriptionNo) -> bool {
        let has_longest_delay = || self.progress(no).is_some_and(|found| found.has_longest_delay());
        self.failing.contains(no) && (self.failing.are_spread() || has_longest_delay())
    }

    /// Ends the delay of a webhook whose receiver is back.
    pub(super) fn retry_early(&mut self, no: SubscriptionNo) {
        self.end_deferral(no);
        self.submit_own(no, Verb::RetryEarly);
    }

    /// Does what is due for a spread retry. Continues if the usual rules apply instead.
    pub(super) fn advance_retry(&mut self, no: SubscriptionNo) -> ControlFlow<()> {
        let Some(state) = self.retry_state(no) else { return ControlFlow::Continue(()) };
        match state {
            RetryState::Deferred(until) | RetryState::Scheduled(until) => {
                self.timers.set(no, until);
            }
            RetryState::DeferralOver => {
                self.end_deferral(no);
            }
            RetryState::NeedsWake { is_new } => return self.prepare(no, is_new),
            RetryState::Unanswered(progress) => {
                let now = self.clock.now().node;
                let failure = Failure::unanswered();
                self.spread_retry(no, &progress, &failure);
                self.failing.note_failure(no, &failure, now);
            }
        }
        ControlFlow::Break(())
    }

    /// `None` if the webhook's retries are not spread, or if its request is next or on its way.
    fn retry_state(&self, no: SubscriptionNo) -> Option<RetryState> {
        let tracked = self.tracked.get(&no)?;
        let is_spread = self.failing.are_spread() && self.failing.contains(no);
        if !is_spread && tracked.deferral.is_none() {
            return None;
        }
        let progress = self.progress(no)?;
        let now = self.clock.now();
        if let Some(&Deferral { until, .. }) = tracked.deferral.as_deref() {
            let is_over = until <= now.node;
            return Some(if is_over {
                RetryState::DeferralOver
            } else {
                RetryState::Deferred(until)
            });
        }
        let has_lease = progress.current(now.node).is_some();
        let awaits_response = tracked.in_flight.is_some_and(|sent| progress.is_undelivered(sent));
        match progress.prepare_at(tracked.pending.backlog(), now) {
            Some(at) if now.node < at => Some(RetryState::Scheduled(at)),
            Some(_) => Some(RetryState::NeedsWake { is_new: !has_lease }),
            None if awaits_response && !has_lease => Some(RetryState::Unanswered(progress)),
            None => None,
        }
    }

    /// Prepares the wake of a retry. Continues if all its streams have ended.
    fn prepare(&mut self, no: SubscriptionNo, is_new_wake: bool) -> ControlFlow<()> {
        let announced = if is_new_wake {
            self.replace_wake(no)
        } else {
            self.tracked
                .get(&no)
                .map(|tracked| tracked.pending.tails(&self.shards).take(1).collect())
        };
        let Some(announced) = announced.filter(|tails| !tails.is_empty()) else {
            return ControlFlow::Continue(());
        };
        self.submit_own(no, Verb::Prepare(announced));
        ControlFlow::Break(())
    }

    /// The tails of a prepared wake. It replaces an expired one, whose end is not recorded.
    fn replace_wake(&mut self, no: SubscriptionNo) -> Option<Vec<Tail>> {
        if self.progress(no)?.wake.is_some() {
            self.note_expiry(no, self.unacknowledged(no));
        }
        let announced = self.next_announcement(no);
        self.tracked.get_mut(&no)?.pending.note_lease();
        Some(announced)
    }
}
