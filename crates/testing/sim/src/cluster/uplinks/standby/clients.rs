//! The clients of a standby, with the calls that the server's handlers make for them. They are
//! futures that the standby polls in each step.

use std::cell::RefMut;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use headwater_core::access::KeyId;
use headwater_core::command::Receipt;
use headwater_core::ids::{Boundary, Offset, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::read::StreamMetadata;
use headwater_uplink::wire::{AccessVersion, Answer, Call, Location, Lookup};
use headwater_uplink::{Client, Fault};

use super::Standby;
use crate::cluster::Shortcut;
use crate::cluster::env::Env;
use crate::cluster::task::{MS, Micros, SECOND};
use crate::cluster::uplinks::observations::{KeyState, MESSAGE_BYTES, Observations};
use crate::cluster::uplinks::{append, names};
use crate::oracle::Check;

/// A live reader has a message or has ended this long after another client has seen it: the time
/// for which a ping counts, two intervals of pings, and some steps.
const DELIVERY_MAX: Micros = 3_300 * MS;

pub(super) fn of(standby: &Standby) -> Vec<Pin<Box<dyn Future<Output = ()> + '_>>> {
    vec![
        Box::pin(standby.write(false)),
        Box::pin(standby.write(true)),
        Box::pin(standby.read(false)),
        Box::pin(standby.read(true)),
        Box::pin(standby.read(true)),
    ]
}

/// A request that the standby has admitted.
struct Request {
    client: Arc<Client>,
    key: KeyId,
    access: Option<AccessVersion>,
    /// Whether the revocation of its key was acknowledged before it was sent.
    is_revoked: bool,
}

impl Standby {
    fn env(&self) -> &Env {
        self.process.env()
    }

