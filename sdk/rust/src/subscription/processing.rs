//! Reads the pending streams of a wake, calls the handler, and acknowledges.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use super::delays::Delays;
use super::lease::{Grant, Lease, is_lost};
use super::options::Stop;
use super::{AsyncSubscription, LinkedStream};
use crate::cancellation::watching;
use crate::error::{BoxError, GONE_CODES, HeadwaterError, Result};
use crate::page::{Batch, Gap};
use crate::read::Start;
use crate::retry::Patience;

/// What the handler of a subscription gets. It can get the same messages again.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Delivery {
    /// The stream's name.
    pub stream: String,
    /// Its messages. The batch has a gap if messages before them were discarded.
    pub batch: Batch,
}

/// The application's functions, and how they are run.
pub(super) struct Processor<H, R> {
    /// It is locked only to make the future of a delivery.
    handler: Mutex<H>,
    on_error: Mutex<R>,
    concurrency: usize,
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

impl<H, F, R> Processor<H, R>
where
    H: FnMut(Delivery) -> F,
    F: Future<Output = Result<(), BoxError>>,
    R: FnMut(&str, BoxError),
{
    pub(super) fn new(handler: H, on_error: R, concurrency: usize, stop: Stop) -> Self {
        Self { handler: Mutex::new(handler), on_error: Mutex::new(on_error), concurrency, stop }
    }

    /// Returns when no handler runs any more.
    pub(super) async fn process(
        &self,
        grant: Grant,
        streams: &[LinkedStream],
    ) -> Result<Processed> {
        let subscription = grant.subscription.clone();
        let lease = Lease::new(grant);
        let mut processed = Processed::default();
        let mut waiting = streams.iter();
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < self.concurrency
                && processed.lost.is_none()
                && !self.stop.is_requested()
                && let Some(linked) = waiting.find(|linked| linked.has_pending)
            {
                running.push(self.process_stream(&subscription, &lease, linked));
            }
            let Some(stream) = running.next().await else { break };
            processed.add(stream);
        }
        drop(running);
        if processed.lost.is_none() {
            processed.has_more &= self.stop.limit(lease.finish()).await?;
        }
        Ok(processed)
    }

    async fn process_stream(
        &self,
        subscription: &AsyncSubscription,
        lease: &Lease,
        linked: &LinkedStream,
    ) -> Processed {
        let delays = subscription.session.shared::<Delays>();
        let key = format!("{}/{}", subscription.path, linked.stream);
        let mut processed = Processed { retry_at: delays.end(&key), ..Processed::default() };
        if processed.retry_at.is_some() {
            return processed;
        }
        let result = self.read(subscription, lease, linked, &mut processed.has_more).await;
        if processed.has_more {
            delays.clear(&key);
        }
        let error = match result {
            Ok(()) => return processed,
            Err(Failed::Request(error)) if error.has_code(&GONE_CODES) => return processed,
            Err(Failed::Request(error)) if is_lost(&error) => {
                return Processed { lost: Some(error), ..processed };
            }
            Err(Failed::Request(error)) => error.into(),
            Err(Failed::Handler(error)) => error,
        };
        processed.retry_at = Some(delays.extend(&key));
        (self.on_error.lock())(&linked.stream, error);
        processed
    }

    /// Ends at the tail that the wake names, so that a busy stream does not delay the others.
    async fn read(
        &self,
        subscription: &AsyncSubscription,
        lease: &Lease,
        linked: &LinkedStream,
        has_moved: &mut bool,
    ) -> Result<(), Failed> {
        let LinkedStream { stream: name, incarnation, .. } = linked;
        let stream = subscription.stream(name)?.with_incarnation(incarnation.as_deref());
        let start = Start::offset(&linked.acked_offset).skip_gaps();
        let mut batches = stream.batches(start, Patience::Unlimited, |batch| batch.up_to_date);
        let mut discarded = linked.discarded.clone();
        loop {
            let next = tokio::select! {
                next = self.stop.interrupt(batches.next()) => next.flatten(),
                error = lease.lost() => Some(Err(error)),
            };
            let Some(mut batch) = next.transpose()? else { return Ok(()) };
            if let Some(earlier) = discarded.take() {
                let to_offset = batch.gap.map_or(earlier.to_offset, |later| later.to_offset);
                batch.gap = Some(Gap { from_offset: earlier.from_offset, to_offset });
            }
            if batch.messages.is_empty() && batch.gap.is_none() {
                return Ok(());
            }
            let mut ack = json!({ "stream": name, "offset": batch.offset });
            if let (None, Some(read)) = (incarnation, &batch.incarnation) {
                ack["incarnation"] = read.as_str().into();
            }
            let is_last = batch.offset >= linked.tail_offset;
            if self.stop.interrupt(lease.check()).await.transpose()?.is_none() {
                return Ok(());
            }
            let handle = || (self.handler.lock())(Delivery { stream: name.clone(), batch });
            let (handled, saw_cancellation) = watching(async { handle().await }).await;
            handled.map_err(Failed::Handler)?;
            // The handler may have left out the rest of its batch.
            if saw_cancellation && self.stop.is_imminent().await {
                return Ok(());
            }
            let is_skipped = !self.stop.limit(lease.acknowledge(ack)).await?.skipped.is_empty();
            *has_moved = true;
            if is_last || is_skipped {
                return Ok(());
            }
        }
    }
}
