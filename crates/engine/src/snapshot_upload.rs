//! The file of a snapshot, from its first byte until a stream refers to it.
//!
//! ```text
//! SnapshotUpload: begin ─► write … ─► finish ─► UploadedSnapshot ─► Command::Publish
//! ```
//! However an upload ends, its file is deleted unless a publish was accepted.

use std::sync::Arc;

use headwater_core::command::StoredBlob;
use headwater_core::content::ContentType;
use headwater_core::ids::BlobId;
use headwater_core::state::Digest;
use headwater_storage::{BlobWriter, Error};

use super::{BlobUses, Engine, Log, digest};

/// A snapshot whose body is being stored. Its methods block on the disk. Dropping it deletes the
/// file.
pub struct SnapshotUpload {
    blob: BlobId,
    writer: BlobWriter,
    /// Boxed, because the upload moves between threads with each piece.
    hasher: Box<blake3::Hasher>,
    log: Arc<Log>,
    blob_uses: Arc<BlobUses>,
}

/// A durable body that may not be published yet. Dropping it queues the file for deletion, unless a
/// stream refers to it.
pub struct UploadedSnapshot {
    stored: StoredBlob,
    log: Arc<Log>,
    blob_uses: Arc<BlobUses>,
}

impl SnapshotUpload {
    /// Creates the file. `blob` is a new random id.
    pub fn begin(engine: &Engine, blob: BlobId, content: &ContentType) -> Result<Self, Error> {
        Ok(Self {
            blob,
            writer: engine.log.store.blobs().create(blob)?,
            hasher: Box::new(digest::start(content)),
            log: Arc::clone(&engine.log),
            blob_uses: Arc::clone(&engine.blob_uses),
        })
    }

    /// Appends a piece of the body. After an error, the caller must drop the upload.
    pub fn write(&mut self, piece: &[u8]) -> Result<(), Error> {
        self.hasher.update(piece);
        self.writer.write(piece)
    }

    /// Makes the body durable, in the object store too if there is one.
    pub fn finish(self) -> Result<UploadedSnapshot, Error> {
        let Self { blob, writer, hasher, log, blob_uses } = self;
        let len = writer.finish()?;
        let digest = Digest(*hasher.finalize().as_bytes());
        Ok(UploadedSnapshot { stored: StoredBlob { blob, len, digest }, log, blob_uses })
    }
}

impl UploadedSnapshot {
    /// The body, as a publish names it.
    pub fn stored(&self) -> StoredBlob {
        self.stored.clone()
    }

    /// Whether a stream refers to the body.
    pub fn is_published(&self) -> bool {
        self.blob_uses.contains(self.stored.blob)
    }

    /// Deletes the file at once unless it is published, and blocks on the disk for that. A snapshot
    /// that was refused for lack of space must not take any.
    pub fn discard_unless_published(self) {
        if !self.is_published() {
            self.log.store.blobs().discard(self.stored.blob);
        }
    }
}

impl Drop for UploadedSnapshot {
    fn drop(&mut self) {
        self.blob_uses.abandon(self.stored.blob);
    }
}
