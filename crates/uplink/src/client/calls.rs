//! The messages that wait to be sent, and the calls that wait for their replies.
//!
//! ```text
//! queued ─► sent ─► answered
//!    │        └─► Unanswered, if the uplink ends
//!    └─► Unsent, if the uplink ends; also a sent call that the owner's `Bye` excludes
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use headwater_core::ids::Incarnation;
use tokio::sync::oneshot;

use crate::wire::{AccessVersion, Answer, Call, Piece, Query, ToOwner};
use crate::{CALLS_MAX, Fault};

type Sender = oneshot::Sender<Result<Answer, Fault>>;

/// The coming result of a call.
pub(super) struct Reply(oneshot::Receiver<Result<Answer, Fault>>);

#[derive(Default)]
pub(super) struct Calls {
    queue: VecDeque<ToOwner>,
    /// A ping does not wait behind calls.
    ping: Option<Duration>,
    pending: BTreeMap<u64, Pending>,
    /// The pending queries, with the callers that share the call of an earlier one.
    queries: BTreeMap<(Incarnation, Query), Vec<Sender>>,
    /// The sent calls without a reply that count for [`CALLS_MAX`].
    in_flight: usize,
    last_queued: u64,
    last_sent: u64,
    has_ended: bool,
}

struct Pending {
    sender: Sender,
    query: Option<(Incarnation, Query)>,
    is_in_flight: bool,
}

impl Reply {
    pub(super) async fn wait(self) -> Result<Answer, Fault> {
        self.0.await.unwrap_or(Err(Fault::Unsent))
    }
}

impl Calls {
    pub(super) fn is_open(&self) -> bool {
        !self.has_ended
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Queues a call. Returns its number and its reply.
    pub(super) fn add(&mut self, access: Option<AccessVersion>, call: Call) -> (u64, Reply) {
        let (sender, receiver) = oneshot::channel();
        self.last_queued += 1;
        if self.is_open() {
            let query = if let Call::Query(id, query) = call { Some((id, query)) } else { None };
            self.queries.extend(query.map(|query| (query, Vec::new())));
            self.pending.insert(self.last_queued, Pending { sender, query, is_in_flight: false });
            self.queue.push_back(ToOwner::Call(self.last_queued, access, call));
        }
        (self.last_queued, Reply(receiver))
    }

    /// Queues a query, unless the same one is pending.
    pub(super) fn add_query(&mut self, stream: Incarnation, query: Query) -> Reply {
        let Some(others) = self.queries.get_mut(&(stream, query)) else {
            return self.add(None, Call::Query(stream, query)).1;
        };
        let (sender, receiver) = oneshot::channel();
        others.push(sender);
        Reply(receiver)
    }

    /// Queues a message without a reply.
    pub(super) fn send(&mut self, message: ToOwner) {
        if self.is_open() {
            self.queue.push_back(message);
        }
    }

    pub(super) fn ping(&mut self, now: Duration) {
        self.ping = Some(now);
    }

    pub(super) fn cancel(&mut self, no: u64) {
        if self.pending.remove(&no).is_some() {
            self.send(ToOwner::Cancel(no));
        }
    }

    pub(super) fn next_message(&mut self) -> Option<ToOwner> {
        if let Some(now) = self.ping.take() {
            return Some(ToOwner::Ping(now));
        }
        let message = self.queue.pop_front_if(|_| self.in_flight < CALLS_MAX)?;
        if let ToOwner::Call(no, _, call) = &message {
            self.last_sent = *no;
            // The wait for a creation has no deadline. The limit of watches covers it.
            let is_counted = !matches!(call, Call::AwaitCreation(..));
            if let Some(pending) = self.pending.get_mut(no).filter(|_| is_counted) {
                pending.is_in_flight = true;
                self.in_flight += 1;
            }
        }
        Some(message)
    }

    /// Gives the callers their result. Returns the messages in it, if it has any.
    pub(super) fn answer(
        &mut self,
        no: u64,
        result: Result<Answer, Fault>,
    ) -> Option<(Incarnation, Piece)> {
        let Pending { sender, query, is_in_flight } = self.pending.remove(&no)?;
        self.in_flight -= usize::from(is_in_flight);
        for other in query.and_then(|query| self.queries.remove(&query)).into_iter().flatten() {
            drop(other.send(result.clone()));
        }
        let piece = match (query, &result) {
            (Some((stream, _)), Ok(Answer::Piece(piece))) => Some((stream, piece.clone())),
            _ => None,
        };
        drop(sender.send(result));
        piece
    }

    /// Accepts no more calls, and fails those after number `last` as unsent.
    pub(super) fn end_after(&mut self, last: u64) {
        self.has_ended = true;
        self.queue.clear();
        self.fail(last.saturating_add(1), &Fault::Unsent);
    }

    pub(super) fn close(&mut self) {
        self.end_after(self.last_sent);
        self.fail(0, &Fault::Unanswered);
    }

    fn fail(&mut self, first: u64, fault: &Fault) {
        for no in self.pending.range(first..).map(|(no, _)| *no).collect::<Vec<_>>() {
            self.answer(no, Err(fault.clone()));
        }
    }
}
