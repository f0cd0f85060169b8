//! Injects bugs into rules and subscriptions, by calls to the engine that the model does not know.

use headwater_core::command::Command;
use headwater_core::ids::{Offset, SubscriptionName};
use headwater_core::subscription::{Ack, Attempt, Backlog, Position, SubscriptionCommand, Verb};
use headwater_core::values::{Secret, Tail};
use headwater_engine::Wake;

use super::World;
use crate::bug::Bug;
use crate::oracle::Check;

impl World {
    /// Runs before the engine has loaded its subscriptions.
    pub(super) fn perturb_start(&mut self) -> Check {
        match self.bug {
            Some(Bug::SnapshotGraceIgnored) => self.engine().rules.set_snapshot_grace(0),
            Some(Bug::RuleIgnoresCursors) => self.maintain()?,
            Some(Bug::CursorLostAtRestart) => {
                for (name, subscription) in &self.history.live.subscriptions {
                    for id in subscription.cursors.keys() {
                        self.submit_unnoticed(name, Verb::RemoveCursor(*id));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn perturb_ack(
        &self,
        name: &SubscriptionName,
        mut ack: Ack<Position>,
    ) -> Ack<Position> {
        if self.bug == Some(Bug::StaleWakeAccepted) {
            let current =
                self.history.live.subscriptions.get(name).and_then(|it| it.wakes.fence(self.now()));
            ack.fence = current.unwrap_or(ack.fence);
        }
        for position in &mut ack.offsets {
            match (self.bug, &position.tail) {
                (Some(Bug::AckSkipsMessages), Some(tail)) => {
                    position.offset = position.offset.max(tail.offset);
                }
                (Some(Bug::AckInsideMessageAccepted), _) => position.is_inside_message = false,
                _ => {}
            }
        }
        ack
    }

    pub(super) fn perturb_wake(&self, wake: &mut Wake) {
        if self.bug == Some(Bug::DiscardNotReported) {
            for link in &mut wake.links {
                link.acked = link.read_from();
            }
        }
    }

    pub(super) fn perturb_delay(&self, name: &SubscriptionName) {
        let model = &self.history.live;
        if self.bug == Some(Bug::StallDelaySkipped)
            && let Some(it) = model.subscriptions.get(name)
            && it.wakes.stalls >= 2
            && !it.wakes.has_new_stream
        {
            let pending = model.pending(it).map(|(name, it)| Tail {
                name: name.clone(),
                stream: it.id,
                offset: Offset(it.tail()),
            });
            let attempt = Attempt {
                pending: pending.collect(),
                backlog: Backlog::NewStream,
                is_over_quota: false,
            };
            self.submit_unnoticed(name, Verb::Wake(attempt));
        }
    }

    pub(super) fn perturb_rest(&self) {
        if self.bug == Some(Bug::LogGrowsAtRest) {
            let rotation = Command::AddWebhookKey { seed: Secret([0; 32]), rotate: true };
            let _written = self.engine().submit(&rotation).is_ok();
        }
    }

    fn submit_unnoticed(&self, name: &SubscriptionName, verb: Verb) {
        let engine = self.engine();
        let [subscriptions, links] = engine.subscriptions.quotas(name.bucket());
        let command =
            SubscriptionCommand { name: name.clone(), verb, random: 0, subscriptions, links };
        let _written = engine.submit(&Command::Subscription(Box::new(command))).is_ok();
    }
}
