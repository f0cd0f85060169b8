//! While a receiver (a host and port) is down, the retry delays of its webhooks grow to a minute.
//! When it is back, waiting out these delays is slow, but retrying all webhooks at once could
//! overload it again.
//!
//! This module tracks the webhooks whose last request has failed, and paces their recovery. A retry
//! that succeeds shows that its receiver is back. A second later, it earns a *turn*, which ends the
//! delay of another webhook of that receiver. The receiver thus gets as many requests in a second
//! as it accepted in the last one. Successes also earn extra turns, to find out whether it can take
//! more, and they earn fewer after a turn has led to a failure.
//!
//! A turn only ever shortens a delay, so buckets that share a receiver cannot hold each other back.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::sync::Arc;

use headwater_core::ids::NodeTime;
use headwater_core::subscription::Failure;
use headwater_core::webhook_url::WebhookUrl;

use super::SubscriptionNo;
use super::queue::receiver_of;
use crate::timers::Timers;

/// So many retries may arrive together. With more failing webhooks, the server spreads them.
const BURST_MAX: usize = 8;

/// The time from a success to its turn, in milliseconds. A success earns at most two turns, and
/// none is kept for longer.
const TURN_MS: u64 = 1_000;

/// For this long after a turn has led to a failure, only one success in [`EXTRA_TURN_ODDS`] earns
/// an extra turn. Otherwise each does.
const AT_LIMIT_MS: u64 = 3_000;
const EXTRA_TURN_ODDS: u64 = 8;

/// A webhook that has to wait longer than this takes no turn.
const WAIT_MS_MAX: u64 = 60_000;

#[derive(Default)]
pub(super) struct FailingWebhooks {
    webhooks: HashMap<SubscriptionNo, Webhook>,
    receivers: HashMap<Arc<str>, Receiver>,
    turns: BinaryHeap<Reverse<(NodeTime, Arc<str>)>>,
    /// Those that have got a turn, with the new end of their delay.
    early: Timers<SubscriptionNo, NodeTime>,
    are_spread: bool,
}

struct Webhook {
    receiver: Arc<str>,
    /// The wait for a turn doubles with each one, since some webhooks fail at a healthy receiver.
    turns_taken: u32,
    longest_retry_after_ms: u64,
}

#[derive(Default)]
struct Receiver {
    webhooks: usize,
    /// Those that wait for a turn, with the earliest time of their retry.
    waiting: Timers<SubscriptionNo, NodeTime>,
    at_limit_until: NodeTime,
}

impl FailingWebhooks {
    /// True from the time when more than [`BURST_MAX`] webhooks fail, until none does.
    pub(super) fn are_spread(&self) -> bool {
        self.are_spread
    }

    pub(super) fn contains(&self, no: SubscriptionNo) -> bool {
        self.webhooks.contains_key(&no)
    }

    /// Whether the receiver asks the webhook to wait longer than it has asked so far.
    pub(super) fn is_new_retry_after(&self, no: SubscriptionNo, failure: &Failure) -> bool {
        let longest_ms = self.webhooks.get(&no).map_or(0, |webhook| webhook.longest_retry_after_ms);
        failure.retry_after_ms.is_some_and(|asked_ms| asked_ms > longest_ms)
    }

    /// The webhooks that have got a `Retry-After`.
    pub(super) fn asked_to_wait(&self) -> BTreeSet<SubscriptionNo> {
        let asked = self.webhooks.iter().filter(|(_, webhook)| webhook.longest_retry_after_ms > 0);
        asked.map(|(no, _)| *no).collect()
    }

    pub(super) fn insert(&mut self, no: SubscriptionNo, url: &WebhookUrl) {
        self.webhooks.entry(no).or_insert_with(|| {
            let receiver = receiver_of(url);
            self.receivers.entry(Arc::clone(&receiver)).or_default().webhooks += 1;
            Webhook { receiver, turns_taken: 0, longest_retry_after_ms: 0 }
        });
        self.are_spread |= self.webhooks.len() > BURST_MAX;
    }

    pub(super) fn remove(&mut self, no: SubscriptionNo) {
        self.stop_waiting(no);
        let Some(Webhook { receiver: name, .. }) = self.webhooks.remove(&no) else { return };
        self.are_spread &= !self.webhooks.is_empty();
        match self.receivers.get_mut(&name) {
            Some(receiver) if receiver.webhooks > 1 => receiver.webhooks -= 1,
            _ => drop(self.receivers.remove(&name)),
        }
    }

    /// The webhook needs no turn until it fails again.
    pub(super) fn stop_waiting(&mut self, no: SubscriptionNo) {
        let Some(webhook) = self.webhooks.get(&no) else { return };
        self.early.cancel(no);
        if let Some(receiver) = self.receivers.get_mut(&webhook.receiver) {
            receiver.waiting.cancel(no);
        }
    }

    /// Lets a webhook wait for a turn.
    pub(super) fn note_failure(&mut self, no: SubscriptionNo, failure: &Failure, now: NodeTime) {
        let Some(webhook) = self.webhooks.get_mut(&no) else { return };
        let Some(receiver) = self.receivers.get_mut(&webhook.receiver) else { return };
        let asked_ms = failure.retry_after_ms.unwrap_or(0);
        webhook.longest_retry_after_ms = webhook.longest_retry_after_ms.max(asked_ms);
        let wait_ms = (TURN_MS << webhook.turns_taken).max(asked_ms);
        if wait_ms <= WAIT_MS_MAX {
            receiver.waiting.set(no, now.plus(wait_ms));
        }
        if webhook.turns_taken > 0 {
            receiver.at_limit_until = now.plus(AT_LIMIT_MS);
        }
    }

    /// Adds the turns that a successful retry has earned.
    pub(super) fn note_success(&mut self, url: &WebhookUrl, random: u64, now: NodeTime) {
        let name = receiver_of(url);
        let Some(receiver) = self.receivers.get(&name) else { return };
        if receiver.at_limit_until <= now || random.is_multiple_of(EXTRA_TURN_ODDS) {
            self.turns.push(Reverse((now.plus(random % TURN_MS), Arc::clone(&name))));
        }
        self.turns.push(Reverse((now.plus(TURN_MS), name)));
    }

    /// A webhook whose delay ends early, at `now`.
    pub(super) fn pop_early(&mut self, now: NodeTime) -> Option<SubscriptionNo> {
        while self.turns.peek().is_some_and(|Reverse((at, _))| *at <= now) {
            self.give_turn();
        }
        self.early.pop(now)
    }

    /// Gives the first turn to the webhook that can use it first.
    fn give_turn(&mut self) -> Option<()> {
        let Reverse((_, name)) = self.turns.pop()?;
        let waiting = &mut self.receivers.get_mut(&name)?.waiting;
        let earliest = waiting.next()?;
        let no = waiting.pop(earliest)?;
        self.early.set(no, earliest);
        self.webhooks.get_mut(&no)?.turns_taken += 1;
        Some(())
    }
}
