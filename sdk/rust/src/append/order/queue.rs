//! The calls that wait for one stream, with one lease and one token.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, WeakShared};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::append::Appended;
use crate::append::round::Call;
use crate::error::Result;
use crate::retry::{Attempt, Failure, Patience, Retry};
use crate::session::Session;
use crate::stream::AsyncStream;

pub(super) type Token = Arc<str>;
pub(super) type Driving = BoxFuture<'static, ()>;
/// The driver learns by its drop that all callers of a round have their results.
pub(super) type Resumption = Option<Arc<oneshot::Sender<()>>>;
pub(super) type Reply = oneshot::Receiver<(Result<Appended>, Resumption)>;

/// The queues that have a call.
#[derive(Default)]
struct Queues(Mutex<HashMap<Arc<Key>, Weak<Queue>>>);

#[derive(PartialEq, Eq, Hash)]
struct Key {
    stream: String,
    lease: Option<String>,
    /// Only if the client asks each caller for its token.
    token: Option<Token>,
}

pub(super) struct Queue {
    pub(super) session: Session,
    queues: Arc<Queues>,
    key: Arc<Key>,
    /// Calls that ask for a token pass this lock of their stream's queue without a token.
    pub(super) admission: tokio::sync::Mutex<()>,
    pub(super) state: Mutex<State>,
    pub(super) call_cancelled: Notify,
}

#[derive(Default)]
pub(super) struct State {
    /// The calls without a result, by their numbers.
    pub(super) calls: BTreeMap<u64, Waiting>,
    next_number: u64,
    pub(super) driver: Option<WeakShared<Driving>>,
    pub(super) driver_has_task: bool,
}

pub(super) struct Waiting {
    pub(super) call: Call,
    pub(super) called_at: Instant,
    had_stored_token: bool,
    /// It is made at the first failure.
    retry: Option<Box<Retry>>,
    pub(super) result: oneshot::Sender<(Result<Appended>, Resumption)>,
    /// Tells the caller that the driver needs a token from it, or has been dropped.
    pub(super) attention: Arc<Notify>,
    pub(super) token_request: Option<oneshot::Sender<Attempt<Token>>>,
}

impl Queue {
    pub(super) fn of(
        AsyncStream { session, path, lease, .. }: &AsyncStream,
        token: Option<Token>,
    ) -> Arc<Self> {
        let lease = lease.as_ref().map(|lease| lease.as_str().to_owned());
        let key = Key { stream: [&path.scope, "/", &path.name].concat(), lease, token };
        let queues: Arc<Queues> = session.shared();
        let mut by_key = queues.0.lock();
        if let Some(queue) = by_key.get(&key).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(Self {
            session: session.clone(),
            queues: queues.clone(),
            key: Arc::new(key),
            admission: tokio::sync::Mutex::default(),
            state: Mutex::default(),
            call_cancelled: Notify::new(),
        });
        by_key.insert(queue.key.clone(), Arc::downgrade(&queue));
        queue
    }

    /// Returns the call's number, and where it gets its result and the driver's requests.
    pub(super) fn push(
        &self,
        state: &mut State,
        call: Call,
        called_at: Instant,
    ) -> (u64, Reply, Arc<Notify>) {
        let (result, receiver) = oneshot::channel();
        let attention = Arc::new(Notify::new());
        let waiting = Waiting {
            call,
            called_at,
            had_stored_token: self.session.settings.credentials.has_stored_token(),
            retry: None,
            result,
            attention: attention.clone(),
            token_request: None,
        };
        let number = state.next_number;
        state.next_number += 1;
        state.calls.insert(number, waiting);
        (number, receiver, attention)
    }

    /// The token with which the calls have entered, if the client asks each caller for one.
    pub(super) fn token(&self) -> Option<Token> {
        self.key.token.clone()
    }

    /// Runs `work` for the calls up to the number `last`, unless all of them are cancelled.
    pub(super) async fn unless_cancelled<T>(
        &self,
        last: u64,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let all_cancelled = async {
            while self.state.lock().calls.range(..=last).next().is_some() {
                self.call_cancelled.notified().await;
            }
        };
        tokio::select! {
            biased;
            output = work => Some(output),
            () = all_cancelled => None,
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        let mut by_key = self.queues.0.lock();
        // A later call may have made a new queue.
        if by_key.get(&self.key).is_some_and(|queue| queue.strong_count() == 0) {
            by_key.remove(&self.key);
        }
    }
}

impl Waiting {
    /// The delay before the retry, or the error that ends the call. Its time counts from the call.
    pub(super) fn delay_after(
        &mut self,
        failure: Failure,
        retry_for: Duration,
    ) -> Result<Duration> {
        let rest = Patience::For(retry_for.saturating_sub(self.called_at.elapsed()));
        let new = || Box::new(Retry::new(rest, self.had_stored_token));
        self.retry.get_or_insert_with(new).delay(failure)
    }
}
