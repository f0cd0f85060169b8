//! Adds retention rules, subscriptions, the change feed and quotas to a simulation.

use std::collections::BTreeMap;

use headwater_core::command::Command;
use headwater_core::ids::{Lsn, StreamId, SubscriptionName};
use headwater_core::wire::changes::Selection;
use headwater_engine::{Quotas, SubscriptionLimits};

use super::World;
use super::feed::Follower;
use super::requests::Gate;
use super::webhooks::Webhook;
use super::workers::Worker;
use crate::model::{Action, Model};
use crate::oracle::Check;

pub(super) const FOLLOWERS: usize = 3;

/// The clients of subscriptions and of the change feed.
#[derive(Default)]
pub(super) struct Clients {
    pub(super) followers: Vec<Follower>,
    pub(super) workers: Vec<Worker>,
    pub(super) webhooks: Vec<Webhook>,
    /// The id of the wake whose response the engine is processing.
    pub(super) answering: Option<String>,
    /// Results that have not left, each with the position that it depends on.
    pub(super) replies: Vec<(Gate, Lsn)>,
    /// How many messages of a wake stream the workers of a subscription have read.
    pub(super) events_read: BTreeMap<(SubscriptionName, StreamId), usize>,
    /// Workers and receivers fail once in this many times.
    pub(super) failure_odds: u64,
    /// Since when no client does anything.
    pub(super) absent_since: Option<u64>,
}

impl Clients {
    /// Ends all connections. A worker keeps its wake if that was `durable`.
    pub(super) fn disconnect(&mut self, durable: Lsn) {
        self.followers.iter_mut().for_each(Follower::disconnect);
        self.workers.retain_mut(|worker| worker.needs.take() <= Some(durable));
        self.webhooks.clear();
        self.replies.clear();
        (self.answering, self.absent_since) = (None, None);
    }

    /// Whether a webhook request of this wake waits for its response.
    pub(super) fn is_unanswered(&self, name: &SubscriptionName, wake_id: &str) -> bool {
        let mut wakes = self.webhooks.iter().map(|webhook| &webhook.delivery.wake);
        self.answering.as_deref() == Some(wake_id)
            || wakes.any(|it| it.name == *name && it.fence.wake_id == wake_id)
    }
}

impl World {
    /// Chooses the settings. A third of the simulations spend all their steps on streams.
    pub(super) fn choose_features(&mut self) {
        let rng = &mut self.rng;
        if rng.one_in(3) {
            return;
        }
        let model = Model {
            quotas: Quotas {
                streams_max: rng.one_in(8).then_some(7),
                bucket_streams_max: rng.one_in(8).then_some(4),
                bucket_bytes_max: rng.one_in(4).then(|| *rng.pick(&[1_000, 10_000])),
                ..Quotas::default()
            },
            snapshot_grace_ms: *rng.pick(&[0, 1_500, 8_000, 600_000]),
            subscriptions_max: *rng.pick(&[2, 3, 3]),
            links_max: rng.one_in(4).then(|| 2 + rng.index(6)),
            ..Model::default()
        };
        self.trace.line(format_args!("{model:?}"));
        self.features = Some(SubscriptionLimits {
            subscriptions_max: model.subscriptions_max,
            links_max: model.links_max.unwrap_or(usize::MAX),
            deliveries_max: *rng.pick(&[1, 3, 64]),
        });
        self.history.restart(model);
        self.workload.add_features();
        self.clients.failure_odds = *rng.pick(&[1, 2, 4, 8]);
        for at in 0..FOLLOWERS {
            let bucket = self.workload.buckets[0].clone();
            let selection = match *rng.pick(&[Some(""), Some(""), Some("doc-"), None]) {
                Some(prefix) => Selection::Prefix(prefix.into()),
                None => Selection::Streams(self.workload.streams_in(&bucket)),
            };
            // No further random number is drawn, so that known seeds keep their runs.
            let has_filter = at == FOLLOWERS - 1 && matches!(selection, Selection::Prefix(_));
            self.clients.followers.push(Follower::new(bucket, selection, has_filter));
        }
    }

