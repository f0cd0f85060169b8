//! The expected results of requests on subscriptions (`protocol.md` §25).

use std::collections::BTreeMap;

use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::limits::Limit;
use headwater_core::position::OffsetToken;
use headwater_core::subscription::{Ack, Fence, Update};
use headwater_core::values::{Destination, Progress, SubscriptionConfig};

use super::wake::{Wake, Wakes};
use super::{Age, Model, Stream, Subscription};

#[derive(Debug, Clone)]
pub(crate) enum Request {
    Create(SubscriptionConfig),
    Delete,
    Link(Vec<StreamName>),
    Unlink(StreamName),
    Update(Update),
    Seek(Vec<(StreamName, OffsetToken)>),
    Ack(Ack),
    Release(Fence),
}

/// The subscription after an accepted request, and the streams that an ack has skipped.
type Accepted = (Option<Subscription>, Vec<StreamName>);

/// A result, or an error code.
type Coded<T = ()> = Result<T, &'static str>;

impl Model {
    /// The result of a request, if the bucket has room for its links.
    pub(crate) fn expect_request(
        &self,
        name: &SubscriptionName,
        request: &Request,
        now: u64,
        age: &dyn Fn(&Stream) -> Age,
    ) -> Coded<Accepted> {
        let Some(mut it) = self.subscriptions.get(name).cloned() else {
            return match request {
                Request::Create(_) | Request::Delete if !self.has_bucket(name.bucket()) => {
                    Err("BUCKET_NOT_FOUND")
                }
                Request::Create(config) => Ok((Some(self.subscribe(name, config)?), Vec::new())),
                Request::Delete => Ok((None, Vec::new())),
                _ => Err("SUBSCRIPTION_NOT_FOUND"),
            };
        };
        let mut skipped = Vec::new();
        match request {
            Request::Create(config) if *config == it.config => {}
            Request::Create(_) => return Err("SUBSCRIPTION_ALREADY_EXISTS"),
            Request::Delete => return Ok((None, skipped)),
            Request::Link(names) => self.link(&mut it, names)?,
            Request::Unlink(name) => {
                it.explicit.remove(name);
                if let Some(stream) = self.visible(name).filter(|_| !it.links(name)) {
                    it.cursors.remove(&stream.id);
                }
            }
            Request::Update(update) => it.update(update)?,
            Request::Seek(cursors) => self.seek(&mut it, cursors, age)?,
            Request::Ack(Ack { fence, .. }) | Request::Release(fence)
                if it.wakes.fence(now).as_ref() != Some(fence) =>
            {
                return Err("FENCED");
            }
            Request::Ack(ack) => skipped = self.ack(&mut it, ack, now)?,
            Request::Release(_) => it.wakes.end(now),
        }
        Ok((Some(it), skipped))
    }

    fn subscribe(
        &self,
        name: &SubscriptionName,
        config: &SubscriptionConfig,
    ) -> Coded<Subscription> {
        let count = self.subscriptions_in(name.bucket()).count() as u64;
        if self.limit(name.bucket(), Limit::Subscriptions).is_some_and(|max| count >= max) {
            return Err("SUBSCRIPTION_LIMIT");
        }
        let mut new = Subscription {
            bucket: name.bucket().clone(),
            config: config.clone(),
            is_paused: false,
            explicit: config.streams.clone(),
            cursors: BTreeMap::new(),
            wakes: Wakes::default(),
            logged: Progress::default(),
        };
        new.cursors = self.linked(&new).map(|(_, stream)| (stream.id, stream.tail())).collect();
        Ok(new)
    }

    fn link(&self, it: &mut Subscription, names: &[StreamName]) -> Coded {
        for name in names {
            if it.wake_stream() == Some(name) {
                return Err("INVALID_REQUEST");
            }
            if let Some(stream) = self.visible(name).filter(|_| !it.links(name)) {
                it.cursors.insert(stream.id, stream.tail());
            }
            it.explicit.insert(name.clone());
        }
        Ok(())
    }

