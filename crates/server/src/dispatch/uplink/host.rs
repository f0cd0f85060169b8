//! What the owner does for the calls of standbys besides its engine: limits, reads and metrics.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::command::{BodySize, Receipt};
use headwater_core::ids::{Boundary, BucketId, Offset, StreamId, StreamName};
use headwater_core::multi_append::StreamAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::path::{self, Resource, Surface};
use headwater_engine::{Engine, LoggedBytes};
use headwater_uplink::wire::{Location, Piece, RateKey, Shortage, Tokens};
use headwater_uplink::{Fault, Host};
use tokio::time::{Instant, timeout};

use crate::api::App;
use crate::common::limits::{MemoryPermit, Permit, ReaderPermit, Tenant};
use crate::common::metrics::busiest::Traffic;
use crate::http::Failure;
use crate::http::access::rate::take_bucket_tokens;
use crate::http::response::blocking::{next, read};
use crate::node::OwnerHandle;

pub(super) struct OwnerHost {
    pub(super) app: Arc<App>,
    pub(super) owner: OwnerHandle,
}

/// What a standby holds at the owner.
pub(super) enum Reservation {
    Memory(Option<Permit>),
    Watches { _permit: ReaderPermit },
}

/// How long a call is held in a bucket that can have scope streams.
const UNWATCHED_HOLD_MAX: Duration = Duration::from_millis(500);

impl OwnerHost {
    /// Runs the wait of an append for its predecessor. A call does not carry its credential, so a
    /// removal from a scope stream cannot end it. A long wait is therefore declined: the standby
    /// proxies the request, and this node holds it together with its credential.
    async fn hold(&self, bucket: &str, wait: impl Future<Output = ()>) -> Result<(), Fault> {
        if self.app.access.auth().is_some_and(|auth| auth.has_scope_streams_in(bucket)) {
            return timeout(UNWATCHED_HOLD_MAX, wait).await.map_err(|_elapsed| Fault::Declined);
        }
        wait.await;
        Ok(())
    }
}

impl Host for OwnerHost {
    type Permit = Reservation;

    fn engine(&self) -> &Arc<Engine> {
        &self.owner.engine
    }

    fn reserve_memory(&self, bucket: &str, bytes: usize) -> Result<Self::Permit, Fault> {
        let (mut permit, tenant) = (None, Tenant::of(self.engine(), bucket));
        self.app
            .bodies
            .widen(&mut permit, tenant, bytes, bytes as u64)
            .map_err(|_busy| Fault::Declined)?;
        Ok(Reservation::Memory(permit))
    }

    fn reserve_logged(
        &self,
        permit: &mut Self::Permit,
        bucket: &str,
        logged: LoggedBytes,
    ) -> Result<(), Refusal> {
        let Reservation::Memory(share) = permit else { return Ok(()) };
        self.app.bodies.reserve_logged(share, || Tenant::of(self.engine(), bucket), logged)
    }

    fn reserve_watches(&self, bucket: &str, count: usize) -> Result<Self::Permit, Fault> {
        let tenant = || Tenant::of(self.engine(), bucket);
        let permit = self.app.budgets.watch_permit(tenant, count).map_err(Fault::WatchLimit)?;
        Ok(Reservation::Watches { _permit: permit })
    }

    fn admit_reader(&self, stream: StreamId) -> Result<(), Fault> {
        self.owner
            .handle
            .reached_reader_limit(stream)
            .map_or(Ok(()), |max| Err(Fault::ReaderLimit(max)))
    }

    fn take_tokens(&self, client: RateKey, tokens: Tokens) -> Option<Shortage> {
        self.app.access.take_tokens(client, tokens).err().map(|limited| limited.shortage)
    }

    fn take_bucket_tokens(&self, bucket: &BucketId, tokens: Tokens) -> Option<Shortage> {
        take_bucket_tokens(self.engine(), bucket.as_str(), tokens)?.err().map(|it| it.shortage)
    }

    async fn locate(
        &self,
        stream: &StreamMetadata,
        location: Location,
    ) -> Result<Option<Boundary>, Fault> {
        self.owner.handle.find_boundary(stream, location).await.map_err(fault)
    }

    async fn read(
        &self,
        stream: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> Result<Piece, Fault> {
        let (reader, mut piece) = (self.engine().log.range(stream, from, to), None);
        let tenant = Tenant::of(self.engine(), stream.name.bucket_str());
        let mut room = self.app.budgets.room(tenant, to.since(from)).await.map_err(fault)?;
        let mut read = room.covering(pin!(next(tenant, reader))).await.map_err(fault)?;
        while let Some((chunk, rest)) = read {
            Piece::add_chunk(&mut piece, chunk);
            // The permit now counts memory in use, and must not be given up.
            read =
                MemoryPermit::default().covering(pin!(next(tenant, rest))).await.map_err(fault)?;
        }
        piece.ok_or(Fault::Discarded)
    }

    async fn read_snapshot(
        &self,
        stream: &StreamMetadata,
        start: u64,
        bytes_max: usize,
    ) -> Result<Bytes, Fault> {
        let snapshot = stream.snapshot.as_ref().ok_or(Fault::Discarded)?;
        let tenant = Tenant::of(self.engine(), stream.name.bucket_str());
        let _file = self.app.budgets.file(tenant).map_err(fault)?;
        let reader = self.owner.handle.open_blob(stream, snapshot).await.map_err(fault)?;
        let reader = reader.ok_or(Fault::Discarded)?;
        let mut room = self.app.budgets.room(tenant, snapshot.len - start).await.map_err(fault)?;
        let piece = read(tenant, reader, move |reader| reader.read(start, bytes_max));
        let (bytes, _) = room.covering(pin!(piece)).await.map_err(fault)?;
        Ok(bytes)
    }

    async fn hold_early(&self, Append { name, producer, body, .. }: &Append) -> Result<(), Fault> {
        if let Some(stamp) = producer
            && let Some(wait) = self.owner.held_batches().wait_until_due(
                self.engine(),
                name,
                stamp,
                body.stored_bytes(),
            )
        {
            self.hold(name.bucket_str(), wait).await?;
        }
        Ok(())
    }

    async fn hold_early_multi(&self, appends: &[StreamAppend]) -> Result<(), Fault> {
        if let Some(append) = appends.iter().find(|it| it.append().producer.is_some()) {
            let wait = self.owner.held_batches().hold_appends(self.engine(), appends);
            self.hold(append.name().bucket_str(), wait).await?;
        }
        Ok(())
    }

    async fn timed<T>(&self, wait: impl Future<Output = T> + Send) -> T {
        let began = Instant::now();
        let result = wait.await;
        self.app.telemetry.worker().ack.took(began.elapsed());
        result
    }

    fn count_append(&self, name: &StreamName, result: &Result<Receipt, Refusal>, size: BodySize) {
        self.app.telemetry.count_append(name, result, size);
    }

    fn count_request(&self, name: &StreamName, bytes: usize) {
        let surface = if name.bucket_str().is_empty() { Surface::Base } else { Surface::Root };
        let path = || path::encode(surface, name, &Resource::Stream);
        let load = Traffic { requests: 1, received: bytes as u64, sent: 0 };
        self.app
            .telemetry
            .worker()
            .busiest
            .count(path, load, || self.app.telemetry.metrics().age());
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
