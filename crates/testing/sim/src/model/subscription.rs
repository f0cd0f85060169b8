//! Subscriptions (`protocol.md` §25): their links and cursors, and what is pending.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::ids::{BucketId, StreamId, StreamName, SubscriptionName};
use headwater_core::values::{Progress, SubscriptionConfig};

use super::wake::Wakes;
use super::{Model, Stream};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) bucket: BucketId,
    pub(crate) config: SubscriptionConfig,
    pub(crate) is_paused: bool,
    pub(crate) explicit: BTreeSet<StreamName>,
    pub(crate) cursors: BTreeMap<StreamId, u64>,
    pub(crate) wakes: Wakes,
    /// What the engine has logged last, with its random parts. A restart must find the same.
    pub(crate) logged: Progress,
}

impl Subscription {
    /// How long an event waits for a claim, if no client changes a linked stream.
    pub(crate) fn claim_wait_ms(&self) -> u64 {
        self.wakes.claim_wait_ms(self.config.lease_ttl_ms)
    }

    pub(crate) fn wake_stream(&self) -> Option<&StreamName> {
        self.config.wake_stream()
    }

    /// Whether a stream of this name is linked, if it exists.
    pub(crate) fn links(&self, name: &StreamName) -> bool {
        let matches = |pattern: &str| {
            let [pattern, path] =
                [pattern, name.local()].map(|text| text.split('/').collect::<Vec<_>>());
            path_matches(&pattern, &path)
        };
        name.bucket_str() == self.bucket.as_str()
            && self.wake_stream() != Some(name)
            && (self.explicit.contains(name)
                || self.config.pattern.as_ref().is_some_and(|it| matches(it.as_str())))
    }

    pub(crate) fn cursor(&self, stream: &Stream) -> u64 {
        self.cursors.get(&stream.id).copied().unwrap_or(0)
    }

    /// Whether a linked stream counts towards the limit of links only while it is pending.
    pub(crate) fn is_new_link(&self, name: &StreamName, stream: &Stream) -> bool {
        !self.explicit.contains(name) && !self.cursors.contains_key(&stream.id)
    }

    pub(crate) fn stored_links(&self) -> usize {
        self.cursors.len().max(self.explicit.len()).max(self.config.streams.len())
    }

    /// Whether a linked stream has pending messages that are a reason for a wake.
    pub(crate) fn needs_wake(&self, stream: &Stream) -> bool {
        let ignored = if self.wake_stream().is_some() { stream.secondary_events } else { 0 };
        self.cursor(stream) < stream.start_of(stream.next() - ignored)
    }
}

impl Model {
    pub(crate) fn subscriptions_in(
        &self,
        bucket: &BucketId,
    ) -> impl Iterator<Item = (&SubscriptionName, &Subscription)> {
        self.subscriptions.iter().filter(move |(name, _)| name.bucket() == bucket)
    }

    pub(crate) fn is_wake_stream(&self, name: &StreamName) -> bool {
        self.subscriptions.values().any(|it| it.wake_stream() == Some(name))
    }

    /// The linked streams that exist.
    pub(crate) fn linked(&self, of: &Subscription) -> impl Iterator<Item = (&StreamName, &Stream)> {
        self.streams.iter().filter(|(name, stream)| !stream.hidden && of.links(name))
    }

    /// The streams that may cause a wake.
    pub(crate) fn pending(
        &self,
        of: &Subscription,
    ) -> impl Iterator<Item = (&StreamName, &Stream)> {
        self.linked(of).filter(|(_, stream)| of.cursor(stream) < stream.tail())
    }

    /// The streams that must cause a wake, however many links the bucket has.
    pub(crate) fn surely_pending(
        &self,
        of: &Subscription,
    ) -> impl Iterator<Item = (&StreamName, &Stream)> {
        self.linked(of).filter(|(name, stream)| {
            of.needs_wake(stream) && !(self.links_max.is_some() && of.is_new_link(name, stream))
        })
    }

    /// Records that the engine has had the time to notice all pending streams.
    pub(crate) fn notice_pending(&mut self) {
        self.change_subscriptions(|model, subscription| {
            subscription.wakes.noticed =
                model.surely_pending(subscription).map(|it| it.1.id).collect();
            if model.pending(subscription).next().is_none() {
                subscription.wakes.expiries = 0;
            }
        });
    }

    /// Updates all subscriptions after a change of streams or cursors.
    pub(super) fn update_subscriptions(&mut self, changed: &[&StreamName]) {
        self.change_subscriptions(|model, subscription| {
            subscription.cursors.retain(|id, _| model.by_id(*id).is_some_and(|it| !it.1.hidden));
            let mut noticed = std::mem::take(&mut subscription.wakes.noticed);
            noticed.retain(|id| model.surely_pending(subscription).any(|it| it.1.id == *id));
            let has_new_stream = subscription.wakes.has_new_stream
                || model.pending(subscription).any(|(name, stream)| {
                    !noticed.contains(&stream.id)
                        || (subscription.wakes.is_starting && changed.contains(&name))
                });
            (subscription.wakes.noticed, subscription.wakes.has_new_stream) =
                (noticed, has_new_stream);
        });
    }

    fn change_subscriptions(&mut self, change: impl Fn(&Self, &mut Subscription)) {
        let mut subscriptions = std::mem::take(&mut self.subscriptions);
        for subscription in subscriptions.values_mut() {
            change(self, subscription);
        }
        self.subscriptions = subscriptions;
    }
}

fn path_matches(pattern: &[&str], path: &[&str]) -> bool {
    match (pattern, path) {
        (["**", rest @ ..], _) => (0..=path.len()).any(|at| path_matches(rest, &path[at..])),
        ([first, rest @ ..], [segment, path @ ..]) => {
            segment_matches(first, segment) && path_matches(rest, path)
        }
        _ => pattern.is_empty() && path.is_empty(),
    }
}

fn segment_matches(pattern: &str, segment: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == segment };
    segment.starts_with(start)
        && (start.len()..=segment.len()).any(|at| segment_matches(rest, &segment[at..]))
}
