//! A limit that all buckets share, and of which no bucket can take all.
//!
//! Beyond the first quarter of the limit, a bucket may hold twice as much as it leaves free. One
//! bucket thus gets three quarters at most, the next one two thirds of the rest, and many buckets
//! together nearly all. A bucket's only permit may take all that is free, so that each request
//! within the limit can succeed.
//!
//! The first quarter is not charged to buckets, so it needs no lock.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};
use std::num::NonZeroU64;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use headwater_engine::Engine;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The limit divided by this number is not charged to buckets.
const UNCHARGED_DIVISOR: u64 = 4;

/// A bucket may be charged this many times what stays free.
const FREE_FACTOR: u64 = 2;

/// Whom a permit is charged to: the hash of a bucket's name. The base surface and the requests
/// without a bucket have the empty name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) struct Tenant(Option<NonZeroU64>);

impl Tenant {
    /// The only bucket of a server, or the server itself. It may use a whole limit.
    pub(crate) const SOLE: Self = Self(None);

    /// The buckets of all other clusters together. No bucket has an even hash.
    pub(crate) const FORWARDED: Self = Self(NonZeroU64::new(2));

    /// The tenant of `bucket` on a server with this many buckets.
    #[inline]
    pub(crate) fn new(bucket: &str, buckets: usize) -> Self {
        if buckets <= usize::from(!bucket.is_empty()) {
            return Self::SOLE;
        }
        Self::named(bucket)
    }

    /// The tenant of `bucket` among several.
    #[inline]
    pub(crate) fn named(bucket: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(bucket.as_bytes());
        Self(NonZeroU64::new(hasher.finish() | 1))
    }

    /// A number for [`Self::from_bits`], so that an atomic can hold a tenant.
    pub(crate) fn to_bits(self) -> u64 {
        self.0.map_or(0, NonZeroU64::get)
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self(NonZeroU64::new(bits))
    }

    pub(crate) fn of(engine: &Engine, bucket: &str) -> Self {
        Self::new(bucket, engine.usage.buckets_with_shares())
    }
}

/// Which waiter of a [`Budget`] is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    OldestFirst,
    NewestFirst,
}

/// A number of units, such as bytes or requests.
#[derive(Debug)]
pub(crate) struct Budget {
    max: u64,
    used: AtomicU64,
    has_waiters: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The units of each tenant that has any.
    charged: HashMap<Tenant, u64>,
    /// In the order in which they are served.
    waiters: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    tenant: Tenant,
    units: u64,
    /// Gets the permit.
    sender: oneshot::Sender<Permit>,
    budget: Arc<Budget>,
}

/// Units of a budget, which are returned when this is dropped.
#[derive(Debug)]
pub(crate) struct Permit<B: Deref<Target = Budget> = Arc<Budget>> {
    budget: B,
    units: u64,
    /// [`Tenant::SOLE`] if the units are not charged.
    charged: Tenant,
}

impl Budget {
    pub(crate) fn new(max: impl TryInto<u64>) -> Arc<Self> {
        let (used, has_waiters, state) = Default::default();
        Arc::new(Self { max: max.try_into().unwrap_or(u64::MAX), used, has_waiters, state })
    }

    pub(crate) fn max(&self) -> u64 {
        self.max
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(SeqCst)
    }

    /// Takes `units`, if they are free and within the share of `tenant`.
    pub(crate) fn take(self: &Arc<Self>, tenant: Tenant, units: u64) -> Option<Permit> {
        Permit::take(Arc::clone(self), || tenant, units)
    }

