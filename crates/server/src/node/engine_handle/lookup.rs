//! Lookups before a decision or a read: whether a stream exists, and where its messages are in
//! storage. They may read the disk, so they run where blocking is allowed. A standby asks the owner
//! for those that its routes need.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::TryFutureExt as _;
use futures_util::future::Either;
use headwater_core::ids::{
    Boundary, BucketId, Offset, Record, StreamId, StreamName, SubscriptionName, WallTime,
};
use headwater_core::position::{OffsetToken, ReadStart};
use headwater_core::refusal::Refusal;
use headwater_core::state::wall_at;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_engine::Engine;
use headwater_format::times::time_of;
use headwater_storage::{Chunk, Error, Reader};
use headwater_uplink::wire::{Call, Location, Lookup, Piece};

use super::{EngineHandle, Via};
use crate::auth::Principal;
use crate::common::limits::{MemoryPermit, Tenant};
use crate::http::access::subscription::may_name;
use crate::http::response::blocking::{self, next};
use crate::http::{Failure, StreamRef};

/// The most attempts to decide a request. Another one is needed if the stream was recreated, or
/// grew past the requested offset, since the lookup.
pub(crate) const ATTEMPTS_MAX: usize = 8;

/// The metadata of a stream, or why it cannot be used.
pub(crate) type Found = Result<StreamMetadata, Refusal>;

/// Messages in memory.
pub(crate) struct Collected {
    pub(crate) bytes: Bytes,
    /// The end of each message in `bytes`.
    pub(crate) ends: Vec<u32>,
}

impl Collected {
    /// Where the messages with these indexes are in `bytes`.
    pub(crate) fn range(&self, indexes: Range<usize>) -> Range<usize> {
        let start_of = |index: usize| self.ends[..index].last().map_or(0, |end| *end as usize);
        start_of(indexes.start)..start_of(indexes.end)
    }

    /// The messages with these indexes.
    pub(crate) fn each(&self, indexes: Range<usize>) -> impl Iterator<Item = &[u8]> {
        indexes.map(|index| &self.bytes[self.range(index..index + 1)])
    }
}

impl EngineHandle {
    /// The metadata of a stream, or the refusal if it does not exist.
    pub(crate) async fn metadata(&self, name: &StreamName) -> Result<StreamMetadata, Failure> {
        match &self.0 {
            Via::Local(local) => Ok(local.engine.lookup(name).wait().await??),
            Via::Uplink(uplink) => {
                Ok(Box::pin(uplink.lookup(Lookup::Newest(name.clone()))).await??)
            }
        }
    }

