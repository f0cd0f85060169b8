//! Sends the rounds of a queue one after the other, retries them, and gives each call its result.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use parking_lot::MutexGuard;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::queue::{Driving, Queue, State, Token};
use crate::append::Appended;
use crate::append::bucket_queue::MAX_REQUEST_APPENDS;
use crate::append::round::Round;
use crate::retry::{Attempt, Failure, Kind};

/// The longest wait for the callers of a round, who tend to append again and can share the next.
const MAX_WAIT_FOR_CALLERS: Duration = Duration::from_millis(1);

/// Makes sure that the queue has a driver. A single call gets it to poll, and else it has a task.
pub(super) fn start(
    queue: &Arc<Queue>,
    mut state: MutexGuard<'_, State>,
) -> Option<Shared<Driving>> {
    let running = state.driver.as_ref().and_then(WeakShared::upgrade);
    let had_task = running.is_some() && state.driver_has_task;
    let needs_task = running.is_some() || state.calls.len() > 1;
    let driver = running.unwrap_or_else(|| {
        let (queue, token) = (queue.clone(), queue.token());
        let driver =
            Driver { queue, token, max_calls: MAX_REQUEST_APPENDS, is_in_task: needs_task };
        driver.run().boxed().shared()
    });
    (state.driver, state.driver_has_task) = (driver.downgrade(), needs_task);
    drop(state);
    if !needs_task {
        return Some(driver);
    }
    if !had_task {
        tokio::spawn(driver);
    }
    None
}

struct Driver {
    queue: Arc<Queue>,
    /// The token of all calls, if the client asks each caller for one.
    token: Option<Token>,
    /// It shrinks while rounds are refused as a whole, until the call that causes this is alone.
    max_calls: usize,
    is_in_task: bool,
}

enum Step {
    Send(Round),
    /// The request for other calls must not see the task-local values of the first caller.
    MoveToTask,
    End,
}

/// The end of a round.
#[derive(Default)]
struct Settled {
    /// The wait before the retry, and the last call that is retried.
    pause: Option<(Duration, u64)>,
    has_failed: bool,
    /// Completes when the callers have their results.
    resumed: Option<oneshot::Receiver<()>>,
}

impl Driver {
    async fn run(mut self) {
        let mut has_failed = false;
        loop {
            let refusal =
                if mem::take(&mut has_failed) { Box::pin(self.renew_token()).await } else { None };
            let settled = if let Some((number, failure)) = refusal {
                self.settle(&[number], vec![Some(Err(failure))])
            } else {
                let round = match self.next_step() {
                    Step::Send(round) => round,
                    Step::MoveToTask => {
                        yield_now().await;
                        continue;
                    }
                    Step::End => return,
                };
                let Some(&last) = round.numbers.last() else { continue };
                let sent = self.queue.unless_cancelled(last, round.send()).await;
                let Some(results) = sent else { continue };
                self.settle(&round.numbers, results)
            };
            has_failed = settled.has_failed;
            if let Some((delay, last)) = settled.pause {
                self.queue.unless_cancelled(last, sleep(delay)).await;
            } else if let Some(resumed) = settled.resumed {
                drop(timeout(MAX_WAIT_FOR_CALLERS, resumed).await);
            }
        }
    }

    fn next_step(&mut self) -> Step {
        let mut state = self.queue.state.lock();
        if state.calls.is_empty() {
            state.driver = None;
            return Step::End;
        }
        if state.driver_has_task && !mem::replace(&mut self.is_in_task, true) {
            return Step::MoveToTask;
        }
        let calls = state.calls.iter_mut().map(|(number, waiting)| (*number, &mut waiting.call));
        Step::Send(Round::take(calls, self.max_calls, self.token.as_ref()))
    }

    /// Asks the first caller. If its token function fails, the result is its number and the failure.
    async fn renew_token(&mut self) -> Option<(u64, Failure)> {
        let (request, reply) = oneshot::channel();
        let number = {
            let mut state = self.queue.state.lock();
            // Callers without a token can be different users, of whom only one has signed in since.
            if self.token.as_ref()?.is_empty() && state.calls.len() > 1 {
                return None;
            }
            let (number, first) = state.calls.iter_mut().next()?;
            first.token_request = Some(request);
            first.attention.notify_one();
            *number
        };
        match timeout(self.queue.session.settings.timeout, reply).await.ok()?.ok()? {
            Ok(token) => self.token = Some(token),
            Err(failure) => return Some((number, failure)),
        }
        None
    }

    /// A call without a result is sent again at once, in a smaller round.
    fn settle(&mut self, numbers: &[u64], results: Vec<Option<Attempt<Appended>>>) -> Settled {
        let last_stored = results.iter().rposition(|result| matches!(result, Some(Ok(_))));
        if results.iter().any(Option::is_none) {
            self.max_calls = numbers.len().div_ceil(2);
        } else if last_stored.is_some() {
            self.max_calls = MAX_REQUEST_APPENDS.min(2 * self.max_calls);
        }
        let settings = &self.queue.session.settings;
        let mut state = self.queue.state.lock();
        let (resumption, resumed) = (state.calls.len() > 1).then(oneshot::channel).unzip();
        let resumption = resumption.map(Arc::new);
        let mut settled = Settled { resumed, ..Settled::default() };
        let mut outage = None;
        for (index, (number, result)) in numbers.iter().zip(results).enumerate() {
            let Some(waiting) = state.calls.get_mut(number) else { continue };
            let result = match result {
                None => {
                    waiting.call.leave_joined_append();
                    continue;
                }
                Some(Ok(appended)) => Ok(appended),
                // The server can refuse one key for now, and store later calls. A retry would
                // follow those.
                Some(Err(failure)) if Some(index) < last_stored => Err(failure.error),
                Some(Err(failure)) => {
                    settled.has_failed |= failure.kind == Kind::Temporary;
                    if failure.kind == Kind::Temporary && failure.error.status() != Some(429) {
                        outage.get_or_insert_with(|| failure.error.clone());
                    }
                    match waiting.delay_after(failure, settings.retry_for) {
                        Ok(delay) => {
                            settled.pause.get_or_insert((delay, *number)).1 = *number;
                            continue;
                        }
                        Err(error) => Err(error),
                    }
                }
            };
            if let Some(waiting) = state.calls.remove(number) {
                drop(waiting.result.send((result, resumption.clone())));
            }
        }
        // In an outage, a call does not wait beyond its own time for those before it. Without
        // retries, it waits as long for its attempt as it would for a response.
        let limit =
            if settings.retry_for.is_zero() { settings.timeout } else { settings.retry_for };
        while let Some(error) = &outage
            && let Some(first) = state.calls.first_entry()
            && first.get().called_at.elapsed() >= limit
        {
            drop(first.remove().result.send((Err(error.clone()), None)));
        }
        settled
    }
}

impl Drop for Driver {
    /// If a runtime has dropped the driver's task, the calls start a new driver.
    fn drop(&mut self) {
        for waiting in self.queue.state.lock().calls.values() {
            waiting.attention.notify_one();
        }
    }
}
