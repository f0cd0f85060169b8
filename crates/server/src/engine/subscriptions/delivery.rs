//! Delivers wakes: appends their events, or hands them to the sender of webhooks and records the
//! result.

use headwater_core::subscription::{Due, Verb, WebhookResult};
use headwater_core::values::Destination;
use headwater_core::webhook_url::WebhookUrl;

use super::queue::Slot;
use super::{FAILED_WRITE_REST_MS, Lease, SubscriptionNo, Tracker};
use crate::engine::{Durable, Engine};

/// A webhook request to send. It must be returned by [`Engine::finish_delivery`].
pub(crate) struct Delivery {
    pub(crate) url: WebhookUrl,
    pub(crate) lease: Lease,
    /// The request may leave when the wake and all its tails are durable.
    pub(crate) durable: Durable,
    no: SubscriptionNo,
    slot: Slot,
}

impl Engine {
    /// The next webhook request, if one is due and has a free slot.
    pub(crate) fn next_delivery(&self) -> Option<Delivery> {
        loop {
            let mut tracker = self.subscriptions.tracker.lock();
            let slots = tracker.limits.deliveries_max;
            let (no, slot) = tracker.queue.pop(slots)?;
            if let Some((url, lease)) = tracker.begin_webhook(self, no) {
                let durable = self.durable(self.store.enqueued());
                return Some(Delivery { url, lease, durable, no, slot });
            }
            tracker.queue.finish(slot);
        }
    }

    /// Records the result of a webhook request. An error says why it has failed.
    pub(crate) fn finish_delivery(
        &self,
        delivery: Delivery,
        result: Result<WebhookResult, String>,
    ) {
        let Delivery { lease, no, slot, .. } = delivery;
        let tracker = &mut *self.subscriptions.tracker.lock();
        self.recent_changes.signal.notify_one();
        tracker.queue.finish(slot);
        // A lease that is over must end first, while the request still counts as unanswered.
        tracker.advance(self, no);
        let Some(tracked) = tracker.tracked.get_mut(&no) else { return };
        tracked.in_flight.take_if(|sent| *sent == lease.fence.generation);
        let before = self.with_subscription(&lease.name, |found| {
            let announced: Vec<_> = found.announced.iter().map(|tail| tail.stream).collect();
            (announced, found.progress.wake.as_ref().is_some_and(|wake| wake.is_delivered))
        });
        let (announced, had_callback) = before.unwrap_or_default();
        let outcome = *result.as_ref().unwrap_or(&WebhookResult::Failed);
        let is_current = tracker.submit_own(self, no, Verb::Delivered(lease.fence, outcome));
        if is_current && outcome == WebhookResult::Done {
            tracker.acknowledged(self, no, &announced);
        }
        if is_current
            && !had_callback
            && let Err(error) = result
        {
            tracker.count_failure(no, error);
        }
    }
}

impl Tracker {
    /// Begins or continues the wake of a webhook that has left the queue. `None` if it is no longer
    /// due.
    fn begin_webhook(
        &mut self,
        engine: &Engine,
        no: SubscriptionNo,
    ) -> Option<(WebhookUrl, Lease)> {
        let tracked = self.tracked.get_mut(&no)?;
        let is_retry =
            engine.with_subscription(&tracked.name, |found| found.progress.wake.is_some());
        // A retry repeats its streams, so it must not use up the turn of others.
        let pending = if is_retry.ok()? {
            Vec::from_iter(tracked.pending.any(engine))
        } else {
            engine.announcement(&tracked.name, tracked.pending.next_wake(engine))
        };
        if pending.is_empty() {
            self.forget_ended(engine, no);
        }
        if !self.submit_own(engine, no, Verb::Wake(pending)) {
            return None;
        }
        let (tracked, now) = (self.tracked.get_mut(&no)?, engine.now().node);
        let due = engine.with_subscription(&tracked.name, |found| found.progress.due(false, now));
        let lease = engine.lease(&tracked.name).filter(|_| due == Ok(Due::Deliver))?;
        let Destination::Webhook(url) = &tracked.definition.config.destination else { return None };
        tracked.in_flight = Some(lease.fence.generation);
        self.webhooks.attempted += 1;
        Some((url.clone(), lease))
    }

    /// Begins a pull-wake, and appends its event in the same group of entries.
    pub(super) fn append_wake_event(&mut self, engine: &Engine, no: SubscriptionNo) {
        let Some(tracked) = self.tracked.get(&no) else { return };
        let (name, trigger) = (tracked.name.clone(), tracked.pending.any(engine));
        if trigger.is_none() {
            self.forget_ended(engine, no);
        } else if !engine.allows_wake_event(name.bucket()) {
            self.wake_events.attempted += 1;
            self.count_failure(no, "the bucket is over its quota".into());
            self.timers.set(no, engine.now().node.plus(FAILED_WRITE_REST_MS));
            return;
        }
        if self.submit_own(engine, no, Verb::Wake(Vec::from_iter(trigger)))
            && let Ok(Some(wake)) =
                engine.with_subscription(&name, |found| found.progress.wake.clone())
        {
            self.wake_events.attempted += 1;
            if !wake.is_delivered {
                self.count_failure(no, "the wake stream does not exist or is closed".into());
            }
        }
    }

    /// Counts and logs a failed delivery.
    pub(super) fn count_failure(&mut self, no: SubscriptionNo, error: String) {
        let Some(tracked) = self.tracked.get_mut(&no) else { return };
        match tracked.definition.config.destination {
            Destination::Webhook(_) => self.webhooks.failed += 1,
            Destination::WakeStream(_) => self.wake_events.failed += 1,
        }
        let subscription = tracked.name.to_string();
        tracing::warn!(
            subscription,
            error,
            "the delivery of a wake has failed and will be retried"
        );
        tracked.last_error = Some(error);
    }
}