    /// Passes the settings to a new engine.
    pub(super) fn start_features(&mut self) -> Check {
        let engine = self.engine();
        if self.tests_producers {
            // Streams often have more producers than the limit of the next run allows.
            self.history.live.quotas.producers_max = Some(*self.rng.pick(&[1, 2, 4]));
        }
        engine.usage.set_quotas(self.history.live.quotas);
        let Some(limits) = self.features else { return Ok(()) };
        engine.rules.set_snapshot_grace(self.history.live.snapshot_grace_ms);
        self.perturb_start()?;
        engine.subscriptions.start(limits);
        Ok(())
    }

    pub(super) fn step_features(&mut self) -> Check {
        match self.rng.below(100) {
            0..=29 if self.history.live.buckets.is_empty() => self.submit(Action::plain(
                Command::CreateBucket(self.workload.buckets[0].clone(), None),
            )),
            0..=14 => {
                let (name, request) = self.workload.request(&self.history.live);
                self.request(&name, &request)
            }
            15 if self.rng.one_in(2) => self.change_limits(),
            15 => self.count_reads(),
            16..=19 => {
                let action = self.workload.change_rule(&self.history.live);
                self.submit(action)
            }
            20..=25 => self.publish_at_tail(),
            26..=37 => self.notify().map(drop),
            38..=52 => self.receive_webhook(),
            53..=58 => self.claim_woken(),
            59..=78 => self.work(),
            79..=87 => {
                let at = self.rng.index(FOLLOWERS);
                self.follow_feed(at, false)
            }
            88..=90 => self.replace_wake_streams(),
            91 if self.rng.one_in(2) => self.replace_bucket(),
            92..=94 => self.check_deadlines(),
            _ => self.let_time_pass(),
        }
    }

    /// One step of the notifier thread. Returns whether more is left.
    pub(super) fn notify(&mut self) -> Check<bool> {
        let engine = self.engine();
        engine.distribute_changes();
        let is_busy = engine.subscriptions.drive();
        self.trace.line(format_args!("notify: {is_busy}"));
        self.absorb()?;
        for subscription in self.history.live.subscriptions.values_mut() {
            subscription.wakes.is_starting &= is_busy;
        }
        Ok(is_busy)
    }

    /// Publishes a snapshot on the root surface, to a stream whose rule waits for one.
    fn publish_at_tail(&mut self) -> Check {
        let action = self.workload.publish_at_tail(&self.history.live);
        self.submit_all(action)
    }

    /// Creates the wake streams anew that take no events.
    pub(super) fn replace_wake_streams(&mut self) -> Check {
        let model = &self.history.live;
        let broken = self
            .workload
            .names
            .iter()
            .filter(|it| model.is_wake_stream(it) && !model.accepts_event(it));
        let mut actions = Vec::new();
        let now = self.engine().now();
        for name in broken.cloned().collect::<Vec<_>>() {
            actions.push(Action::plain(Command::Delete(name.clone())));
            actions.push(self.workload.create_wake_stream(name, now));
        }
        self.submit_all(actions)
    }

    /// Empties and deletes the bucket, and creates it again.
    fn replace_bucket(&mut self) -> Check {
        let bucket = self.workload.buckets[0].clone();
        let deletes = self.history.live.bucket(&bucket).1.into_iter().map(Command::Delete);
        let commands = deletes
            .chain([Command::DeleteBucket(bucket.clone()), Command::CreateBucket(bucket, None)]);
        self.submit_all(commands.map(Action::plain))
    }

    fn submit_all(&mut self, actions: impl IntoIterator<Item = Action>) -> Check {
        actions
            .into_iter()
            .try_for_each(|action| if self.down { Ok(()) } else { self.submit(action) })
    }
}
