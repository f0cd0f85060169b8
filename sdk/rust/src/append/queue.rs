//! The appends that wait for a request of their bucket. A lease covers a whole request, so each
//! lease has its own queue.

mod join;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{iter, mem};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

pub(super) use self::join::can_join;
use self::join::{Callers, Part};
use super::Try;
use super::shared::{self, Outcome};
use super::spacing::{burst, spacing};
use crate::session::Session;

const MAX_REQUEST_APPENDS: usize = 1000;
/// With the names and producers, a request stays below the 1 MiB that many proxies allow.
const MAX_REQUEST_BYTES: usize = 512 << 10;

#[derive(Default)]
struct Queues {
    /// Those with a request in flight or a waiting append.
    by_key: Mutex<HashMap<Key, Queue>>,
    /// Set by the first success of a shared request. Another server of the protocol has no such
    /// route, and its offsets need not count bytes.
    is_headwater: AtomicBool,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    route: String,
    lease: Option<String>,
}

#[derive(Default)]
struct Queue {
    in_flight: usize,
    /// When the newest request began.
    sent_at: Option<Instant>,
    /// Each has a caller that waits for it.
    waiting: VecDeque<Waiting>,
    /// Dropping it tells the [`Dispatch`] that the pause has become shorter.
    hold: Option<oneshot::Sender<()>>,
}

impl Queue {
    /// `None` if the next request may begin now.
    fn end_of_pause(&self) -> Option<Instant> {
        let pause = spacing(self.in_flight);
        let end = self.sent_at? + pause;
        (!pause.is_zero() && end > Instant::now()).then_some(end)
    }

    fn begin(&mut self, requests: usize) {
        self.in_flight += requests;
        self.sent_at = Some(Instant::now());
    }

    /// Takes the appends of each request that may begin after a pause.
    fn begin_waiting(&mut self) -> Vec<Vec<Waiting>> {
        let groups = iter::repeat_with(|| take_group(&mut self.waiting));
        let groups: Vec<_> =
            groups.take(burst(self.in_flight)).take_while(|group| !group.is_empty()).collect();
        self.begin(groups.len());
        groups
    }
}

struct Waiting {
    this: Try,
    may_join: bool,
    reply: Reply,
}

/// Tells an append its turn.
struct Reply {
    turn: oneshot::Sender<Turn>,
    /// Those of a joined append. They are dropped last, so they wake to find the turn.
    callers: Option<Callers>,
}

impl Reply {
    fn send(self, turn: Turn) {
        drop(self.turn.send(turn));
    }

    /// Completes when nobody waits for the append any more.
    async fn cancelled(&mut self) {
        match &mut self.callers {
            Some(callers) => callers.cancelled().await,
            None => self.turn.closed().await,
        }
    }
}

pub(super) enum Turn {
    /// The caller sends the append itself.
    Alone(Permit),
    Shared(Outcome),
    Joined(Part),
}

/// Counts as a request in flight.
pub(super) struct Permit(Place);

/// Names a queue.
#[derive(Clone)]
struct Place {
    session: Session,
    queues: Arc<Queues>,
    key: Key,
}

/// The task that sends the waiting appends. If its runtime drops it, they are retried.
struct Dispatch(Option<Place>);

pub(super) async fn enter(session: &Session, route: &str, this: Try, may_join: bool) -> Turn {
    let lease = this.append.stream.lease.as_ref().map(|lease| lease.as_str().to_owned());
    let key = Key { route: route.to_owned(), lease };
    let place = Place { session: session.clone(), queues: session.shared(), key };
    let (sender, turn) = oneshot::channel();
    let reply = Reply { turn: sender, callers: None };
    let place_in_line = place.update(|queue| {
        if queue.waiting.is_empty() && queue.end_of_pause().is_none() {
            queue.begin(1);
            return None;
        }
        queue.waiting.push_back(Waiting { this, may_join, reply });
        Some(queue.waiting.len())
    });
    match place_in_line {
        None => return Turn::Alone(Permit(place)),
        Some(1) => drop(tokio::spawn(Dispatch(Some(place)).run())),
        Some(_) => {}
    }
    wait(turn).await
}

pub(super) async fn wait(turn: oneshot::Receiver<Turn>) -> Turn {
    turn.await.unwrap_or_else(|_dropped| Turn::Shared(Outcome::lost()))
}

impl Place {
    fn update<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queues = self.queues.by_key.lock();
        let queue = queues.entry(self.key.clone()).or_default();
        let result = change(queue);
        if queue.in_flight == 0 && queue.waiting.is_empty() {
            queues.remove(&self.key);
        }
        result
    }

    async fn pause(&self) {
        loop {
            let (hold, shortened) = oneshot::channel();
            let end = self.update(|queue| {
                queue.hold = Some(hold);
                queue.end_of_pause()
            });
            let Some(end) = end else { return };
            drop(timeout_at(end, shortened).await);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.update(|queue| {
            queue.in_flight -= 1;
            queue.hold = None;
        });
    }
}

impl Dispatch {
    async fn run(mut self) {
        while let Some(place) = self.0.clone() {
            place.pause().await;
            let groups = place.update(|queue| {
                let groups = queue.begin_waiting();
                if queue.waiting.is_empty() {
                    self.0 = None;
                }
                groups
            });
            for group in groups {
                tokio::spawn(send(Permit(place.clone()), group));
            }
        }
    }
}

impl Drop for Dispatch {
    fn drop(&mut self) {
        if let Some(place) = &self.0 {
            drop(place.update(|queue| mem::take(&mut queue.waiting)));
        }
    }
}

/// The appends of the next request, without the cancelled ones.
fn take_group(waiting: &mut VecDeque<Waiting>) -> Vec<Waiting> {
    let mut group = Vec::new();
    let mut bytes = 0;
    while let Some(next) = waiting.pop_front() {
        if next.reply.turn.is_closed() {
            continue;
        }
        bytes += next.this.append.content.bytes();
        if group.len() == MAX_REQUEST_APPENDS || (bytes > MAX_REQUEST_BYTES && !group.is_empty()) {
            waiting.push_front(next);
            break;
        }
        group.push(next);
    }
    group
}

async fn send(permit: Permit, mut group: Vec<Waiting>) {
    if group.len() == 1
        && let Some(only) = group.pop()
    {
        return only.reply.send(Turn::Alone(permit));
    }
    let is_headwater = &permit.0.queues.is_headwater;
    if is_headwater.load(Ordering::Relaxed) {
        group = join::by_stream(group);
    }
    let (tries, mut replies): (Vec<_>, Vec<_>) =
        group.into_iter().map(|waiting| (waiting.this, waiting.reply)).unzip();
    let all_cancelled = async {
        for reply in &mut replies {
            reply.cancelled().await;
        }
    };
    let tries: Vec<_> = tries.iter().collect();
    let outcomes = tokio::select! {
        outcomes = shared::send(&permit.0.session, &permit.0.key.route, &tries) => outcomes,
        () = all_cancelled => return,
    };
    if outcomes.iter().any(|outcome| matches!(outcome, Outcome::Sent(Ok(_)))) {
        is_headwater.store(true, Ordering::Relaxed);
    }
    drop(permit);
    for (reply, outcome) in replies.into_iter().zip(outcomes) {
        reply.send(Turn::Shared(outcome));
    }
}
