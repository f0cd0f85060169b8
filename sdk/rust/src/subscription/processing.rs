//! Reads the pending streams of a wake, calls the handler, and acknowledges. All types of
//! subscriptions use it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::LinkedStream;
use super::alarm::{Alarm, Setter};
use super::batches::Batches;
use super::combiner::let_other_slots_run;
use super::delays::Delays;
use super::grant::Grant;
use super::options::{Limits, Stop};
use super::report::{Ack, Failure};
use super::reservation::{Reservation, ended};
use crate::cancellation::{Cancellation, watching};
use crate::error::{BoxError, GONE_CODES, HeadwaterError, Result, TRIMMED_CODE};
use crate::lease::Lease;
use crate::page::{Batch, Gap};
use crate::warning::warn;

/// After so long, a stream's finished batches are acknowledged, and in a pool its turn ends.
const TURN_TIME: Duration = Duration::from_secs(1);

/// What the handler of a subscription gets. It can get the same messages again.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Delivery {
    /// The stream's bucket. It is empty on the base surface.
    pub bucket: String,
    /// The stream's name.
    pub stream: String,
    /// Its messages. The batch has a gap if messages before them were discarded.
    pub batch: Batch,
    /// In a pool, the stream's lease: see [`with_lease`](crate::AsyncBucket::with_lease).
    pub lease: Option<Lease>,
    /// In a pool, 1 plus the failures and expired leases since the stream's cursor has moved. It
    /// begins at 1 again after a restart of the server, and is always 1 in other subscriptions.
    ///
    /// Five attempts take only 15 seconds, so do not give up on a message for its count alone.
    pub attempt: u64,
    /// Is cancelled when another worker may have the stream. An asynchronous handler is dropped
    /// then. A blocking one should return, and can pass this to `with_cancellation` of a handle.
    pub cancellation: Cancellation,
    /// In a pool, the time of the stream's alarm, if that is due. It comes with a batch without
    /// messages, after those that were pending. The alarm is cleared when the handler returns.
    pub alarm: Option<SystemTime>,
    alarm_setter: Setter,
}

impl Delivery {
    /// In a pool, sets or replaces the stream's one alarm. `None` clears it.
    ///
    /// The alarm is stored with the ack of this batch, so a handler that fails sets none. It fails
    /// in other subscriptions, and with `UPGRADE_INCOMPLETE` if the server is older than 0.14.0.
    pub fn set_alarm(&self, time: impl Into<Option<SystemTime>>) -> Result<()> {
        self.alarm_setter.set(time.into())
    }
}

/// Runs the future of a handler until the cancellation of its delivery.
pub(super) async fn cancellable(
    cancellation: Cancellation,
    handling: impl Future<Output = Result<(), BoxError>>,
) -> Result<(), BoxError> {
    tokio::select! {
        biased;
        () = cancellation.cancelled() => Err(HeadwaterError::Cancelled.into()),
        result = handling => result,
    }
}

/// The application's functions, and how they are run.
pub(super) struct Processor<H, R> {
    /// It is locked only to make the future of a delivery. That future always runs to its end.
    handler: Mutex<H>,
    on_error: Mutex<R>,
    pub(super) limits: Limits,
    pub(super) stop: Stop,
}

#[derive(Default)]
pub(super) struct Processed {
    /// Whether a cursor has moved, and streams may still be pending.
    pub(super) has_more: bool,
    /// When the first delay of a failed stream ends.
    pub(super) retry_at: Option<Instant>,
    /// Set if the lease was lost before the end.
    pub(super) lost: Option<HeadwaterError>,
}

impl Processed {
    fn add(&mut self, stream: Self) {
        self.has_more |= stream.has_more;
        self.retry_at = self.retry_at.into_iter().chain(stream.retry_at).min();
        self.lost = self.lost.take().or(stream.lost);
    }
}

enum Failed {
    Handler(BoxError),
    Request(HeadwaterError),
}

impl From<HeadwaterError> for Failed {
    fn from(error: HeadwaterError) -> Self {
        Self::Request(error)
    }
}

