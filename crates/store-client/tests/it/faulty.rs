//! A store in memory whose requests a test can answer itself.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use headwater_store_client::{Created, Error, ErrorKind, Listed, MemoryStore, ObjectStore, Result};
use parking_lot::Mutex;

use crate::LONG;

pub(crate) struct Request<'a> {
    pub(crate) name: &'static str,
    pub(crate) key: &'a str,
    pub(crate) len: usize,
    pub(crate) range: Option<Range<u64>>,
    /// Counts from 0.
    pub(crate) number: usize,
    body: Bytes,
}

impl Request<'_> {
    /// Stores the body, without a condition. Returns the previous object.
    pub(crate) fn write(&self, store: &MemoryStore) -> Option<Bytes> {
        store.objects().insert(self.key.to_owned(), self.body.clone())
    }
}

/// `None` lets a request through. A create that is answered with content finds its key taken.
pub(crate) type Answer = Option<Result<Option<Bytes>>>;
type Hook = dyn Fn(&Request<'_>, &MemoryStore) -> Answer + Send + Sync;

pub(crate) struct Faulty {
    pub(crate) store: MemoryStore,
    pub(crate) requests: AtomicUsize,
    /// The next listing needs this timeout. It takes no real time.
    pub(crate) listing_wait: Mutex<Duration>,
    hook: Box<Hook>,
}

impl Faulty {
    pub(crate) fn new(
        hook: impl Fn(&Request<'_>, &MemoryStore) -> Answer + Send + Sync + 'static,
    ) -> Self {
        let (store, requests, listing_wait) = Default::default();
        Self { store, requests, listing_wait, hook: Box::new(hook) }
    }

    fn ask(&self, name: &'static str, key: &str, body: &Bytes) -> Answer {
        self.ask_with_range(name, key, body, None)
    }

    fn ask_with_range(
        &self,
        name: &'static str,
        key: &str,
        body: &Bytes,
        range: Option<Range<u64>>,
    ) -> Answer {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let request = Request { name, key, len: body.len(), range, number, body: body.clone() };
        (self.hook)(&request, &self.store)
    }
}

impl ObjectStore for Faulty {
    fn create(&self, key: &str, body: Bytes, _: Duration) -> Result<Created> {
        match self.ask("create", key, &body) {
            Some(answer) => Ok(answer?.map_or(Created::Now, |_| Created::Exists)),
            None => self.store.create(key, body, LONG),
        }
    }

    fn put(&self, key: &str, body: Bytes, _: Duration) -> Result<()> {
        self.ask("put", key, &body)
            .map_or_else(|| self.store.put(key, body, LONG), |it| it.map(drop))
    }

    fn get(&self, key: &str, range: Option<Range<u64>>, _: Duration) -> Result<Option<Bytes>> {
        let name = if range.is_some() { "range" } else { "get" };
        let answer = self.ask_with_range(name, key, &Bytes::new(), range.clone());
        answer.unwrap_or_else(|| self.store.get(key, range, LONG))
    }

    fn delete(&self, key: &str, _: Duration) -> Result<()> {
        let answer = self.ask("delete", key, &Bytes::new());
        answer.map_or_else(|| self.store.delete(key, LONG), |it| it.map(drop))
    }

    fn list(&self, prefix: &str, after: &str, timeout: Duration) -> Result<Vec<Listed>> {
        if timeout < *self.listing_wait.lock() {
            return fail(ErrorKind::Transient, "timed out");
        }
        *self.listing_wait.lock() = Duration::ZERO;
        let answer = self.ask("list", prefix, &Bytes::new());
        answer.map_or_else(|| self.store.list(prefix, after, LONG), |it| it.map(|_| Vec::new()))
    }
}

pub(crate) fn fail<T>(kind: ErrorKind, message: &str) -> Result<T> {
    Err(Error { kind, message: message.into() })
}

/// Runs `check` for all cases at once, since most of them wait.
pub(crate) fn side_by_side<T: Send>(cases: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| check(case));
        }
    });
}
