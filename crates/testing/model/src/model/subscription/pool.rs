//! Pools: the lease of each name, the queue of the other pending streams, and how responses show
//! them. The server chooses the jitter of a delay, and the order of streams that arrive together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::alarms::Alarms;
use super::{Subscription, delay_window, parse_time, time};
use crate::ask::{ANY, UNCHECKED};
use crate::coverage::Coverage;
use crate::json::{elements, text};
use crate::model::{Live, Stream};

/// A stream with this many stalls is delayed, and makes its pool `failed`.
const STALLS_FAILING: u32 = 2;

/// The longest delay that a worker can ask for.
const RETRY_AFTER_MS_MAX: u64 = 3_600_000;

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
    pub(super) stalls: BTreeMap<u64, Stalls>,
    /// The ids of the streams whose last turn has ended before the tail of its wake.
    pub(super) lagging: BTreeSet<u64>,
    pub(super) alarms: Alarms,
    /// Counts the times at which the server has been idle.
    pub(super) turn: u64,
}

/// The stalls of a stream since its last progress.
#[derive(Debug, Clone)]
pub(super) struct Stalls {
    count: u32,
    last_worker: Option<String>,
    last_error: Value,
    /// Whether the last wake had pending messages, and not only an alarm.
    had_messages: bool,
    retry_after_ms: Option<u64>,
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
    pub(super) cursor: u64,
    /// Whether an ack has cleared or postponed a due alarm. The server does not store this.
    pub(super) has_handled_alarm: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Waiting {
    /// The turns in which it may have arrived.
    pub(super) arrival: RangeInclusive<u64>,
    /// When its delay may end.
    pub(super) delay: Option<RangeInclusive<u64>>,
    /// Whether its last turn has left only a due alarm. A message then ends the delay.
    is_for_alarm: bool,
}

/// Why streams have become pending.
#[derive(Clone, Copy)]
pub(super) enum Arrival {
    /// By a write or an alarm. They go last.
    Write,
    /// By a link, a seek or a restart. They can have any place.
    OlderMessages,
}

/// How a lease ends.
#[derive(Clone, Copy)]
pub(super) enum End<'a> {
    /// With this body of an ack.
    Done(&'a Value),
    Expired,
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

    /// Forgets how the last turns have ended, and keeps the counts. Returns whether one of them had
    /// an error.
    pub(in crate::model) fn forget_errors(&mut self) -> bool {
        let had_error = self.stalls.values().any(|stalls| !stalls.last_error.is_null());
        for stalls in self.stalls.values_mut() {
            (stalls.last_worker, stalls.last_error) = (None, Value::Null);
        }
        had_error
    }

    pub(super) fn attempt(&self, id: u64) -> u32 {
        self.stalls.get(&id).map_or(0, |stalls| stalls.count) + 1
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
        self.lagging.clear();
        for lease in self.leases.values_mut() {
            (lease.until, lease.has_handled_alarm) = (now + lease.ttl_ms, false);
        }
    }

    /// Counts the end of a lease if it is a stall. Returns when the delay of its stream may end.
    fn note_stall(
        &mut self,
        lease: &Lease,
        end: End<'_>,
        has_moved: bool,
        now: u64,
    ) -> Option<RangeInclusive<u64>> {
        let (last_error, asked_ms) = match end {
            End::Done(ack) => (ack["error"].clone(), ack["retry_after_ms"].as_u64()),
            End::Expired => (ANY.into(), None),
            End::Released => return None,
        };
        if (has_moved || lease.has_handled_alarm) && last_error.is_null() && asked_ms.is_none() {
            return None;
        }
        let (count, last_worker) = (self.attempt(lease.stream), Some(lease.holder.clone()));
        let retry_after_ms = asked_ms.map(|ms| ms.min(RETRY_AFTER_MS_MAX));
        let had_messages = lease.cursor < lease.tail;
        let stalls = Stalls { count, last_worker, last_error, had_messages, retry_after_ms };
        self.stalls.insert(lease.stream, stalls);
        let own = count.checked_sub(STALLS_FAILING).map(|earlier| delay_window(earlier, now));
        let asked = retry_after_ms.map(|ms| now + ms);
        let (start, end) = own.map(RangeInclusive::into_inner).unzip();
        Some(start.max(asked)?..=end.max(asked)?)
    }

    fn delays(&self) -> impl Iterator<Item = &RangeInclusive<u64>> {
        self.queue.values().filter_map(|waiting| waiting.delay.as_ref())
    }

    fn is_failing(&self, id: u64) -> bool {
        self.stalls
            .get(&id)
            .is_some_and(|it| it.count >= STALLS_FAILING && it.retry_after_ms.is_none())
    }
}

impl Subscription {
    /// Whether each stream has its own lease.
    pub fn is_pool(&self) -> bool {
        self.config["type"] == "pool"
    }