/// A wake that is being processed.
struct Turn {
    reservation: Reservation,
    /// The last ack of the only one that is left also ends the wake.
    unfinished_streams: AtomicUsize,
}

impl<H, F, R> Processor<H, R>
where
    H: FnMut(Delivery) -> F,
    F: Future<Output = Result<(), BoxError>>,
    R: FnMut(&str, BoxError),
{
    pub(super) fn new(handler: H, on_error: R, limits: Limits, stop: Stop) -> Self {
        Self { handler: Mutex::new(handler), on_error: Mutex::new(on_error), limits, stop }
    }

    /// Returns when no handler runs any more, and the wake has ended.
    pub(super) async fn process(
        &self,
        grant: Grant,
        mut streams: Vec<LinkedStream>,
    ) -> Result<Processed> {
        // The stream of a pool may have only an alarm.
        streams.retain(|linked| linked.has_pending || grant.lease().is_some());
        let reservation = Reservation::new(grant);
        let turn = Turn { reservation, unfinished_streams: streams.len().into() };
        let mut processed = Processed::default();
        let mut waiting = streams.iter();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < self.limits.concurrency
                && processed.lost.is_none()
                && !self.stop.is_requested()
                && let Some(linked) = waiting.next()
            {
                running.push(self.process_stream(&turn, linked));
            }
            let Some(stream) = running.next().await else { break };
            turn.unfinished_streams.fetch_sub(1, Ordering::Relaxed);
            processed.add(stream);
        }
        drop(running);
        let is_interrupted = self.stop.is_requested();
        processed.has_more &= self.stop.limit(turn.reservation.finish(is_interrupted)).await?;
        Ok(processed)
    }

    async fn process_stream(&self, turn: &Turn, linked: &LinkedStream) -> Processed {
        let grant = turn.reservation.grant();
        // The server delays the failed streams of a pool.
        let delays = grant.lease().is_none().then(|| {
            let key = format!("{}/{}", grant.subscription.path, linked.stream);
            (grant.subscription.session.shared::<Delays>(), key)
        });
        let retry_at = delays.as_ref().and_then(|(delays, key)| delays.end(key));
        let mut processed = Processed { retry_at, ..Processed::default() };
        if processed.retry_at.is_some() {
            return processed;
        }
        let Turn { reservation, unfinished_streams } = turn;
        let (name, label) = (&linked.stream, grant.label(&linked.stream));
        let delivered = self.deliver(reservation, linked, &mut processed.has_more).await;
        let mut note = |result| match result {
            Ok(()) => None,
            Err(Failed::Request(error)) if reservation.lost().is_cancelled() => {
                processed.lost = Some(error);
                None
            }
            Err(Failed::Request(error)) if error.has_code(&GONE_CODES) => None,
            Err(Failed::Request(error)) => Some(error.into()),
            Err(Failed::Handler(error)) => Some(error),
        };
        let error = note(delivered);
        // A handler that fails at a stop has not failed for its messages.
        let is_stall = grant.lease().is_some() && !self.stop.is_requested();
        let failure = error.as_deref().filter(|_| is_stall).map(|error| Failure::of(error));
        let mut has_failed = self.report(&label, error);
        let is_done = unfinished_streams.load(Ordering::Relaxed) == 1;
        let saved = self.stop.limit(reservation.save(name, is_done, failure)).await;
        processed.has_more |= matches!(saved, Ok(Some(_)));
        let refusal = note(saved.map(drop).map_err(Failed::Request));
        let failure = refusal.as_deref().filter(|_| is_stall).map(|error| Failure::of(error));
        has_failed |= self.report(&label, refusal);
        if failure.is_some() {
            // The server has refused the ack, for example for its alarm, and keeps the lease.
            drop(self.stop.limit(reservation.save(name, is_done, failure)).await);
        }
        if processed.lost.is_some() {
            warn(format_args!(
                "the lease of {label} was lost, so its batch comes again if it is pending"
            ));
        }
        if let Some((delays, key)) = delays {
            if processed.has_more {
                delays.clear(&key);
            }
            processed.retry_at = has_failed.then(|| delays.extend(&key));
        }
        processed
    }

    /// Returns whether there is an error.
    pub(super) fn report(&self, stream: &str, error: Option<BoxError>) -> bool {
        error.map(|error| (self.on_error.lock())(stream, error)).is_some()
    }

    /// Passes a stream's batches to the handler. The caller sends the last ack.
    async fn deliver(
        &self,
        reservation: &Reservation,
        linked: &LinkedStream,
        has_moved: &mut bool,
    ) -> Result<(), Failed> {
        let (grant, name, max_batch) = (reservation.grant(), &linked.stream, self.limits.max_batch);
        let mut batches = Batches::new(grant, linked, max_batch);
        let (mut attempt, mut alarm) = grant.stream().map_or((1, Alarm::NO_POOL), |leased| {
            (leased.attempt, Alarm::of_wake(leased.alarm_at_ms, leased.alarm_due))
        });
        // A retry begins with one message and saves each batch, so it stops exactly at a bad one.
        let is_retry = attempt > 1;
        let (mut size, mut began) = (if is_retry { 1 } else { max_batch }, None);
        loop {
            let next = reservation.unless_lost(batches.next(size));
            let (batch, rung) = match self.stop.interrupt(next).await.transpose()? {
                Some(Some(batch)) => (batch, None),
                // A due alarm comes after the messages, in a batch of its own.
                Some(None) if alarm.is_due() => (batches.empty(), alarm.ring()),
                _ => return Ok(()),
            };
            if self.stop.interrupt(reservation.check()).await.transpose()?.is_none() {
                return Ok(());
            }
            let due = *began.get_or_insert_with(Instant::now) + TURN_TIME;
            if let Some(gap) = &batch.gap {
                self.report(&grant.label(name), Some(loss(name, gap).into()));
            }
            let mut ack = Ack::after(&batch, linked);
            let delivery = Delivery {
                bucket: grant.subscription.scope.trim_start_matches('/').to_owned(),
                stream: name.clone(),
                batch,
                lease: grant.lease().cloned(),
                attempt,
                cancellation: reservation.lost().clone(),
                alarm: rung,
                alarm_setter: alarm.open(rung.is_some()),
            };
            let is_finished = self.handle(reservation, delivery).await;
            ack.alarm_at_ms = alarm.close();
            if !is_finished? {
                return Ok(());
            }
            reservation.note_finished(ack);
            let is_due = size == max_batch && Instant::now() >= due;
            let has_no_time = is_due && grant.lease().is_some();
            let is_last = if batches.is_at_end() { !alarm.is_due() } else { has_no_time };
            if is_last {
                return Ok(());
            }
            if is_due || is_retry {
                let saved = self.stop.limit(reservation.save(name, false, None)).await?;
                (*has_moved, attempt) = (true, 1);
                if saved.is_some_and(|saved| !saved.skipped.is_empty()) {
                    return Ok(());
                }
            }
            began = began.filter(|_| !is_due);
            size = size.saturating_mul(2).min(max_batch);
            // Without it, a handler that never waits would keep the worker from seeing a stop.
            let_other_slots_run().await;
        }
    }

    /// Returns whether the batch may be acknowledged.
    async fn handle(&self, reservation: &Reservation, delivery: Delivery) -> Result<bool, Failed> {
        let handle = || (self.handler.lock())(delivery);
        let (handled, saw_cancellation) = watching(async { handle().await }).await;
        if reservation.lost().is_cancelled() {
            return Err(ended().into());
        }
        handled.map_err(Failed::Handler)?;
        if let Some(lease) = reservation.grant().lease() {
            let flushed = async { Ok(self.stop.limit(lease.flush()).await) };
            reservation
                .unless_lost(flushed)
                .await?
                .map_err(|error| Failed::Handler(error.into()))?;
        }
        // The handler may have left out the rest of its batch.
        Ok(!(saw_cancellation && self.stop.is_imminent().await))
    }
}

fn loss(stream: &str, Gap { from_offset, to_offset }: &Gap) -> HeadwaterError {
    let range = format!("from {from_offset} to {to_offset}");
    let detail =
        format!("the messages of {stream} {range} were discarded before they were processed");
    HeadwaterError::refused(410, TRIMMED_CODE, detail)
}
