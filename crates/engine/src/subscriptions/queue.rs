//! The webhooks that wait for a free slot. The receiver with the fewest requests in flight is next,
//! and only while it has fewer than there are free slots. A receiver that never answers thus takes
//! half of the slots, a second one a part of the rest, and some stay free for all others.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use headwater_core::webhook_url::WebhookUrl;

use crate::timers::Timers;

#[derive(Default)]
pub(super) struct DeliveryQueue<K> {
    /// The receivers with waiting or running requests, by host and port.
    receivers: HashMap<Arc<str>, Receiver<K>>,
    /// The receivers with waiting requests, by [`Receiver::rank`].
    order: BTreeSet<((usize, u64), Arc<str>)>,
    arrivals: u64,
    in_flight: usize,
}

#[derive(Default)]
struct Receiver<K> {
    /// In the order of arrival.
    waiting: Timers<K, u64>,
    in_flight: usize,
}

/// The slot of a running request. It must be returned by [`DeliveryQueue::finish`].
#[derive(Debug)]
pub(super) struct Slot(Arc<str>);

impl<K: Copy + Ord + Hash> Receiver<K> {
    fn rank(&self) -> Option<(usize, u64)> {
        Some((self.in_flight, self.waiting.next()?))
    }
}

impl<K: Copy + Ord + Hash + Default> DeliveryQueue<K> {
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Adds a request, unless it waits already.
    pub(super) fn push(&mut self, url: &WebhookUrl, key: K) {
        self.arrivals += 1;
        let arrival = self.arrivals;
        self.change(receiver_of(url), |receiver| receiver.waiting.set_earlier(key, arrival));
    }

    pub(super) fn remove(&mut self, url: &WebhookUrl, key: K) {
        self.change(receiver_of(url), |receiver| receiver.waiting.cancel(key));
    }

    /// The next request that may start, if there are `slots` in all.
    pub(super) fn pop(&mut self, slots: usize) -> Option<(K, Slot)> {
        let free = slots.saturating_sub(self.in_flight);
        let (_, name) = self.order.first().filter(|((running, _), _)| *running < free)?.clone();
        self.in_flight += 1;
        let key = self.change(Arc::clone(&name), |receiver| {
            receiver.in_flight += 1;
            receiver.waiting.pop(u64::MAX)
        });
        Some((key?, Slot(name)))
    }

    pub(super) fn finish(&mut self, Slot(name): Slot) {
        self.in_flight -= 1;
        self.change(name, |receiver| receiver.in_flight -= 1);
    }

    /// Changes a receiver, and keeps the order up to date.
    fn change<T>(&mut self, name: Arc<str>, change: impl FnOnce(&mut Receiver<K>) -> T) -> T {
        let receiver = self.receivers.entry(Arc::clone(&name)).or_default();
        if let Some(rank) = receiver.rank() {
            self.order.remove(&(rank, Arc::clone(&name)));
        }
        let result = change(receiver);
        if let Some(rank) = receiver.rank() {
            self.order.insert((rank, name));
        } else if receiver.in_flight == 0 {
            self.receivers.remove(&name);
        }
        result
    }
}

fn receiver_of(url: &WebhookUrl) -> Arc<str> {
    format!("{}:{}", url.host().to_ascii_lowercase(), url.port()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receivers_that_never_answer_leave_slots_for_others() {
        let (mut queue, mut running) = (DeliveryQueue::default(), Vec::new());
        for (port, expected) in [(1, 8), (2, 4), (3, 2)] {
            let url = WebhookUrl::parse(&format!("http://localhost:{port}")).unwrap();
            (0..20).chain(0..20).for_each(|key| queue.push(&url, key));
            queue.remove(&url, 19);
            let (keys, slots): (Vec<_>, Vec<_>) = std::iter::from_fn(|| queue.pop(16)).unzip();
            assert_eq!(keys, (0..expected).collect::<Vec<_>>());
            running.extend(slots);
        }
        let mut finished = 0;
        while let Some(slot) = running.pop() {
            queue.finish(slot);
            finished += 1;
            running.extend(queue.pop(16).map(|(_, slot)| slot));
        }
        assert_eq!((finished, queue.in_flight(), queue.receivers.len()), (3 * 19, 0, 0));
    }
}
