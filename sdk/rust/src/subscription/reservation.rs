//! Keeps the lease of a wake alive, notices its loss, and ends it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{mem, thread};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::grant::Grant;
use super::report::{Ack, Acknowledged, Failure, Report};
use crate::cancellation::{CancelOnDrop, Cancellation};
use crate::error::{HeadwaterError, Result};
use crate::lease::ENDED_CODE;

/// The shortest lease that the server allows.
const MIN_LEASE: Duration = Duration::from_secs(1);
const HEARTBEATS_PER_LEASE: u32 = 3;

/// A task sends its heartbeats, even while a blocking handler runs. Dropping it ends the wake.
pub(super) struct Reservation {
    state: Arc<State>,
    /// For each stream, the ack of the finished batches that the server has not confirmed.
    unsaved: Mutex<Vec<Ack>>,
    runtime: Handle,
    _heartbeats: CancelOnDrop,
}

struct State {
    grant: Grant,
    /// The length of a webhook's lease is unknown at first, and stays so if the credential cannot
    /// show the subscription.
    length: OnceLock<Duration>,
    /// `None` before the first callback of a webhook, which may have waited for a long time.
    extended_at: Mutex<Option<Instant>>,
    /// Cancels the handlers once another worker may have the streams.
    lost: Cancellation,
    /// From then on, a refused heartbeat may only show that the worker has ended the wake.
    is_ending: AtomicBool,
    /// Set when the wake is known to be over: whether streams may be pending.
    next_wake: OnceLock<bool>,
}

impl Reservation {
    pub(super) fn new(grant: Grant) -> Self {
        let received_at = grant.stream().map_or_else(Instant::now, |stream| stream.received_at);
        let state = Arc::new(State {
            length: grant.claimed_for.map(OnceLock::from).unwrap_or_default(),
            extended_at: Mutex::new(grant.claimed_for.map(|_| received_at)),
            lost: grant.lease().map(|lease| lease.cancellation().clone()).unwrap_or_default(),
            is_ending: AtomicBool::new(false),
            next_wake: OnceLock::new(),
            grant,
        });
        let heartbeats = CancelOnDrop::spawn(state.clone().keep_alive());
        Self {
            state,
            unsaved: Mutex::default(),
            runtime: Handle::current(),
            _heartbeats: heartbeats,
        }
    }

    pub(super) fn grant(&self) -> &Grant {
        &self.state.grant
    }

    pub(super) fn lost(&self) -> &Cancellation {
        &self.state.lost
    }

    /// Runs `operation` until the lease is lost.
    pub(super) async fn unless_lost<T>(
        &self,
        operation: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            () = self.lost().cancelled() => Err(ended()),
            result = operation => result,
        }
    }

    async fn send(&self, report: Report) -> Result<Acknowledged> {
        self.unless_lost(self.state.send(report)).await
    }

    /// Keeps the ack of a finished batch for the next [`Self::save`] of its stream.
    pub(super) fn note_finished(&self, mut ack: Ack) {
        let mut unsaved = self.unsaved.lock();
        if let Some(index) = unsaved.iter().position(|earlier| earlier.stream == ack.stream) {
            ack.alarm_at_ms = ack.alarm_at_ms.or(unsaved.remove(index).alarm_at_ms);
        }
        unsaved.push(ack);
    }

    /// Acknowledges the finished batches of a stream. `None` if there is nothing to report.
    ///
    /// `is_done` also ends the wake, and only then does the server learn of a `failure`.
    pub(super) async fn save(
        &self,
        stream: &str,
        is_done: bool,
        failure: Option<Failure>,
    ) -> Result<Option<Acknowledged>> {
        let ack = self.unsaved.lock().iter().find(|ack| ack.stream == stream).cloned();
        let report = match ack {
            None if failure.is_none() => return Ok(None),
            Some(ack) if !is_done => Report::Ack(ack),
            ack => Report::Done(ack.into_iter().collect(), failure),
        };
        let result = self.send(report).await;
        self.unsaved.lock().retain(|ack| ack.stream != stream);
        result.map(Some)
    }

    /// Fails if the lease is lost. Asks the server if the lease may have run out.
    pub(super) async fn check(&self) -> Result<()> {
        let state = &self.state;
        let is_certain = state.extended_at.lock().is_some_and(|at| at.elapsed() < state.length())
            && !state.lost.is_cancelled();
        if is_certain { Ok(()) } else { self.send(Report::Heartbeat).await.map(drop) }
    }

    /// Ends the wake, unless that has happened. Returns whether streams may be pending.
    ///
    /// With `is_interrupted`, a pool counts no failure of the stream.
    pub(super) async fn finish(self, is_interrupted: bool) -> Result<bool> {
        let state = &self.state;
        if state.next_wake.get().is_none() && !state.lost.is_cancelled() {
            let releases = is_interrupted && state.grant.lease().is_some();
            let report = if releases { Report::Release } else { Report::Done(Vec::new(), None) };
            if let Err(error) = self.send(report).await
                && !state.lost.is_cancelled()
            {
                return Err(error);
            }
        }
        if state.needs_release() {
            state.abandon(Report::Release).await;
        }
        Ok(*state.next_wake.get_or_init(|| true))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let state = self.state.clone();
        let is_held = !state.lost.is_cancelled() && state.next_wake.get().is_none();
        let acks = if is_held { mem::take(self.unsaved.get_mut()) } else { Vec::new() };
        // A blocking handler outlives the worker's future.
        state.lost.cancel();
        if acks.is_empty() && !state.needs_release() {
            return;
        }
        // As a failure, it delays a message that would at once crash the next worker too.
        let has_crashed = thread::panicking() && state.grant.lease().is_some();
        let failure = has_crashed.then(|| Failure::new("the worker has panicked"));
        let has_result = has_crashed || !acks.is_empty();
        let report = if has_result { Report::Done(acks, failure) } else { Report::Release };
        self.runtime.spawn(async move { state.abandon(report).await });
    }
}

