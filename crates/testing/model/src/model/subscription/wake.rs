//! When wakes begin and end: leases, deadlines, stalls and delays.

use std::collections::BTreeMap;

use serde_json::Value;

use super::pool::Arrival;
use super::{Subscription, delay_window};
use crate::coverage::Coverage;
use crate::model::Live;

const CLAIM_WAIT_MS_MAX: u64 = 3_600_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Wake {
    pub(super) is_delivered: bool,
    pub(super) has_moved_a_cursor: bool,
    pub(super) holder: Option<String>,
    pub(super) lease_until: Option<u64>,
    /// Its event, while it is unclaimed.
    pub(super) event: Option<Event>,
    /// Id and tail of the streams that the worker has got.
    pub(super) announced: BTreeMap<String, (u64, u64)>,
    /// Their names in the order of the wake. After an expiry, the server's response tells it.
    pub(super) order: Vec<String>,
    pub(super) follows_expiry: bool,
    /// The first pending stream that the response must have, and all that it may have.
    pub(super) begins_with: Option<String>,
    pub(super) offered: Option<Value>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Event {
    pub(super) stream: u64,
    pub(super) offset: u64,
    pub(super) at: u64,
}

/// What has happened since the last wake began.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum News {
    #[default]
    Nothing,
    Write,
    PendingStream,
}

/// Whether a stream still exists and has this offset.
pub(super) fn is_readable(live: &Live<'_>, id: u64, offset: u64) -> bool {
    live.values().any(|stream| stream.id == id && stream.retained <= offset)
}

impl Subscription {
    /// Whether a worker has the lease.
    pub fn is_leased(&self) -> bool {
        self.wake.as_ref().is_some_and(|wake| wake.lease_until.is_some())
    }

    /// Whether workers can read the event of an unclaimed wake, or the server cannot write one.
    pub fn is_claimable(&self) -> bool {
        self.wake.is_some() && !self.is_leased()
    }

    pub(super) fn lease_ms(&self) -> u64 {
        self.config["lease_ttl_ms"].as_u64().expect("the generator sets it")
    }

    pub(super) fn find_pending(&mut self, live: &Live<'_>) {
        let pending = self.pending_streams(live);
        for (name, stream) in &pending {
            let is_wake_stream = self.wake_streams.iter().any(|other| other == name);
            let is_news = !is_wake_stream || self.wake_stream().is_none();
            if is_news && !self.pending.contains_key(&stream.id) {
                self.unannounced.insert(stream.id);
            }
        }
        self.pending = pending.values().map(|it| (it.id, it.writes)).collect();
        self.unannounced.retain(|id| self.pending.contains_key(id));
        self.update_expiries(live);
        if self.is_pool() {
            self.update_queue(live, Arrival::OlderMessages);
        }
    }

    /// The server does not store [`News`].
    pub(in crate::model) fn restart(&mut self, live: &Live<'_>, now: u64) {
        self.pool.restart(now);
        self.news = News::Nothing;
        self.expiries.count += u32::from(self.expiries.count > 0 || self.is_leased());
        self.pending.clear();
        self.find_pending(live);
    }

    pub(super) fn note_changes(&mut self, live: &Live<'_>, wake_streams: &[String]) {
        if self.is_pool() {
            self.update_queue(live, Arrival::Write);
        }
        self.wake_streams = wake_streams.to_vec();
        for (name, stream) in self.pending_streams(live) {
            let is_wake_stream = wake_streams.iter().any(|it| it == name);
            self.news = self.news.max(match self.pending.get(&stream.id) {
                None if !is_wake_stream || self.wake_stream().is_none() => News::PendingStream,
                Some(writes) if *writes < stream.writes && !is_wake_stream => News::Write,
                _ => News::Nothing,
            });
        }
        self.find_pending(live);
    }

