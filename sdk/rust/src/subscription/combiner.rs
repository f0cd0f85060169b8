//! Makes one request of the calls that the slots of a worker make at about the same time.
//!
//! No call waits for a timer. Calls share a request if they are made in one turn of the worker's
//! task, or while the most requests are in flight.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::sleep;

/// The server's limit for a body, less what a claim with the longest name of a worker takes.
const MAX_BODY_BYTES: usize = 254 << 10;
/// What a call can take of a body, without the text of an error.
const BYTES_PER_CALL: usize = MAX_BODY_BYTES / 200;
/// More than the heartbeats within one lease, so that those without a response delay no other.
const MAX_OPEN_REQUESTS: usize = 4;

/// Returns the result of each call, in order.
type Exchange<C, R> = dyn Fn(Vec<C>) -> BoxFuture<'static, Vec<R>> + Send + Sync;

pub(super) struct Combiner<C, R> {
    exchange: Box<Exchange<C, R>>,
    /// How long a request goes on after the last of its callers has given up.
    grace: Duration,
    open_requests: Semaphore,
    queue: Mutex<Queue<C, R>>,
}

struct Queue<C, R> {
    /// Each has a slot that waits for it, or has given up since the last request began.
    waiting: VecDeque<Waiting<C, R>>,
    /// Whether a task is about to take the first ones.
    has_task: bool,
}

struct Waiting<C, R> {
    call: C,
    max_bytes: usize,
    reply: oneshot::Sender<R>,
}

impl<C: Send + 'static, R: Send + 'static> Combiner<C, R> {
    pub(super) fn new<F>(
        grace: Duration,
        exchange: impl Fn(Vec<C>) -> F + Send + Sync + 'static,
    ) -> Arc<Self>
    where
        F: Future<Output = Vec<R>> + Send + 'static,
    {
        Arc::new(Self {
            exchange: Box::new(move |calls| Box::pin(exchange(calls))),
            grace,
            open_requests: Semaphore::new(MAX_OPEN_REQUESTS),
            queue: Mutex::new(Queue { waiting: VecDeque::new(), has_task: false }),
        })
    }

    /// `None` if the exchange has no result for it.
    /// `text_bytes` is what a text of the application adds to the body.
    pub(super) async fn call(self: &Arc<Self>, call: C, text_bytes: usize) -> Option<R> {
        let (reply, result) = oneshot::channel();
        let max_bytes = BYTES_PER_CALL + text_bytes;
        self.queue.lock().waiting.push_back(Waiting { call, max_bytes, reply });
        let_other_slots_run().await;
        self.spawn_if_needed();
        result.await.ok()
    }

    fn spawn_if_needed(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        if !queue.waiting.is_empty() && !mem::replace(&mut queue.has_task, true) {
            drop(queue);
            tokio::spawn(self.clone().send_next());
        }
    }

    async fn send_next(self: Arc<Self>) {
        let _place = self.open_requests.acquire().await;
        let (calls, mut replies) = self.take();
        self.spawn_if_needed();
        if calls.is_empty() {
            return;
        }
        let all_cancelled = async {
            for reply in &mut replies {
                reply.closed().await;
            }
            sleep(self.grace).await;
        };
        let results = tokio::select! {
            biased;
            () = all_cancelled => return,
            results = (self.exchange)(calls) => results,
        };
        for (reply, result) in replies.into_iter().zip(results) {
            drop(reply.send(result));
        }
    }

    fn take(&self) -> (Vec<C>, Vec<oneshot::Sender<R>>) {
        let mut queue = self.queue.lock();
        queue.has_task = false;
        let (mut calls, mut replies, mut room) = (Vec::new(), Vec::new(), MAX_BODY_BYTES);
        while queue.waiting.front().is_some_and(|next| next.max_bytes <= room)
            && let Some(Waiting { call, max_bytes, reply }) = queue.waiting.pop_front()
        {
            if !reply.is_closed() {
                room -= max_bytes;
                calls.push(call);
                replies.push(reply);
            }
        }
        (calls, replies)
    }
}

/// Tokio's `yield_now` would never end if a blocking client is called inside a task.
pub(super) async fn let_other_slots_run() {
    let mut has_yielded = false;
    let yield_once = poll_fn(|context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    yield_once.await;
}
