//! The interface to an object store.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::url::StoreUrl;

/// The most objects in one page of a listing.
pub const PAGE_OBJECTS_MAX: usize = 1_000;

/// The objects below one prefix of a bucket. Keys are relative to that prefix.
///
/// Writes are atomic, and `get` sees each write that has been answered. Listings may be out of
/// date. A write that fails may still be applied, also much later. A call times out when it has
/// made no progress for `timeout`. After a large upload, the response gets additional time.
pub trait ObjectStore: Send + Sync {
    /// Writes an object unless the key exists (put-if-absent).
    fn create(&self, key: &str, body: Bytes, timeout: Duration) -> Result<Created>;

    /// Like [`Self::create`]. If there is no response after `delay`, it sends a copy of the request
    /// on another connection. The first response counts, unless it is an error of the copy. The
    /// other request may still be applied. By default, no copy is sent.
    fn create_hedged(&self, key: &str, body: Bytes, timeout: Duration, _delay: Duration) -> Hedged {
        Hedged { created: self.create(key, body, timeout), has_copy: false }
    }

    /// Computes checksums of a `body` that will soon be written, so that its request leaves sooner.
    fn prepare(&self, _body: &Bytes) {}

    /// Writes an object, and replaces an existing one.
    fn put(&self, key: &str, body: Bytes, timeout: Duration) -> Result<()>;

    /// Reads an object, or a range of it. The range must start inside the object, and may end
    /// beyond it. `None` if the bucket exists and has no such object.
    fn get(&self, key: &str, range: Option<Range<u64>>, timeout: Duration)
    -> Result<Option<Bytes>>;

    /// Copies an object inside the store, to the same key below `to`, and replaces an existing one.
    /// `to` must pass [`StoreUrl::check_sibling`]. The store has `timeout` for the whole copy.
    ///
    /// Unlike other writes, a copy that fails may leave an incomplete object, so only
    /// [`Copied::Done`] shows a success. By default, the store cannot copy.
    fn copy(&self, _key: &str, _to: &StoreUrl, _timeout: Duration) -> Result<Copied> {
        Err(Error { kind: ErrorKind::Unsupported, message: "the store cannot copy objects".into() })
    }

    /// Deletes an object, if it exists.
    fn delete(&self, key: &str, timeout: Duration) -> Result<()>;

    /// The first objects whose keys begin with `prefix` and sort after `after`, in order. `prefix`
    /// ends with `/`. Only an empty page ends a listing.
    ///
    /// `after` must not name a folder without its final `/`: `SeaweedFS` then skips the folder.
    /// Azure skips a key that continues `after` with a character before `-`, such as a space.
    fn list(&self, prefix: &str, after: &str, timeout: Duration) -> Result<Vec<Listed>>;

    /// What the operator must check, if `get` at this endpoint is known to miss answered writes
    /// with some settings.
    fn consistency_warning(&self) -> Option<&'static str> {
        None
    }

    /// What the responses to `delete` have shown so far. `None` before the first one.
    fn deletion(&self) -> Option<Deletion> {
        Some(Deletion::Final)
    }
}

/// What a store does with a deleted object. Of two observations, the greater one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deletion {
    /// Nothing shows that it keeps the object.
    Final,
    /// It is Google's, which has soft delete by default. No response shows whether that is off.
    MaybeSoft,
    /// It has soft delete.
    Soft,
    /// It has versioning, and keeps the object as a noncurrent version.
    Versioned,
}

/// The result of a put-if-absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Created {
    /// This request wrote the object.
    Now,
    /// The key exists, perhaps from an earlier attempt, or another request is writing it.
    Exists,
}

/// The result of [`ObjectStore::copy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Copied {
    /// The copy is complete.
    Done,
    /// The bucket exists and has no such object.
    SourceMissing,
}

/// The result of [`ObjectStore::create_hedged`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hedged {
    /// The response that counts. `Exists` may be caused by the other request.
    pub created: Result<Created>,
    /// Whether the copy was sent.
    pub has_copy: bool,
}

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its key.
    pub key: String,
    /// Its length in bytes.
    pub len: u64,
}

/// The result of a request.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Whether another attempt can help.
    pub kind: ErrorKind,
    /// What happened, in one line without credentials.
    pub message: String,
}

/// Whether another attempt can help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// It can pass by itself: a timeout, a broken connection, a proxy's page, 429 or 503.
    Transient,
    /// The credentials, the permissions, the region or the bucket are wrong.
    Refused,
    /// The store does not implement the request.
    Unsupported,
}
