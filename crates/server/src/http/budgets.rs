//! The memory, file descriptors and permits that the requests of all workers share. Request bodies
//! have a budget of their own, in `bodies.rs`.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;

use super::Failure;
use super::response::PIECE_BYTES_MAX;
use crate::common::limits::{
    Budget, FOLLOWED_STREAM_BYTES, MemoryPermit, Permit, ReaderBudget, ReaderLimit, ReaderPermit,
    ResponseMemory, Tenant,
};
use crate::config::Config;
use crate::config::descriptors::DescriptorLimits;

/// How long a new read waits for response memory. With the default timeouts, slow clients that hold
/// memory are disconnected sooner than that.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Budgets {
    config: Arc<Config>,
    shares: DescriptorLimits,
    /// The memory of responses that clients have not read yet.
    response_memory: ResponseMemory,
    files: Arc<Budget>,
    http2_streams: Arc<Budget>,
    followed: ReaderBudget,
    watches: ReaderBudget,
}

impl Budgets {
    pub(crate) fn new(config: &Arc<Config>, shares: DescriptorLimits) -> Self {
        let of_streams = |max: usize| {
            ReaderBudget::new(max)
                .within_memory(config.reader_memory_limit(), FOLLOWED_STREAM_BYTES)
        };
        Self {
            config: Arc::clone(config),
            shares,
            response_memory: ResponseMemory::new(config.answer_bytes_in_flight_max),
            files: Budget::new(shares.files),
            http2_streams: Budget::new(config.http2_streams_max),
            followed: of_streams(config.limits.followed_streams_max),
            watches: of_streams(config.limits.watches_max),
        }
    }

    pub(crate) fn connections_max(&self) -> u64 {
        self.shares.connections as u64
    }

    pub(crate) fn response_memory(&self) -> &ResponseMemory {
        &self.response_memory
    }

    /// Reserves response memory for `bytes` bytes, or for the first piece of a longer response.
    pub(crate) async fn room(&self, tenant: Tenant, bytes: u64) -> Result<MemoryPermit, Failure> {
        self.in_time(self.response_memory.for_piece(tenant, bytes.min(PIECE_BYTES_MAX as u64)))
            .await
    }

    /// Reserves response memory for a text of `bytes` bytes, and for the messages in it.
    pub(crate) async fn room_for_event(
        &self,
        tenant: Tenant,
        bytes: u64,
    ) -> Result<MemoryPermit, Failure> {
        self.in_time(self.response_memory.for_event(tenant, bytes)).await
    }

    /// Like [`Self::room_for_event`], without a wait.
    pub(crate) fn room_for_event_now(
        &self,
        tenant: Tenant,
        bytes: u64,
    ) -> Result<MemoryPermit, Failure> {
        self.response_memory.for_event_now(tenant, bytes).ok_or_else(|| self.no_response_memory())
    }

    async fn in_time(
        &self,
        room: impl Future<Output = MemoryPermit>,
    ) -> Result<MemoryPermit, Failure> {
        let in_time = tokio::time::timeout(MEMORY_TIMEOUT, room).await;
        in_time.map_err(|_elapsed| self.no_response_memory())
    }

    fn no_response_memory(&self) -> Failure {
        let detail = "Unread responses use all response memory, or the bucket's share.";
        Failure::busy(detail, self.config.answer_bytes_in_flight_max).named("max-answer-memory")
    }

    /// The permit of a request that reads or writes the body of a snapshot, which takes a file
    /// descriptor.
    pub(crate) fn file(&self, tenant: Tenant) -> Result<Permit, Failure> {
        self.files.take(tenant, 1).ok_or_else(|| {
            let detail = "Snapshot requests use all file descriptors, or the bucket's share.";
            Failure::busy(detail, self.files.max()).named("ulimit -n").closing()
        })
    }

    /// Whether at least half of the permits of [`Self::file`] are free.
    pub(crate) fn has_spare_files(&self) -> bool {
        self.files.used() <= self.files.max() / 2
    }

    /// Takes permits for the streams of a live multi-stream read, or refuses it.
    pub(crate) fn follow_permit(
        &self,
        tenant: Tenant,
        streams: usize,
    ) -> Result<ReaderPermit, Failure> {
        let streams = streams as u64;
        self.followed.take(|| tenant, streams).map_err(|limit| match limit {
            ReaderLimit::Count(max) if streams > max => {
                let detail = format!("Live readers may follow {max} streams in all.");
                let status = StatusCode::PAYLOAD_TOO_LARGE;
                Failure::limit(status, "TOO_MANY_STREAMS", "Too many streams", detail, max)
                    .named("max-followed-streams")
            }
            ReaderLimit::Count(max) => Failure::busy("Live readers follow too many streams.", max)
                .named("max-followed-streams"),
            ReaderLimit::Memory(bytes) => Failure::no_reader_memory(bytes),
        })
    }

    /// The permit of a request over HTTP/2, if one is free.
    pub(crate) fn http2_stream(&self, tenant: impl FnOnce() -> Tenant) -> Option<Permit> {
        Permit::take(Arc::clone(&self.http2_streams), tenant, 1)
    }

    /// Takes permits for streams that a standby watches. The error is the most watches for now.
    pub(crate) fn watch_permit(
        &self,
        tenant: impl Fn() -> Tenant,
        streams: usize,
    ) -> Result<ReaderPermit, u64> {
        self.watches.take(tenant, streams as u64).map_err(|limit| match limit {
            ReaderLimit::Count(max) => max,
            ReaderLimit::Memory(_) => self.watches.used(),
        })
    }

    /// The number of streams that standbys watch.
    pub(crate) fn watches(&self) -> usize {
        usize::try_from(self.watches.used()).unwrap_or(usize::MAX)
    }
}
