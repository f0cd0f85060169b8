//! The appends that wait for a request of their bucket. A lease covers a whole request, so each
//! lease has its own queue.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::{iter, mem};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Outgoing;
use super::shared::{self, SharedResult};
use super::spacing::{burst, spacing};
use crate::stream::AsyncStream;

pub(super) const MAX_REQUEST_APPENDS: usize = 1000;
/// With the names and producers, a request stays below the 1 MiB that many proxies allow.
pub(super) const MAX_REQUEST_BYTES: usize = 512 << 10;

/// The queues with a request in flight or a waiting append.
#[derive(Default)]
struct Queues(Mutex<HashMap<Key, Queue>>);

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    scope: String,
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

/// The appends of one caller, which stay together and in their order.
struct Waiting {
    appends: Vec<Outgoing>,
    turn: oneshot::Sender<Turn>,
}

/// The end of a caller's wait.
pub(super) enum Turn {
    /// Nobody else waits, so the caller sends its appends itself.
    OwnRequest(Permit),
    /// A request with the appends of others has had them too.
    Answered(Vec<SharedResult>),
}

/// Counts as a request in flight.
pub(super) struct Permit(Place);

/// Names a queue.
#[derive(Clone)]
struct Place {
    queues: Arc<Queues>,
    key: Key,
}

/// The task that sends the waiting appends. If its runtime drops it, they are retried.
struct Dispatch(Option<Place>);

pub(super) async fn enter(stream: &AsyncStream, appends: &[Outgoing]) -> Turn {
    let lease = stream.lease.as_ref().map(|lease| lease.as_str().to_owned());
    let key = Key { scope: stream.path.scope.clone(), lease };
    let place = Place { queues: stream.session.shared(), key };
    let place_in_line = place.update(|queue| {
        if queue.waiting.is_empty() && queue.end_of_pause().is_none() {
            queue.begin(1);
            return None;
        }
        let (turn, receiver) = oneshot::channel();
        queue.waiting.push_back(Waiting { appends: appends.to_vec(), turn });
        Some((queue.waiting.len() == 1, receiver))
    });
    let Some((is_first, turn)) = place_in_line else { return Turn::OwnRequest(Permit(place)) };
    if is_first {
        tokio::spawn(Dispatch(Some(place)).run());
    }
    turn.await.unwrap_or_else(|_dropped| Turn::Answered(vec![SharedResult::lost(); appends.len()]))
}

impl Place {
    fn update<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queues = self.queues.0.lock();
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
    let (mut count, mut bytes) = (0, 0);
    while let Some(next) = waiting.pop_front() {
        if next.turn.is_closed() {
            continue;
        }
        count += next.appends.len();
        bytes += next.appends.iter().map(|this| this.append.content.bytes()).sum::<usize>();
        if (count > MAX_REQUEST_APPENDS || bytes > MAX_REQUEST_BYTES) && !group.is_empty() {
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
        return drop(only.turn.send(Turn::OwnRequest(permit)));
    }
    let appends: Vec<_> = group.iter().flat_map(|waiting| &waiting.appends).cloned().collect();
    let all_cancelled = async {
        for waiting in &mut group {
            waiting.turn.closed().await;
        }
    };
    let mut results = tokio::select! {
        results = shared::send(&appends) => results.into_iter(),
        () = all_cancelled => return,
    };
    drop(permit);
    for Waiting { appends, turn } in group {
        drop(turn.send(Turn::Answered(results.by_ref().take(appends.len()).collect())));
    }
}
