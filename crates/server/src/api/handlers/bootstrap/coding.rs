//! Chooses how a bootstrap is compressed. Compressing the snapshot is most of the cost, so that is
//! done once, with gzip, whose blocks can be joined with those of the updates.
//!
//! The first row that applies decides. The cached blocks *suit* a client that prefers gzip, and one
//! that only accepts it if the body is mostly snapshot ([`SNAPSHOT_FACTOR`]).
//!
//! | if | snapshot | updates |
//! | --- | --- | --- |
//! | the response gets no coding | uncompressed | uncompressed |
//! | it is the snapshot's first reader | the preferred coding, while it is sent | the same |
//! | blocks suit, and the updates are short ([`STORED_UPDATES_FACTOR`]) | cached | stored in gzip |
//! | blocks suit | cached | gzip |
//! | otherwise | the preferred coding, for this response alone | the same |
//!
//! Without a free encoder, the updates after cached blocks are stored, and a body that would be
//! compressed whole is sent uncompressed. So is one that is mostly a snapshot that does not shrink,
//! if the client accepts both gzip and `identity`.

use std::sync::Arc;

use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::coding::Coding;
use headwater_core::wire::headers::Fields;

use crate::api::App;
use crate::http::response::encoders::{Compressor, EncoderPermit, accepts_gzip};
use crate::http::response::gzip::Blocks;
use crate::http::{Failure, Head};
use crate::node::EngineHandle;
use crate::node::read_cache::{CachedBody, Compressed, Key};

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
    Whole(Compressor),
    /// gzip with the cached blocks of the snapshot. Without a permit, the updates are stored.
    Cached(Arc<Blocks>, Option<EncoderPermit>),
}

/// Loads a snapshot into the cache if the response needs that. Also returns the compressor of a
/// first reader. Many snapshots have no second one, and the first would wait until the cache has
/// read and compressed all of the snapshot.
pub(super) async fn load(
    engine: &EngineHandle,
    app: &App,
    metadata: &StreamMetadata,
    coding: Coding,
    has_body: bool,
) -> Result<(Option<Arc<CachedBody>>, Option<Compressor>), Failure> {
    let Some(key) = engine.snapshot_key(metadata) else { return Ok((None, None)) };
    // A slow first reader keeps a file open.
    let is_first = !app.read_cache.was_read(key) && app.budgets.has_spare_files();
    let first_reader = is_first.then(|| app.encoders.compressor(coding)).flatten();
    if is_first && has_body {
        app.read_cache.note_first_read(key);
    }
    let needs_cache = match first_reader {
        // A standby has no file.
        Some(_) => has_body && matches!(key, Key::FromOwner(_)),
        // The headers of a compressed response depend on whether the snapshot shrinks.
        None => has_body || coding != Coding::Identity,
    };
    let cached = if needs_cache {
        engine.cached_snapshot(&app.read_cache, &app.budgets, metadata).await?
    } else {
        None
    };
    Ok((cached, first_reader))
}

/// `coding` is what the client prefers. `updates_len` includes the framing.
pub(super) async fn choose(
    app: &App,
    head: &Head,
    coding: Coding,
    snapshot: Option<&CachedBody>,
    updates_len: u64,
) -> Compression {
    let whole = || app.encoders.compressor(coding).map_or(Compression::None, Compression::Whole);
    let Some(snapshot) = snapshot.filter(|_| coding != Coding::Identity) else { return whole() };
    let is_mostly_snapshot = updates_len <= snapshot.len() / SNAPSHOT_FACTOR;
    let uses_gzip = coding == Coding::Gzip || (is_mostly_snapshot && accepts_gzip(head));
    if !uses_gzip {
        return whole();
    }
    let accepts_identity = || Fields::of(&head.headers).accepted_codings().identity;
    match app.read_cache.compressed(snapshot).await {
        Compressed::Blocks(blocks) if updates_len <= blocks.len() / STORED_UPDATES_FACTOR => {
            Compression::Cached(blocks, None)
        }
        Compressed::Blocks(blocks) => Compression::Cached(blocks, app.encoders.permit()),
        Compressed::DoesNotShrink if is_mostly_snapshot && accepts_identity() => Compression::None,
        Compressed::DoesNotShrink | Compressed::NoRoom => whole(),
    }
}
