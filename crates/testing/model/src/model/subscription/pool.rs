//! Pools: the lease of each name, the queue of the other pending streams, and how responses show
//! them. The server chooses the jitter of a delay, and the order of streams that arrive together.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::{Subscription, delay_window, parse_time, time};
use crate::ask::{ANY, UNCHECKED};
use crate::coverage::Coverage;
use crate::json::{elements, text};
use crate::model::{Live, Stream};

/// A stream with this many stalls is delayed, and makes its pool `failed`.
const STALLS_FAILING: u32 = 2;

/// The state that only a pool has.
#[derive(Debug, Clone, Default)]
pub struct Pool {
    /// No other subscription has had it.
    pub(super) number: u64,
    /// By the name of their stream.
    pub(super) leases: BTreeMap<String, Lease>,
    /// The pending streams without a lease, by their id.
    pub(super) queue: BTreeMap<u64, Waiting>,
    /// By the id of their stream.
    pub(super) stalls: BTreeMap<u64, u32>,
    /// Counts the times at which the server has been idle.
    pub(super) turn: u64,
}

/// A wake of a pool, as the server has sent it.
#[derive(Debug, Clone)]
pub struct SentWake {
    /// The id of the pool.
    pub pool_id: String,
    /// Its token is valid only for the pool with this number.
    pub(super) pool_number: u64,
    /// The element of the claim's response.
    pub json: Value,
}

#[derive(Debug, Clone)]
pub(super) struct Lease {
    /// The member `lease` of its wake.
    pub(super) text: String,
    pub(super) holder: String,
    pub(super) since: u64,
    pub(super) ttl_ms: u64,
    pub(super) until: u64,
    /// The id of the stream, and its tail and cursor at the claim.
    pub(super) stream: u64,
    pub(super) tail: u64,
    pub(super) cursor: Option<u64>,
}

#[derive(Debug, Clone)]
pub(super) struct Waiting {
    /// The turns in which it may have arrived.
    pub(super) arrival: RangeInclusive<u64>,
    /// When its delay may end.
    pub(super) delay: Option<RangeInclusive<u64>>,
}

/// Why streams have become pending.
#[derive(Clone, Copy)]
pub(super) enum Arrival {
    /// They go last.
    Write,
    /// By a link, a seek or a restart. They can have any place.
    OlderMessages,
}

/// Whether the end of a lease without progress is a stall.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum End {
    MayStall,
    Released,
}

impl Pool {
    /// The member `lease` of each running wake.
    pub(in crate::model) fn leases(&self) -> impl Iterator<Item = &str> {
        self.leases.values().map(|lease| lease.text.as_str())
    }

    /// Those of `wakes` whose leases are running.
    pub fn running<'a>(&self, wakes: &'a [SentWake]) -> Vec<&'a Value> {
        let all = wakes.iter().map(|wake| &wake.json);
        all.filter(|wake| self.leases().any(|it| wake["lease"] == it)).collect()
    }

    pub(in crate::model) fn end_all_leases(&mut self) {
        self.leases.clear();
    }

    pub(super) fn attempt(&self, id: u64) -> u32 {
        self.stalls.get(&id).unwrap_or(&0) + 1
    }

    pub(super) fn forget_stalls(&mut self, id: u64) {
        self.stalls.remove(&id);
        self.queue.entry(id).and_modify(|waiting| waiting.delay = None);
    }

    pub(super) fn end_delays(&mut self) {
        for waiting in self.queue.values_mut() {
            waiting.delay = None;
        }
    }

    /// Only the leases are stored, and not their deadlines.
    pub(super) fn restart(&mut self, now: u64) {
        self.queue.clear();
        self.stalls.clear();
        for lease in self.leases.values_mut() {
            lease.until = now + lease.ttl_ms;
        }
    }

    fn delays(&self) -> impl Iterator<Item = &RangeInclusive<u64>> {
        self.queue.values().filter_map(|waiting| waiting.delay.as_ref())
    }

    fn is_failing(&self, id: u64) -> bool {
        self.attempt(id) > STALLS_FAILING
    }
}

impl Subscription {
    /// Whether each stream has its own lease.
    pub fn is_pool(&self) -> bool {
        self.config["type"] == "pool"
    }

