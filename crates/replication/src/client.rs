//! Requests to the object store, with retries and counters. This is how long a call repeats them:
//!
//! | answer | repeated for | then |
//! | --- | --- | --- |
//! | a timeout, throttling, or the page of a gateway | [`Settings::timeout`] | `Unavailable` |
//! | a refusal, such as a missing permission or bucket | [`REFUSAL_TIMEOUT`] | `Unavailable` |
//! | damaged content, or none for an object that must exist | [`DAMAGE_PAUSES`] | `Corrupt` |

mod hedging;
mod long_listings;
mod quick_listings;
mod timeouts;

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use headwater_format::error::{Error, Kind, Result};
use headwater_store_client::{self as objects, Created, ErrorKind, Hedged, Listed, ObjectStore};
use headwater_store_client::{Copied, StoreUrl};
use parking_lot::Mutex;

use self::hedging::{HEDGED_BYTES_MAX, Hedging};
use self::quick_listings::ListingPace;
use self::timeouts::{Class, Timeouts};
use crate::clock::Clock;
use crate::layout::{Heartbeat, LogName, Member, Mode, Version};
use crate::settings::Settings;

/// The first pause between two attempts, and the longest one. It doubles each time.
const PAUSE: Range<Duration> = Duration::from_millis(10)..Duration::from_millis(500);

/// How long a refusal is repeated. A store that restarts may refuse a few requests.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The pauses between the downloads of an object that seems damaged or missing.
const DAMAGE_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(700)];

/// Content that differs in each download counts as damaged after this many listings.
const DAMAGE_LISTINGS_MAX: u32 = 3;

/// A replica stops sending conditions after the store has refused this many in a row.
const UNSUPPORTED_CONDITIONS_MAX: u64 = 3;

/// The kinds of requests, as stores bill them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Writes an object.
    Put,
    /// Reads an object.
    Get,
    /// Deletes an object.
    Delete,
    /// Lists objects.
    List,
}

/// An object store with retries. Clones share their deadline, timeouts and counts.
#[derive(Clone)]
pub struct Client {
    store: Arc<dyn ObjectStore>,
    clock: Arc<dyn Clock>,
    settings: Settings,
    delete_after: Arc<Mutex<Duration>>,
    /// Whether it waits for minutes for a listing that has no substitute.
    is_patient: bool,
    /// No attempt begins after this time.
    deadline: Arc<OnceLock<Duration>>,
    timeouts: Arc<Timeouts>,
    hedging: Arc<Mutex<Hedging>>,
    listing_pace: Arc<Mutex<ListingPace>>,
    requests: Arc<[AtomicU64; 4]>,
    failures: Arc<AtomicU64>,
    unsupported_conditions: Arc<AtomicU64>,
}

