//! Reads the pending streams of a wake, calls the handler, and acknowledges. All types of
//! subscriptions use it.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::LinkedStream;
use super::delays::Delays;
use super::grant::{Grant, Holding};
use super::options::Stop;
use super::pages::Pages;
use super::report::Report;
use super::reservation::{Reservation, ended};
use crate::cancellation::{Cancellation, watching};
use crate::error::{BoxError, GONE_CODES, HeadwaterError, Result};
use crate::lease::Lease;
use crate::page::Batch;
use crate::warning::warn;

/// What the handler of a subscription gets. It can get the same messages again.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Delivery {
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
    pub(super) concurrency: usize,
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
    pub(super) fn new(handler: H, on_error: R, concurrency: usize, stop: Stop) -> Self {
        Self { handler: Mutex::new(handler), on_error: Mutex::new(on_error), concurrency, stop }
    }

    /// Returns when no handler runs any more, and the wake has ended.
    pub(super) async fn process(
        &self,
        grant: Grant,
        mut streams: Vec<LinkedStream>,
    ) -> Result<Processed> {
        streams.retain(|linked| linked.has_pending);
        let reservation = Reservation::new(grant);
        let turn = Turn { reservation, unfinished_streams: streams.len().into() };
        let mut processed = Processed::default();
        let mut waiting = streams.iter();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < self.concurrency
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
        let result = self.read(turn, linked, &mut processed.has_more).await;
        if let Some((delays, key)) = delays.as_ref().filter(|_| processed.has_more) {
            delays.clear(key);
        }
        let error = match result {
            Ok(()) => return processed,
            Err(Failed::Request(error)) if turn.reservation.lost().is_cancelled() => {
                let stream = &linked.stream;
                warn(format_args!(
                    "the lease of {stream} was lost, so its batch comes again if it is pending"
                ));
                return Processed { lost: Some(error), ..processed };
            }
            Err(Failed::Request(error)) if error.has_code(&GONE_CODES) => return processed,
            Err(Failed::Request(error)) => error.into(),
            Err(Failed::Handler(error)) => error,
        };
        (self.on_error.lock())(&linked.stream, error);
        let retry_at = delays.map(|(delays, key)| delays.extend(&key));
        Processed { retry_at, ..processed }
    }

    /// Ends at the tail that the wake names, so that a busy stream does not delay the others.
    async fn read(
        &self,
        Turn { reservation, unfinished_streams }: &Turn,
        linked: &LinkedStream,
        has_moved: &mut bool,
    ) -> Result<(), Failed> {
        let mut pages = Pages::new(reservation.grant(), linked);
        let mut attempt = match reservation.grant().holding {
            Holding::Subscription(_) => 1,
            Holding::Stream { attempt, .. } => attempt,
        };
        loop {
            let next = reservation.unless_lost(Box::pin(pages.next()));
            let Some(Some(batch)) = self.stop.interrupt(next).await.transpose()? else {
                return Ok(());
            };
            let ack = ack_of(linked, &batch);
            let is_last = batch.offset >= linked.tail_offset;
            if self.stop.interrupt(reservation.check()).await.transpose()?.is_none() {
                return Ok(());
            }
            let delivery = Delivery {
                stream: linked.stream.clone(),
                batch,
                lease: reservation.grant().lease().cloned(),
                attempt,
                cancellation: reservation.lost().clone(),
            };
            if !self.handle(reservation, delivery).await? {
                return Ok(());
            }
            let is_done = is_last && unfinished_streams.load(Ordering::Relaxed) == 1;
            let report = if is_done { Report::Done(Some(ack)) } else { Report::Ack(ack) };
            let is_skipped = !self.stop.limit(reservation.send(report)).await?.skipped.is_empty();
            (*has_moved, attempt) = (true, 1);
            if is_last || is_skipped {
                return Ok(());
            }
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

fn ack_of(linked: &LinkedStream, batch: &Batch) -> Value {
    let mut ack = json!({ "stream": linked.stream, "offset": batch.offset });
    if let (None, Some(read)) = (&linked.incarnation, &batch.incarnation) {
        ack["incarnation"] = read.as_str().into();
    }
    ack
}
