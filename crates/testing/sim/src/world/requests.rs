//! Sends requests on subscriptions like the HTTP handlers, and checks their results.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::position::ReadStart;
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{Ack, AlarmChange, LinkStart, Position, SeekCursor};
use headwater_core::values::{self, Definition, Secret, SubscriptionConfig};
use headwater_engine::{DurableResult, EngineError};

use super::World;
use super::act::code;
use crate::history::Key;
use crate::model::{Request, Stream, Subscription};
use crate::oracle::subscription::{check_stored, equal};
use crate::oracle::{Check, violation};

/// Tells whether a result or a webhook may leave the server.
pub(super) type Gate = Box<dyn FnMut() -> bool>;

/// The streams that an ack has skipped, or an error code.
type Reply = (Result<Vec<StreamName>, &'static str>, Gate);

fn reply<T: 'static>(mut result: DurableResult<T>, skipped: fn(&T) -> Vec<StreamName>) -> Reply {
    let value = result.decided().as_ref().map(skipped).map_err(code);
    (value, Box::new(move || matches!(result.poll(), Ok(Some(_)))))
}

fn plain_reply<T: 'static>(result: DurableResult<T>) -> Reply {
    reply(result, |_| Vec::new())
}

impl World {
    pub(super) fn request(&mut self, name: &SubscriptionName, request: &Request) -> Check {
        let checked = self.check_request(name, request);
        checked.map_err(|wrong| wrong.prefixed(&format!("{name} {request:?}")))
    }

    fn check_request(&mut self, name: &SubscriptionName, request: &Request) -> Check {
        self.trace.comment(format_args!("{name} {request:?}"));
        let Some(positions) = self.locate(name, request)? else { return Ok(()) };
        let engine = self.engine();
        let now = engine.now();
        let age = |stream: &Stream| self.history.age(stream, now);
        let expected = self.history.live.expect_request(name, request, now.node.0, &age);
        let [_, links] = engine.subscriptions.quotas(name.bucket());
        let (got, gate) = match positions.map(|positions| self.send(name, request, positions)) {
            Ok(Ok(reply)) => reply,
            Ok(Err(fault)) => return self.refused_write("a request on a subscription", &fault),
            Err(refusal) => return equal("refusal", &Some(code(&refusal)), &expected.err()),
        };
        self.trace.line(format_args!("{name}: {got:?}"));
        let after = expected.as_ref().ok().and_then(|(after, _)| after.as_ref());
        let (least, most) = after.map_or((0, 0), |after| self.added_links(name, after));
        let room = links.limit.saturating_sub(links.used);
        let is_limited = least > room || (most > room && got == Err("SUBSCRIPTION_LINK_LIMIT"));
        let expected = if is_limited { Err("SUBSCRIPTION_LINK_LIMIT") } else { expected };
        equal("result", &got.as_ref(), &expected.as_ref().map(|(_, skipped)| skipped))?;
        self.note_request(request, got.map(|skipped| skipped.len()));
        let always_writes = matches!(request, Request::Seek(_) | Request::Ack(_));
        if let Ok((after, _)) = expected
            && (always_writes || after.as_ref() != self.history.live.subscriptions.get(name))
        {
            let Some(group) = self.next_group() else { return violation!("nothing was logged") };
            self.store_subscription(name, after, &group)?;
        }
        self.clients.replies.push((gate, self.history.touched(&[Key::Subscription(name.clone())])));
        self.poll()?;
        check_stored(&engine, &self.history.live, name)
    }

    /// The least and the most links that a request adds. A pending stream may count already.
    fn added_links(&self, name: &SubscriptionName, after: &Subscription) -> (usize, usize) {
        let Some(before) = self.history.live.subscriptions.get(name) else {
            return (after.stored_links(), after.stored_links());
        };
        let named = after.explicit.difference(&before.explicit).count();
        let is_announced = |name| {
            after
                .wakes
                .current
                .iter()
                .any(|it| it.announced.get(name).is_some_and(|(_, tail)| *tail > 0))
        };
        let matched = self.history.live.linked(after).filter(|(name, stream)| {
            before.is_new_link(name, stream)
                && !after.is_new_link(name, stream)
                && !is_announced(*name)
        });
        (named, named.max(matched.count()))
    }