    /// The metadata for a read of messages: the durable state, without a wait for uncommitted
    /// writes. The lookup begins at once, so that several wait for the same commit.
    pub(crate) fn lookup_for_read(
        &self,
        name: &StreamName,
    ) -> impl Future<Output = Result<Found, Failure>> + Send + use<'_> {
        match &self.0 {
            Via::Uplink(uplink) => {
                Either::Left(Box::pin(uplink.lookup(Lookup::Durable(name.clone()))))
            }
            Via::Local(local) => {
                Either::Right(local.engine.durable_state(local.engine.lookup(name)).err_into())
            }
        }
    }

    /// The same for an incarnation.
    pub(crate) fn lookup_incarnation(
        &self,
        id: StreamId,
    ) -> impl Future<Output = Result<Found, Failure>> + Send + use<'_> {
        match &self.0 {
            Via::Uplink(uplink) => Either::Left(Box::pin(uplink.lookup(Lookup::Incarnation(id)))),
            Via::Local(local) => {
                Either::Right(local.engine.durable_state(local.engine.lookup_by_id(id)).err_into())
            }
        }
    }

    /// Like [`Self::metadata`], to prepare a write. It does not wait for earlier writes, so that
    /// all can share a commit. The wait for the write itself makes the result durable.
    pub(crate) async fn metadata_for_write(
        &self,
        name: &StreamName,
    ) -> Result<StreamMetadata, Failure> {
        let Via::Local(local) = &self.0 else { return Ok(self.lookup_for_read(name).await??) };
        match local.engine.lookup(name).peek() {
            Some(metadata) => Ok(metadata),
            None => self.metadata(name).await,
        }
    }

    /// Refuses an offset of the server from which the stream `name` was imported.
    pub(crate) fn check_offset_form(
        &self,
        name: &StreamName,
        offset: Option<&str>,
    ) -> Result<(), Failure> {
        offset.map_or(Ok(()), OffsetToken::check_own_form).or_else(|foreign| {
            let is_imported =
                self.storage()?.lookup(name).peek().is_some_and(|it| it.is_imported());
            if is_imported { Err(foreign.into()) } else { Ok(()) }
        })
    }

    /// Renews a sliding TTL for a read. If the TTL has ended while the read was waiting, the read
    /// is refused: its success would imply a renewal.
    pub(crate) async fn renew(&self, metadata: &StreamMetadata) -> Result<(), Failure> {
        let StreamMetadata { id, name, life, .. } = metadata;
        match &self.0 {
            _ if life.window().is_none() => Ok(()),
            Via::Uplink(uplink) => {
                Box::pin(uplink.call(Call::Renew(*id, name.clone()))).await.map(drop)
            }
            Via::Local(local) => Ok(Box::pin(local.engine.renew_for_read(*id, name)).await??),
        }
    }

    /// Refuses a request if its stream is missing or deleted.
    pub(crate) async fn must_exist(&self, stream_ref: &StreamRef) -> Result<(), Failure> {
        if matches!(&self.0, Via::Local(local) if local.engine.exists(&stream_ref.name)) {
            return Ok(());
        }
        // A standby always gets here, and has not checked the incarnation yet.
        self.requested_or_redacted(stream_ref).await.map(|_metadata| ())
    }

    /// The creation time of a bucket, if it exists. It may not be durable.
    pub(crate) fn bucket_created_at(&self, bucket: &BucketId) -> Option<WallTime> {
        match &self.0 {
            Via::Local(local) => local.engine.bucket_created_at(bucket),
            Via::Uplink(uplink) => uplink.cluster.access.bucket_created_at(bucket),
        }
    }

    /// Returns a check for the time after a wait: that the bucket was not created anew meanwhile. A
    /// permission for a bucket does not extend to a later bucket of the same name.
    pub(crate) fn same_bucket(&self, bucket: &BucketId) -> impl Fn() -> Result<(), Refusal> {
        let created_at = self.bucket_created_at(bucket);
        move || {
            let is_same = created_at == self.bucket_created_at(bucket);
            if is_same { Ok(()) } else { Err(Refusal::BucketNotFound) }
        }
    }

    /// Refuses a request if its bucket is missing.
    pub(crate) async fn bucket_must_exist(&self, bucket: &BucketId) -> Result<(), Failure> {
        match &self.0 {
            _ if bucket.is_base() || self.bucket_created_at(bucket).is_some() => Ok(()),
            Via::Local(local) => Ok(local.engine.lookup_bucket(bucket).wait().await?.map(drop)?),
            // The owner confirms the standby's buckets before the response.
            Via::Uplink(_) => Err(Refusal::BucketNotFound.into()),
        }
    }

    /// Whether the metadata of a stream may name a subscription to a credential.
    pub(crate) fn may_name(
        &self,
        principal: Option<&Principal>,
        name: &SubscriptionName,
    ) -> Result<bool, Failure> {
        Ok(principal.is_none() || may_name(self.storage()?, principal, name))
    }

    /// The number of a producer's next append. 0 if the stream does not know the producer.
    pub(crate) async fn expected_seq(&self, id: StreamId, producer: &str) -> Result<u64, Failure> {
        let Some(state) = self.storage()?.producer(id, producer) else { return Ok(0) };
        Ok(state.wait().await??.seq.saturating_add(1))
    }

    /// The number of the message that starts at `offset`, between the retention boundary and the
    /// tail. `None` if no message starts there.
    pub(crate) async fn boundary(
        &self,
        metadata: &StreamMetadata,
        offset: Offset,
    ) -> Result<Option<Record>, Failure> {
        if offset == metadata.tail {
            return Ok(Some(metadata.next));
        }
        if offset == metadata.retained {
            return Ok(Some(metadata.first));
        }
        // A reader that keeps up is at the start of a recent append, and needs no other thread.
        if let Via::Local(local) = &self.0
            && offset < metadata.tail
            && let Some(record) = local.engine.log.recent_record_at(metadata, offset)
        {
            return Ok(Some(record));
        }
        Ok(self
            .find_boundary(metadata, Location::Offset(offset))
            .await?
            .map(|Boundary { record, .. }| record))
    }

    /// Where a read from a time begins.
    pub(crate) async fn start_since(
        &self,
        metadata: &StreamMetadata,
        since: WallTime,
    ) -> Result<Start, Failure> {
        let engine = self.storage()?;
        let steps = engine.clock_steps().wait().await??;
        // If more has been discarded than `metadata` show, this time is later, and still safe.
        let discarded_until = engine.discarded_until(metadata.id);
        let written_at = wall_at(&steps, metadata.written_at);
        let first = look_up(engine, metadata, move |engine, metadata| {
            let time_of = |record| engine.time_of(metadata, record);
            metadata.first_since(since, written_at, discarded_until, time_of)
        });
        Ok(Start::Record(first.await??))
    }

    /// Where a read of the last `count` bytes begins.
    pub(crate) async fn start_before_tail(
        &self,
        metadata: &StreamMetadata,
        count: u64,
    ) -> Result<Start, Failure> {
        let Some(byte) = metadata.byte_from_end(count) else {
            return Ok(metadata.start(Some(&ReadStart::TailBytes(count)))?);
        };
        // A page of one message ends behind the message that has the byte. A standby can ask an
        // owner of any version for that.
        let behind = self.page_end(metadata, byte, u64::MAX, 1).await?;
        Ok(Start::Record(Record(behind.record.0.saturating_sub(1))))
    }

    /// The offset of a retained record, or of the next one.
    pub(crate) async fn offset_of(
        &self,
        metadata: &StreamMetadata,
        record: Record,
    ) -> Result<Offset, Failure> {
        if record == metadata.next {
            return Ok(metadata.tail);
        }
        if record == metadata.first {
            return Ok(metadata.retained);
        }
        let found = self.find_boundary(metadata, Location::Record(record)).await?;
        Ok(found.ok_or_else(Failure::unsettled)?.offset)
    }

    /// The end of a page from `from`: as many whole messages as fit, and at least one.
    pub(crate) async fn page_end(
        &self,
        metadata: &StreamMetadata,
        from: Offset,
        bytes_max: u64,
        messages_max: u64,
    ) -> Result<Boundary, Failure> {
        let end = Location::PageEnd { from, tail: metadata.tail, bytes_max, messages_max };
        self.find_boundary(metadata, end).await?.ok_or_else(Failure::unsettled)
    }

    /// Finds a message boundary in storage. `None` if no message starts at an offset.
    pub(crate) async fn find_boundary(
        &self,
        metadata: &StreamMetadata,
        location: Location,
    ) -> Result<Option<Boundary>, Failure> {
        match &self.0 {
            Via::Local(local) => {
                look_up(&local.engine, metadata, move |engine, it| location.find(engine, it)).await
            }
            Via::Uplink(uplink) => Box::pin(uplink.locate(metadata.incarnation(), location)).await,
        }
    }

    /// Reads the messages between two boundaries into memory.
    pub(crate) async fn collect(
        &self,
        metadata: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> Result<Collected, Failure> {
        let reader = match &self.0 {
            Via::Local(local) => local.engine.log.range(metadata, from, to),
            Via::Uplink(uplink) => {
                let Piece { bytes, ends, .. } =
                    Box::pin(uplink.read(metadata.incarnation(), from, to)).await?;
                return Ok(Collected { bytes, ends });
            }
        };
        self.collect_from(metadata, reader, to.since(from), |_| {}).await
    }

    /// Like [`Self::collect`], with the time of each message if it has one.
    pub(crate) async fn collect_with_times(
        &self,
        metadata: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> Result<(Collected, Vec<Option<WallTime>>), Failure> {
        let reader = self.storage()?.log.range(metadata, from, to).with_times();
        let mut times = Vec::new();
        let add_times = |chunk: &Chunk| {
            let records = (chunk.record.0..).take(chunk.ends.len());
            times.extend(records.map(|record| time_of(&chunk.times, Record(record))));
        };
        Ok((self.collect_from(metadata, reader, to.since(from), add_times).await?, times))
    }

    /// Reads the `len` bytes of `reader`, and shows each chunk to `inspect`.
    async fn collect_from(
        &self,
        metadata: &StreamMetadata,
        reader: Reader,
        len: u64,
        mut inspect: impl FnMut(&Chunk),
    ) -> Result<Collected, Failure> {
        let mut all = BytesMut::new();
        let mut ends = Vec::new();
        let tenant = self.tenant(metadata.name.bucket_str());
        let mut read = next(tenant, reader).await?;
        while let Some((chunk, rest)) = read {
            inspect(&chunk);
            let start = u32::try_from(all.len()).unwrap_or(u32::MAX);
            ends.extend(chunk.ends.iter().map(|end| start.saturating_add(*end)));
            // Usually there is one chunk, from memory, which needs no copy.
            if all.is_empty() && chunk.bytes.len() as u64 == len {
                return Ok(Collected { bytes: chunk.bytes, ends });
            }
            all.extend_from_slice(&chunk.bytes);
            // The caller's permit now counts memory in use, and must not be given up.
            read = MemoryPermit::default().covering(pin!(next(tenant, rest))).await?;
        }
        Ok(Collected { bytes: all.freeze(), ends })
    }

    /// Where a read begins. The start must not be beyond the tail.
    pub(crate) async fn place(
        &self,
        metadata: &StreamMetadata,
        start: &Start,
    ) -> Result<Boundary, Failure> {
        match start {
            Start::At(offset) => match self.boundary(metadata, *offset).await? {
                Some(record) => Ok(Boundary { offset: *offset, record }),
                None => Err(Refusal::NotABoundary { offset: *offset }.into()),
            },
            Start::Record(record) => {
                Ok(Boundary { offset: self.offset_of(metadata, *record).await?, record: *record })
            }
            Start::Now | Start::Beyond(_) => Ok(metadata.end()),
        }
    }
}

/// Runs a search in the stored data of a stream.
pub(crate) async fn look_up<T: Send + 'static>(
    engine: &Arc<Engine>,
    metadata: &StreamMetadata,
    read: impl Fn(&Engine, &StreamMetadata) -> Result<T, Error> + Send + 'static,
) -> Result<T, Failure> {
    let source = (Arc::clone(engine), metadata.clone());
    let tenant = Tenant::of(engine, metadata.name.bucket_str());
    let found = blocking::read(tenant, source, move |(engine, metadata)| read(engine, metadata));
    Ok(Box::pin(found).await?.0)
}
