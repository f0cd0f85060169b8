//! Only a limited number of webhook requests can be in flight, each in a *slot*. If the slots went
//! to webhooks in the order of arrival, one receiver (a host and port) that never responds would
//! soon hold them all, and delay the webhooks of every bucket.
//!
//! This queue shares the slots fairly. It serves the bucket with the fewest requests in flight, and
//! in that bucket the receiver with the fewest. That receiver gets a slot only while it holds fewer
//! for this bucket than are free. So one that never responds takes half of the slots, a second one
//! a part of the rest, and some stay free for all others.
//!
//! Unless the server has only one bucket, a bucket with many receivers takes at most three quarters
//! of the slots, and so does a receiver that many buckets use.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use headwater_core::ids::BucketId;
use headwater_core::webhook_url::WebhookUrl;

use crate::timers::Timers;

/// A bucket or a receiver may have this many times the slots that stay free.
const FREE_FACTOR: usize = 3;

#[derive(Default)]
pub(super) struct DeliveryQueue<K> {
    buckets: Ranking<BucketId, Receivers<K>>,
    /// The running requests of all buckets, by receiver.
    running: HashMap<Arc<str>, usize>,
    arrivals: u64,
    in_flight: usize,
}

/// The receivers of a bucket, by host and port. Their requests wait in the order of arrival.
type Receivers<K> = Ranking<Arc<str>, Timers<K, u64>>;

/// Named queues with waiting or running requests.
struct Ranking<N, Q> {
    members: HashMap<N, Member<Q>>,
    /// Those with waiting requests.
    order: BTreeSet<(Rank, N)>,
}

#[derive(Default)]
struct Member<Q> {
    waiting: Q,
    in_flight: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    in_flight: usize,
    /// Of the request that is next.
    arrival: u64,
}

trait Queue: Default {
    fn next_arrival(&self) -> Option<u64>;
}

/// The slot of a running request. It must be returned by [`DeliveryQueue::finish`].
#[derive(Debug)]
pub(super) struct Slot {
    bucket: BucketId,
    receiver: Arc<str>,
}

impl<K: Copy + Ord + Hash + Default> DeliveryQueue<K> {
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Adds a request, unless it waits already.
    pub(super) fn push(&mut self, bucket: &BucketId, url: &WebhookUrl, key: K) {
        self.arrivals += 1;
        self.buckets.change(bucket, |it| {
            it.waiting.change(&receiver_of(url), |it| it.waiting.set_earlier(key, self.arrivals));
        });
    }

    pub(super) fn remove(&mut self, bucket: &BucketId, url: &WebhookUrl, key: K) {
        self.buckets
            .change(bucket, |it| it.waiting.change(&receiver_of(url), |it| it.waiting.cancel(key)));
    }

    /// The next request that may start, if there are `slots` in all and the server has this many
    /// `buckets`.
    pub(super) fn pop(&mut self, slots: usize, buckets: usize) -> Option<(K, Slot)> {
        let slot = self.next_slot(slots.saturating_sub(self.in_flight), buckets)?;
        self.in_flight += 1;
        *self.running.entry(Arc::clone(&slot.receiver)).or_default() += 1;
        let key = self.buckets.change(&slot.bucket, |bucket| {
            bucket.in_flight += 1;
            bucket.waiting.change(&slot.receiver, |receiver| {
                receiver.in_flight += 1;
                receiver.waiting.pop(u64::MAX)
            })
        });
        Some((key?, slot))
    }

    fn next_slot(&self, free: usize, buckets: usize) -> Option<Slot> {
        let share = free.checked_sub(1)?.saturating_mul(FREE_FACTOR).max(1);
        self.buckets.order.iter().find_map(|(rank, bucket)| {
            let is_sole = buckets <= usize::from(!bucket.is_base());
            let has_room = |running: usize| is_sole || running < share;
            let receivers =
                self.buckets.members.get(bucket).filter(|_| has_room(rank.in_flight))?;
            let (_, receiver) = (receivers.waiting.order.iter())
                .take_while(|(rank, _)| rank.in_flight < free)
                .find(|(_, name)| self.running.get(name).is_none_or(|it| has_room(*it)))?;
            Some(Slot { bucket: bucket.clone(), receiver: Arc::clone(receiver) })
        })
    }

