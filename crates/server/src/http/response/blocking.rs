//! Blocking work for a response, such as reads of the disk.

use headwater_replication::cached_only;
use headwater_storage::{Chunk, Error, Reader};

use super::failure::Failure;
use crate::common::blocking::{self, DISK, DOWNLOAD};
use crate::common::limits::{Tenant, released_during};

/// Reads the next chunk, and returns it with the reader.
pub(crate) async fn next(
    tenant: Tenant,
    mut reader: Reader,
) -> Result<Option<(Chunk, Reader)>, Failure> {
    if reader.is_at_end() {
        return Ok(None);
    }
    if let Some(chunk) = reader.next_now()? {
        return Ok(Some((chunk, reader)));
    }
    // Boxed, since most chunks come from memory.
    let (chunk, reader) = Box::pin(read(tenant, reader, Reader::next)).await?;
    Ok(chunk.map(|chunk| (chunk, reader)))
}

/// Reads stored data from `source`, and returns that too. A read that needs a download is repeated
/// on a thread for downloads, so that it delays no work that needs none.
pub(crate) async fn read<S: Send + 'static, T: Send + 'static>(
    tenant: Tenant,
    mut source: S,
    read: impl Fn(&mut S) -> Result<T, Error> + Send + 'static,
) -> Result<(T, S), Failure> {
    let attempt = provocable(move || (cached_only(|| read(&mut source)), source, read));
    let (cached, mut source, read) = DISK.thread(tenant).await.run(attempt).await?;
    let miss = match cached {
        Ok(result) => return Ok((result?, source)),
        Err(miss) => miss,
    };
    let thread = async { tokio::time::timeout(miss.timeout, DOWNLOAD.thread(tenant)).await.ok() };
    // Boxed, since few reads get here.
    let thread = Box::pin(released_during(tenant, thread)).await;
    let thread =
        thread.ok_or_else(|| Error::unavailable("", "earlier downloads have not ended in time"))?;
    Ok(thread.run(move || read(&mut source).map(|read| (read, source))).await??)
}

/// Runs blocking work that does not wait for an object store.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Failure> {
    Ok(blocking::spawn(provocable(work)).await??)
}

/// Lets tests make `work` hang or panic.
fn provocable<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || {
        #[cfg(test)]
        {
            headwater_os::abort::provoke::hang();
            headwater_os::abort::provoke::panic_at("blocking");
        }
        work()
    }
}