pub(super) fn ended() -> HeadwaterError {
    HeadwaterError::refused(409, ENDED_CODE, "the wake has ended".to_owned())
}

impl State {
    fn length(&self) -> Duration {
        self.length.get().map_or(MIN_LEASE, |length| MIN_LEASE.max(*length))
    }

    fn needs_release(&self) -> bool {
        self.grant.claimed_for.is_some() && self.next_wake.get().is_none()
    }

    /// Tries to end the wake for as long as it would take to expire.
    async fn abandon(&self, report: Report) {
        drop(timeout(self.length(), self.send(report)).await);
    }

    async fn send(&self, report: Report) -> Result<Acknowledged> {
        let (began, ends_wake) = (Instant::now(), report.ends_wake());
        self.is_ending.fetch_or(ends_wake, Ordering::Relaxed);
        let result = Box::pin(self.grant.send(report)).await;
        match &result {
            Ok(acknowledged) if ends_wake => {
                self.next_wake.get_or_init(|| acknowledged.next_wake);
            }
            Ok(_) => {
                let mut extended_at = self.extended_at.lock();
                *extended_at = Some(began).max(*extended_at);
            }
            Err(_) if !ends_wake && self.is_ending.load(Ordering::Relaxed) => {}
            Err(error) if self.grant.is_ended_by(error) => {
                self.next_wake.get_or_init(|| true);
                self.lost.cancel();
            }
            Err(_) => {}
        }
        result
    }

    async fn keep_alive(self: Arc<Self>) {
        let learn_and_watch = async {
            Box::pin(self.learn_length()).await;
            self.cancel_at_expiry().await;
        };
        tokio::join!(self.send_heartbeats(), learn_and_watch);
    }

    /// They go on after a cancellation, since a blocking handler can take long to return.
    async fn send_heartbeats(&self) {
        let origin = self.grant.stream().map_or_else(Instant::now, |it| it.requests.created_at);
        let mut open = FuturesUnordered::new();
        while self.next_wake.get().is_none() {
            let interval = self.length() / HEARTBEATS_PER_LEASE;
            let due = next_multiple(origin, interval);
            // One that gets no response must not delay the next.
            let receive = async { while open.next().await.is_some() {} };
            drop(timeout_at(due, receive).await);
            sleep_until(due).await;
            open.push(timeout(self.length(), self.send(Report::Heartbeat)));
        }
    }

    async fn learn_length(&self) {
        if self.length.get().is_none() {
            sleep(MIN_LEASE / HEARTBEATS_PER_LEASE).await;
            if let Ok(info) = self.grant.subscription.info().await {
                self.length.get_or_init(|| Duration::from_millis(info.lease_ttl_ms));
            }
        }
    }

    async fn cancel_at_expiry(&self) {
        while self.length.get().is_some() {
            let extended_at = *self.extended_at.lock();
            let expiry = extended_at.unwrap_or_else(Instant::now) + self.length();
            if expiry <= Instant::now() {
                return self.lost.cancel();
            }
            sleep_until(expiry).await;
        }
    }
}

/// The next time that is a whole number of intervals after `origin`.
fn next_multiple(origin: Instant, interval: Duration) -> Instant {
    let passed = origin.elapsed().as_nanos() / interval.as_nanos();
    origin + interval * u32::try_from(passed + 1).unwrap_or(u32::MAX)
}