    pub(super) fn finish(&mut self, Slot { bucket, receiver }: Slot) {
        self.in_flight -= 1;
        self.buckets.change(&bucket, |bucket| {
            bucket.in_flight -= 1;
            bucket.waiting.change(&receiver, |receiver| receiver.in_flight -= 1);
        });
        if let Some(running @ 2..) = self.running.remove(&receiver) {
            self.running.insert(receiver, running - 1);
        }
    }
}

impl<N: Clone + Ord + Hash, Q: Queue> Ranking<N, Q> {
    /// Changes a member, and keeps the order up to date.
    fn change<T>(&mut self, name: &N, change: impl FnOnce(&mut Member<Q>) -> T) -> T {
        let member = self.members.entry(name.clone()).or_default();
        if let Some(rank) = member.rank() {
            self.order.remove(&(rank, name.clone()));
        }
        let result = change(member);
        if let Some(rank) = member.rank() {
            self.order.insert((rank, name.clone()));
        } else if member.in_flight == 0 {
            self.members.remove(name);
        }
        result
    }
}

impl<N, Q> Default for Ranking<N, Q> {
    fn default() -> Self {
        Self { members: HashMap::new(), order: BTreeSet::new() }
    }
}

impl<Q: Queue> Member<Q> {
    fn rank(&self) -> Option<Rank> {
        Some(Rank { in_flight: self.in_flight, arrival: self.waiting.next_arrival()? })
    }
}

impl<N: Ord, Q> Queue for Ranking<N, Q> {
    fn next_arrival(&self) -> Option<u64> {
        self.order.first().map(|(rank, _)| rank.arrival)
    }
}

impl<K: Copy + Ord + Hash + Default> Queue for Timers<K, u64> {
    fn next_arrival(&self) -> Option<u64> {
        self.next()
    }
}

pub(super) fn receiver_of(url: &WebhookUrl) -> Arc<str> {
    format!("{}:{}", url.host().to_ascii_lowercase(), url.port()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(port: u16) -> WebhookUrl {
        WebhookUrl::parse(&format!("http://localhost:{port}")).unwrap()
    }

    #[test]
    fn receivers_that_never_answer_leave_slots_for_others() {
        let (mut queue, mut running) = (DeliveryQueue::default(), Vec::new());
        let demo = BucketId::parse("demo").unwrap();
        for (port, expected) in [(1, 8), (2, 4), (3, 2)] {
            let url = url(port);
            (0..20).chain(0..20).for_each(|key| queue.push(&demo, &url, key));
            queue.remove(&demo, &url, 19);
            let (keys, slots): (Vec<_>, Vec<_>) = std::iter::from_fn(|| queue.pop(16, 1)).unzip();
            assert_eq!(keys, (0..expected).collect::<Vec<_>>());
            running.extend(slots);
        }
        let mut finished = 0;
        while let Some(slot) = running.pop() {
            queue.finish(slot);
            finished += 1;
            running.extend(queue.pop(16, 1).map(|(_, slot)| slot));
        }
        assert_eq!((finished, queue.in_flight(), queue.buckets.members.len()), (3 * 19, 0, 0));
        assert!(queue.running.is_empty());
    }

    #[test]
    fn a_bucket_with_many_receivers_and_a_receiver_of_many_buckets_leave_slots_for_others() {
        let bucket = |number: u16| BucketId::parse(&format!("demo{number}")).unwrap();
        for (buckets, ports, expected) in [(1, 20, 16), (2, 20, 12), (21, 1, 12)] {
            let mut queue = DeliveryQueue::default();
            for key in 0..20 {
                queue.push(&bucket(key % (buckets - 1).max(1)), &url(1 + key % ports), key);
            }
            assert_eq!(std::iter::from_fn(|| queue.pop(16, buckets.into())).count(), expected);
            queue.push(&bucket(99), &url(2), 99);
            assert_eq!(
                queue.pop(16, buckets.into()).map(|(key, _)| key),
                (buckets > 1).then_some(99)
            );
        }
    }

    #[test]
    fn the_requests_of_a_bucket_do_not_delay_another_bucket_with_the_same_receiver() {
        let mut queue = DeliveryQueue::default();
        let [busy, quiet] = ["busy", "quiet"].map(|it| BucketId::parse(it).unwrap());
        (0..20).for_each(|key| queue.push(&busy, &url(1), key));
        assert_eq!(std::iter::from_fn(|| queue.pop(16, 2)).count(), 8);
        queue.push(&quiet, &url(1), 99);
        assert_eq!(queue.pop(16, 2).map(|(key, _)| key), Some(99));
    }
}
