//! The body of a snapshot: from its file, or from the cache of this node. A standby fills its cache
//! over the uplink.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use futures_util::{Stream, stream};
use headwater_core::ids::{BlobId, StreamId};
use headwater_core::state::Snapshot;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::Engine;
use headwater_storage::{BlobReader, MemoryCopy};
use headwater_uplink::Client;
use tokio::time::Instant;

use super::uplink::UplinkRequest;
use super::{EngineHandle, Via};
use crate::common::limits::Tenant;
use crate::http::response::PIECE_BYTES_MAX;
use crate::http::response::blocking::read;
use crate::http::{Budgets, Failure};
use crate::node::read_cache::{CachedBody, Key, Loaded, ReadCache};

/// While a standby sends a cached snapshot, it asks the owner whether that is erased: after this
/// time, and after this many bytes.
const ERASURE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const ERASURE_CHECK_BYTES: usize = 4 << 20;

impl EngineHandle {
    /// Opens the body of the snapshot in `metadata`. `None` if it was superseded and its body
    /// deleted. An open body stays readable until a purge.
    pub(crate) async fn open_blob(
        &self,
        metadata: &StreamMetadata,
        snapshot: &Snapshot,
    ) -> Result<Option<BlobReader>, Failure> {
        let Some(blob) = snapshot.stored_blob() else { return Ok(Some(BlobReader::empty())) };
        open(self.storage()?, self.tenant(metadata.name.bucket_str()), metadata.id, blob).await
    }

    /// The key of the snapshot in `metadata`. `None` if there is none, or it is empty.
    pub(crate) fn snapshot_key(&self, metadata: &StreamMetadata) -> Option<Key> {
        let blob = metadata.snapshot.as_ref()?.stored_blob()?;
        match &self.0 {
            Via::Local(_) => Some(Key::Stored(blob)),
            Via::Uplink(_) => Some(Key::FromOwner(blob)),
        }
    }

    /// The snapshot in `metadata`, if the cache has it already.
    pub(crate) fn loaded_snapshot(
        &self,
        cache: &Arc<ReadCache>,
        metadata: &StreamMetadata,
    ) -> Option<Arc<CachedBody>> {
        cache.loaded(self.snapshot_key(metadata)?)
    }

    /// The snapshot in `metadata`, from the cache. `None` if it has to be read from its file.
    pub(crate) async fn cached_snapshot(
        &self,
        cache: &Arc<ReadCache>,
        budgets: &Arc<Budgets>,
        metadata: &StreamMetadata,
    ) -> Result<Option<Arc<CachedBody>>, Failure> {
        let Some(snapshot) = &metadata.snapshot else { return Ok(None) };
        let (Some(key), Some(blob)) = (self.snapshot_key(metadata), snapshot.stored_blob()) else {
            return Ok(None);
        };
        let tenant = self.tenant(metadata.name.bucket_str());
        let load = || match &self.0 {
            Via::Local(local) => {
                let engine = Arc::clone(&local.engine);
                let budgets = Arc::clone(budgets);
                Either::Left(load_stored(engine, budgets, tenant, metadata.id, blob))
            }
            Via::Uplink(uplink) => {
                let client = Arc::clone(&uplink.client);
                Either::Right(load_from_owner(client, metadata.id, blob, snapshot.len))
            }
        };
        cache.get(key, tenant, snapshot.len, load).await
    }

    /// Streams `pieces`, which are one form of `snapshot`. Breaks off when a purge has
    /// erased the snapshot, as a response from its file does.
    pub(crate) fn until_erased(
        &self,
        snapshot: Arc<CachedBody>,
        pieces: Vec<Bytes>,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let owner = match &self.0 {
            Via::Local(_) => None,
            Via::Uplink(uplink) => Some(Arc::clone(uplink)),
        };
        let began = Instant::now();
        let check = ErasureCheck { snapshot, owner, began, asked_at: began, unchecked_bytes: 0 };
        stream::try_unfold((check, pieces.into_iter()), |(mut check, mut pieces)| async move {
            let Some(piece) = pieces.next() else { return Ok(None) };
            if check.may_be_erased().await {
                return Err(io::Error::other(
                    "a purge has erased the snapshot, or its owner is gone",
                ));
            }
            check.unchecked_bytes += piece.len();
            Ok(Some((piece, (check, pieces))))
        })
    }
}

/// Finds out whether a response may go on with a cached snapshot.
struct ErasureCheck {
    snapshot: Arc<CachedBody>,
    /// The uplink, on a standby.
    owner: Option<Arc<UplinkRequest>>,
    began: Instant,
    asked_at: Instant,
    /// The bytes that were sent since `asked_at`.
    unchecked_bytes: usize,
}

impl ErasureCheck {
    async fn may_be_erased(&mut self) -> bool {
        let (Some(owner), Key::FromOwner(blob)) = (&self.owner, self.snapshot.key) else {
            return self.snapshot.body.copy.as_ref().is_some_and(MemoryCopy::is_closed);
        };
        if self.asked_at.elapsed() < ERASURE_CHECK_INTERVAL
            && self.unchecked_bytes < ERASURE_CHECK_BYTES
        {
            return false;
        }
        self.asked_at = Instant::now();
        self.unchecked_bytes = 0;
        let asked = owner.client.is_erased(blob, self.began.elapsed());
        // An owner that stops answers no more. Its own responses go on for the drain time.
        Box::pin(asked).await.unwrap_or_else(|_| !owner.cluster.is_draining(owner.epoch()))
    }
}

async fn open(
    engine: &Arc<Engine>,
    tenant: Tenant,
    stream: StreamId,
    blob: BlobId,
) -> Result<Option<BlobReader>, Failure> {
    let open_file = move |engine: &mut Arc<Engine>| engine.store().blobs().open(blob);
    let opened = read(tenant, Arc::clone(engine), open_file).await;
    if opened.is_err() {
        // The missing body of a superseded snapshot is no damage.
        let now = engine.lookup_by_id(stream).wait().await??;
        if now.snapshot.is_none_or(|visible| visible.blob != blob) {
            return Ok(None);
        }
    }
    opened.map(|(reader, _)| Some(reader))
}

async fn load_stored(
    engine: Arc<Engine>,
    budgets: Arc<Budgets>,
    tenant: Tenant,
    stream: StreamId,
    blob: BlobId,
) -> Result<Option<Loaded>, Failure> {
    let _file = budgets.file(tenant)?;
    // Before the file is opened, so that no purge can miss the copy.
    let copy = engine.store().blobs().track_copy(blob);
    let Some(reader) = open(&engine, tenant, stream, blob).await? else { return Ok(None) };
    let read_all = |reader: &mut BlobReader| {
        let starts = (0..reader.len()).step_by(PIECE_BYTES_MAX);
        starts.map(|start| reader.read(start, PIECE_BYTES_MAX)).collect()
    };
    let (pieces, _) = read(tenant, reader, read_all).await?;
    Ok(Some(Loaded { pieces, copy: Some(copy) }))
}

/// `None` after any fault. The request is then proxied, and the owner gives the reason.
async fn load_from_owner(
    client: Arc<Client>,
    stream: StreamId,
    blob: BlobId,
    len: u64,
) -> Result<Option<Loaded>, Failure> {
    let pieces = client.read_snapshot(stream, blob, len).await;
    Ok(pieces.ok().map(|pieces| Loaded { pieces, copy: None }))
}
