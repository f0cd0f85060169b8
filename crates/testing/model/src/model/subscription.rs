//! Subscriptions: their state, their links, and how responses show them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::{EPOCH_MS, Key, Live, Model, Stream, live, offset};
use crate::ask::{ANY, Ask, Expect, NAME_CLAIM, UNCHECKED};
use crate::json::elements;

mod alarms;
mod delivery;
mod expiries;
mod name_claim;
mod pool;
mod pool_worker;
mod requests;
mod wake;
mod worker;

pub use delivery::Deliveries;
pub use pool::SentWake;

const DELAY_MS_MAX: u64 = 60_000;

/// A subscription.
#[derive(Debug, Clone, Default)]
pub struct Subscription {
    /// The body of its PUT, with the changes by PATCH.
    pub config: Value,
    /// The last claim or webhook, as the server has sent it.
    pub lease: Value,
    /// Empty for the other types.
    pub pool: pool::Pool,
    created_at: u64,
    explicit: BTreeSet<String>,
    /// Cursors by the id of their stream.
    cursors: BTreeMap<u64, u64>,
    paused: bool,
    generation: u64,
    wake: Option<wake::Wake>,
    failures: u32,
    stalls: u32,
    /// When the delay ends. A response narrows this to one instant.
    retry: Option<RangeInclusive<u64>>,
    /// The ids of the pending streams, each with its number of writes.
    pending: BTreeMap<u64, u64>,
    /// Those that no wake has named yet.
    unannounced: BTreeSet<u64>,
    news: wake::News,
    expiries: expiries::Expiries,
    /// The wake streams of its bucket.
    wake_streams: Vec<String>,
}

impl Subscription {
    /// Its wake stream, if it is a pull-wake.
    pub fn wake_stream(&self) -> Option<&str> {
        self.config["wake_stream"].as_str()
    }

    /// Whether messages or a due alarm wait for a worker.
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Patterns are a prefix and `*`.
    fn matches(&self, name: &str) -> bool {
        let prefix = self.config["pattern"].as_str().map(|pattern| pattern.trim_end_matches('*'));
        prefix.is_some_and(|prefix| name.starts_with(prefix)) && self.wake_stream() != Some(name)
    }

    fn links(&self, name: &str) -> bool {
        self.explicit.contains(name) || self.matches(name)
    }

    fn cursor(&self, stream: &Stream) -> u64 {
        self.cursors.get(&stream.id).copied().unwrap_or(0)
    }

    /// The linked streams that cause a wake.
    fn pending_streams<'a>(&self, live: &Live<'a>) -> Live<'a> {
        let mut pending = live.clone();
        pending.retain(|name, stream| {
            let ignores_end = self.wake_stream().is_some() && stream.secondary.end == stream.tail();
            let end = if ignores_end { stream.secondary.start } else { stream.tail() };
            self.links(name) && (self.cursor(stream) < end || self.pool.alarms.is_due(stream.id))
        });
        pending
    }

    /// The member `streams`. `tail` gives the tail to show for a stream, or omits it.
    fn streams_json(&self, live: &Live<'_>, tail: impl Fn(&str, &Stream) -> Option<u64>) -> Value {
        let matching = live.keys().copied().filter(|name| self.matches(name));
        let names: BTreeSet<_> = self.explicit.iter().map(String::as_str).chain(matching).collect();
        let links = names.into_iter().filter_map(|name| match live.get(name) {
            Some(stream) => {
                let mut link = self.link_json(name, stream, tail(name, stream)?);
                link["incarnation"] = stream.incarnation.as_str().into();
                Some(link)
            }
            None => Some(self.link_json(name, &Stream::new(""), 0)),
        });
        links.collect()
    }

    fn link_json(&self, name: &str, stream: &Stream, tail: u64) -> Value {
        let (is_explicit, cursor) = (self.explicit.contains(name), self.cursor(stream));
        let has_offset =
            is_explicit || stream.is_trimmed() || self.cursors.contains_key(&stream.id);
        let acked = if has_offset { offset(cursor.max(stream.retained)) } else { "-1".into() };
        let mut link = json!({
            "path": name,
            "link_type": if is_explicit { "explicit" } else { "glob" },
            "acked_offset": acked,
            "tail_offset": offset(tail),
            "has_pending": cursor < tail,
        });
        if cursor < stream.retained {
            link["discarded"] =
                json!({ "from_offset": offset(cursor), "to_offset": offset(stream.retained) });
        }
        link
    }

    /// Adds the members that only a pending stream of a shown subscription has.
    fn add_pending_messages(&self, link: &mut Value, stream: &Stream) {
        let cursor = self.cursor(stream).max(stream.retained);
        let first = stream.record_at(cursor).expect("a cursor is at a boundary");
        let has_time = stream.is_json() && first < stream.next();
        link["acked_record"] = stream.is_json().then_some(first).into();
        link["pending_messages"] = (stream.next() - first).into();
        // Imported and restored messages can have other times, or none.
        link["pending_since"] = has_time.then_some(UNCHECKED).into();
    }

    /// Its entry in the listing.
    fn entry(&self, id: &str, live: &Live<'_>, now: u64) -> Value {
        let config = &self.config;
        let is_failed = self.has_pending() && (self.failures > 0 || self.stalls >= 2);
        let status = match (self.paused, is_failed) {
            (true, _) => "paused",
            (_, true) => "failed",
            _ if self.expiries.may_narrow() => UNCHECKED,
            _ => "active",
        };
        let has_error = is_failed || (self.has_pending() && !self.expiries.left.is_empty());
        let last_error =
            has_error.then_some(ANY).or((self.expiries.count > 0).then_some(UNCHECKED));
        let mut entry = json!({
            "id": id,
            "subscription_id": id,
            "type": config["type"],
            "pattern": config["pattern"],
            "webhook": config.get("webhook").map(|it| json!({ "url": it["url"], "signing": ANY })),
            "wake_stream": config["wake_stream"],
            "lease_ttl_ms": config["lease_ttl_ms"],
            "description": config["description"],
            "created_at": time(self.created_at),
            "status": status,
            "paused": self.paused,
            "generation": self.generation,
            "holder": self.wake.as_ref().and_then(|wake| wake.holder.as_ref()),
            "pending_streams": self.pending.len(),
            "pending_since": (!self.pending.is_empty()).then_some(ANY),
            "next_attempt_at": (is_failed && !self.paused && self.retry.is_some()).then_some(ANY),
            "last_error": last_error,
        });
        if self.is_pool() {
            self.describe_pool(&mut entry, now);
            self.pool.alarms.describe(&mut entry, live);
        }
        entry
    }

    /// Takes the token of a claim, and the jitter of a delay, from a response.
    fn learn(&mut self, body: Value) -> Result<(), String> {
        if let Some((text, window)) = body["next_attempt_at"].as_str().zip(self.retry.clone()) {
            let at = parse_time(text).filter(|at| window.contains(at));
            let at = at.ok_or_else(|| format!("the next attempt is not within {window:?}"))?;
            self.retry = Some(at..=at);
        }
        if let Some((error, suspect)) = body["last_error"].as_str().zip(self.expiries.left.first())
            && !error.contains(&format!("\"{}\"", suspect.name))
        {
            return Err(format!("the error does not name {}", suspect.name));
        }
        if body["token"].is_string() {
            self.learn_streams(&body["streams"])?;
            self.lease = body;
        }
        Ok(())
    }
}

