//! What a session needs from the server around the engine.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::command::{BodySize, Receipt};
use headwater_core::ids::{Boundary, BucketId, Offset, StreamId, StreamName};
use headwater_core::multi_append::StreamAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::{Engine, LoggedBytes};
use headwater_storage::Error;

use crate::Fault;
use crate::wire::{Location, Piece, RateKey, Shortage, Tokens};

impl Location {
    /// Finds it in storage, which may block. `None` if no message starts at an offset.
    pub fn find(self, engine: &Engine, stream: &StreamMetadata) -> Result<Option<Boundary>, Error> {
        let (store, lineage) = (engine.store(), stream.lineage.as_deref());
        Ok(match self {
            Self::Offset(at) => {
                engine.log.record_at(stream, at)?.map(|record| Boundary { offset: at, record })
            }
            Self::Record(record) => {
                Some(Boundary { offset: engine.log.start_of(stream, record)?, record })
            }
            Self::PageEnd { from, tail, bytes_max, messages_max } => {
                let page =
                    store.extent_within(stream.id, lineage, from, tail, bytes_max, messages_max)?;
                Some(Boundary { offset: page.end, record: page.record_end })
            }
        })
    }
}

/// The owner: its engine, its limits, and the work that needs threads or timers.
pub trait Host: Send + Sync + 'static {
    /// A share of a limit, which is returned when it is dropped.
    type Permit: Send + Sync + 'static;

    /// The engine.
    fn engine(&self) -> &Arc<Engine>;

    /// Reserves the memory of a call on `bucket` with this many bytes.
    fn reserve_memory(&self, bucket: &str, bytes: usize) -> Result<Self::Permit, Fault>;

    /// Extends the `permit` of a call on `bucket` to the bytes that the call logs.
    fn reserve_logged(
        &self,
        permit: &mut Self::Permit,
        bucket: &str,
        logged: LoggedBytes,
    ) -> Result<(), Refusal>;

    /// Reserves this many watches in `bucket`.
    fn reserve_watches(&self, bucket: &str, count: usize) -> Result<Self::Permit, Fault>;

    /// Refuses another live reader of a stream that has the most.
    fn admit_reader(&self, stream: StreamId) -> Result<(), Fault>;

    /// Applies the rate limit. `None` if the client had all tokens.
    fn take_tokens(&self, client: RateKey, tokens: Tokens) -> Option<Shortage>;

    /// Applies the rate limit of a bucket. `None` if it had all tokens, or has no limit.
    fn take_bucket_tokens(&self, bucket: &BucketId, tokens: Tokens) -> Option<Shortage>;

    /// Finds a retained message boundary. `None` if no message starts at an offset.
    fn locate(
        &self,
        stream: &StreamMetadata,
        location: Location,
    ) -> impl Future<Output = Result<Option<Boundary>, Fault>> + Send;

    /// Reads retained bytes.
    fn read(
        &self,
        stream: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> impl Future<Output = Result<Piece, Fault>> + Send;

    /// Reads at most `bytes_max` bytes of the snapshot of `stream`, from `start` on.
    fn read_snapshot(
        &self,
        stream: &StreamMetadata,
        start: u64,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Bytes, Fault>> + Send;

    /// Holds the batch of a producer for a limited time while its predecessor is missing. It
    /// may decline the call instead.
    fn hold_early(&self, append: &Append) -> impl Future<Output = Result<(), Fault>> + Send;

    /// Like [`Self::hold_early`], for the appends of one request.
    fn hold_early_multi(
        &self,
        appends: &[StreamAppend],
    ) -> impl Future<Output = Result<(), Fault>> + Send;

    /// Runs the wait of an append for its commit, and measures it.
    fn timed<T>(&self, wait: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send;

    /// Counts an append with this many messages and bytes.
    fn count_append(&self, name: &StreamName, result: &Result<Receipt, Refusal>, size: BodySize);

    /// Counts a request of a standby on a stream, with the bytes of its body.
    fn count_request(&self, name: &StreamName, bytes: usize);
}
