//! Appends: their bodies, the wait for a producer's earlier batch, and the commit. The owner holds
//! and counts those that a standby sends.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

use futures_util::future::{BoxFuture, Either};
use headwater_core::command::{AppendReceipt, BodySize, TypedCommand};
use headwater_core::ids::{Incarnation, StreamName};
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::state::ProducerStamp;
use headwater_core::stream::usage::Metering;
use headwater_engine::{
    EngineError, MultiOutcome, Outcome, ReserveMemory, typed_receipt, wait_for_disk,
};
use http::Version;
use tokio::time::Instant;

use super::{EngineHandle, Local, Via};
use crate::http::bodies::{BufferedBody, SizeLimit};
use crate::http::{Access, Bodies, Failure, Head, RequestBody, StreamRef};
use crate::node::engine_threads::submit_and_commit;

/// What is kept of an append while its commit is awaited.
pub(crate) struct Sent {
    pub(crate) name: StreamName,
    pub(crate) size: BodySize,
}

impl Sent {
    pub(crate) fn of(append: &StreamAppend) -> Self {
        let body = &append.append().body;
        Self { name: append.name().clone(), size: body.size() }
    }
}

impl EngineHandle {
    /// Reads the body of a write to an existing stream. If the body arrives later than the head,
    /// the write is bound to the current incarnation of the stream. Otherwise it might reach
    /// another stream that has got the name meanwhile.
    pub(crate) async fn take_body_of(
        &self,
        bodies: &Bodies,
        stream_ref: &StreamRef,
        body: &mut RequestBody,
        limit: SizeLimit,
    ) -> Result<(BufferedBody, Option<Incarnation>), Failure> {
        if let Some(taken) = poll_fn(|cx| Poll::Ready(limit.arrived(body, cx))).await {
            return Ok((taken, body.incarnation()));
        }
        // Boxed, since most bodies have arrived.
        Box::pin(self.take_late_body(bodies, &stream_ref.name, body, limit)).await
    }

    async fn take_late_body(
        &self,
        bodies: &Bodies,
        name: &StreamName,
        body: &mut RequestBody,
        limit: SizeLimit,
    ) -> Result<(BufferedBody, Option<Incarnation>), Failure> {
        let bound = body.incarnation();
        let is_kept = body.is_kept();
        let (taken, incarnation) = {
            let mut taken = pin!(bodies.take(body, limit));
            if let Poll::Ready(taken) = poll_fn(|cx| Poll::Ready(taken.as_mut().poll(cx))).await {
                return Ok((taken?, bound));
            }
            let found = match self.metadata_for_write(name).await.map(|stream| stream.incarnation())
            {
                // The next attempt needs the whole body.
                Err(failure) if is_kept && failure.is_of_placement() => Err(failure),
                Err(failure) if !matches!(&self.0, Via::Uplink(uplink) if uplink.has_ended()) => {
                    return Err(failure);
                }
                found => found,
            };
            (taken.await?, found?)
        };
        body.bind(incarnation);
        Ok((taken, Some(incarnation)))
    }

    /// The wait of a batch with `bytes` bytes that has overtaken its predecessor. It fails if the
    /// credential of the request ends.
    pub(crate) fn wait_for_predecessor<'a>(
        &'a self,
        access: &'a Access,
        head: &'a Head,
        name: &StreamName,
        stamp: &'a ProducerStamp,
        bytes: usize,
    ) -> Option<Pin<Box<impl Future<Output = Result<(), Failure>> + Send + use<'a>>>> {
        let Via::Local(local) = &self.0 else { return None };
        let wait = local.held_batches.wait_until_due(&local.engine, name, stamp, bytes)?;
        Some(Box::pin(access.while_valid(head, wait)))
    }

    /// Submits an append with `size` messages and bytes, and returns the wait for its commit. If
    /// the log is idle and the worker has no other connection, the worker also commits it. Over
    /// HTTP/2 it does not, since other requests of the connection might wait.
    #[inline]
    pub(crate) fn append<'a>(
        &'a self,
        head: &Head,
        name: &'a StreamName,
        command: TypedCommand<AppendReceipt>,
        size: BodySize,
    ) -> Result<impl Future<Output = Result<AppendReceipt, Failure>> + Send + use<'a>, EngineError>
    {
        let command = command.into_command();
        let Local { engine, telemetry, load, .. } = match &self.0 {
            Via::Local(local) => &**local,
            Via::Uplink(uplink) => {
                let forwarded: BoxFuture<'a, _> = Box::pin(uplink.append(command));
                return Ok(Either::Left(forwarded));
            }
        };
        let (submitted, may_block) = (Instant::now(), head.version != Version::HTTP_2);
        let pending = match may_block.then(|| load.block_if_alone()).flatten() {
            Some(_blocked) => submit_and_commit(engine, &telemetry.metrics().commits, &command),
            None => engine.submit(&command),
        };
        let acknowledge = move |outcome: Result<Outcome, EngineError>| {
            let result = outcome?.receipt()?;
            telemetry.worker().ack.took(submitted.elapsed());
            telemetry.count_append(name, &result, size);
            Ok(typed_receipt(result?)?)
        };
        if pending.as_ref().is_err_and(EngineError::lacks_log_file) {
            return Ok(Either::Left(Box::pin(async move {
                let pending = wait_for_disk(|| engine.submit(&command)).await?;
                pending.wait_and_map(acknowledge).await
            })));
        }
        Ok(Either::Right(pending?.wait_and_map(acknowledge)))
    }

    /// Like [`Self::wait_for_predecessor`], for the appends of one request.
    pub(crate) async fn wait_for_predecessors(
        &self,
        access: &Access,
        head: &Head,
        appends: &[StreamAppend],
    ) -> Result<(), Failure> {
        if let Via::Local(local) = &self.0
            && appends.iter().any(|it| it.append().producer.is_some())
        {
            let held = local.held_batches.hold_appends(&local.engine, appends);
            Box::pin(access.while_valid(head, held)).await?;
        }
        Ok(())
    }

    /// See `CheckedAppends::submit`, which is the only way for a handler to call this.
    pub(in crate::node) async fn multi_append(
        &self,
        request: MultiAppend,
        sent: &[Sent],
        check_bucket: impl FnOnce() -> Result<(), Refusal>,
        reserve: ReserveMemory<'_>,
    ) -> Result<MultiOutcome, Failure> {
        let Local { engine, telemetry, .. } = match &self.0 {
            Via::Local(local) => &**local,
            Via::Uplink(uplink) => return Box::pin(uplink.multi_append(request)).await,
        };
        check_bucket()?;
        let submitted = Instant::now();
        let (outcome, durable) =
            engine.writer.submit_multi_waiting(&request, Metering::Metered, reserve).await?;
        // The log has a copy of the messages. Their memory permit is kept until it is written.
        drop(request);
        durable.await?;
        telemetry.worker().ack.took(submitted.elapsed());
        match &outcome {
            MultiOutcome::Refused(_, refusal) => telemetry.worker().refused_append(refusal),
            MultiOutcome::Results(results, _) => {
                for (sent, result) in sent.iter().zip(results) {
                    telemetry.count_append(&sent.name, result, sent.size);
                }
            }
        }
        Ok(outcome)
    }
}