impl Model {
    /// Checks what the server has chosen in a response about a subscription, and takes it over.
    pub(super) fn learn_subscription(
        &mut self,
        ask: &Ask,
        key: &Key,
        verb: &str,
        body: Value,
    ) -> Result<(), String> {
        let body = if verb == NAME_CLAIM { Self::without_buckets(key, body)? } else { body };
        let Some(found) = self.subscriptions.get_mut(key) else { return Ok(()) };
        let live = live(&self.streams, &key.0);
        if !found.is_pool() {
            return found.learn(body);
        }
        let request: Value = serde_json::from_slice(&ask.body).unwrap_or_default();
        let claim = match verb {
            "claim" | NAME_CLAIM => &request,
            "ack" if request["claim"].is_object() => &request["claim"],
            _ => return found.check_pool_entry(&body, &live),
        };
        let is_acknowledged = |wake: &Value| {
            let mut acks = elements(&request["wakes"]).flat_map(|it| elements(&it["acks"]));
            acks.any(|ack| ack["stream"] == wake["streams"][0]["path"])
        };
        let takes_own = elements(&body["wakes"]).any(is_acknowledged);
        self.coverage.count("pool: ack claims its own stream", takes_own);
        self.wakes.extend(elements(&body["wakes"]).map(|wake| SentWake {
            pool_id: key.1.clone(),
            pool_number: found.pool.number,
            json: wake.clone(),
        }));
        let has_wakes = elements(&body["wakes"]).next().is_some();
        self.coverage.count("pool: claim by name gets a wake", verb == NAME_CLAIM && has_wakes);
        found.learn_claim((claim, &body["wakes"]), &live, self.now, &mut self.coverage)?;
        body["ready"].as_bool().map_or(Ok(()), |is_ready| found.check_ready(is_ready, self.now))
    }

    /// The lowest cursor on a stream, and its subscription.
    pub(super) fn slowest(&self, key: &Key) -> Option<(u64, &str)> {
        let linking =
            self.subscriptions.iter().filter(|(at, it)| at.0 == key.0 && it.links(&key.1));
        linking.map(|(at, it)| (it.cursor(&self.streams[key]), at.1.as_str())).min()
    }
}

fn invalid() -> Expect {
    Expect::problem(400, "INVALID_REQUEST")
}

/// When a delay that begins now may end.
fn delay_window(doublings: u32, now: u64) -> RangeInclusive<u64> {
    let ms = (1000 << doublings.min(20)).min(DELAY_MS_MAX);
    now + ms * 4 / 5..=now + ms * 6 / 5
}

/// A time of the first day, as RFC 3339.
fn time(at: u64) -> String {
    let (seconds, ms) = ((at - EPOCH_MS) / 1000, at % 1000);
    format!(
        "2030-01-01T{:02}:{:02}:{:02}.{ms:03}Z",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    )
}

fn parse_time(text: &str) -> Option<u64> {
    let parts = text.strip_prefix("2030-01-01T")?.split([':', '.', 'Z']);
    let mut parts = parts.zip([3_600_000, 60_000, 1000, 1]);
    parts.try_fold(EPOCH_MS, |sum, (part, unit)| Some(sum + part.parse::<u64>().ok()? * unit))
}
