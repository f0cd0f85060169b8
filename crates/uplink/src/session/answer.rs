//! Answers one call. Each result that depends on the state waits until that is durable.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use headwater_core::command::{BodySize, Command};
use headwater_core::ids::{Offset, StreamId, StreamName};
use headwater_core::multi_append::MultiAppend;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::usage::Metering;
use headwater_engine::{MultiOutcome, PendingOutcome, wait_for_disk};

use super::Host;
use crate::wire::{AccessVersion, Answer, Call, Location, Lookup, Query, Refused, ToStandby};
use crate::{Cause, Fault, PIECE_BYTES_MAX, reads};

/// A call that is being answered.
pub(super) struct Caller<H: Host> {
    pub(super) host: Arc<H>,
    pub(super) no: u64,
    pub(super) epoch: u64,
    /// The keys that have admitted the request, if they are still to be confirmed.
    pub(super) access: Option<AccessVersion>,
    /// The memory of the call, until its reply.
    pub(super) memory: H::Permit,
}

/// An append that waits for its commit.
struct Submitted {
    /// The command, if it has to be submitted again because the disk is slow.
    pending: Result<PendingOutcome, Box<Command>>,
    name: StreamName,
    size: BodySize,
}

impl<H: Host> Caller<H> {
    /// Begins a call. Most appends are submitted at once, so that they are not kept in memory.
    pub(super) fn begin(
        mut self,
        call: Call,
    ) -> Result<BoxFuture<'static, Option<ToStandby>>, Fault> {
        Ok(match call {
            Call::Append(append, conditions) if !self.is_early(&append) => {
                let submitted = self.submit(append, conditions)?;
                Box::pin(async move {
                    Some(ToStandby::Reply(self.no, self.acknowledge(submitted).await))
                })
            }
            call => {
                Box::pin(async move { Some(ToStandby::Reply(self.no, self.answer(call).await)) })
            }
        })
    }

    async fn answer(&mut self, call: Call) -> Result<Answer, Fault> {
        self.check_access()?;
        let engine = self.host.engine();
        // Rare calls are boxed, since each call has the memory of the largest future.
        match call {
            Call::Append(append, conditions) => {
                Box::pin(self.host.hold_early(&append)).await?;
                Box::pin(self.acknowledge(self.submit(append, conditions)?)).await
            }
            Call::Lookup(lookup) => {
                if let Lookup::Newest(name) | Lookup::Durable(name) = &lookup {
                    self.host.count_request(name, 0);
                }
                Ok(Answer::Metadata(Box::new(self.lookup(&lookup).await?)))
            }
            Call::MultiAppend(request) => Box::pin(self.multi_append(request)).await,
            Call::Query(asked, query) => Box::pin(self.query(asked.stream, query)).await,
            Call::Renew(stream, name) => {
                Box::pin(engine.renew_for_read(stream, &name)).await??;
                Ok(Answer::Done)
            }
            Call::Rate(client, tokens) => Ok(Answer::Rate(self.host.take_tokens(client, tokens))),
            // The standby has refused the request itself. It may lack the key or the bucket only
            // because they have moved, and then the owner names the other cluster.
            Call::Confirm if engine.placement().is_some() => Err(Fault::Declined),
            Call::Confirm => Ok(engine.access.durable().await.map(|()| Answer::Done)?),
            Call::BucketRate(bucket, tokens) => {
                Ok(Answer::Rate(self.host.take_bucket_tokens(&bucket, tokens)))
            }
            Call::CountReads(counts) => {
                reads::add(engine, counts);
                Ok(Answer::Done)
            }
            Call::IsErased(blob, age) => {
                Ok(Answer::IsErased(engine.purges.may_have_erased(blob, age)))
            }
            // The session has handled these.
            Call::Join(..) | Call::JoinBucket(_) | Call::AwaitCreation(..) => Err(Fault::Declined),
        }
    }

    fn check_access(&self) -> Result<(), Fault> {
        let engine = self.host.engine();
        let is_current = |access: AccessVersion| {
            let (salt, number) = (engine.salt(), engine.access.number());
            access == AccessVersion { salt, epoch: self.epoch, number }
        };
        if self.access.is_none_or(is_current) { Ok(()) } else { Err(Fault::AccessChanged) }
    }

    async fn lookup(&self, lookup: &Lookup) -> Result<StreamMetadata, Fault> {
        let engine = self.host.engine();
        let durable = match lookup {
            Lookup::Newest(name) => return Ok(engine.lookup(name).wait().await??),
            Lookup::Durable(name) => engine.durable_state(engine.lookup(name)),
            Lookup::Incarnation(id) => engine.durable_state(engine.lookup_by_id(*id)),
        };
        Ok(durable.await??)
    }

    /// Whether an append is the batch of a producer that has overtaken its predecessor.
    fn is_early(&self, Append { name, producer, .. }: &Append) -> bool {
        producer.as_ref().is_some_and(|stamp| self.host.engine().early_batch(name, stamp).is_some())
    }

    fn submit(&self, append: Append, conditions: Conditions) -> Result<Submitted, Fault> {
        self.check_access()?;
        let (name, size) = (append.name.clone(), append.body.size());
        self.host.count_request(&name, size.bytes);
        let command = Command::Append(append).only_if(conditions);
        let pending = match self.host.engine().submit(&command) {
            Err(error) if error.lacks_log_file() => Err(Box::new(command)),
            submitted => Ok(submitted?),
        };
        Ok(Submitted { pending, name, size })
    }

    async fn acknowledge(&self, append: Submitted) -> Result<Answer, Fault> {
        let pending = match append.pending {
            Ok(pending) => pending,
            Err(command) => {
                Box::pin(wait_for_disk(|| self.host.engine().submit(&*command))).await?
            }
        };
        let result = self.host.timed(pending.wait()).await?.receipt()?;
        self.host.count_append(&append.name, &result, append.size);
        Ok(Answer::Appended(result?))
    }

    async fn multi_append(&mut self, request: MultiAppend) -> Result<Answer, Fault> {
        if request.appends.iter().any(|it| it.name().bucket_str() != request.bucket.as_str()) {
            return Err(Fault::Declined);
        }
        self.host.hold_early_multi(&request.appends).await?;
        self.check_access()?;
        self.host.engine().check_bucket(|| Some(request.bucket.as_str()))?;
        for append in &request.appends {
            self.host.count_request(append.name(), append.append().body.size().bytes);
        }
        let Self { host, memory, .. } = self;
        let mut reserve = |logged| host.reserve_logged(memory, request.bucket.as_str(), logged);
        let writer = &host.engine().writer;
        let (outcome, durable) =
            writer.submit_multi_waiting(&request, Metering::Metered, &mut reserve).await?;
        let sent =
            request.appends.into_iter().map(|it| (it.name().clone(), it.append().body.size()));
        let sent: Vec<_> = sent.collect();
        self.host.timed(durable).await?;
        let (results, error) = match outcome {
            MultiOutcome::Results(results, error) => (results, error),
            MultiOutcome::Refused(index, refusal) => {
                self.host.count_append(&sent[index].0, &Err(refusal.clone()), BodySize::default());
                return Ok(Answer::MultiRefused(index, Refused(refusal)));
            }
        };
        for ((name, size), result) in sent.iter().zip(&results) {
            self.host.count_append(name, result, *size);
        }
        let results = results.into_iter().map(|result| result.map_err(Refused));
        Ok(Answer::MultiAppended(results.collect(), error.as_ref().map(Cause::of)))
    }

    async fn query(&self, id: StreamId, query: Query) -> Result<Answer, Fault> {
        let stream = self.stream_with(id, query).await?;
        let answer = match query {
            Query::Locate(location) => {
                self.host.locate(&stream, location).await.map(Answer::Position)
            }
            Query::Read(from, to) => {
                let to = to.min(from.plus(PIECE_BYTES_MAX));
                self.host.read(&stream, from, to).await.map(Answer::Piece)
            }
            Query::ReadSnapshot(_, start) => {
                let bytes_max = usize::try_from(PIECE_BYTES_MAX).unwrap_or(usize::MAX);
                self.host.read_snapshot(&stream, start, bytes_max).await.map(Answer::SnapshotBytes)
            }
        };
        if answer.is_err() {
            // Data that was discarded during the read is no damage.
            self.stream_with(id, query).await?;
        }
        answer
    }

    /// The metadata of a stream that still has the data of `query`.
    async fn stream_with(&self, id: StreamId, query: Query) -> Result<StreamMetadata, Fault> {
        let stream = match self.lookup(&Lookup::Incarnation(id)).await {
            Err(Fault::Refused(it)) if !it.is_of_placement() => return Err(Fault::Discarded),
            found => found?,
        };
        let has = |from: Offset, to: Offset| stream.retained <= from && to <= stream.tail;
        let is_retained = match query {
            Query::Locate(Location::Offset(offset)) => has(offset, offset),
            Query::Locate(Location::Record(it)) => (stream.first..=stream.next).contains(&it),
            Query::Locate(Location::PageEnd { from, tail: to, .. }) | Query::Read(from, to) => {
                from < to && has(from, to)
            }
            Query::ReadSnapshot(blob, start) => stream
                .snapshot
                .as_ref()
                .is_some_and(|visible| visible.blob == blob && start < visible.len),
        };
        if is_retained { Ok(stream) } else { Err(Fault::Discarded) }
    }
}
