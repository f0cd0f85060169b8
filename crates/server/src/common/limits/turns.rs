//! Work of which one piece runs at a time, such as a scan of all streams. Buckets share a short
//! queue for it, so that the work of a quiet bucket waits for few others.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{Budget, Order, Permit, Tenant};

/// The most pieces of work that run or are next.
const QUEUE_MAX: usize = 4;

pub(crate) struct Turns {
    queue: Arc<Budget>,
    running: Arc<Mutex<()>>,
}

/// The right to run, until it is dropped.
pub(crate) struct Turn {
    _running: OwnedMutexGuard<()>,
    _place: Permit,
}

impl Default for Turns {
    fn default() -> Self {
        Self { queue: Budget::new(QUEUE_MAX), running: Arc::default() }
    }
}

impl Turns {
    pub(crate) async fn wait(&self, tenant: Tenant) -> Turn {
        let place = self.queue.acquire(tenant, 1, Order::OldestFirst).await;
        Turn { _running: Arc::clone(&self.running).lock_owned().await, _place: place }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;
    use futures_util::stream::FuturesUnordered;

    use super::*;
    use crate::common::limits::budget::tests::tenants;

    #[tokio::test]
    async fn a_quiet_bucket_waits_for_three_turns_of_a_busy_one() {
        let (turns, [busy, quiet]) = (&Turns::default(), tenants());
        let first = turns.wait(busy).await;
        let wait = |tenant| async move { (tenant, turns.wait(tenant).await) };
        let mut waiting: FuturesUnordered<_> = [busy; 20].into_iter().map(wait).collect();
        waiting.push(wait(quiet));
        std::future::poll_fn(|cx| {
            assert!(waiting.poll_next_unpin(cx).is_pending(), "one runs at a time");
            std::task::Poll::Ready(())
        })
        .await;
        drop(first);
        let order: Vec<_> = waiting.map(|(tenant, _turn)| tenant).collect().await;
        assert_eq!((order.len(), order[2]), (21, quiet));
    }
}