    /// Ends the wake if it is over. Returns whether a delivery is due.
    pub(super) fn advance(&mut self, live: &Live<'_>, now: u64, coverage: &mut Coverage) -> bool {
        if self.is_pool() {
            self.advance_pool(live, now, coverage);
            return false;
        }
        let wake = self.wake.clone().unwrap_or_default();
        if wake.lease_until.is_some_and(|until| until <= now) {
            coverage.count("lease ends", true);
            self.note_expiry(&wake, live);
            self.end_wake(now);
        }
        if self.paused {
            return false;
        }
        if !self.has_pending() && (wake.event.is_some() || (self.wake.is_none() && self.stalls > 0))
        {
            self.reset();
        } else if let Some(event) = wake.event {
            let doublings = if self.news == News::Nothing { self.stalls.min(20) } else { 0 };
            let is_over = event.at + (self.lease_ms() << doublings).min(CLAIM_WAIT_MS_MAX) <= now;
            let is_lost = !is_readable(live, event.stream, event.offset);
            coverage.count("unclaimed wake ends at its deadline", is_over);
            coverage.count("unclaimed wake loses its event", is_lost);
            if is_over || is_lost {
                self.end_wake(now);
            }
        }
        let is_delayed = self.retry.as_ref().is_some_and(|at| now < *at.end())
            && (self.failures > 0 || self.news != News::PendingStream);
        coverage.count("stalls delay a wake", is_delayed && self.failures == 0);
        !is_delayed && self.wake.as_ref().map_or(self.has_pending(), |wake| !wake.is_delivered)
    }

    /// The present wake, or a new one.
    pub(super) fn begin_wake(&mut self) -> &mut Wake {
        self.news = News::Nothing;
        self.generation += u64::from(self.wake.is_none());
        self.wake.get_or_insert_default()
    }

    pub(super) fn begin_lease(&mut self, live: &Live<'_>, holder: Option<String>, now: u64) {
        let mut streams = live.clone();
        streams.retain(|name, it| {
            let is_idle = self.cursor(it) == it.tail();
            self.links(name) && (is_idle || self.pending.contains_key(&it.id))
        });
        let announced: BTreeMap<_, _> =
            streams.into_iter().map(|(name, it)| (name.to_owned(), (it.id, it.tail()))).collect();
        let lease_until = Some(now + self.lease_ms());
        let mut wake = Wake { holder, lease_until, announced, ..Wake::default() };
        wake.follows_expiry = self.expiries.count > 0;
        let behind = std::mem::take(&mut self.expiries.left).into_iter().nth(1);
        wake.begins_with = behind.map(|stream| stream.name);
        if !wake.follows_expiry {
            wake.order = wake.announced.keys().cloned().collect();
            self.unannounced.clear();
        }
        *self.begin_wake() = wake;
    }

    /// The member `streams` of a claim or webhook.
    pub(super) fn announcement(&self, live: &Live<'_>) -> Value {
        self.streams_json(live, |name, stream| {
            let announced = self.wake.as_ref()?.announced.get(name);
            announced.map(|it| it.1).or((stream.tail() == 0).then_some(0))
        })
    }

    pub(super) fn succeed(&mut self) {
        (self.failures, self.retry) = (0, None);
        self.wake.as_mut().expect("it was delivered").is_delivered = true;
    }

    pub(super) fn fail(&mut self, now: u64) {
        self.delay(self.failures, now);
        self.failures += 1;
    }

    pub(super) fn end_wake(&mut self, now: u64) {
        if self.wake.take().is_some_and(|wake| wake.is_delivered && !wake.has_moved_a_cursor) {
            self.stalls += 1;
            if self.stalls >= 2 {
                self.delay(self.stalls - 2, now);
            }
        }
    }

    /// Ends the wake and all delays.
    pub(super) fn reset(&mut self) {
        (self.wake, self.retry, self.failures, self.stalls) = (None, None, 0, 0);
    }

    fn delay(&mut self, doublings: u32, now: u64) {
        self.retry = Some(delay_window(doublings, now));
    }
}
