//! A client stores a stream's appends, and its close, in the order of their first polls.
//!
//! The calls wait in a queue, whose *driver* sends one round after the other. A single call polls
//! the driver itself. A second call gives it a task, so that no call depends on the polls of another.

mod driver;
mod queue;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::Shared;
use http::Method;
use tokio::sync::Notify;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout};

use self::queue::{Driving, Queue, Reply, Token, Waiting};
use super::Appended;
use super::round::Call;
use crate::error::Result;
use crate::retry::Attempt;
use crate::session::Session;

/// The place of a call in its queue. Dropping it takes a cancelled call out.
struct Place {
    queue: Arc<Queue>,
    number: u64,
    reply: Reply,
    attention: Arc<Notify>,
    /// The driver, as long as this call polls it.
    driver: Option<Shared<Driving>>,
}

/// Stores the call after the earlier ones. It takes its place at the first poll.
pub(super) async fn store(call: Call) -> Result<Appended> {
    let called_at = Instant::now();
    let settings = &call.stream.session.settings;
    if settings.shares_appends() || !settings.credential_varies() {
        return Place::take(call, None, called_at).result().await;
    }
    Box::pin(admit(call, called_at)).await
}

/// Each token has its own queue. Token functions can return in any order, so the calls take turns.
async fn admit(call: Call, called_at: Instant) -> Result<Appended> {
    let session = call.stream.session.clone();
    let gate = Queue::of(&call.stream, None);
    // By then, each earlier call has its token or has failed, unless it is no longer polled.
    let limit = session.settings.retry_for.saturating_add(session.settings.timeout);
    // With a spent budget, Tokio would not give the call its place in the lock's queue.
    let turn = async { Ok(timeout(limit, unconstrained(gate.admission.lock())).await) };
    let token = async {
        let mut retry = session.retry(session.patience());
        loop {
            match ask_caller(&session).await {
                Ok(token) => return Result::Ok(token),
                Err(failure) => retry.wait(failure).await?,
            }
        }
    };
    let (turn, token) = tokio::try_join!(turn, token)?;
    if token.is_empty() && session.settings.has_own_transport() {
        // The application's HTTP client may add each caller's credential.
        drop(turn);
        return call.store_at_once().await;
    }
    let place = Place::take(call, Some(token), called_at);
    drop(turn);
    place.result().await
}

async fn ask_caller(session: &Session) -> Attempt<Token> {
    session.request(Method::POST, "").authorize().await
}

impl Place {
    fn take(call: Call, token: Option<Token>, called_at: Instant) -> Self {
        let queue = Queue::of(&call.stream, token);
        let mut state = queue.state.lock();
        let (number, reply, attention) = queue.push(&mut state, call, called_at);
        let driver = driver::start(&queue, state);
        Self { queue, number, reply, attention, driver }
    }

    async fn result(mut self) -> Result<Appended> {
        loop {
            tokio::select! {
                biased;
                () = poll_fn(|context| drive(&self.queue, &mut self.driver, context)) => {}
                Ok((result, _resumption)) = &mut self.reply => return result,
                () = self.attention.notified() => {
                    if self.driver.is_none() {
                        self.driver = driver::start(&self.queue, self.queue.state.lock());
                    }
                    Box::pin(self.answer_token_request()).await;
                }
            }
        }
    }

    /// Only the caller's own task has the values from which the token function takes its token.
    async fn answer_token_request(&self) {
        let take = |waiting: &mut Waiting| waiting.token_request.take();
        let request = self.queue.state.lock().calls.get_mut(&self.number).and_then(take);
        if let Some(request) = request {
            drop(request.send(ask_caller(&self.queue.session).await));
        }
    }
}

/// Polls the driver until it ends or has a task. The call's result comes by its reply.
fn drive(
    queue: &Queue,
    driver: &mut Option<Shared<Driving>>,
    context: &mut Context<'_>,
) -> Poll<()> {
    if let Some(running) = driver {
        let has_task = queue.state.lock().driver_has_task;
        if has_task || running.poll_unpin(context).is_ready() {
            *driver = None;
        }
    }
    Poll::Pending
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.queue.state.lock().calls.remove(&self.number).is_some() {
            self.queue.call_cancelled.notify_one();
        }
    }
}