    /// Looks up the offsets of an ack or a seek. `None` if the disk has failed.
    fn locate(
        &mut self,
        name: &SubscriptionName,
        request: &Request,
    ) -> Check<Option<Result<Vec<Position>, Refusal>>> {
        let engine = self.engine();
        let prepared = match request {
            Request::Ack(ack) => engine.subscriptions.prepare_ack(name, &ack.offsets),
            Request::Seek(cursors) => {
                cursors.iter().try_for_each(|(stream, _)| self.decide_age(stream))?;
                let cursors = cursors.iter().cloned().map(|(name, offset)| SeekCursor {
                    name,
                    to: ReadStart::Offset(offset),
                    expected: None,
                    alarm: AlarmChange::Keep,
                });
                engine.subscriptions.prepare_seek(&cursors.collect::<Vec<_>>())
            }
            _ => return Ok(Some(Ok(Vec::new()))),
        };
        let Some(prepared) = self.commit_until(prepared)? else { return Ok(None) };
        if matches!(request, Request::Ack(Ack { done: true, .. })) {
            self.settle_pending(name)?;
        }
        match prepared.map(|unlocated| engine.subscriptions.locate(unlocated)) {
            Ok(Ok(positions)) => Ok(Some(Ok(positions))),
            Ok(Err(error)) => self.failed("locating an offset", &error).map(|()| None),
            Err(refusal) => Ok(Some(Err(refusal))),
        }
    }

    fn send(
        &self,
        name: &SubscriptionName,
        request: &Request,
        positions: Vec<Position>,
    ) -> Result<Reply, EngineError> {
        let engine = self.engine();
        Ok(match request.clone() {
            Request::Create(config) => plain_reply(self.subscribe(name, config)?),
            Request::Delete => plain_reply(engine.subscriptions.delete(name, None)?),
            Request::Link(streams) => plain_reply(engine.subscriptions.link(name, &streams, None)?),
            Request::Unlink(stream) => {
                plain_reply(engine.subscriptions.unlink(name, &stream, None)?)
            }
            Request::Update(update) => {
                plain_reply(engine.subscriptions.update(name, update, None)?)
            }
            Request::Seek(_) => plain_reply(engine.subscriptions.seek(name, positions, None)?),
            Request::Release(fence) => plain_reply(engine.subscriptions.release(name, fence)?),
            Request::Ack(Ack { fence, done, .. }) => {
                let ack = self.perturb_ack(name, Ack::new(fence, positions, done));
                reply(engine.subscriptions.acknowledge(name, ack)?, |acked| acked.skipped.clone())
            }
        })
    }

    fn subscribe(
        &self,
        name: &SubscriptionName,
        config: SubscriptionConfig,
    ) -> Result<DurableResult<bool>, EngineError> {
        let engine = self.engine();
        let (created_at, secret) = (engine.now().node, Secret([0; 32]));
        let definition =
            Arc::new(Definition { config, created_at, secret, server_url: String::new() });
        let new = values::Subscription::new(Arc::clone(&definition));
        let (mut cursors, mut after) = (Vec::new(), String::new());
        while let Some(next) = engine.subscriptions.collect_cursors(
            name,
            &new,
            LinkStart::Default,
            &after,
            &mut cursors,
        ) {
            after = next;
        }
        engine.subscriptions.create(name, definition, cursors, None)
    }

    /// Lets the engine notice all durable appends to the streams of a subscription.
    pub(super) fn settle_pending(&mut self, name: &SubscriptionName) -> Check {
        let engine = self.engine();
        let mut step = engine.settle_pending(name);
        while step() {}
        self.absorb()
    }

    /// Commits until a result is available. `None` if the disk has failed.
    pub(super) fn commit_until<T>(
        &mut self,
        result: DurableResult<T>,
    ) -> Check<Option<Result<T, Refusal>>> {
        let mut result = pin!(result.wait());
        while !self.down {
            if let Poll::Ready(result) =
                result.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return result
                    .map(Some)
                    .or_else(|fault| self.refused_write("waiting", &fault).map(|()| None));
            }
            let (durable, queued) = (self.engine().durable_lsn(), self.engine().enqueued_lsn());
            if durable == queued {
                return violation!("nothing is queued, but a result is still waiting");
            }
            self.commit()?;
        }
        Ok(None)
    }

    /// Checks that no result and no webhook leaves before what it depends on is durable.
    pub(super) fn poll_replies(&mut self) -> Check {
        let durable = self.engine().durable_lsn();
        let replies = self.clients.replies.extract_if(.., |(is_open, _)| is_open());
        let webhooks =
            self.clients.webhooks.iter_mut().filter_map(|it| it.is_sent().then_some(it.needs));
        match replies.map(|(_, needs)| needs).chain(webhooks).max() {
            Some(needs) if needs > durable => {
                violation!("a result or a wake was sent before {} is durable", needs.0)
            }
            _ => Ok(()),
        }
    }

    fn note_request(&mut self, request: &Request, skipped: Result<usize, &str>) {
        self.sometimes(match (request, skipped) {
            (_, Err("FENCED")) => "worker fenced",
            (_, Err("SUBSCRIPTION_LINK_LIMIT")) => "request refused at the link limit",
            (Request::Ack(_), Err("OFFSET_NOT_A_BOUNDARY")) => "ack inside a message",
            (Request::Ack(_), Ok(1..)) => "ack skipped a stream",
            (Request::Seek(_), Ok(_)) => "cursors set by a seek",
            (Request::Update(update), Ok(_)) if update.url.is_some() => "webhook URL set",
            _ => return,
        });
    }
}
