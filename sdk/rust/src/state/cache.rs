//! The state handles that a service keeps between its requests.

use std::fmt;
use std::sync::Arc;

use hashlink::LruCache;
use parking_lot::Mutex;

use super::definition::VersionedState;
use super::handle::AsyncStateHandle;
use crate::bucket::AsyncBucket;
use crate::error::Result;
use crate::stream::AsyncStream;

const DEFAULT_MAX_HANDLES: usize = 1000;

/// The state handles of a bucket that were used last. Clones share them.
#[derive(Clone)]
pub struct AsyncStateCache<S>(Cache<AsyncStateHandle<S>>);

impl AsyncBucket {
    /// A cache of the handles that `open` makes, so that a service does not load a state again for
    /// each request.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # async fn run(bucket: AsyncBucket) -> Result<(), BoxError> {
    /// let accounts = bucket.states(|stream| stream.state::<Balance>().with_snapshots());
    /// println!("{} cents", accounts.get("ada")?.load().await?.state.0);
    /// # Ok(()) }
    /// ```
    pub fn states<S: VersionedState>(
        &self,
        open: impl Fn(AsyncStream) -> AsyncStateHandle<S> + Send + Sync + 'static,
    ) -> AsyncStateCache<S> {
        let bucket = self.clone();
        AsyncStateCache(Cache::new(move |id| bucket.stream(id).map(&open)))
    }
}

impl<S: VersionedState> AsyncStateCache<S> {
    /// How many handles are kept, each with its state in memory. Default: 1,000.
    #[must_use]
    pub fn max_handles(self, count: usize) -> Self {
        Self(self.0.with_capacity(count))
    }

    /// The handle of a stream. Checks the name, and sends no request.
    pub fn get(&self, id: &str) -> Result<AsyncStateHandle<S>> {
        self.0.get(id)
    }
}

impl<S> fmt::Debug for AsyncStateCache<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AsyncStateCache").finish_non_exhaustive()
    }
}

type Open<H> = dyn Fn(&str) -> Result<H> + Send + Sync;

/// Handles by the ids of their streams. It forgets the least recently used one first.
#[derive(Clone)]
pub(crate) struct Cache<H> {
    open: Arc<Open<H>>,
    handles: Arc<Mutex<LruCache<String, H>>>,
}

impl<H: Clone> Cache<H> {
    pub(crate) fn new(open: impl Fn(&str) -> Result<H> + Send + Sync + 'static) -> Self {
        let handles = Arc::new(Mutex::new(LruCache::new(DEFAULT_MAX_HANDLES)));
        Self { open: Arc::new(open), handles }
    }

    pub(crate) fn with_capacity(self, count: usize) -> Self {
        self.handles.lock().set_capacity(count);
        self
    }

    pub(crate) fn get(&self, id: &str) -> Result<H> {
        // With the lock, concurrent calls get one handle, on which they take turns.
        let mut handles = self.handles.lock();
        if let Some(handle) = handles.get(id) {
            return Ok(handle.clone());
        }
        let handle = (self.open)(id)?;
        handles.insert(id.to_owned(), handle.clone());
        Ok(handle)
    }
}