    fn seek(
        &self,
        it: &mut Subscription,
        cursors: &[(StreamName, OffsetToken)],
        age: &dyn Fn(&Stream) -> Age,
    ) -> Coded {
        let mut found = Vec::new();
        for (name, token) in cursors {
            let stream = self.live(name, age)?;
            let offset = match token {
                OffsetToken::Start if !stream.is_trimmed => 0,
                OffsetToken::At(offset) if offset.0 >= stream.retained() => offset.0,
                OffsetToken::Start | OffsetToken::At(_) => return Err("OFFSET_TRIMMED"),
                OffsetToken::Oldest => stream.retained(),
                OffsetToken::Now => stream.tail(),
                OffsetToken::Beyond(_) => u64::MAX,
            };
            found.push((name, stream.id, offset));
        }
        for (name, id, offset) in found {
            self.check_cursor(it, name, offset)?;
            it.cursors.insert(id, offset);
        }
        it.wakes.reset();
        Ok(())
    }

    fn ack(&self, it: &mut Subscription, ack: &Ack, now: u64) -> Coded<Vec<StreamName>> {
        let mut wake = it.wakes.current.take().ok_or("FENCED")?;
        let mut skipped = Vec::new();
        let is_stuck = it.wake_stream().is_some()
            && self.linked(it).any(|(name, stream)| {
                let announced = wake.announced.get(name).filter(|_| !self.is_wake_stream(name));
                announced.is_some_and(|(id, tail)| *id == stream.id && it.cursor(stream) < *tail)
            });
        for (name, offset) in &ack.offsets {
            if self.skips(it, &wake, name, offset.0) {
                skipped.push(name.clone());
                continue;
            }
            self.check_cursor(it, name, offset.0)?;
            let Some(stream) = self.visible(name) else { continue };
            if offset.0 < it.cursor(stream) {
                return Err("INVALID_OFFSET");
            }
            if offset.0 > it.cursor(stream) {
                it.cursors.insert(stream.id, offset.0);
                if !(is_stuck && self.is_wake_stream(name)) {
                    (wake.has_moved_cursor, it.wakes.stalls) = (true, 0);
                }
            }
        }
        it.wakes.current = Some(Wake { lease_until: Some(now + it.config.lease_ttl_ms), ..wake });
        it.wakes.succeed();
        if ack.done {
            it.wakes.end(now);
        }
        Ok(skipped)
    }

    /// Whether an ack has no effect, because the stream or its link has changed during the wake.
    fn skips(&self, it: &Subscription, wake: &Wake, name: &StreamName, offset: u64) -> bool {
        match (wake.announced.get(name), self.visible(name).filter(|_| it.links(name))) {
            (Some((id, tail)), Some(stream)) => {
                *id != stream.id || (offset == *tail && offset < it.cursor(stream))
            }
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (None, None) if offset == 0 => !it.explicit.contains(name),
            (None, None) => it.links(name),
        }
    }

    fn check_cursor(&self, it: &Subscription, name: &StreamName, offset: u64) -> Coded {
        let stream = self.visible(name);
        if !it.links(name) || offset > stream.map_or(0, Stream::tail) {
            return Err("INVALID_OFFSET");
        }
        if stream
            .is_some_and(|stream| offset > stream.retained() && stream.record_at(offset).is_none())
        {
            return Err("OFFSET_NOT_A_BOUNDARY");
        }
        Ok(())
    }
}

impl Subscription {
    fn update(&mut self, update: &Update) -> Coded {
        let destination = update.url.clone().map(Destination::Webhook);
        if let Some(new) = destination.filter(|new| *new != self.config.destination) {
            if self.wake_stream().is_some() {
                return Err("INVALID_REQUEST");
            }
            self.config.destination = new;
            self.wakes.reset();
        }
        if self.is_paused && update.paused == Some(false) {
            let leased = self.wakes.current.take().filter(|wake| wake.lease_until.is_some());
            self.wakes.reset();
            self.wakes.current = leased;
        }
        self.is_paused = update.paused.unwrap_or(self.is_paused);
        self.config.lease_ttl_ms = update.lease_ttl_ms.unwrap_or(self.config.lease_ttl_ms);
        if update.description.is_some() {
            self.config.description.clone_from(&update.description);
        }
        Ok(())
    }
}