    fn seen(&self) -> RefMut<'_, Observations> {
        self.world.observations.borrow_mut()
    }

    fn event(&self, event: &'static str) {
        self.process.host.event(event);
    }

    async fn sleep_up_to(&self, duration: Micros) {
        let end = self.env().now() + 1 + self.env().below(duration);
        poll_fn(|_| if self.env().now() < end { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Sends requests with recent keys until one is admitted, and checks the denials.
    async fn request(&self) -> Request {
        loop {
            self.sleep_up_to(150 * MS).await;
            let client = self.client.borrow().clone().filter(|client| client.is_usable());
            let keys = Vec::from_iter(self.seen().keys.clone());
            let Some(client) = client.filter(|_| !keys.is_empty()) else { continue };
            let (key, state) = self.env().pick(&keys);
            let access =
                self.access.version().filter(|_| !self.env().takes(Shortcut::AccessIgnored));
            if self.keys.borrow().contains(&key) {
                let is_revoked = matches!(state, KeyState::Revoked(_));
                return Request { client, key, access, is_revoked };
            }
            if client.call(access, Call::Confirm).await.is_ok() {
                self.event("uplink: request denied");
                if self.seen().keys[&key] == KeyState::Valid {
                    self.env().fail(format!("stale: the valid key {key} is denied"));
                }
            }
        }
    }

    /// The first call of a request.
    async fn call(&self, request: &Request, call: Call) -> Result<Answer, Fault> {
        let result = request.client.call(request.access, call).await;
        match &result {
            Ok(_) | Err(Fault::Refused(_)) if request.is_revoked => {
                self.env().fail(format!("stale: the revoked key {} is accepted", request.key));
            }
            Err(Fault::AccessChanged) => self.event("uplink: keys have changed"),
            _ => {}
        }
        result
    }

    async fn write(&self, is_producer: bool) {
        loop {
            let (name, number) = (self.env().pick(&names()), self.seen().new_message());
            let (append, bytes) = (append(name, number, is_producer), number.to_be_bytes());
            let may_repeat = is_producer || self.env().takes(Shortcut::AppendResent);
            let mut may_be_applied = false;
            loop {
                let request = self.request().await;
                let before = self.seen().before(&append.name);
                let call = Call::Append(append.clone(), Conditions::default());
                match self.call(&request, call).await {
                    Ok(Answer::Appended(Receipt::Appended(receipt))) => {
                        let (id, end) = (receipt.tag.stream, receipt.next_offset);
                        let mut seen = self.seen();
                        self.env().report(seen.check_fresh(&before, Some((id, end))));
                        seen.show(&append.name, (id, end), self.env().now());
                        if receipt.repeated {
                            self.event("uplink: retry was a duplicate");
                        } else {
                            self.event("uplink: append acknowledged");
                            self.env()
                                .report(seen.read((id, Offset(end.0 - MESSAGE_BYTES)), &bytes));
                        }
                        break;
                    }
                    Err(fault) if fault.may_be_applied() => {
                        self.event("uplink: append of unknown outcome");
                        may_be_applied = true;
                        if !may_repeat {
                            break;
                        }
                    }
                    Err(Fault::Unsent) => self.event("uplink: append unsent"),
                    Err(Fault::AccessChanged) => {}
                    Err(_) if may_be_applied => break,
                    Err(_) => break self.seen().not_applied(number),
                    Ok(other) => panic!("an append got {other:?}"),
                }
            }
        }
    }

    async fn read(&self, is_live: bool) {
        loop {
            let (request, name) = (self.request().await, self.env().pick(&names()));
            let Some(stream) = self.lookup(&request, &name).await else { continue };
            let skipped = self.env().pick(&[0, stream.next.0 / 2, stream.next.0]);
            let from = Offset(skipped * MESSAGE_BYTES);
            let Ok(found) =
                request.client.locate(stream.incarnation(), Location::Offset(from)).await
            else {
                continue;
            };
            if found.is_none_or(|Boundary { record, .. }| record.0 != skipped) {
                self.env().fail(format!("missing: message {skipped} is found as {found:?}"));
            }
            if self.messages(&request, &stream, from).await.is_some() {
                self.event("uplink: stream read");
                if is_live {
                    self.follow(&request, &stream).await;
                }
            }
        }
    }

    async fn lookup(&self, request: &Request, name: &StreamName) -> Option<StreamMetadata> {
        let before = self.seen().before(name);
        let kind = self.env().pick(&[Lookup::Newest, Lookup::Durable]);
        let reuses = self.env().takes(Shortcut::LookupReused);
        let reused = self.lookups.borrow_mut().remove(name).filter(|_| reuses);
        let found = match reused {
            Some(stream) => Ok(stream),
            None => self
                .call(request, Call::Lookup(kind(name.clone())))
                .await
                .and_then(Client::metadata),
        };
        if let Ok(_) | Err(Fault::Refused(Refusal::StreamNotFound)) = &found {
            let position = found.as_ref().ok().map(|stream| (stream.id, stream.tail));
            self.env().report(self.seen().check_fresh(&before, position));
        }
        self.lookups.borrow_mut().insert(name.clone(), found.clone().ok()?);
        found.ok()
    }

    /// Reads up to the tail, and returns the numbers of the messages.
    async fn messages(
        &self,
        request: &Request,
        stream: &StreamMetadata,
        from: Offset,
    ) -> Option<Vec<u64>> {
        self.seen().show(&stream.name, (stream.id, stream.tail), self.env().now());
        let mut piece = request.client.read(stream.incarnation(), from, stream.tail).await.ok()?;
        let ends = (1..=stream.tail.since(from) / MESSAGE_BYTES).map(|no| no * MESSAGE_BYTES);
        if !ends.eq(piece.ends.iter().copied().map(u64::from)) || piece.end() != stream.tail {
            self.env().fail(format!("missing: {piece:?} is not all from {from} on"));
        }
        if self.env().takes(Shortcut::CacheByName) && from < stream.tail {
            piece = self
                .pieces
                .borrow_mut()
                .entry((stream.name.clone(), from))
                .or_insert(piece)
                .clone();
        }
        self.env().report(self.seen().read((stream.id, from), &piece.bytes))
    }

    /// Reads new messages for a while.
    async fn follow(&self, request: &Request, first: &StreamMetadata) -> Option<()> {
        let watch = request.client.watch(first.id).await.ok()?;
        let end = self.env().now() + self.env().pick(&[300 * MS, 10 * SECOND]);
        let (mut tail, mut updates) = (first.tail, None);
        let has_key = || self.keys.borrow().contains(&request.key);
        while self.env().now() < end {
            if !has_key() {
                self.event("uplink: live read ended by a revocation");
                return None;
            }
            if !request.client.is_usable() {
                self.event("uplink: live read ended without a lease");
                return None;
            }
            if updates.replace(watch.updates()) == Some(watch.updates()) {
                self.env().report(self.check_delivered(first, tail))?;
                self.sleep_up_to(1).await;
                continue;
            }
            let stream = watch.metadata().ok()?;
            for number in self.messages(request, &stream, tail).await? {
                self.event("uplink: message delivered live");
                let key = self.seen().keys[&request.key];
                if matches!(key, KeyState::Revoked(last) if number > last) {
                    self.env().fail(format!("stale: message {number} reaches a revoked key"));
                }
            }
            tail = stream.tail;
        }
        Some(())
    }

    fn check_delivered(&self, stream: &StreamMetadata, tail: Offset) -> Check {
        let due = self.env().now().saturating_sub(DELIVERY_MAX);
        self.seen().check_delivered((stream.id, tail), due)
    }
}
