//! Chooses how a bootstrap is compressed.

use std::sync::Arc;

use headwater_core::wire::coding::Coding;
use headwater_core::wire::headers::Fields;
use http::request::Parts;
use tokio::sync::OwnedSemaphorePermit;

use crate::http::App;
use crate::http::response::encode::{EncoderPermit, accepts_gzip};
use crate::http::response::gzip::Blocks;
use crate::http::snapshot_cache::{CachedSnapshot, Compressed};

/// A snapshot decides the coding if it is this many times as long as its updates. With more
/// updates, zstd for everything is faster than gzip for the updates.
const SNAPSHOT_FACTOR: u64 = 4;

/// Updates stay uncompressed if the compressed snapshot is this many times as long. They would take
/// several times as much processor time as the rest of the response.
const STORED_UPDATES_FACTOR: u64 = 2;

/// How a bootstrap is compressed.
pub(super) enum Compression {
    None,
    /// The whole body, for this response alone.
    Whole(EncoderPermit),
    /// gzip with the cached blocks of the snapshot. Without a permit, the updates are stored.
    Cached(Arc<Blocks>, Option<OwnedSemaphorePermit>),
}

/// `coding` is what the client prefers. `updates_len` includes the framing.
pub(super) async fn choose(
    app: &App,
    head: &Parts,
    coding: Coding,
    snapshot: Option<&CachedSnapshot>,
    updates_len: u64,
) -> Compression {
    let whole = || app.encoders.encoder(coding).map_or(Compression::None, Compression::Whole);
    let Some(snapshot) = snapshot else { return whole() };
    let is_mostly_snapshot = updates_len <= snapshot.len() / SNAPSHOT_FACTOR;
    let uses_gzip = match coding {
        Coding::Identity => false,
        Coding::Gzip => true,
        Coding::Zstd => is_mostly_snapshot && accepts_gzip(head),
    };
    if !uses_gzip {
        return whole();
    }
    let accepts_identity = || Fields::of(&head.headers).accepted_codings().identity;
    match app.snapshots.compressed(snapshot).await {
        Compressed::Blocks(blocks) if updates_len <= blocks.len() / STORED_UPDATES_FACTOR => {
            Compression::Cached(blocks, None)
        }
        Compressed::Blocks(blocks) => Compression::Cached(blocks, app.encoders.encoder_permit()),
        Compressed::DoesNotShrink if is_mostly_snapshot && accepts_identity() => Compression::None,
        Compressed::DoesNotShrink | Compressed::NoRoom => whole(),
    }
}