impl Client {
    /// A client for `store`.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        clock: Arc<dyn Clock>,
        settings: Settings,
    ) -> Arc<Self> {
        let (deadline, timeouts, requests, failures, unsupported_conditions) = Default::default();
        Arc::new(Self {
            store,
            clock,
            delete_after: Arc::new(Mutex::new(settings.delete_after)),
            settings,
            is_patient: true,
            deadline,
            timeouts,
            hedging: Arc::default(),
            listing_pace: Arc::default(),
            requests,
            failures,
            unsupported_conditions,
        })
    }

    /// A client with the same settings for `store`, or else for the same store. It has timeouts
    /// and a deadline of its own.
    pub fn sibling(&self, store: Option<Arc<dyn ObjectStore>>) -> Arc<Self> {
        let store = store.unwrap_or_else(|| Arc::clone(&self.store));
        let mut sibling = Self::new(store, Arc::clone(&self.clock), self.settings.clone());
        Arc::make_mut(&mut sibling).delete_after = Arc::clone(&self.delete_after);
        sibling
    }

    /// The settings in use.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// How long unused objects are kept: [`Settings::delete_after`], or what a claim has inherited.
    pub fn delete_after(&self) -> Duration {
        *self.delete_after.lock()
    }

    pub(crate) fn set_delete_after(&self, time: Duration) {
        *self.delete_after.lock() = time;
    }

    /// The store itself, whose requests are neither repeated nor counted.
    pub fn objects(&self) -> &dyn ObjectStore {
        &*self.store
    }

    /// The number of requests so far. Each attempt counts.
    pub fn requests(&self, operation: Operation) -> u64 {
        self.requests[operation as usize].load(Ordering::Relaxed)
    }

    /// The number of failed attempts so far.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// The number of commits so far whose PUT was sent again because its response was late.
    pub fn hedges(&self) -> u64 {
        self.hedging.lock().hedges()
    }

    /// Lets all calls fail after `grace`, so that the process can end while the store is away.
    pub fn close_after(&self, grace: Duration) {
        self.deadline.get_or_init(|| self.now() + grace);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.deadline.get().is_some_and(|deadline| self.now() >= *deadline)
    }

    /// The clock for timeouts and pauses.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Downloads an object until `decode` accepts it, or its absence.
    ///
    /// # Errors
    /// `Corrupt` from `decode`, only if the content is the same before and after the store has
    /// answered a listing. Otherwise it may be the page of a gateway.
    pub(crate) fn read<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Option<Bytes>) -> Result<T>,
    ) -> Result<T> {
        let class = if range.is_some() { Class::Foreground } else { Class::of(key) };
        self.read_as(class, key, range, decode)
    }

    fn read_as<T>(
        &self,
        class: Class,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Option<Bytes>) -> Result<T>,
    ) -> Result<T> {
        let download =
            move || self.retry(key, class, |timeout| self.try_get(key, range.clone(), timeout));
        let (mut pauses, mut before, mut listings) = (DAMAGE_PAUSES.into_iter(), None, 0);
        loop {
            let bytes = download()?;
            let is_final = listings == DAMAGE_LISTINGS_MAX || (listings > 0 && bytes == before);
            match decode(bytes.clone()) {
                Err(error) if error.kind == Kind::Corrupt && !is_final => {
                    self.note_failure(key, &error);
                }
                result => return result,
            }
            before = bytes;
            if let Some(pause) = pauses.next() {
                self.clock.sleep(pause);
            }
            if pauses.len() == 0 {
                match key.split_inclusive('/').next().unwrap_or(key) {
                    LogName::PREFIX | Version::PREFIX => self.rule_out_gateway()?,
                    prefix => drop(self.list(prefix, key)?),
                }
                listings += 1;
            }
        }
    }

    /// Like [`Self::read`], for an object that may be absent.
    pub(crate) fn get<T>(
        &self,
        key: &str,
        decode: impl Fn(Bytes) -> Result<T>,
    ) -> Result<Option<T>> {
        self.read(key, None, |bytes| bytes.map(&decode).transpose())
    }

    /// Like [`Self::get`], for the version whose absence renews the lease.
    pub(crate) fn get_for_lease<T>(
        &self,
        key: &str,
        decode: impl Fn(Bytes) -> Result<T>,
    ) -> Result<Option<T>> {
        self.read_as(Class::Lease, key, None, |bytes| bytes.map(&decode).transpose())
    }

    /// Like [`Self::read`], for an object that must exist.
    pub(crate) fn require<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Bytes) -> Result<T>,
    ) -> Result<T> {
        let missing = || Error::corrupt(key, 0, "the object is missing from the store");
        self.read(key, range, |bytes| decode(bytes.ok_or_else(missing)?))
    }

    /// Whether the store answers a single attempt to read `key`.
    pub(crate) fn answers(&self, key: &str) -> bool {
        self.try_get(key, None, self.timeouts.get(Class::Foreground)).is_ok()
    }

    /// See [`ObjectStore::prepare`].
    pub(crate) fn prepare(&self, body: &Bytes) {
        self.store.prepare(body);
    }

    pub(crate) fn put(&self, key: &str, body: &Bytes) -> Result<()> {
        self.put_as(Class::of_upload(key, body.len()), key, body)
    }

    /// Like [`Self::put`], while a client waits.
    pub(crate) fn put_in_foreground(&self, key: &str, body: &Bytes) -> Result<()> {
        self.put_as(Class::Foreground, key, body)
    }

    /// Copies an object to the same key below `to`. The inner error is that of a denied copy.
    pub(crate) fn copy(&self, key: &str, to: &StoreUrl) -> Result<objects::Result<Copied>> {
        let copy = |timeout| match self.count(Operation::Put).copy(key, to, timeout) {
            Err(error) if error.is_denied_copy() => Ok(Err(error)),
            copied => copied.map(Ok),
        };
        self.retry(key, Class::Background, copy)
    }

    pub(crate) fn delete(&self, key: &str) -> Result<()> {
        self.retry(key, Class::Small, |timeout| self.count(Operation::Delete).delete(key, timeout))
    }

    /// Deletes with the long timeout of a copy. After an attempt that has timed out, no split can
    /// use the prefix again.
    pub(crate) fn delete_copy(&self, key: &str) -> Result<()> {
        let delete = |timeout| self.count(Operation::Delete).delete(key, timeout);
        self.retry(key, Class::Background, delete)
    }

    /// One page. Only an empty one ends a listing.
    pub(crate) fn list(&self, prefix: &str, after: &str) -> Result<Vec<Listed>> {
        self.retry(prefix, Class::Log, |timeout| {
            self.count(Operation::List).list(prefix, after, timeout)
        })
    }

    /// Writes an object unless the key exists. Returns the object that the key has afterwards.
    /// That is also `body` if an earlier attempt has written it. Another object has passed `check`.
    pub(crate) fn create(
        &self,
        key: &str,
        body: &Bytes,
        mode: Mode,
        check: impl Fn(&[u8]) -> Result<()>,
    ) -> Result<Bytes> {
        let class = match mode {
            Mode::Durable => Class::of_creation(key),
            Mode::Replica => Class::of_upload(key, body.len()),
        };
        let is_commit = mode == Mode::Durable && class == Class::Log;
        let may_hedge = Cell::new(is_commit && body.len() <= HEDGED_BYTES_MAX);
        let try_create = |timeout| {
            if may_hedge.take() {
                self.try_commit(key, body, timeout)
            } else {
                self.try_create(key, body, mode, timeout)
            }
        };
        let stored = self.retry(key, class, |timeout| match try_create(timeout)? {
            Created::Now => Ok(None),
            Created::Exists => self.try_get(key, None, timeout)?.map(Some).ok_or_else(|| {
                let message = "another request is writing the object".to_owned();
                objects::Error { kind: ErrorKind::Transient, message }
            }),
        })?;
        let checked = |stored: Bytes| check(&stored).map(|()| stored);
        match stored.map(checked) {
            None => Ok(body.clone()),
            Some(Err(error)) if error.kind == Kind::Corrupt => {
                let gone = || Error::unavailable(key, "the object was deleted meanwhile");
                self.get(key, checked)?.ok_or_else(gone)
            }
            Some(stored) => stored,
        }
    }

    /// The first attempt to write a slot. If its copy gets `Exists`, the slot may have the same
    /// bytes, as after any other repetition.
    fn try_commit(&self, key: &str, body: &Bytes, timeout: Duration) -> objects::Result<Created> {
        let (began, delay) = (self.now(), self.hedging.lock().begin());
        let store = self.count(Operation::Put);
        let Hedged { created, has_copy } = match delay {
            Some(delay) => store.create_hedged(key, body.clone(), timeout, delay),
            None => Hedged { created: store.create(key, body.clone(), timeout), has_copy: false },
        };
        let mut hedging = self.hedging.lock();
        if has_copy {
            self.count(Operation::Put);
        }
        if delay.is_some() {
            hedging.end(has_copy);
        }
        created.inspect(|_| hedging.record_response(self.now().saturating_sub(began)))
    }

    /// A replica has one writer, so it can do without conditions.
    fn try_create(
        &self,
        key: &str,
        body: &Bytes,
        mode: Mode,
        timeout: Duration,
    ) -> objects::Result<Created> {
        let unsupported = &self.unsupported_conditions;
        if unsupported.load(Ordering::Relaxed) < UNSUPPORTED_CONDITIONS_MAX {
            match self.count(Operation::Put).create(key, body.clone(), timeout) {
                Err(error) if error.kind == ErrorKind::Unsupported && mode == Mode::Replica => {}
                created => return created.inspect(|_| unsupported.store(0, Ordering::Relaxed)),
            }
        }
        self.count(Operation::Put).put(key, body.clone(), timeout)?;
        unsupported.fetch_add(1, Ordering::Relaxed);
        Ok(Created::Now)
    }

    fn put_as(&self, class: Class, key: &str, body: &Bytes) -> Result<()> {
        self.retry(key, class, |timeout| self.count(Operation::Put).put(key, body.clone(), timeout))
    }

    fn try_get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        timeout: Duration,
    ) -> objects::Result<Option<Bytes>> {
        self.count(Operation::Get).get(key, range, timeout)
    }

    /// Counts a request, and returns the store for it.
    fn count(&self, operation: Operation) -> &dyn ObjectStore {
        self.requests[operation as usize].fetch_add(1, Ordering::Relaxed);
        &*self.store
    }

    fn note_failure(&self, key: &str, error: &dyn std::error::Error) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        tracing::debug!(key, %error, "a request to the object store has failed");
    }

    fn retry<T>(
        &self,
        key: &str,
        class: Class,
        attempt: impl Fn(Duration) -> objects::Result<T>,
    ) -> Result<T> {
        let (start, mut pause) = (self.now(), PAUSE.start);
        let until = start + self.settings.timeout;
        while !self.is_closed() {
            let (began, usual) = (self.now(), self.timeouts.get(class));
            let deadline =
                if class == Class::Foreground { Some(&until) } else { self.deadline.get() };
            let result = attempt(deadline.map_or(usual, |it| it.saturating_sub(began).min(usual)));
            let took = self.now().saturating_sub(began);
            self.timeouts.adapt(class, usual, took, result.is_ok());
            if class == Class::Small && result.is_ok() {
                self.listing_pace.lock().response_time = took;
            }
            let error = match result {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.note_failure(key, &error);
            let last = match error.kind {
                ErrorKind::Transient => until,
                ErrorKind::Refused | ErrorKind::Unsupported => until.min(start + REFUSAL_TIMEOUT),
            };
            let is_over_key_limit = error.is_throttling() && is_overwritten(key);
            let wait = if is_over_key_limit { self.settings.overwrite_pause() } else { pause };
            if self.now() + wait >= last {
                return Err(Error::unavailable(key, error.message));
            }
            self.clock.sleep(wait);
            pause = (pause * 2).min(PAUSE.end);
        }
        Err(Error::unavailable(key, "the object store did not answer before the server stopped"))
    }
}

/// Whether a node writes `key` again and again. Some stores limit the rate for each key.
fn is_overwritten(key: &str) -> bool {
    key.starts_with(Heartbeat::PREFIX) || key.starts_with(Member::PREFIX)
}