    /// Like [`Self::take`], and waits until that succeeds.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        tenant: Tenant,
        units: u64,
        order: Order,
    ) -> Permit {
        if let Some(permit) = self.take(tenant, units) {
            return permit;
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.state.lock();
            // Set before the last attempt, so that no release is missed.
            self.has_waiters.store(true, SeqCst);
            if self.charge(&mut state.charged, tenant, units, 0, Tenant::SOLE) {
                return Permit { budget: Arc::clone(self), units, charged: tenant };
            }
            // Only when the queue would grow, so that the cost for each waiter is small.
            if state.waiters.len() == state.waiters.capacity() {
                state.waiters.retain(|waiter| !waiter.sender.is_closed());
            }
            let waiter = Waiter { tenant, units, sender, budget: Arc::clone(self) };
            match order {
                Order::OldestFirst => state.waiters.push_back(waiter),
                Order::NewestFirst => state.waiters.push_front(waiter),
            }
        }
        receiver.await.unwrap_or_else(|_dropped| Permit::empty(Arc::clone(self)))
    }

    /// Whether a waiter needs units of `tenant`: one of its own, or one for which too few are free.
    pub(crate) fn is_needed_from(&self, tenant: Tenant) -> bool {
        let free = self.max.saturating_sub(self.used());
        let needs = |it: &Waiter| tenant == Tenant::SOLE || it.tenant == tenant || it.units > free;
        self.state.lock().waiters.iter().any(|it| !it.sender.is_closed() && needs(it))
    }

    /// Adds to the used units, if the condition holds for the new sum.
    #[inline]
    fn add_if(&self, units: u64, condition: impl Fn(u64) -> bool) -> bool {
        let add = |used: u64| used.checked_add(units).filter(|sum| condition(*sum));
        self.used.fetch_update(SeqCst, SeqCst, add).is_ok()
    }

    /// Adds `more` to a permit of `held` units that are charged to `payer`, and charges all of them
    /// to `tenant`. Returns false if that is above the limit or the tenant's share.
    fn charge(
        &self,
        charged: &mut HashMap<Tenant, u64>,
        tenant: Tenant,
        more: u64,
        held: u64,
        payer: Tenant,
    ) -> bool {
        if tenant == Tenant::SOLE {
            return self.add_if(more, |used| used <= self.max);
        }
        let of_this = if payer == tenant { held } else { 0 };
        let of_others = charged.get(&tenant).map_or(0, |units| units - of_this);
        let total = (of_others + held).saturating_add(more);
        let is_in_share = |free: u64| of_others == 0 || total <= free.saturating_mul(FREE_FACTOR);
        let fits = self.add_if(more, |used| self.max.checked_sub(used).is_some_and(is_in_share));
        if fits && total > 0 {
            charged.insert(tenant, total);
        }
        fits
    }

    #[inline]
    fn release(&self, charged: Tenant, units: u64) {
        self.used.fetch_sub(units, SeqCst);
        if charged != Tenant::SOLE || self.has_waiters.load(SeqCst) {
            self.discharge_and_serve(charged, units);
        }
    }

    #[cold]
    fn discharge_and_serve(&self, tenant: Tenant, units: u64) {
        let mut state = self.state.lock();
        let State { charged, waiters } = &mut *state;
        discharge(charged, tenant, units);
        let mut at = 0;
        while let Some(&Waiter { tenant, units, ref sender, .. }) = waiters.get(at) {
            if sender.is_closed() {
                waiters.remove(at);
            } else if !self.charge(charged, tenant, units, 0, Tenant::SOLE) {
                if self.used() >= self.max {
                    break;
                }
                at += 1;
            } else if let Some(Waiter { sender, budget, .. }) = waiters.remove(at)
                && let Err(mut unsent) = sender.send(Permit { budget, units, charged: tenant })
            {
                // The waiter has left just now. Dropping the permit would lock the state again.
                self.used.fetch_sub(std::mem::take(&mut unsent.units), SeqCst);
                discharge(charged, tenant, units);
            }
        }
        self.has_waiters.store(!waiters.is_empty(), SeqCst);
    }
}

fn discharge(charged: &mut HashMap<Tenant, u64>, tenant: Tenant, units: u64) {
    if let Some(left) = charged.get_mut(&tenant) {
        *left -= units;
        if *left == 0 {
            charged.remove(&tenant);
        }
    }
}

impl<B: Deref<Target = Budget>> Permit<B> {
    pub(crate) fn empty(budget: B) -> Self {
        Self { budget, units: 0, charged: Tenant::SOLE }
    }

    /// Like [`Budget::take`], for any reference. `tenant` is called only if units are charged.
    #[inline]
    pub(crate) fn take(budget: B, tenant: impl FnOnce() -> Tenant, units: u64) -> Option<Self> {
        let mut permit = Self::empty(budget);
        permit.grow(tenant, units).then_some(permit)
    }

    pub(crate) fn budget(&self) -> &B {
        &self.budget
    }

    pub(crate) fn units(&self) -> u64 {
        self.units
    }

    /// The tenant that is charged, if one is.
    pub(crate) fn charged(&self) -> Option<Tenant> {
        Some(self.charged).filter(|tenant| *tenant != Tenant::SOLE)
    }

    /// Takes `more` units. Returns false if they are not free, or above the share of `tenant`.
    #[inline]
    pub(crate) fn grow(&mut self, tenant: impl FnOnce() -> Tenant, more: u64) -> bool {
        let uncharged_max = self.budget.max / UNCHARGED_DIVISOR;
        if self.charged == Tenant::SOLE && self.budget.add_if(more, |used| used <= uncharged_max) {
            self.units += more;
            return true;
        }
        self.grow_charged(self.charged().unwrap_or_else(tenant), more)
    }

