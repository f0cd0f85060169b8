//! Delivers wakes: appends their events, or hands them to the sender of webhooks and records the
//! result.

use headwater_core::subscription::{Attempt, Backlog, Due, Failure, Fence, Verb, WebhookResult};
use headwater_core::values::{Destination, Progress, Tail};
use headwater_core::webhook_url::WebhookUrl;

use super::queue::Slot;
use super::{SubscriptionNo, Subscriptions, Tracker, Wake};
use crate::Durable;

/// A webhook request to send. It must be returned by [`Subscriptions::finish_delivery`].
pub struct Delivery {
    /// The receiver.
    pub url: WebhookUrl,
    /// The wake.
    pub wake: Wake,
    /// The request may leave when the wake and all its tails are durable.
    pub durable: Durable,
    /// The beginning of the body of an error response. The sender sets it.
    pub response: Option<String>,
    no: SubscriptionNo,
    slot: Slot,
    can_earn_turns: bool,
}

impl Subscriptions {
    /// The next webhook request, if one is due and has a free slot.
    pub fn next_delivery(&self) -> Option<Delivery> {
        loop {
            let mut tracker = self.tracker.lock();
            let slots = tracker.limits.deliveries_max;
            let buckets = tracker.usage.buckets_with_shares();
            let (no, slot) = tracker.queue.pop(slots, buckets)?;
            if let Some((url, wake)) = tracker.begin_webhook(no) {
                let durable = self.log.durable(self.log.store.enqueued());
                let can_earn_turns = tracker.can_earn_turns(no);
                tracker.failing.stop_waiting(no);
                return Some(Delivery {
                    url,
                    wake,
                    durable,
                    response: None,
                    no,
                    slot,
                    can_earn_turns,
                });
            }
            tracker.queue.finish(slot);
        }
    }

    /// Records the result of a webhook request.
    pub fn finish_delivery(&self, delivery: Delivery, result: Result<WebhookResult, Failure>) {
        let Delivery { url, wake, response, no, slot, can_earn_turns, .. } = delivery;
        let tracker = &mut *self.tracker.lock();
        self.signal.notify_one();
        tracker.queue.finish(slot);
        // A lease that is over must end first, while the request still counts as unanswered.
        tracker.advance(no);
        let Some(tracked) = tracker.tracked.get_mut(&no) else { return };
        tracked.in_flight.take_if(|sent| *sent == wake.fence.generation);
        let has_earned_turns = can_earn_turns && result.is_ok();
        let recorded = match result {
            Ok(result) => tracker.record_success(no, wake, result),
            Err(failure) => tracker.record_failure(no, wake.fence, &failure),
        };
        // An answer after the end of its lease shows that the receiver cannot take more.
        if has_earned_turns && recorded.is_some() {
            let random = tracker.random.next();
            tracker.failing.note_success(&url, random, self.clock.now().node);
        }
        if let Some(tracked) = recorded.and(tracker.tracked.get_mut(&no)) {
            tracked.last_response = response;
        }
    }
}

impl Tracker {
    fn record_success(
        &mut self,
        no: SubscriptionNo,
        wake: Wake,
        result: WebhookResult,
    ) -> Option<()> {
        let announced = self.shards.with_subscription(&wake.name, |found| {
            found.announced.iter().map(|tail| tail.stream).collect::<Vec<_>>()
        });
        self.submit_own(no, Verb::Delivered(wake.fence, Ok(result)))?;
        if result == WebhookResult::Done {
            self.acknowledged(no, &announced.unwrap_or_default());
        }
        Some(())
    }

    fn record_failure(
        &mut self,
        no: SubscriptionNo,
        fence: Fence,
        failure: &Failure,
    ) -> Option<()> {
        let now = self.clock.now().node;
        let progress = self.progress(no)?;
        let is_current =
            progress.is_undelivered(fence.generation) && progress.current(now).is_some();
        if is_current && self.failing.are_spread() {
            self.spread_retry(no, &progress, failure);
        } else {
            self.submit_own(no, Verb::Delivered(fence, Err(failure.clone())))?;
        }
        self.failing.note_failure(no, failure, now);
        Some(())
    }

