//! Lets a thread read without downloads, so that reads that wait for the store can be moved to
//! other threads. The mode belongs to the thread, since the calls pass through storage, which
//! knows only files.

use std::cell::Cell;
use std::time::Duration;

use headwater_format::error::{Error, Result};

/// A read has failed because it needs a download. It can be repeated where it may wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheMiss {
    /// How long a read may wait for the store.
    pub timeout: Duration,
}

#[derive(Clone, Copy)]
enum Downloads {
    Allowed,
    Forbidden(Option<CacheMiss>),
}

thread_local! {
    static DOWNLOADS: Cell<Downloads> = const { Cell::new(Downloads::Allowed) };
}

/// Restores the mode of a thread, even after a panic.
struct Restore(Downloads);

/// Runs `read` with local files and cached blocks only.
pub fn cached_only<T>(read: impl FnOnce() -> Result<T>) -> Result<Result<T>, CacheMiss> {
    let _restore = Restore(DOWNLOADS.replace(Downloads::Forbidden(None)));
    match (read(), DOWNLOADS.get()) {
        (Err(_), Downloads::Forbidden(Some(miss))) => Err(miss),
        (result, _) => Ok(result),
    }
}

/// Fails with `WouldWait` inside [`cached_only`]. A reader's thread calls it before it starts a
/// download or waits for one.
pub(crate) fn check_download(timeout: Duration) -> Result<()> {
    if let Downloads::Allowed = DOWNLOADS.get() {
        return Ok(());
    }
    DOWNLOADS.set(Downloads::Forbidden(Some(CacheMiss { timeout })));
    Err(Error::would_wait())
}

impl Drop for Restore {
    fn drop(&mut self) {
        DOWNLOADS.set(self.0);
    }
}
