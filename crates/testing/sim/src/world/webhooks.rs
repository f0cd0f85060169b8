//! Takes webhook requests from the engine, and answers them: at once, late, with an error, or after
//! a callback.

use headwater_core::ids::Lsn;
use headwater_core::subscription::WebhookResult;
use headwater_core::values::Destination;
use headwater_engine::{Delivery, Wake};

use super::World;
use crate::bug::Bug;
use crate::model::Subscription;
use crate::oracle::subscription::{check_stored, equal};
use crate::oracle::{Check, violation};

/// A request without a response yet.
pub(super) struct Webhook {
    pub(super) delivery: Delivery,
    /// Position of the newest change that it shows.
    pub(super) needs: Lsn,
    skips_wait: bool,
}

impl Webhook {
    pub(super) fn is_sent(&mut self) -> bool {
        self.skips_wait || matches!(self.delivery.durable.poll(), Ok(true))
    }
}

impl World {
    /// Takes all requests that are due.
    pub(super) fn start_webhooks(&mut self) -> Check {
        while let Some(delivery) = self.engine().subscriptions.next_delivery() {
            let context = format!("webhook of {}", delivery.wake.name);
            self.trace.line(format_args!("{context}: {:?}", delivery.wake.fence));
            self.absorb()?;
            self.start_webhook(delivery).map_err(|wrong| wrong.prefixed(&context))?;
        }
        self.poll()
    }

    fn start_webhook(&mut self, mut delivery: Delivery) -> Check {
        let needs = self.hand_over(&mut delivery.wake)?;
        let Wake { name, fence, .. } = &delivery.wake;
        let subscription = self.history.live.subscriptions[name].clone();
        self.check_attempt(&subscription)?;
        equal(
            "receiver",
            &Destination::Webhook(delivery.url.clone()),
            &subscription.config.destination,
        )?;
        if self.clients.is_unanswered(name, &fence.wake_id) {
            return violation!("a request is repeated while it waits for its response");
        }
        let skips_wait = self.bug == Some(Bug::WebhookBeforeDurable);
        self.clients.webhooks.push(Webhook { delivery, needs, skips_wait });
        Ok(())
    }

    /// Lets a receiver answer, pass its wake to a worker, or both.
    pub(super) fn receive_webhook(&mut self) -> Check {
        if self.clients.webhooks.is_empty() {
            self.notify()?;
            self.start_webhooks()?;
        }
        if self.clients.webhooks.is_empty() || self.rng.one_in(4) {
            return self.start_webhooks();
        }
        let at = self.rng.index(self.clients.webhooks.len());
        if !self.clients.webhooks[at].is_sent() {
            self.commit_all()?;
        }
        if self.down {
            return Ok(());
        }
        if self.rng.one_in(self.clients.failure_odds) {
            return self.answer_webhook(at, None);
        }
        if self.rng.one_in(2) {
            return self.answer_webhook(at, Some(WebhookResult::Done));
        }
        let Webhook { delivery, needs, .. } = &self.clients.webhooks[at];
        self.add_worker(delivery.wake.clone(), *needs);
        if self.rng.one_in(2) {
            self.work()?;
        }
        if self.down || self.rng.one_in(3) {
            return Ok(());
        }
        self.answer_webhook(at, Some(WebhookResult::Accepted))
    }

    /// `None` is a failure.
    pub(super) fn answer_webhook(&mut self, at: usize, result: Option<WebhookResult>) -> Check {
        let engine = self.engine();
        let Webhook { delivery, .. } = self.clients.webhooks.remove(at);
        let wake = delivery.wake.clone();
        self.trace.line(format_args!("webhook of {} {:?}: {result:?}", wake.name, wake.fence));
        let after = self.expect_answer(&wake, result);
        engine.subscriptions.finish_delivery(delivery, result.ok_or_else(|| "status 500".into()));
        match after.map(|after| (after, self.next_group())) {
            Some((after, Some(group))) => {
                self.store_subscription(&wake.name, Some(after), &group)?;
            }
            Some(_) if self.was_tight || self.has_disk_failed() => {
                self.sometimes("webhook answer not stored");
            }
            Some(_) => return violation!("{}: the answer to a webhook was not logged", wake.name),
            None => {}
        }
        // If its lease is over, the request has failed.
        self.clients.answering = Some(wake.fence.wake_id);
        self.absorb()?;
        self.clients.answering = None;
        check_stored(&engine, &self.history.live, &wake.name)
    }

    /// The subscription after an answer, if that changes it.
    fn expect_answer(
        &mut self,
        wake: &Wake,
        result: Option<WebhookResult>,
    ) -> Option<Subscription> {
        let (mut it, now) = (self.history.live.subscriptions.get(&wake.name)?.clone(), self.now());
        if it.wakes.fence(now).as_ref() != Some(&wake.fence) {
            self.sometimes("webhook answered after its wake");
            return None;
        }
        match result {
            Some(WebhookResult::Done) => {
                // Only what this receiver was told is acknowledged.
                for link in &wake.links {
                    let is_pending =
                        |id: &_| it.cursors.get(id).copied().unwrap_or(0) < link.tail.0;
                    let stream = link.stream.filter(|id| it.links(&link.name) && is_pending(id));
                    it.cursors.extend(stream.map(|id| (id, link.tail.0)));
                }
                it.wakes.reset();
            }
            _ if it.wakes.is_delivered() => {
                self.sometimes("webhook answered after a callback");
                return None;
            }
            Some(WebhookResult::Accepted) => it.wakes.succeed(),
            None => it.wakes.fail(now),
        }
        Some(it)
    }
}