    #[cold]
    fn grow_charged(&mut self, tenant: Tenant, more: u64) -> bool {
        let Self { budget, units, charged } = self;
        let fits = if tenant == Tenant::SOLE {
            budget.add_if(more, |used| used <= budget.max)
        } else {
            budget.charge(&mut budget.state.lock().charged, tenant, more, *units, *charged)
        };
        if fits {
            (*units, *charged) = (*units + more, tenant);
        }
        fits
    }

    /// Sets the units, also above the limit. This is for memory that is in use already.
    pub(crate) fn resize(&mut self, units: u64) {
        let before = std::mem::replace(&mut self.units, units);
        if units < before {
            self.budget.release(self.charged, before - units);
        } else if units > before {
            self.budget.used.fetch_add(units - before, SeqCst);
            if let Some(tenant) = self.charged() {
                *self.budget.state.lock().charged.entry(tenant).or_default() += units - before;
            }
        }
    }
}

impl<B: Deref<Target = Budget>> Drop for Permit<B> {
    #[inline]
    fn drop(&mut self) {
        if self.units > 0 {
            self.budget.release(self.charged, self.units);
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Two buckets of one server.
    pub(crate) fn tenants() -> [Tenant; 2] {
        ["busy", "quiet"].map(|bucket| Tenant::new(bucket, 2))
    }

    fn take_all(budget: &Arc<Budget>, tenant: Tenant) -> Vec<Permit> {
        std::iter::from_fn(|| budget.take(tenant, 1)).collect()
    }

    #[test]
    fn each_bucket_leaves_a_part_of_the_limit_to_the_others() {
        let budget = Budget::new(120);
        let taken = ["first", "second", "third"].map(|it| take_all(&budget, Tenant::new(it, 3)));
        assert_eq!(taken.each_ref().map(Vec::len), [90, 20, 6]);
        drop(taken);
        assert!(budget.used() == 0 && budget.state.lock().charged.is_empty());
    }

    #[test]
    fn the_only_bucket_may_use_the_whole_limit() {
        let budget = Budget::new(120);
        let most = |bucket, buckets| take_all(&budget, Tenant::new(bucket, buckets)).len();
        assert_eq!([most("demo", 1), most("", 0), most("", 1)], [120, 120, 90]);
    }

    #[test]
    fn the_only_permit_of_a_bucket_grows_until_nothing_is_free() {
        let (budget, [busy, quiet]) = (Budget::new(120), tenants());
        let flood = take_all(&budget, busy);
        let mut permit = Permit::empty(&*budget);
        while permit.grow(|| quiet, 1) {}
        assert_eq!(permit.units(), 30);
        drop(flood);
        while permit.grow(|| quiet, 1) {}
        assert_eq!(permit.units(), 120);
        permit.resize(200);
        permit.resize(100);
        assert!(budget.take(quiet, 1).is_none() && budget.take(busy, 1).is_some());
    }

    #[test]
    fn the_waiters_of_a_bucket_do_not_delay_another_one() {
        let (budget, [busy, quiet]) = (Budget::new(8), tenants());
        let mut flood = take_all(&budget, busy);
        let acquire = |tenant| Box::pin(budget.acquire(tenant, 1, Order::OldestFirst));
        let mut waiters = [acquire(busy), acquire(busy), acquire(busy)];
        assert!(waiters.iter_mut().all(|it| it.now_or_never().is_none()));
        assert!(budget.is_needed_from(busy) && !budget.is_needed_from(quiet));
        assert!(acquire(quiet).now_or_never().is_some());
        let [left, first, mut second] = waiters;
        drop(left);
        flood.pop();
        assert!((&mut second).now_or_never().is_none());
        assert!(first.now_or_never().is_some() && second.now_or_never().is_some());
    }

    #[test]
    fn threads_that_wait_and_release_lose_no_unit_and_no_waiter() {
        let (budget, [busy, quiet]) = (Budget::new(4), tenants());
        std::thread::scope(|scope| {
            for tenant in [busy, busy, quiet, quiet, Tenant::SOLE] {
                let budget = &budget;
                scope.spawn(move || {
                    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
                    for units in (1..=3).cycle().take(2_000) {
                        drop(budget.acquire(tenant, units, Order::NewestFirst).now_or_never());
                        let _held =
                            runtime.block_on(budget.acquire(tenant, units, Order::OldestFirst));
                        assert!(budget.used() <= 4);
                    }
                });
            }
        });
        assert!(budget.used() == 0 && budget.state.lock().charged.is_empty());
    }
}