    pub(super) fn update_queue(&mut self, live: &Live<'_>, arrival: Arrival) {
        let pending = self.pending_streams(live);
        let Pool { leases, queue, stalls, turn, .. } = &mut self.pool;
        let is_pending = |id: &u64| pending.values().any(|stream| stream.id == *id);
        queue.retain(|id, _| is_pending(id));
        stalls.retain(|id, _| is_pending(id));
        let earliest = if matches!(arrival, Arrival::Write) { *turn } else { 0 };
        for (_, stream) in pending.iter().filter(|(name, _)| !leases.contains_key(**name)) {
            queue.entry(stream.id).or_insert(Waiting { arrival: earliest..=*turn, delay: None });
        }
    }

    /// Ends the lease of a name, if it has one. Returns whether its stream is still pending.
    pub(super) fn end_lease(&mut self, name: &str, end: End, live: &Live<'_>, now: u64) -> bool {
        let Some(lease) = self.pool.leases.remove(name) else { return false };
        let Some(id) = self.pending_streams(live).get(name).map(|it| it.id) else { return false };
        let is_stuck = id == lease.stream && self.cursors.get(&id).copied() == lease.cursor;
        let mut delay = None;
        if is_stuck && end == End::MayStall {
            let stalls = self.pool.stalls.entry(id).or_default();
            *stalls += 1;
            delay = stalls.checked_sub(STALLS_FAILING).map(|earlier| delay_window(earlier, now));
        }
        self.pool.queue.insert(id, Waiting { arrival: self.pool.turn..=self.pool.turn, delay });
        true
    }

    /// Ends the leases and delays that are over.
    pub(super) fn advance_pool(&mut self, live: &Live<'_>, now: u64, coverage: &mut Coverage) {
        for (name, lease) in self.pool.leases.clone() {
            let pending = self.pending_streams(live).get(name.as_str()).map(|stream| stream.id);
            let is_replaced = pending.is_some_and(|id| id != lease.stream);
            coverage.count("pool: new stream waits for the lease of its name", is_replaced);
            coverage.count("pool: lease expires", lease.until <= now);
            if lease.until <= now {
                self.end_lease(&name, End::MayStall, live, now);
            }
        }
        for waiting in self.pool.queue.values_mut() {
            waiting.delay.take_if(|delay| *delay.end() <= now);
        }
    }

    /// Changes the members of its entry that differ from those of other types.
    pub(super) fn describe_pool(&self, entry: &mut Value, now: u64) {
        let pool = &self.pool;
        let is_failed = pool.stalls.keys().any(|id| pool.is_failing(*id));
        let last_delay = pool.delays().map(RangeInclusive::start).max().filter(|_| !self.paused);
        if is_failed && !self.paused {
            entry["status"] = "failed".into();
        }
        entry["last_error"] = is_failed.then_some(ANY).into();
        entry["leased_streams"] = pool.leases.len().into();
        entry["pending_since"] = (!pool.queue.is_empty()).then_some(ANY).into();
        entry["next_attempt_at"] =
            last_delay.map(|start| if now < *start { ANY } else { UNCHECKED }).into();
    }

    /// Adds the state of each stream to `links`. With `only_active`, it omits those without a lease
    /// or stalls, and adds the leases that have outlasted their links.
    pub(super) fn pool_links(&self, links: &Value, only_active: bool, live: &Live<'_>) -> Value {
        let mut links: BTreeMap<_, _> =
            elements(links).map(|link| (text(&link["path"]), link.clone())).collect();
        for name in self.pool.leases.keys().filter(|_| only_active) {
            links.entry(name).or_insert_with(|| self.link_json(name, &Stream::new(""), 0));
        }
        let described = links.into_iter().filter_map(|(name, mut link)| {
            let lease = self.pool.leases.get(name);
            let attempt = live.get(name).map_or(1, |stream| self.pool.attempt(stream.id));
            link["holder"] = json!(lease.map(|lease| &lease.holder));
            link["leased_since"] = lease.map(|lease| time(lease.since)).into();
            link["attempt"] = attempt.into();
            (!only_active || lease.is_some() || attempt > 1).then_some(link)
        });
        described.collect()
    }

    /// Checks the members of its entry that the server chooses.
    pub(super) fn check_pool_entry(&self, entry: &Value, live: &Live<'_>) -> Result<(), String> {
        if let Some(at) = entry["next_attempt_at"].as_str().and_then(parse_time)
            && !self.pool.delays().any(|delay| delay.contains(&at))
        {
            return Err("no delay ends at the next attempt".to_owned());
        }
        let mut failing = live.iter().filter(|(_, stream)| self.pool.is_failing(stream.id));
        match entry["last_error"].as_str() {
            Some(error) if !failing.any(|(name, _)| error.contains(&format!("\"{name}\""))) => {
                Err("the error names no failing stream".to_owned())
            }
            _ => Ok(()),
        }
    }
}
