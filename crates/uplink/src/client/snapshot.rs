//! The calls by which a standby serves snapshots.

use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{BlobId, Incarnation, StreamId};

use super::Client;
use crate::Fault;
use crate::wire::{Answer, Call, Query};

impl Client {
    /// The `len` bytes of the visible snapshot of a stream. Fails if it is replaced meanwhile.
    pub async fn read_snapshot(
        &self,
        stream: StreamId,
        blob: BlobId,
        len: u64,
    ) -> Result<Vec<Bytes>, Fault> {
        // The bytes of a blob are the same in each revision.
        let stream = Incarnation::original(stream);
        let mut pieces = Vec::new();
        let mut start = 0;
        while start < len {
            match self.query(stream, Query::ReadSnapshot(blob, start)).wait().await? {
                Answer::SnapshotBytes(piece) if !piece.is_empty() => {
                    start += piece.len() as u64;
                    pieces.push(piece);
                }
                _ => return Err(Fault::Unanswered),
            }
        }
        if start == len { Ok(pieces) } else { Err(Fault::Unanswered) }
    }

    /// Whether a purge may have erased a snapshot that was visible `age` ago.
    pub async fn is_erased(&self, blob: BlobId, age: Duration) -> Result<bool, Fault> {
        match self.call(None, Call::IsErased(blob, age)).await? {
            Answer::IsErased(is_erased) => Ok(is_erased),
            _ => Err(Fault::Unanswered),
        }
    }
}
