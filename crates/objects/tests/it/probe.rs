//! The probe against stores with defects and transient errors.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use headwater_objects::ErrorKind::{Refused, Transient, Unsupported};
use headwater_objects::{Created, Error, Listed, MemoryStore, ObjectStore, Result, probe};

use crate::LONG;
use crate::mock::{Mock, failure};

type Create = fn(&MemoryStore, &str, Bytes, Duration) -> Result<Created>;

struct Faulty {
    store: MemoryStore,
    create: Create,
    error_percent: u64,
    requests: AtomicU64,
}

impl Faulty {
    fn new(create: Create, error_percent: u64) -> Self {
        Self { store: MemoryStore::default(), create, error_percent, requests: 0.into() }
    }

    /// A fault loses the request, loses the response, or returns `conflict`.
    fn request<T>(&self, conflict: Option<T>, apply: impl FnOnce() -> Result<T>) -> Result<T> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(number) % 100;
        let lost = Error { kind: Transient, message: "lost".into() };
        match random % 3 {
            _ if random >= self.error_percent => apply(),
            0 => Err(lost),
            1 => apply().and(Err(lost)),
            _ => conflict.ok_or(lost),
        }
    }
}

impl ObjectStore for Faulty {
    fn create(&self, key: &str, body: Bytes, _: Duration) -> Result<Created> {
        self.request(Some(Created::Exists), || (self.create)(&self.store, key, body, LONG))
    }

    fn put(&self, _: &str, _: Bytes, _: Duration) -> Result<()> {
        unreachable!("the probe replaces nothing")
    }

    fn get(&self, key: &str, range: Option<Range<u64>>, _: Duration) -> Result<Option<Bytes>> {
        self.request(None, || self.store.get(key, range, LONG))
    }

    fn delete(&self, key: &str, _: Duration) -> Result<()> {
        self.request(None, || self.store.delete(key, LONG))
    }

    fn list(&self, _: &str, _: &str, _: Duration) -> Result<Vec<Listed>> {
        unreachable!("the probe lists nothing")
    }
}

#[test]
fn an_atomic_store_passes() {
    for error_percent in [0, 30] {
        let faulty = Faulty::new(MemoryStore::create, error_percent);
        assert_eq!(probe(&faulty, 1, 20), Ok(()));
        assert!(faulty.store.objects().is_empty());
        assert_eq!(faulty.requests.into_inner() == 20 * (16 + 3), error_percent == 0);
    }
}

#[test]
fn a_store_that_does_not_fence_is_unsupported() {
    let ignores: Create = |store, key, body, _| store.put(key, body, LONG).and(Ok(Created::Now));
    let has_no_lock: Create = |store, key, body, _| {
        if store.objects().contains_key(key) {
            return Ok(Created::Exists);
        }
        thread::sleep(Duration::from_millis(20));
        store.put(key, body, LONG).and(Ok(Created::Now))
    };
    let replaces: Create = |store, key, body, _| {
        Ok(store.objects().insert(key.into(), body).map_or(Created::Now, |_| Created::Exists))
    };
    for (create, reason) in [(ignores, "of 16"), (has_no_lock, "of 16"), (replaces, "replaced")] {
        for error_percent in [0, 30] {
            let faulty = Faulty::new(create, error_percent);
            let error = probe(&faulty, 1, 20).unwrap_err();
            assert!(error.kind == Unsupported && error.message.contains(reason), "{error}");
            assert!(faulty.store.objects().is_empty());
        }
    }
}

#[test]
fn a_store_that_only_reports_conflicts_does_not_pass() {
    let faulty = Faulty::new(|_, _, _, _| Ok(Created::Exists), 0);
    assert_eq!(probe(&faulty, 1, 20).unwrap_err().kind, Transient);
}

#[test]
fn lasting_errors_end_the_probe() {
    for (status, kind) in [(403, Refused), (501, Unsupported), (503, Transient)] {
        assert_eq!(probe(&*Mock::always(failure(status, "")).s3(), 1, 20).unwrap_err().kind, kind);
    }
}

#[test]
fn a_silent_store_is_transient() {
    assert_eq!(probe(&*Mock::always(String::new()).s3(), 1, 20).unwrap_err().kind, Transient);
}
