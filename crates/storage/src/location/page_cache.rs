//! Reads small parts of an index from the operating system's page cache. For a short stream, a
//! change to a thread that may wait would take longer than the whole read.

use std::io;
use std::sync::Arc;

use headwater_format::disk::DiskFile;
use headwater_format::error::{Error, Result};

use super::{Blocking, HandleKey, Location};

/// Verifying and parsing more would delay the other work of the caller's thread.
const READ_BYTES_MAX: usize = 16 << 10;

/// A file whose reads fail with `WouldWait` unless their bytes are in memory.
struct NonBlockingFile(Arc<dyn DiskFile>);

impl Location {
    /// A file for reads of its index, which wait only as far as `blocking` allows.
    pub(super) fn index_handle(
        &self,
        key: HandleKey,
        blocking: Blocking,
    ) -> Result<Arc<dyn DiskFile>> {
        let file = self.handle(key, blocking)?;
        Ok(if blocking == Blocking::Forbidden { Arc::new(NonBlockingFile(file)) } else { file })
    }
}

impl DiskFile for NonBlockingFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let len = buf.len();
        let is_read = len <= READ_BYTES_MAX && self.0.read_now(buf, position)? == Some(len);
        if is_read { Ok(len) } else { Err(io::Error::other(Error::would_wait())) }
    }

    /// Asking for the length can wait too. A read beyond the end is left to a blocking one.
    fn len(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}
