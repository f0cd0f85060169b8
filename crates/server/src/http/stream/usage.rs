//! Counts live readers and read bytes for the usage of their bucket: in this node's engine, or over
//! the uplink of a standby. The base surface has no usage.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::ids::BucketId;
use headwater_engine::BucketReaders;
use headwater_uplink::wire::BucketAccess;

use crate::http::App;
use crate::http::response::respond::Failure;
use crate::http::uplink::UplinkRequest;

/// Counts a live reader for its bucket until it is dropped.
pub(crate) enum BucketReader {
    /// Its bucket is the base namespace, or does not exist.
    Uncounted,
    Local(BucketReaders),
    Uplink {
        _registration: headwater_uplink::BucketReader,
        read_bytes: Arc<AtomicU64>,
    },
}

impl BucketReader {
    /// Like [`App::count_usage`], without a lookup.
    pub(crate) fn count_usage(&self, app: &App, bytes: u64) {
        match self {
            Self::Uncounted => {}
            Self::Local(readers) => app.engine.count_read(readers.counters(), bytes),
            Self::Uplink { read_bytes, .. } => drop(read_bytes.fetch_add(bytes, Ordering::Relaxed)),
        }
    }
}

impl App {
    /// Counts a live reader of a bucket, or refuses it at the bucket's limit.
    pub(crate) async fn bucket_reader(&self, bucket: &str) -> Result<BucketReader, Failure> {
        if let Some(uplink) = &self.uplink {
            return Box::pin(self.bucket_reader_at_owner(uplink, bucket)).await;
        }
        let counters = (!bucket.is_empty()).then(|| self.engine.bucket_counters(bucket));
        let Some(counters) = counters.flatten() else { return Ok(BucketReader::Uncounted) };
        let mut readers = BucketReaders::new(counters);
        readers.add().map_err(Failure::many_bucket_readers)?;
        Ok(BucketReader::Local(readers))
    }

    async fn bucket_reader_at_owner(
        &self,
        uplink: &UplinkRequest,
        bucket: &str,
    ) -> Result<BucketReader, Failure> {
        let Some((id, access)) = find(uplink, bucket) else { return Ok(BucketReader::Uncounted) };
        let (registration, joined) = uplink.client.join_bucket(id.clone());
        if access.has_reader_limit {
            joined.await.map_err(|fault| uplink.failure(fault))?;
        }
        let read_bytes = self.standby_reads.of(id, access.created_at);
        Ok(BucketReader::Uplink { _registration: registration, read_bytes })
    }

    /// Counts messages or a snapshot that a reader is sent, by their stored size in bytes.
    pub(crate) fn count_usage(&self, bucket: &str, bytes: u64) {
        if bucket.is_empty() || bytes == 0 {
            return;
        }
        if let Some(uplink) = &self.uplink {
            if let Some((id, access)) = find(uplink, bucket) {
                self.standby_reads.of(id, access.created_at).fetch_add(bytes, Ordering::Relaxed);
            }
        } else if let Some(counters) = self.engine.bucket_counters(bucket) {
            self.engine.count_read(&counters, bytes);
        }
    }
}

/// A bucket in the copy of a standby.
fn find(uplink: &UplinkRequest, bucket: &str) -> Option<(BucketId, BucketAccess)> {
    BucketId::parse(bucket).ok().zip(uplink.access.bucket(bucket))
}
