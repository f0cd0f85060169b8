//! Bounds the connections of a client whose calls cannot share requests.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::{HeadwaterError, Result};

/// Each bucket has its own limit, so that a stalled or flooded one does not delay the others.
const MAX_OPEN_REQUESTS: usize = 64;

/// The places of the buckets that have an open request.
#[derive(Default)]
pub(crate) struct RequestLimit(Mutex<HashMap<String, Weak<Semaphore>>>);

impl RequestLimit {
    /// Waits for a place. After `limit`, it fails like a request without a response.
    pub(crate) async fn enter(&self, scope: &str, limit: Duration) -> Result<OwnedSemaphorePermit> {
        let place = timeout(limit, self.places(scope).acquire_owned()).await;
        let full = || HeadwaterError::network("too many requests to the bucket are open");
        place.ok().and_then(Result::ok).ok_or_else(full)
    }

    fn places(&self, scope: &str) -> Arc<Semaphore> {
        let mut buckets = self.0.lock();
        buckets.get(scope).and_then(Weak::upgrade).unwrap_or_else(|| {
            let places = Arc::new(Semaphore::new(MAX_OPEN_REQUESTS));
            buckets.retain(|_, places| places.strong_count() > 0);
            buckets.insert(scope.to_owned(), Arc::downgrade(&places));
            places
        })
    }
}
