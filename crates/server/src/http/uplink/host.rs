//! What the owner does for the calls of standbys besides its engine: limits, reads and metrics.

use std::pin::pin;
use std::sync::Arc;

use headwater_core::command::Receipt;
use headwater_core::ids::{BucketId, Offset, Record, StreamId, StreamName};
use headwater_core::multi_append::StreamAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::path::{self, Resource, Surface};
use headwater_engine::Engine;
use headwater_uplink::wire::{Location, Piece, RateKey, Shortage, Tokens};
use headwater_uplink::{Fault, Host};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::http::App;
use crate::http::response::blocking::next;
use crate::http::response::respond::Failure;
use crate::limits::MemoryPermit;
use crate::metrics::busiest::Traffic;

impl Host for App {
    type Permit = Option<OwnedSemaphorePermit>;

    fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    fn reserve_memory(&self, bytes: usize) -> Result<Self::Permit, Fault> {
        let mut permit = None;
        self.widen(&mut permit, bytes, bytes as u64).map_err(|_busy| Fault::Declined)?;
        Ok(permit)
    }

    fn reserve_watches(&self, count: usize) -> Result<Self::Permit, Fault> {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.watches).try_acquire_many_owned(count);
        permit
            .map(Some)
            .map_err(|_too_few| Fault::WatchLimit(self.config.limits.watches_max as u64))
    }

    fn admit_reader(&self, stream: StreamId) -> Result<(), Fault> {
        self.reached_reader_limit(stream).map_or(Ok(()), |max| Err(Fault::ReaderLimit(max)))
    }

    fn take_tokens(&self, client: RateKey, tokens: Tokens) -> Option<Shortage> {
        self.take_client_tokens(client, tokens).err().map(|limited| limited.shortage)
    }

    fn take_bucket_tokens(&self, bucket: &BucketId, tokens: Tokens) -> Option<Shortage> {
        Self::take_bucket_tokens(self, bucket.as_str(), tokens)?.err().map(|it| it.shortage)
    }

    async fn locate(
        &self,
        stream: &StreamMetadata,
        location: Location,
    ) -> Result<Option<(Offset, Record)>, Fault> {
        self.find_boundary(stream, location).await.map_err(fault)
    }

    async fn read(
        &self,
        stream: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> Result<Piece, Fault> {
        let (reader, mut piece) = (self.reader(stream, from, to), None);
        let mut room = self.room(to.since(from)).await.map_err(fault)?;
        let mut read = room.covering(pin!(next(reader))).await.map_err(fault)?;
        while let Some((chunk, rest)) = read {
            Piece::add_chunk(&mut piece, chunk);
            // The permit now counts memory in use, and must not be given up.
            read = MemoryPermit::default().covering(pin!(next(rest))).await.map_err(fault)?;
        }
        piece.ok_or(Fault::Discarded)
    }

    async fn hold_early(&self, Append { name, producer, body, .. }: &Append) {
        if let Some(stamp) = producer
            && let Some(wait) = self.wait_until_due(name, stamp, body.stored_bytes())
        {
            wait.await;
        }
    }

    async fn hold_early_multi(&self, appends: &[StreamAppend]) {
        if appends.iter().any(|it| it.append().producer.is_some()) {
            self.hold_early_appends(appends).await;
        }
    }

    async fn timed<T>(&self, wait: impl Future<Output = T> + Send) -> T {
        let began = Instant::now();
        let result = wait.await;
        self.worker_metrics.ack.took(began.elapsed());
        result
    }

    fn count_append(&self, name: &StreamName, result: &Result<Receipt, Refusal>, size: [usize; 2]) {
        Self::count_append(self, name, result, size);
    }

    fn count_request(&self, name: &StreamName, bytes: usize) {
        let surface = if name.bucket_str().is_empty() { Surface::Base } else { Surface::Root };
        let path = || path::encode(surface, name, &Resource::Stream);
        let load = Traffic { requests: 1, received: bytes as u64, sent: 0 };
        self.worker_metrics.busiest.count(path, load, || self.metrics.age());
    }
}

fn fault(failure: Failure) -> Fault {
    match failure {
        Failure::Refused(refusal) => refusal.into(),
        Failure::Problem(..) => Fault::Declined,
        Failure::Broken(error) => {
            tracing::error!(fault = error.message(), "a read for a standby failed");
            (*error).into()
        }
    }
}
