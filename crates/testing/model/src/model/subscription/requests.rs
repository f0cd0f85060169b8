//! The requests that manage subscriptions.

use serde_json::{Value, json};

use super::pool::End;
use super::{Subscription, alarms, invalid, name_claim, pool_worker};
use crate::ask::{ANY, Ask, Expect, NAME_CLAIM, UNCHECKED};
use crate::json::{elements, text};
use crate::model::{Answer, Key, Live, Model, Stream, live};

/// A stream, the offset for its cursor, the `expected_offset`, and the member `alarm_at_ms`.
type SeekCursor<'a> = (&'a str, u64, Option<u64>, &'a Value);

impl Model {
    /// A request on `{subscriptions}/{id}/{verb}`.
    pub(in crate::model) fn subscription(&mut self, ask: &Ask, key: &Key, verb: &str) -> Answer {
        let body: Value = serde_json::from_slice(&ask.body).unwrap_or_default();
        match (ask.method, verb) {
            ("GET", "") if key.1.is_empty() => return Ok(self.list_subscriptions(&key.0)),
            ("PUT", "") => return self.subscribe(ask, key, body),
            ("DELETE", "") => {
                self.subscriptions.remove(key);
                return Ok(Expect::empty(204));
            }
            _ => {}
        }
        let cursors = self.seek_offsets(&key.0, &body);
        let (live, now) = (live(&self.streams, &key.0), self.now);
        let found = self.subscriptions.get_mut(key);
        let found = found.ok_or(Expect::problem(404, "SUBSCRIPTION_NOT_FOUND"))?;
        let answer = match (ask.method, verb) {
            ("GET", "") => Ok(Expect::json(200, found.show(ask, &key.1, &live, now))),
            ("PATCH", "") => {
                found.update(&body).map(|()| found.show_updated(ask, &key.1, &live, now))
            }
            ("POST", "streams") => found.link(&body, &live),
            ("POST", "seek") => found.seek(&cursors?, &live, now),
            ("POST", NAME_CLAIM) => name_claim::claim(&body),
            ("POST", "claim") if found.is_pool() => pool_worker::claim(&body),
            ("POST", _) if found.is_pool() => {
                found.acknowledge_wakes((ask, &body), &self.wakes, &live, now, &mut self.coverage)
            }
            ("POST", "claim") => found.claim(&body, &live, now, &mut self.coverage),
            ("POST", _) => {
                found.check_token(ask, verb, &body)?;
                found.acknowledge(verb, &body, &live, now, &mut self.coverage)
            }
            _ => Ok(found.unlink(verb.trim_start_matches("streams/"), &live)),
        };
        found.find_pending(&live);
        self.coverage
            .count("seek replays", verb == "seek" && answer.is_ok() && found.has_pending());
        answer
    }

    fn subscribe(&mut self, ask: &Ask, key: &Key, mut config: Value) -> Answer {
        let live = live(&self.streams, &key.0);
        let starts_now = config.as_object_mut().and_then(|it| it.remove("start")).is_some();
        let mut new = Subscription { config, created_at: self.now, ..Subscription::default() };
        new.link(&new.config.clone(), &live)?;
        match self.subscriptions.get(key) {
            Some(old) if old.fulfils(&new.config) => {
                return Ok(Expect::json(200, old.show(ask, &key.1, &live, self.now)));
            }
            Some(_) => return Err(Expect::problem(409, "SUBSCRIPTION_ALREADY_EXISTS")),
            None => {}
        }
        if self.subscriptions.keys().filter(|it| it.0 == key.0).count()
            >= self.limits_of(&key.0).subscriptions
        {
            return Err(Expect::problem(409, "SUBSCRIPTION_LIMIT"));
        }
        let linked = live.iter().filter(|(name, _)| new.links(name));
        new.cursors =
            linked.filter_map(|(_, stream)| new.first_cursor(stream, starts_now)).collect();
        new.find_pending(&live);
        self.subscriptions_created += 1;
        new.pool.number = self.subscriptions_created;
        let expect = Expect::json(201, new.show(ask, &key.1, &live, self.now));
        self.subscriptions.insert(key.clone(), new);
        Ok(expect.with("location", format!("http://HOST{}", ask.target())))
    }

    fn list_subscriptions(&self, bucket: &str) -> Expect {
        let all = self.subscriptions.iter().filter(|(key, _)| key.0 == bucket);
        let live = live(&self.streams, bucket);
        let entries: Vec<_> = all.map(|(key, it)| it.entry(&key.1, &live, self.now)).collect();
        let quota = json!({ "used": entries.len(), "max": self.limits_of(bucket).subscriptions });
        let page = json!({
            "prefix": "",
            "subscription_count": entries.len(),
            "subscriptions": entries,
            "next_cursor": null,
            "has_more": false,
            "limits": { "subscriptions": quota, "links": ANY },
        });
        Expect::json(200, page)
    }

