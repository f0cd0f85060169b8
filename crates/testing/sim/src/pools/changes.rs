//! The requests of an operator: they create, change and delete the pool.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::ids::{NodeTime, Offset, StreamId, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{AlarmChange, LinkStart, Position, Update};
use headwater_core::values::{Definition, Secret, Subscription};
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::{DurableResult, EngineError};
use serde_json::json;

use super::stored::{PREFIX, bucket, pool_name};
use super::term::{Allowed, End, Term, when_durable};
use super::writes::MESSAGE_BYTES;
use crate::oracle::{Check, violation};

const LEASE_TTLS_MS: [u64; 3] = [1_000, 2_000, 5_000];

type Submitted<T> = Result<DurableResult<T>, EngineError>;

impl Term {
    /// The caller has allowed pools.
    pub(crate) fn create_pool(&mut self) -> Check {
        self.follow()?;
        let (pattern, ttl_ms) = (format!("{PREFIX}*"), *self.rng.pick(&LEASE_TTLS_MS));
        let body = json!({"type": "pool", "pattern": pattern, "lease_ttl_ms": ttl_ms}).to_string();
        let bucket = bucket();
        let config = SubscriptionBody::parse(&bucket, body.as_bytes()).expect("a legal body");
        let config = config.config().expect("a legal pool");
        let (created_at, secret, server_url) = (NodeTime(0), Secret([0; 32]), String::new());
        let definition = Arc::new(Definition { config, created_at, secret, server_url });
        let (subscriptions, mut cursors) = (&self.engine.subscriptions, Vec::new());
        let new = Subscription::new(Arc::clone(&definition));
        subscriptions.collect_cursors(&pool_name(), &new, LinkStart::Default, "", &mut cursors);
        let created = subscriptions.create(&pool_name(), definition, cursors, None);
        let linked = self.stored.tails.keys().filter(|name| name.local().starts_with(PREFIX));
        let firsts: Vec<_> = linked.filter_map(|name| self.first_cursor(name)).collect();
        self.check_change_of_pool("create", created, |term, _| term.acked.extend(firsts))
    }

    pub(super) fn change_pool(&mut self) -> Check {
        let is_paused = self.stored.pool.as_ref().is_some_and(|pool| pool.is_paused);
        let (name, ttl_ms) = (self.pick_name(), *self.rng.pick(&LEASE_TTLS_MS));
        let unchanged = Update::default();
        // A stream that becomes pending again can return to an early place in the queue.
        self.ready.values_mut().for_each(BTreeSet::clear);
        match self.rng.below(20) {
            0..12 if is_paused => self.update(Update { paused: Some(false), ..unchanged }),
            0 => self.update(Update { paused: Some(true), ..unchanged }),
            1 => self.update(Update { retry_now: true, ..unchanged }),
            2 => self.update(Update { lease_ttl_ms: Some(ttl_ms), ..unchanged }),
            3 => {
                let deleted = self.engine.subscriptions.delete(&pool_name(), None);
                self.check_change_of_pool("delete", deleted, |term, _| {
                    term.acked.clear();
                    term.alarms.clear();
                })
            }
            4..7 => self.link(&name),
            _ if !self.stored.is_linked(&name) => self.link(&name),
            _ if !name.local().starts_with(PREFIX) || self.rng.one_in(4) => self.unlink(&name),
            _ => self.seek(&name),
        }
    }

    pub(super) fn update(&mut self, update: Update) -> Check {
        let what = format!("{update:?}");
        let updated = self.engine.subscriptions.update(&pool_name(), update, None);
        self.check_change_of_pool(&what, updated, |_, _| {})
    }

    /// All messages are equally long, so that an offset needs no lookup.
    pub(super) fn position(&self, name: &StreamName, offset: Offset) -> Position {
        let tail = self.stored.tails.get(name).cloned();
        Position::new(name.clone(), offset, tail)
    }

    fn link(&mut self, name: &StreamName) -> Check {
        let first = self.first_cursor(name).filter(|_| !self.stored.is_linked(name));
        let linked = self.engine.subscriptions.link(&pool_name(), std::slice::from_ref(name), None);
        self.check_change_of_pool("link", linked, |term, _| term.acked.extend(first))
    }

    fn unlink(&mut self, name: &StreamName) -> Check {
        let unlinked = self.engine.subscriptions.unlink(&pool_name(), name, None);
        self.check_change_of_pool("unlink", unlinked, |term, _| {
            let tail = term.stored.tails.get(name).filter(|_| !name.local().starts_with(PREFIX));
            let Some(tail) = tail else { return };
            term.acked.remove(&tail.stream);
            term.alarms.remove(&tail.stream);
            if term.stored.lease_on(name).is_some() {
                term.count("change: a leased stream is unlinked");
            }
        })
    }

    fn seek(&mut self, name: &StreamName) -> Check {
        let Some(tail) = self.stored.tails.get(name).cloned() else { return Ok(()) };
        let retained = self.first_cursor(name).map_or(0, |(_, offset)| offset.0);
        let message = self.rng.below((tail.offset.0 - retained) / MESSAGE_BYTES + 1);
        let offset = Offset(retained + message * MESSAGE_BYTES);
        let alarm = if self.are_alarms_allowed { self.pick_alarm() } else { AlarmChange::Keep };
        let positions = vec![Position { alarm, ..self.position(name, offset) }];
        let moved = self.engine.subscriptions.seek(&pool_name(), positions, None);
        self.check_change_of_pool("seek", moved, |term, allowed| {
            term.acked.insert(tail.stream, offset);
            term.expect_alarm(tail.stream, alarm);
            if let Some(lease) = term.stored.lease_on(name) {
                allowed.ends.insert(lease.generation, End::Released);
                term.count("change: a seek ends a lease");
            }
        })
    }

    /// A new link starts at the oldest message.
    fn first_cursor(&self, name: &StreamName) -> Option<(StreamId, Offset)> {
        let stream = self.engine.stream_now(name).filter(|it| !it.is_deleted)?.metadata;
        (stream.retained > Offset::ZERO).then_some((stream.id, stream.retained))
    }

    /// If the request is accepted, `expect` says what it changes.
    fn check_change_of_pool<T>(
        &mut self,
        what: &str,
        submitted: Submitted<T>,
        expect: impl FnOnce(&mut Self, &mut Allowed),
    ) -> Check {
        self.trace.line(format_args!("{what}"));
        // Most of these requests can end a delay early.
        self.asked_delays.values_mut().for_each(|until| *until = NodeTime(0));
        let (result, durable) = match submitted {
            Ok(result) => result.into_parts(),
            Err(error) => return self.note_error(&error),
        };
        let result: Result<(), Refusal> = result.map(drop);
        let mut allowed = Allowed { changes: result.is_ok(), ..Allowed::default() };
        match &result {
            Ok(()) => expect(self, &mut allowed),
            Err(refusal) if refusal.is_of_placement() => {}
            Err(refusal) => return violation!("{what} gets {refusal:?}"),
        }
        self.check_ends(&allowed)?;
        self.reply_with(when_durable(result, durable), Vec::new());
        Ok(())
    }
}
