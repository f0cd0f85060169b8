//! Checks progress. Once faults and writes stop, each pending message is delivered or reported as
//! discarded, rules reach their limits, and then the server is at rest.

use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::subscription::WebhookResult;
use headwater_core::values::WaitsFor;

use super::World;
use super::deadlines::ROUNDS_MAX;
use super::features::FOLLOWERS;
use crate::model::{Kept, Request};
use crate::oracle::{Check, violation};

/// Longer than each delay and deadline, in milliseconds.
const LONG_WAIT_MS: u64 = 2 * 3_600_000;

/// The server must be at rest after this many long waits. One can lead to the next: a lease ends,
/// an ack lets a rule delete a stream, its link becomes free, and another stream causes a wake.
const LONG_WAITS_MAX: usize = 12;

impl World {
    pub(super) fn check_progress(&mut self) -> Check {
        if self.features.is_none() {
            return Ok(());
        }
        self.trace.line(format_args!("faults and writes stop"));
        // Live readers renew lifetimes for ever.
        while !self.watched.is_empty() {
            self.unwatch(0);
        }
        for name in self.subscription_names() {
            if self.history.live.subscriptions[&name].is_paused && !self.rng.one_in(4) {
                self.request(&name, &Request::resume())?;
            }
        }
        self.replace_wake_streams()?;
        self.run_until_idle()?;
        for name in self.subscription_names() {
            self.check_delivered(&name)?;
        }
        for name in self.history.live.streams.keys() {
            self.check_rule_at_limit(name)?;
        }
        // The first call may only finish an earlier response.
        (0..2 * FOLLOWERS).try_for_each(|at| self.follow_feed(at / 2, true))
    }

    fn subscription_names(&self) -> Vec<SubscriptionName> {
        self.history.live.subscriptions.keys().cloned().collect()
    }

    fn run_until_idle(&mut self) -> Check {
        self.serve_wakes()?;
        let mut quiet_waits = 0;
        for _ in 0..LONG_WAITS_MAX {
            let before = self.engine().enqueued_lsn();
            self.pass(LONG_WAIT_MS);
            self.trace.line(format_args!("{LONG_WAIT_MS} ms pass"));
            self.perturb_rest();
            self.serve_wakes()?;
            self.was_tight = false;
            quiet_waits = if self.engine().enqueued_lsn() == before { quiet_waits + 1 } else { 0 };
            if quiet_waits == 2 {
                return Ok(());
            }
        }
        violation!("the server does not come to rest")
    }

    /// Lets faultless receivers and workers process all wakes. No time passes.
    fn serve_wakes(&mut self) -> Check {
        let mut is_busy = true;
        for _ in 0..ROUNDS_MAX {
            // Workers are faster than the server. Slow ones would merge the wakes of a cycle.
            if is_busy {
                self.commit_all()?;
                self.notify()?;
                self.commit_all()?;
            } else {
                self.finish_background_work()?;
            }
            let (before, had_webhooks) =
                (self.engine().enqueued_lsn(), !self.clients.webhooks.is_empty());
            while !self.clients.webhooks.is_empty() {
                self.answer_webhook(0, Some(WebhookResult::Done))?;
            }
            self.finish_work()?;
            let mut woken = self.read_wake_events();
            woken.extend(self.undeliverable());
            for name in woken {
                self.claim(&name)?;
                self.finish_work()?;
            }
            let has_worked = had_webhooks || self.engine().enqueued_lsn() != before;
            if !is_busy && !has_worked {
                return Ok(());
            }
            is_busy = has_worked;
        }
        violation!("wakes do not end although workers acknowledge everything")
    }

    /// The pull-wake subscriptions that report a failed delivery and whose wake stream takes no
    /// event. Only here do workers claim without one.
    fn undeliverable(&self) -> Vec<SubscriptionName> {
        let model = &self.history.live;
        let failed = model.subscriptions.iter().filter(|(_, it)| {
            it.wakes.failures > 0 && it.wake_stream().is_some_and(|name| !model.accepts_event(name))
        });
        failed.map(|(name, _)| name.clone()).collect()
    }

    fn check_delivered(&mut self, name: &SubscriptionName) -> Check {
        let (engine, model) = (self.engine(), &self.history.live);
        let it = &model.subscriptions[name];
        if it.is_paused {
            return Ok(());
        }
        let [_, links] = engine.subscriptions.quotas(name.bucket());
        let mut left = Vec::new();
        for (stream_name, stream) in model.pending(it) {
            left.push(if links.used >= links.limit && it.is_new_link(stream_name, stream) {
                "at rest at the link limit"
            } else if it.needs_wake(stream) {
                return violation!("{name}: {} was never delivered", stream_name.key());
            } else {
                "at rest with secondary events"
            });
        }
        let error = engine.subscriptions.status_now(name).ok().and_then(|status| status.last_error);
        if let Some(error) = error.filter(|_| left.is_empty()) {
            return violation!("{name}: nothing is pending, but the status is failed: {error}");
        }
        for what in left {
            self.sometimes(what);
        }
        Ok(())
    }

    fn check_rule_at_limit(&self, name: &StreamName) -> Check {
        let (model, now) = (&self.history.live, self.now());
        let (stream, (limit, why)) = (&model.streams[name], model.trim_limit(name, now, false));
        if stream.first < limit || model.is_deletion_due(name, now) {
            return violation!("{}: {} never reached its limit", name.key(), stream.rule);
        }
        let waits_for = self.waits_for(name);
        let is_awaited = |other| {
            model
                .subscriptions
                .get(other)
                .is_some_and(|it| it.links(name) && it.cursor(stream) < stream.tail())
        };
        match (&waits_for, why) {
            (None, Kept::WithinLimits) | (Some(WaitsFor::Snapshot), Kept::BeyondSnapshot) => Ok(()),
            (Some(WaitsFor::Subscription(other)), _) if is_awaited(other) => Ok(()),
            _ => violation!("{}: the rule waits for {waits_for:?}, but is {why:?}", name.key()),
        }
    }
}
