//! Reads and parses the last message of a scope stream.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::{NoScopeList, SCOPE_LIST_BYTES_MAX, ScopeList};
use headwater_core::ids::{Record, StreamName};
use headwater_core::stream::read::StreamMetadata;
use http::StatusCode;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::cache::ListCache;
use crate::auth::{Granted, ListVersion, ScopeStream};
use crate::http::response::blocking::blocking;
use crate::http::{Budgets, Failure};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup::{ATTEMPTS_MAX, Found};

/// Longer messages, in bytes, are parsed on another thread, so that they delay no other client.
const BYTES_ON_WORKER_MAX: usize = 16 * 1024;

/// How long a request waits while others read the same scope stream. If these reads fail, each
/// takes a turn of its own.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct ListReader {
    cache: Mutex<ListCache>,
    /// The streams whose message is being read, with a lock for the requests that wait for it.
    reading: Mutex<HashMap<StreamName, Arc<tokio::sync::Mutex<()>>>>,
    budgets: Arc<Budgets>,
}

impl ListReader {
    pub(super) fn new(cache_bytes_max: u64, budgets: Arc<Budgets>) -> Self {
        let cache = Mutex::new(ListCache::new(cache_bytes_max, Instant::now()));
        Self { cache, reading: Mutex::default(), budgets }
    }

    pub(super) fn free_unused(&self) {
        // Dropped without the lock.
        let _unused = self.cache.lock().take_unused(Instant::now());
    }

    /// The durable state of a scope stream. Fails with 503, or because of a split.
    pub(super) async fn read(
        &self,
        engine: &EngineHandle,
        name: &StreamName,
    ) -> Result<ScopeStream, Failure> {
        let mut failed: Option<(ListVersion, Failure)> = None;
        for _ in 0..ATTEMPTS_MAX {
            let found = engine.lookup_for_read(name).await.map_err(|it| unreadable(name, it))?;
            let Some(metadata) = existing(found)? else {
                let granted = Err(NoScopeList::Missing);
                return Ok(ScopeStream { name: name.clone(), version: None, granted });
            };
            let version = version_of(engine, &metadata);
            // Otherwise a later message has replaced the one that could not be read.
            if let Some((_, failure)) = failed.take_if(|(before, _)| *before == version) {
                return Err(unreadable(name, failure));
            }
            let cached = self.cache.lock().get(name, version);
            let granted = match cached {
                Some(granted) => Ok(granted),
                None => Box::pin(self.fill_cache(engine, &metadata, version)).await,
            };
            match granted {
                Ok(granted) => {
                    return Ok(ScopeStream { name: name.clone(), version: Some(version), granted });
                }
                Err(failure) => failed = Some((version, failure)),
            }
        }
        Err(Failure::unsettled())
    }

    /// Reads the message once for all requests that need it at the same time.
    async fn fill_cache(
        &self,
        engine: &EngineHandle,
        metadata: &StreamMetadata,
        version: ListVersion,
    ) -> Result<Granted, Failure> {
        let name = &metadata.name;
        let turn = Turn::new(self, name);
        let _reading = tokio::time::timeout(TURN_WAIT_MAX, turn.lock.lock())
            .await
            .map_err(|_elapsed| Failure::unreadable_scope_stream())?;
        if let Some(granted) = self.cache.lock().get(name, version) {
            return Ok(granted);
        }
        let granted = self.last_message(engine, metadata).await?;
        self.cache.lock().insert(name, version, granted.clone());
        Ok(granted)
    }

    async fn last_message(
        &self,
        engine: &EngineHandle,
        metadata: &StreamMetadata,
    ) -> Result<Granted, Failure> {
        if metadata.retained == metadata.tail {
            return Ok(Err(NoScopeList::Missing));
        }
        if !metadata.is_json() {
            return Ok(Err(NoScopeList::Malformed));
        }
        let start = engine.offset_of(metadata, Record(metadata.next.0.saturating_sub(1))).await?;
        // A separator follows each stored message.
        let len = metadata.tail.since(start).saturating_sub(1);
        let Some(bytes) = usize::try_from(len).ok().filter(|len| *len <= SCOPE_LIST_BYTES_MAX)
        else {
            return Ok(Err(NoScopeList::TooLong));
        };
        let bucket = metadata.name.bucket();
        let mut room = self.budgets.room(engine.tenant(bucket.as_str()), len).await?;
        let read = Box::pin(engine.collect(metadata, start, metadata.tail));
        let mut message = room.covering(read).await?.bytes;
        message.truncate(bytes);
        let parse = move || ScopeList::parse(&bucket, &message).map(Arc::new);
        if bytes <= BYTES_ON_WORKER_MAX { Ok(parse()) } else { blocking(move || Ok(parse())).await }
    }
}

/// Keeps a stream in [`ListReader::reading`] while a request reads it or waits for that.
struct Turn<'a> {
    reader: &'a ListReader,
    name: &'a StreamName,
    lock: Arc<tokio::sync::Mutex<()>>,
}

impl<'a> Turn<'a> {
    fn new(reader: &'a ListReader, name: &'a StreamName) -> Self {
        let lock = Arc::clone(reader.reading.lock().entry(name.clone()).or_default());
        Self { reader, name, lock }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut reading = self.reader.reading.lock();
        // Released under the lock, so that exactly one request finds that it is the last.
        drop(std::mem::take(&mut self.lock));
        if reading.get(self.name).is_some_and(|lock| Arc::strong_count(lock) == 1) {
            reading.remove(self.name);
        }
    }
}

/// The stream, unless it is missing, deleted or expired. Fails if its bucket is not served here.
pub(super) fn existing(found: Found) -> Result<Option<StreamMetadata>, Failure> {
    match found {
        Err(refusal) if refusal.is_of_placement() => Err(refusal.into()),
        found => Ok(found.ok()),
    }
}

pub(super) fn version_of(engine: &EngineHandle, metadata: &StreamMetadata) -> ListVersion {
    ListVersion {
        salt: engine.salt(),
        incarnation: metadata.incarnation(),
        tail: metadata.tail,
        is_empty: metadata.retained == metadata.tail,
    }
}

/// Clients take a 403 for final, and a status such as 404 for that of the stream that they have
/// asked for. So each failure becomes a 503.
fn unreadable(name: &StreamName, failure: Failure) -> Failure {
    if failure.is_of_placement() || failure.summary().status == StatusCode::SERVICE_UNAVAILABLE {
        return failure;
    }
    if let Failure::Broken(fault) = &failure {
        tracing::error!(
            fault = fault.message(),
            stream = name.key(),
            "a scope stream is unreadable"
        );
    }
    Failure::unreadable_scope_stream()
}