    /// Begins or continues the wake of a webhook that has left the queue. `None` if it is no longer
    /// due.
    fn begin_webhook(&mut self, no: SubscriptionNo) -> Option<(WebhookUrl, Wake)> {
        let name = self.tracked.get(&no)?.name.clone();
        let undelivered = self.shards.with_subscription(&name, |found| {
            found.progress.wake.as_ref().filter(|wake| !wake.is_delivered)?;
            Some(found.announced.clone())
        });
        let mut retried = undelivered.ok()?;
        let is_outdated = |tail: &Tail| tail.offset < self.shards.readable_from(tail.stream);
        if retried.take_if(|announced| announced.iter().any(is_outdated)).is_some() {
            self.submit_own(no, Verb::Cancel)?;
        }
        let pending = match retried {
            // A retry repeats its streams, so it must not use up the turn of others.
            Some(_) => self.tracked.get(&no)?.pending.tails(&self.shards).take(1).collect(),
            None => self.next_announcement(no),
        };
        self.attempt(no, pending, false)?;
        let due = self
            .shards
            .with_subscription(&name, |it| it.due(Backlog::Empty, false, self.clock.now()));
        let wake = self.leased_wake(no).filter(|_| due == Ok(Due::Deliver))?;
        let tracked = self.tracked.get_mut(&no)?;
        let Destination::Webhook(url) = &tracked.definition.config.destination else { return None };
        if retried.is_none() {
            tracked.pending.note_lease();
        }
        tracked.in_flight = Some(wake.fence.generation);
        self.counts.webhooks.attempted += 1;
        Some((url.clone(), wake))
    }

    /// Begins a pull-wake, and appends its event in the same group of entries.
    pub(super) fn append_wake_event(&mut self, no: SubscriptionNo) -> Option<()> {
        let tracked = self.tracked.get(&no)?;
        let tails = || tracked.pending.tails(&self.shards);
        let primary = tails().find(|tail| !self.wake_streams.contains(&tail.name));
        let is_secondary = primary.is_none();
        let trigger = Vec::from_iter(primary.or_else(|| tails().next()));
        let is_over_quota = !self.usage.allows_wake_event(tracked.name.bucket());
        let wake = self.attempt(no, trigger, is_over_quota)?.wake?;
        self.counts.wake_events.attempted += 1;
        let tracked = self.tracked.get_mut(&no)?;
        tracked.pending.note_event();
        if is_secondary {
            self.wake_streams.add_secondary(tracked.definition.config.wake_stream()?, wake.event?);
        }
        Some(())
    }

    fn attempt(
        &mut self,
        no: SubscriptionNo,
        pending: Vec<Tail>,
        is_over_quota: bool,
    ) -> Option<Progress> {
        let mut backlog = self.tracked.get(&no)?.pending.backlog();
        if pending.is_empty() {
            self.forget_ended(no);
            backlog = Backlog::Empty;
        }
        self.submit_own(no, Verb::Wake(Attempt { pending, backlog, is_over_quota }))
    }

    /// The wake for the worker that has its lease. What it reports as discarded is counted now,
    /// since the ack can arrive before the change of the trim.
    pub(super) fn leased_wake(&mut self, no: SubscriptionNo) -> Option<Wake> {
        let wake = self.shards.leased_wake(&self.tracked.get(&no)?.name)?;
        for id in wake.links.iter().filter_map(|link| link.discarded().and(link.stream)) {
            self.check(no, id);
        }
        Some(wake)
    }

    /// Counts and logs a failed delivery.
    pub(super) fn count_failure(&mut self, no: SubscriptionNo, error: Option<&str>) {
        let Some(tracked) = self.tracked.get_mut(&no) else { return };
        tracked.last_response = None;
        match tracked.definition.config.destination {
            Destination::Webhook(_) => self.counts.webhooks.failed += 1,
            Destination::WakeStream(_) => self.counts.wake_events.failed += 1,
            Destination::Pool => return,
        }
        let subscription = tracked.name.to_string();
        tracing::warn!(
            subscription,
            error,
            "the delivery of a wake has failed and will be retried"
        );
    }
}
