//! The task that keeps a request to `/-/read` open for the followers of a roster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::Connections;
use super::inbox::News;
use super::roster::{Entry, Roster};
use crate::error::HeadwaterError;
use crate::message::JSON;
use crate::request::Request;
use crate::response::has_type;
use crate::retry::{Attempt, FIRST_DELAY, Failure, Patience};
use crate::session::Session;
use crate::sse;

/// For followers that join, a request is replaced at most once in the sum of these times.
const REOPEN_INTERVAL: Duration = Duration::from_millis(20);
const REOPEN_INTERVAL_PER_STREAM: Duration = Duration::from_micros(250);
/// A long-poll has no first event, so it gets this time to return the messages that wait.
const MIN_LONG_POLL_TIME: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Connection {
    pub(super) roster: Mutex<Roster>,
    /// Wakes the task after a follower has joined or left.
    pub(super) changed: Notify,
}

impl Connection {
    pub(super) fn start(self: &Arc<Self>, session: Session, route: String) {
        let has_answered = AtomicBool::new(false);
        let task = Task { connection: self.clone(), session, route, has_answered };
        tokio::spawn(async move { task.run().await });
    }

    async fn until(&self, holds: impl Fn(&Roster) -> bool) {
        while !holds(&self.roster.lock()) {
            self.changed.notified().await;
        }
    }
}

struct Task {
    connection: Arc<Connection>,
    session: Session,
    route: String,
    /// Whether the present request has had an event or a complete response.
    has_answered: AtomicBool,
}

impl Task {
    async fn run(&self) {
        let mut retry = self.session.retry(Patience::Unlimited);
        while !self.end_if(Roster::is_empty) {
            let result = self.exchange().await;
            if self.has_answered.swap(false, Ordering::Relaxed) {
                retry = self.session.retry(Patience::Unlimited);
            }
            let Err(failure) = result else { continue };
            if failure.rules_out_endpoint() {
                return self.session.pauses.add(&self.route);
            }
            let delay = retry.delay(failure);
            {
                let mut roster = self.connection.roster.lock();
                roster.is_failing = true;
                // A follower with a limit on retries goes on alone, and counts that time itself.
                roster.release(|member| !member.is_patient, || News::Released);
                if let Err(error) = &delay {
                    return roster.release(|_| true, || News::Failed(error.clone()));
                }
            }
            tokio::select! {
                () = sleep(delay.unwrap_or_default()) => {}
                () = self.connection.until(Roster::is_empty) => {}
            }
        }
    }

    /// One request, until it ends or is not needed any more.
    async fn exchange(&self) -> Attempt<()> {
        let body = self.connection.roster.lock().begin_request();
        let request = self.session.request(Method::POST, &self.route).json_body(&body);
        let (began, polls) = (Instant::now(), self.session.pauses.has(&self.sse_route()));
        let receive = async {
            if polls { self.long_poll(request).await } else { self.listen(request).await }
        };
        let next_request_at = tokio::select! {
            result = receive => began + result?,
            () = self.until_replaced(began, polls) => return Ok(()),
        };
        if Instant::now() < next_request_at {
            sleep_until(next_request_at).await;
        }
        Ok(())
    }

    async fn until_replaced(&self, began: Instant, polls: bool) {
        let connection = &self.connection;
        // Before its first event, followers that keep joining could prevent all progress.
        let may_end = || polls || self.has_answered.load(Ordering::Relaxed);
        connection.until(|roster| roster.is_empty() || (roster.is_outdated() && may_end())).await;
        let streams = u32::try_from(connection.roster.lock().len()).unwrap_or(u32::MAX);
        let least = if polls { MIN_LONG_POLL_TIME } else { REOPEN_INTERVAL };
        tokio::select! {
            () = sleep_until(began + least + REOPEN_INTERVAL_PER_STREAM * streams) => {}
            () = connection.until(Roster::is_empty) => {}
        }
    }

    /// Returns the least time between the start of this request and that of the next one.
    async fn listen(&self, request: Request) -> Attempt<Duration> {
        let Some((first, mut events)) = sse::open(request, "streams").await? else {
            self.session.pauses.add(&self.sse_route());
            return Ok(Duration::ZERO);
        };
        self.deliver(&first)?;
        loop {
            match events.next().await {
                Ok(event) => self.deliver(&event)?,
                Err(HeadwaterError::Network(_)) => return Ok(FIRST_DELAY),
                Err(error) => return Err(error.into()),
            };
        }
    }

    async fn long_poll(&self, request: Request) -> Attempt<Duration> {
        let response = request.long_poll(true).attempt().await?;
        if !has_type(response.headers(), JSON) {
            return Err(HeadwaterError::bad_connection("the response has no streams").into());
        }
        Ok(if self.deliver(response.body())? { Duration::ZERO } else { FIRST_DELAY })
    }

    /// Returns whether a stream had news.
    fn deliver(&self, json: &[u8]) -> Result<bool, Failure> {
        let entries = Entry::parse_all(json)?;
        let has_news = entries.iter().any(Entry::has_news);
        self.has_answered.store(true, Ordering::Relaxed);
        self.connection.roster.lock().deliver(entries);
        self.connection.changed.notify_one();
        Ok(has_news)
    }

    fn sse_route(&self) -> String {
        format!("{} with SSE", self.route)
    }

    /// In one step with the check, keeps further followers from joining.
    fn end_if(&self, holds: impl Fn(&Roster) -> bool) -> bool {
        let all = self.session.shared::<Connections>();
        let mut routes = all.0.lock();
        if !holds(&self.connection.roster.lock()) {
            return false;
        }
        if let Some(connections) = routes.get_mut(&self.route) {
            connections.retain(|other| !Arc::ptr_eq(other, &self.connection));
            if connections.is_empty() {
                routes.remove(&self.route);
            }
        }
        true
    }
}

/// Even if its runtime drops the task, the followers go on.
impl Drop for Task {
    fn drop(&mut self) {
        self.end_if(|_| true);
        self.connection.roster.lock().release(|_| true, || News::Released);
    }
}
