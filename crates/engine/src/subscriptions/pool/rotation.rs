//! The order in which the pools of one name take turns, and the claims that wait for any of them.
//! None of this is stored.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::queue::Claims;
use crate::subscriptions::SubscriptionNo;

/// The place of a pool among those of its name. The lowest number is next.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Seat {
    name: Arc<str>,
    number: u64,
}

/// A pool gets a seat when a stream of it is ready. It keeps that until a claim on its name finds
/// it without one, so the workers of a single pool cause no work here.
#[derive(Default)]
pub(in crate::subscriptions) struct Rotation {
    seats: BTreeMap<Seat, SubscriptionNo>,
    last_number: u64,
    claims: HashMap<Arc<str>, Weak<Claims>>,
}

impl Rotation {
    /// Seats a pool behind all others of its name, and lets a waiting claim try again.
    pub(super) fn join(&mut self, name: &str, no: SubscriptionNo) -> Seat {
        if let Some(claims) = self.claims_of(name) {
            claims.turn.notify_one();
        }
        let mut seat = Seat { name: name.into(), number: 0 };
        self.move_to_end(&mut seat, no);
        seat
    }

    pub(super) fn move_to_end(&mut self, seat: &mut Seat, no: SubscriptionNo) {
        self.leave(seat);
        self.last_number += 1;
        seat.number = self.last_number;
        self.seats.insert(seat.clone(), no);
    }

    pub(super) fn leave(&mut self, seat: &Seat) {
        self.seats.remove(seat);
    }

    /// The first pool of a name whose seat has a higher number than `after`, and that number.
    pub(super) fn next(&self, name: &Arc<str>, after: u64) -> Option<(u64, SubscriptionNo)> {
        let from = Bound::Excluded(Seat { name: Arc::clone(name), number: after });
        let (seat, no) = self.seats.range((from, Bound::Unbounded)).next()?;
        (seat.name == *name).then_some((seat.number, *no))
    }

    /// What the waiting claims on a name share. It lasts as long as one of them.
    pub(super) fn claims_for(&mut self, name: &Arc<str>) -> Arc<Claims> {
        self.claims_of(name).unwrap_or_else(|| {
            // Only when the table would grow, so that the cost for each claim is small.
            if self.claims.len() == self.claims.capacity() {
                self.claims.retain(|_, claims| claims.strong_count() > 0);
            }
            let claims = Arc::default();
            self.claims.insert(Arc::clone(name), Arc::downgrade(&claims));
            claims
        })
    }

    /// The number of claims that wait for the pools of a name.
    pub(super) fn waiting_claims(&self, name: &str) -> usize {
        self.claims_of(name).map_or(0, |claims| claims.count.load(Ordering::Relaxed))
    }

    /// The waiting claims of each name.
    pub(super) fn all_claims(&self) -> impl Iterator<Item = Arc<Claims>> {
        self.claims.values().filter_map(Weak::upgrade)
    }

    /// Lets a waiting claim of each name try again.
    pub(in crate::subscriptions) fn wake_claims(&self) {
        self.all_claims().for_each(|claims| claims.turn.notify_one());
    }

    fn claims_of(&self, name: &str) -> Option<Arc<Claims>> {
        self.claims.get(name)?.upgrade()
    }
}
