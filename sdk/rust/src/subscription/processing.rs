//! Reads the pending streams of a wake, calls the handler, and acknowledges.

use serde_json::json;
use tokio::time::Instant;

use super::lease::{Grant, Lease, is_lost};
use super::{AsyncSubscription, LinkedStream};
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

/// The application's functions.
pub(super) struct Processor<H, R> {
    pub(super) handler: H,
    pub(super) on_error: R,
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

enum Stop {
    Handler(BoxError),
    Request(HeadwaterError),
}

impl From<HeadwaterError> for Stop {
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
    pub(super) async fn process(
        &mut self,
        grant: Grant,
        streams: &[LinkedStream],
    ) -> Result<Processed> {
        let (subscription, lease) = (grant.subscription.clone(), Lease::new(grant));
        let (delays, mut processed) = (&subscription.session.delays, Processed::default());
        for linked in streams.iter().filter(|linked| linked.has_pending) {
            let key = format!("{}/{}", subscription.path, linked.stream);
            let mut retry_at = delays.end(&key);
            if retry_at.is_none() {
                let mut has_moved = false;
                let result =
                    Box::pin(self.read(&subscription, &lease, linked, &mut has_moved)).await;
                if has_moved {
                    processed.has_more = true;
                    delays.clear(&key);
                }
                let error = match result {
                    Ok(()) => continue,
                    Err(Stop::Request(error)) if error.has_code(&GONE_CODES) => continue,
                    Err(Stop::Request(error)) if is_lost(&error) => {
                        return Ok(Processed { lost: Some(error), ..processed });
                    }
                    Err(Stop::Request(error)) => error.into(),
                    Err(Stop::Handler(error)) => error,
                };
                retry_at = Some(delays.extend(&key));
                (self.on_error)(&linked.stream, error);
            }
            processed.retry_at = processed.retry_at.into_iter().chain(retry_at).min();
        }
        processed.has_more &= lease.finish().await?;
        Ok(processed)
    }

    /// Ends at the tail that the wake names, so that a busy stream does not delay the others.
    async fn read(
        &mut self,
        subscription: &AsyncSubscription,
        lease: &Lease,
        linked: &LinkedStream,
        has_moved: &mut bool,
    ) -> Result<(), Stop> {
        let LinkedStream { stream: name, incarnation, .. } = linked;
        let stream = subscription.stream(name)?.with_incarnation(incarnation.as_deref());
        let start = Start::offset(&linked.acked_offset).skip_gaps();
        let mut batches = stream.batches(start, Patience::Unlimited, |batch| batch.up_to_date);
        let mut discarded = linked.discarded.clone();
        loop {
            let next = tokio::select! {
                next = batches.next() => next,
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
            lease.check().await?;
            (self.handler)(Delivery { stream: name.clone(), batch })
                .await
                .map_err(Stop::Handler)?;
            let is_skipped = !lease.acknowledge(ack).await?.skipped.is_empty();
            *has_moved = true;
            if is_last || is_skipped {
                return Ok(());
            }
        }
    }
}
