//! The standbys that the owner may name as its successor when it stops. It names the one that has
//! started last, which a rolling restart will not stop again. With a large state, it passes over
//! those that have not prepared it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use headwater_engine::Preparedness;
use parking_lot::Mutex;

/// One entry for each uplink whose standby has reported no stop signal.
#[derive(Default)]
pub(crate) struct Successors {
    candidates: Mutex<Vec<Weak<Successor>>>,
    named: OnceLock<Option<u128>>,
    prefers_prepared: AtomicBool,
}

/// A standby may be named while its uplink holds this.
pub(crate) struct Successor {
    member: u128,
    uptime: Duration,
    reported_at: Instant,
    preparedness: Mutex<Preparedness>,
}

impl Successor {
    pub(crate) fn set_preparedness(&self, preparedness: Preparedness) {
        *self.preparedness.lock() = preparedness;
    }

    fn is_unprepared(&self) -> bool {
        *self.preparedness.lock() != Preparedness::Prepared
    }
}

impl Successors {
    pub(crate) fn add(&self, member: u128, uptime: Duration) -> Arc<Successor> {
        let successor = Arc::new(Successor {
            member,
            uptime,
            reported_at: Instant::now(),
            preparedness: Mutex::default(),
        });
        let mut candidates = self.candidates.lock();
        candidates.retain(|it| it.strong_count() > 0);
        candidates.push(Arc::downgrade(&successor));
        successor
    }

    /// Removes all entries of a standby that has got a stop signal.
    pub(crate) fn remove(&self, stopping: &Successor) {
        let mut candidates = self.candidates.lock();
        let before = candidates.len();
        candidates.retain(|it| it.upgrade().is_none_or(|it| it.member != stopping.member));
        if candidates.len() < before {
            tracing::info!("a standby stops, and will not be named as the successor");
        }
    }

    /// Whether a standby that may be named has reported `preparedness`.
    pub(crate) fn has_one(&self, preparedness: Preparedness) -> bool {
        let candidates = self.candidates.lock();
        candidates
            .iter()
            .filter_map(Weak::upgrade)
            .any(|it| *it.preparedness.lock() == preparedness)
    }

    /// Lets a standby without the state be named only if none has it.
    pub(crate) fn prefer_prepared(&self) {
        self.prefers_prepared.store(true, Ordering::Relaxed);
    }

    /// The member id of the successor. The first call decides, so that all uplinks name the same.
    pub(crate) fn name(&self) -> Option<u128> {
        *self.named.get_or_init(|| {
            let (now, candidates) = (Instant::now(), self.candidates.lock());
            let prefers_prepared = self.prefers_prepared.load(Ordering::Relaxed);
            let rank = |it: &Arc<Successor>| {
                let uptime = it.uptime.saturating_add(now - it.reported_at);
                (prefers_prepared && it.is_unprepared(), uptime)
            };
            candidates.iter().filter_map(Weak::upgrade).min_by_key(rank).map(|it| it.member)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_uplinks_name_the_connected_standby_with_the_shortest_uptime() {
        let successors = Successors::default();
        let add = |member, hours| successors.add(member, Duration::from_hours(hours));
        let (_oldest, newer, stopping) = (add(1, 4), add(2, 3), [add(3, 2), add(3, 2)]);
        drop(add(4, 1));
        successors.remove(&stopping[0]);
        assert_eq!(successors.name(), Some(2));
        drop(newer);
        assert_eq!(successors.name(), Some(2));
    }

    #[test]
    fn the_owner_of_a_large_state_passes_over_standbys_that_lack_it() {
        use Preparedness::{Cold, Off, Prepared, Preparing};
        for (is_large, expected) in [(false, 1), (true, 4)] {
            let successors = Successors::default();
            let standbys = [(1, Preparing), (2, Cold), (3, Off), (4, Prepared)];
            let _standbys = standbys.map(|(no, preparedness)| {
                let standby = successors.add(no.into(), Duration::from_hours(no));
                standby.set_preparedness(preparedness);
                standby
            });
            if is_large {
                successors.prefer_prepared();
            }
            assert_eq!(successors.name(), Some(expected));
        }
    }
}
