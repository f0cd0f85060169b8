//! The thread on which a standby prepares the state, so that no download delays its polls.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use headwater_engine::{Preparation, PreparationHost, Prepared, Preparedness};
use headwater_os::abort::AbortOnPanic;
use headwater_os::platform::{self, MachineMemory};
use headwater_replication::Client;
use headwater_replication::layout::Version;
use parking_lot::{Condvar, Mutex};

use crate::config::memory::MemoryPlan;
use crate::node::cluster::{self, Cluster};

/// The state leaves this much of the machine's memory to others, or one part in this many if that
/// is less.
const MACHINE_SPARE_BYTES: u64 = 1 << 30;
const MACHINE_SPARE_DIVISOR: u64 = 10;

/// The running thread. Dropping this ends it after its current step, without a wait.
pub(super) struct Preparer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Option<Prepared>>>,
}

struct Shared {
    cluster: Arc<Cluster>,
    plan: MemoryPlan,
    has_claimed: AtomicBool,
    /// A later order replaces one that the thread has not begun.
    order: Mutex<Option<Order>>,
    ordered: Condvar,
}

enum Order {
    /// With the newest version, if the store has answered the last poll.
    Follow(Option<Version>),
    /// The same for the source of a split.
    FollowSource(Arc<Client>, Option<Version>),
    /// With the claim of this node.
    Finish(Version),
    Stop,
}

impl Preparer {
    pub(super) fn start(
        client: Arc<Client>,
        cluster: Arc<Cluster>,
        plan: MemoryPlan,
    ) -> io::Result<Self> {
        let (order, ordered) = Default::default();
        let shared = Arc::new(Shared { cluster, plan, has_claimed: false.into(), order, ordered });
        let own = Arc::clone(&shared);
        let thread = thread::Builder::new().name("prepare".to_owned()).spawn(move || {
            let _needed = AbortOnPanic::new("the thread that prepares a failover");
            own.run(&client)
        })?;
        shared.report(Preparedness::Preparing);
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Lets the state follow `newest`, which is `None` if the store has not answered.
    pub(super) fn follow(&self, newest: Option<Version>) {
        self.shared.give(Order::Follow(newest));
    }

    /// Like [`Self::follow`] for the `source` of a split, while this node's own store waits for it.
    pub(super) fn follow_source(&self, source: &Arc<Client>, newest: Option<Version>) {
        self.shared.give(Order::FollowSource(Arc::clone(source), newest));
    }

    /// The state at `claim`. This waits for a load in progress, which ends sooner than a new one.
    pub(super) fn finish(mut self, claim: &Version) -> Option<Prepared> {
        self.shared.has_claimed.store(true, Ordering::Relaxed);
        self.shared.give(Order::Finish(claim.clone()));
        self.thread.take()?.join().ok()?
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        self.shared.give(Order::Stop);
    }
}

impl Shared {
    fn give(&self, order: Order) {
        *self.order.lock() = Some(order);
        self.ordered.notify_one();
    }

    fn run(&self, client: &Arc<Client>) -> Option<Prepared> {
        let mut preparation = Preparation::default();
        loop {
            let mut order = self.order.lock();
            self.ordered.wait_while(&mut order, |order| order.is_none());
            let next = order.take()?;
            drop(order);
            match next {
                Order::Follow(newest) => preparation.step(client, newest.as_ref(), self),
                Order::FollowSource(source, newest) => {
                    preparation.step_in_source(&source, newest.as_ref(), self);
                }
                Order::Finish(claim) => {
                    return preparation.finish(client, &claim, &|bytes| self.has_room(bytes));
                }
                Order::Stop => return None,
            }
        }
    }
}

impl PreparationHost for Shared {
    fn now(&self) -> Duration {
        cluster::now()
    }

    fn has_room(&self, bytes: u64) -> bool {
        let platform = platform::current();
        let used = platform.anonymous_bytes().or_else(|| platform.usage().resident_bytes);
        let used = used.unwrap_or(0);
        let machine = platform.machine_memory();
        if self.has_claimed.load(Ordering::Relaxed) {
            // This node needs the state in any case, so it leaves nothing to others on its machine.
            return fits(bytes, used, self.plan.successor_bytes_max, None)
                && machine.is_none_or(|machine| machine.available >= bytes);
        }
        fits(bytes, used, self.plan.standby_bytes_max, machine)
    }

    fn report(&self, preparedness: Preparedness) {
        self.cluster.preparedness.send_replace(preparedness);
    }
}

/// Whether a process that has `used` some memory may take `bytes` more.
fn fits(bytes: u64, used: u64, bytes_max: Option<u64>, machine: Option<MachineMemory>) -> bool {
    let fits_machine = |MachineMemory { total, available }| {
        available >= bytes + MACHINE_SPARE_BYTES.min(total / MACHINE_SPARE_DIVISOR)
    };
    bytes_max.is_none_or(|max| used + bytes <= max) && machine.is_none_or(fits_machine)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_must_fit_the_limit_and_leave_a_tenth_of_the_machine() {
        let machine = Some(MachineMemory { total: 1_000, available: 300 });
        assert!(fits(200, 50, Some(250), machine));
        assert!(!fits(200, 51, Some(250), machine));
        assert!(!fits(201, 0, None, machine));
        assert!(fits(1 << 40, 0, None, None));
    }
}
