//! Live readers on a standby. Those of one stream share its updates.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::ids::StreamId;
use headwater_core::stream::read::StreamMetadata;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::Client;
use crate::Fault;

/// What the live readers of a stream share.
#[derive(Default)]
pub(super) struct Watched {
    /// The newest metadata that have arrived, or the end of the stream.
    metadata: Mutex<Option<Result<StreamMetadata, Fault>>>,
    changed: Arc<Notify>,
    updates: AtomicU64,
}

/// The registration of a live reader, which ends when it is dropped.
pub struct Watch {
    client: Arc<Client>,
    stream: StreamId,
    watched: Arc<Watched>,
}

impl Watched {
    /// Keeps `new` unless it is older: replies and updates may overtake each other.
    pub(super) fn set(&self, new: Result<StreamMetadata, Fault>) {
        let mut metadata = self.metadata.lock();
        match (&*metadata, &new) {
            (Some(Err(_)), _) => {}
            (Some(Ok(known)), Ok(new)) if new.lsn < known.lsn => {}
            _ => *metadata = Some(new),
        }
    }

    pub(super) fn wake(&self) {
        self.updates.fetch_add(1, Ordering::Release);
        self.changed.notify_waiters();
    }
}

impl Watch {
    pub(super) fn new(client: Arc<Client>, stream: StreamId, watched: Arc<Watched>) -> Self {
        Self { client, stream, watched }
    }

    pub(super) fn set(&self, metadata: Result<StreamMetadata, Fault>) {
        self.watched.set(metadata);
    }

    /// The newest metadata of the stream. They are at least those at the time of the registration.
    pub fn metadata(&self) -> Result<StreamMetadata, Fault> {
        self.watched.metadata.lock().clone().unwrap_or(Err(Fault::Unanswered))
    }

    /// Resolves at the first update after this call, and when the uplink becomes unusable.
    pub fn changed(&self) -> OwnedNotified {
        Arc::clone(&self.watched.changed).notified_owned()
    }

    /// The number of updates so far.
    pub fn updates(&self) -> u64 {
        self.watched.updates.load(Ordering::Acquire)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.client.leave(self.stream);
    }
}