    fn seek_offsets<'a>(
        &mut self,
        bucket: &str,
        body: &'a Value,
    ) -> Result<Vec<SeekCursor<'a>>, Expect> {
        alarms::check_members(&body["cursors"])?;
        let offsets = elements(&body["cursors"]).map(|cursor| {
            let name = text(&cursor["stream"]);
            let stream = self.stream(&(bucket.to_owned(), name.to_owned()))?;
            let at = match (cursor["record"].as_u64(), cursor["offset"].as_str().unwrap_or("")) {
                (Some(_), _) if !stream.is_json() => {
                    return Err(Expect::problem(400, "RECORDS_NEED_JSON"));
                }
                (Some(record), _) => (record >= stream.first()).then(|| stream.offset_of(record)),
                (_, "now") => Some(stream.tail()),
                (_, "oldest") => Some(stream.retained),
                (_, "-1") => (!stream.is_trimmed()).then_some(0),
                (_, digits) => digits.parse().ok().filter(|at| *at >= stream.retained),
            };
            let mut trimmed = stream.trimmed();
            trimmed.headers.retain(|(name, _)| *name != "link");
            let expected = cursor["expected_offset"].as_str().map(|it| it.parse().expect("digits"));
            Ok((name, at.ok_or(trimmed)?, expected, &cursor["alarm_at_ms"]))
        });
        offsets.collect()
    }
}

impl Subscription {
    /// Whether a `PUT` of `config` is a repetition. A pool compares only the named members.
    fn fulfils(&self, config: &Value) -> bool {
        let mut named = config.as_object().into_iter().flatten();
        let has_named = named.all(|(name, value)| self.config[name] == *value);
        if self.is_pool() { has_named } else { self.config == *config }
    }

    fn show(&self, ask: &Ask, id: &str, live: &Live<'_>, now: u64) -> Value {
        let mut shown = self.entry(id, live, now);
        shown["streams"] = self.streams_json(live, |_, stream| Some(stream.tail()));
        if self.is_pool() {
            shown["streams"] =
                self.pool_links(&shown["streams"], ask.param("active").is_some(), live);
        }
        for link in shown["streams"].as_array_mut().into_iter().flatten() {
            if link["has_pending"] == true {
                let stream = live[text(&link["path"])];
                self.add_pending_messages(link, stream);
            }
        }
        shown["next_cursor"] = Value::Null;
        shown["has_more"] = false.into();
        shown
    }

    fn update(&mut self, body: &Value) -> Result<(), Expect> {
        let changes = |name: &str| body.get(name).is_some_and(|new| *new != self.config[name]);
        if changes("type")
            || changes("pattern")
            || (changes("webhook") && self.config["type"] != "webhook")
        {
            return Err(invalid());
        }
        let is_retry = body["retry_now"] == true;
        if is_retry && self.paused {
            return Err(Expect::problem(409, "SUBSCRIPTION_PAUSED"));
        }
        if is_retry {
            self.pool.end_delays();
        } else if changes("webhook") {
            self.reset();
        } else if self.paused && body["paused"] == false {
            let leased = self.wake.clone().filter(|_| self.is_leased());
            self.reset();
            self.wake = leased;
            self.pool.end_delays();
        }
        self.paused = body["paused"].as_bool().unwrap_or(self.paused);
        for name in ["webhook", "lease_ttl_ms", "description"] {
            if let Some(value) = body.get(name) {
                self.config[name] = value.clone();
            }
        }
        Ok(())
    }

    /// Except in a pool, the next wake may begin before or after the response to an update.
    fn show_updated(&self, ask: &Ask, id: &str, live: &Live<'_>, now: u64) -> Expect {
        let mut shown = self.show(ask, id, live, now);
        if !self.is_pool() {
            for name in ["generation", "status", "next_attempt_at", "last_error"] {
                shown[name] = UNCHECKED.into();
            }
        }
        Expect::json(200, shown)
    }

    /// The id of a stream that is newly linked, and its cursor, unless it needs none.
    fn first_cursor(&self, stream: &Stream, starts_now: bool) -> Option<(u64, u64)> {
        if self.is_pool() {
            let cursor = if starts_now { stream.tail() } else { stream.retained };
            return (cursor > 0).then_some((stream.id, cursor));
        }
        Some((stream.id, stream.tail()))
    }

    fn link(&mut self, body: &Value, live: &Live<'_>) -> Answer {
        let names = || elements(&body["streams"]).map(text);
        if names().any(|name| self.wake_stream() == Some(name)) {
            return Err(invalid());
        }
        for name in names() {
            let new = live.get(name).filter(|_| !self.links(name));
            self.cursors.extend(new.and_then(|stream| self.first_cursor(stream, false)));
            self.explicit.insert(name.to_owned());
        }
        Ok(Expect::empty(204))
    }

    fn unlink(&mut self, name: &str, live: &Live<'_>) -> Expect {
        self.explicit.remove(name);
        if let Some(stream) = live.get(name).filter(|_| !self.matches(name)) {
            self.cursors.remove(&stream.id);
            self.pool.alarms.remove(stream.id);
        }
        Expect::empty(204)
    }

    fn seek(&mut self, cursors: &[SeekCursor<'_>], live: &Live<'_>, now: u64) -> Answer {
        for (name, at, expected, _) in cursors {
            let stream = live[name];
            self.check_position(name, stream, *at)?;
            if expected.is_some_and(|it| it != self.cursor(stream).max(stream.retained)) {
                return Err(Expect::problem(409, "OFFSET_MISMATCH"));
            }
        }
        self.cursors.extend(cursors.iter().map(|(name, at, ..)| (live[name].id, *at)));
        self.reset();
        for (name, .., alarm) in cursors {
            self.pool.alarms.apply(live[name].id, alarm);
            self.pool.forget_stalls(live[name].id);
            self.end_lease(name, End::Released, live, now);
        }
        Ok(Expect::empty(204))
    }
}