    pub(super) fn update_queue(&mut self, live: &Live<'_>, arrival: Arrival) {
        let pending = self.pending_streams(live);
        let Pool { leases, queue, stalls, lagging, turn, .. } = &mut self.pool;
        let is_pending = |id: &u64| pending.values().any(|stream| stream.id == *id);
        queue.retain(|id, _| is_pending(id));
        stalls.retain(|id, _| is_pending(id));
        lagging.retain(is_pending);
        let earliest = if matches!(arrival, Arrival::Write) { *turn } else { 0 };
        for (_, stream) in pending.iter().filter(|(name, _)| !leases.contains_key(**name)) {
            let new = Waiting { arrival: earliest..=*turn, delay: None, is_for_alarm: false };
            let waiting = queue.entry(stream.id).or_insert(new);
            if waiting.is_for_alarm && self.cursors.get(&stream.id) < Some(&stream.tail()) {
                waiting.delay = None;
            }
        }
    }

    /// Ends the lease of a name, if it has one. Returns whether its stream is still pending.
    pub(super) fn end_lease(
        &mut self,
        name: &str,
        end: End<'_>,
        live: &Live<'_>,
        now: u64,
    ) -> bool {
        let Some(lease) = self.pool.leases.remove(name) else { return false };
        let Some(id) = self.pending_streams(live).get(name).map(|it| it.id) else { return false };
        let (cursor, mut delay) = (self.cursors.get(&id).copied().unwrap_or(0), None);
        if id == lease.stream {
            self.pool.lagging.remove(&id);
            self.pool.lagging.extend((cursor < lease.tail).then_some(id));
            delay = self.pool.note_stall(&lease, end, cursor != lease.cursor, now);
        }
        let is_for_alarm = cursor >= lease.tail && self.pool.alarms.is_due(id);
        let delay = delay.filter(|_| !(is_for_alarm && cursor < live[name].tail()));
        let arrival = self.pool.turn..=self.pool.turn;
        self.pool.queue.insert(id, Waiting { arrival, delay, is_for_alarm });
        true
    }

    /// Rings the alarms that are due, and ends the leases and delays that are over.
    pub(super) fn advance_pool(&mut self, live: &Live<'_>, now: u64, coverage: &mut Coverage) {
        self.pool.alarms.now = now;
        self.update_queue(live, Arrival::Write);
        self.find_pending(live);
        for (name, lease) in self.pool.leases.clone() {
            let pending = self.pending_streams(live).get(name.as_str()).map(|stream| stream.id);
            let is_replaced = pending.is_some_and(|id| id != lease.stream);
            coverage.count("pool: new stream waits for the lease of its name", is_replaced);
            coverage.count("pool: lease expires", lease.until <= now);
            if lease.until <= now {
                self.end_lease(&name, End::Expired, live, now);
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
        entry["pending_since"] =
            (!(pool.queue.is_empty() && pool.lagging.is_empty())).then_some(ANY).into();
        entry["next_attempt_at"] =
            last_delay.map(|start| if now < *start { ANY } else { UNCHECKED }).into();
    }

    /// Adds the state of each stream to `links`. With `only_active`, it omits those without a
    /// lease, stalls or a due alarm, and adds the leases that have outlasted their links.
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
            link["alarm_at_ms"] = live.get(name).and_then(|it| self.pool.alarms.of(it.id)).into();
            if link["has_pending"] == true || attempt > 1 {
                let stalls = self.pool.stalls.get(&live[name].id);
                link["last_worker"] = json!(stalls.map(|it| &it.last_worker));
                let current = stalls.filter(|it| it.had_messages || link["has_pending"] == false);
                link["last_error"] = json!(current.map(|it| &it.last_error));
                link["retry_after_ms"] = stalls.and_then(|it| it.retry_after_ms).into();
            }
            let is_late = live.get(name).is_some_and(|it| self.pool.alarms.is_due(it.id));
            (!only_active || lease.is_some() || attempt > 1 || is_late).then_some(link)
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
