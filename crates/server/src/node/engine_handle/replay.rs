//! The body of a replay from the cache of this node. A recent chat is scattered over the log in
//! thousands of pieces, which its second reader joins and compresses for all later ones.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{TryStreamExt as _, future, stream};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::coding::Coding;
use headwater_engine::Engine;
use headwater_storage::MemoryCopy;
use http_body_util::BodyExt as _;

use super::{EngineHandle, Via};
use crate::http::Body;
use crate::http::response::PIECE_BYTES_MAX;
use crate::node::read_cache::{CachedBody, Key, Loaded, ReadCache, Replay};

impl EngineHandle {
    /// The body of `replay`, if the cache has it.
    pub(crate) fn cached_replay(&self, cache: &ReadCache, replay: Replay) -> Option<Body> {
        let Via::Local(local) = &self.0 else { return None };
        Some(body_of(&local.engine, replay, cache.loaded(Key::Replay(replay))?))
    }

    /// Keeps the `body` of a replay that has had a reader lately, and returns an equal one. It has
    /// `len` bytes before compression.
    pub(crate) async fn cache_replay(
        &self,
        cache: &ReadCache,
        metadata: &StreamMetadata,
        replay: Replay,
        len: u64,
        body: Body,
    ) -> Body {
        // No purge knows the copies of a standby, and a range of a file leaves without a copy.
        let (Via::Local(local), false) = (&self.0, matches!(body, Body::Sendfile(_))) else {
            return body;
        };
        if !cache.was_read(Key::Replay(replay)) {
            cache.note_first_read(Key::Replay(replay));
            return body;
        }
        let tenant = self.tenant(metadata.name.bucket_str());
        let Some(room) = cache.room_for_replay(tenant, len) else { return body };
        let copy = local.engine.store().blobs().track_messages();
        // The purge of an earlier deletion could have missed the copy.
        if !is_retained(&local.engine, replay) {
            return body;
        }
        match joined(body).await {
            Ok(pieces) => {
                let loaded = Loaded { pieces, copy: Some(copy) };
                body_of(&local.engine, replay, cache.keep_replay(replay, tenant, loaded, room))
            }
            Err(error) => Body::pieces(stream::iter([Err(error)])),
        }
    }
}

/// A copy of `body` in long pieces. Each of its own returns its memory before the next is made.
async fn joined(body: Body) -> io::Result<Vec<Bytes>> {
    let mut all = Vec::new();
    let append = |piece: Bytes| {
        all.extend_from_slice(&piece);
        future::ok(())
    };
    body.into_data_stream().try_for_each(append).await?;
    let all = Bytes::from(all.into_boxed_slice());
    Ok(all.chunks(PIECE_BYTES_MAX).map(|piece| all.slice_ref(piece)).collect())
}

/// Breaks off when a purge has erased the messages, as a response from their files does.
fn body_of(engine: &Arc<Engine>, replay: Replay, cached: Arc<CachedBody>) -> Body {
    if let ([piece], Coding::Identity) = (&*cached.body.pieces, replay.coding) {
        return Body::Full(piece.clone());
    }
    let (engine, pieces) = (Arc::clone(engine), cached.body.pieces.clone());
    Body::pieces(stream::iter(pieces.into_iter().map(move |piece| {
        let is_closed = cached.body.copy.as_ref().is_some_and(MemoryCopy::is_closed);
        if is_closed && !is_retained(&engine, replay) {
            return Err(io::Error::other("a purge has erased the messages"));
        }
        Ok(piece)
    })))
}

/// Whether the stream still has the messages of `replay`, without a later redaction.
fn is_retained(engine: &Engine, replay: Replay) -> bool {
    let now = engine.lookup_by_id(replay.incarnation.stream).peek();
    now.is_some_and(|now| now.incarnation() == replay.incarnation && now.retained <= replay.from)
}
