//! Blocking work for a response, such as reads of the disk.

use headwater_storage::{Chunk, Error, Reader};

use super::failure::Failure;
use crate::blocking;

/// Reads the next chunk, and returns it with the reader.
pub(crate) async fn next(mut reader: Reader) -> Result<Option<(Chunk, Reader)>, Failure> {
    if reader.is_at_end() {
        return Ok(None);
    }
    if let Some(chunk) = reader.next_now()? {
        return Ok(Some((chunk, reader)));
    }
    blocking(move || Ok(reader.next()?.map(|chunk| (chunk, reader)))).await
}

/// Runs blocking work. A panic in it fails only this request.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Failure> {
    let work = move || {
        #[cfg(test)]
        {
            headwater_system::abort::provoke::hang();
            headwater_system::abort::provoke::panic_at("blocking");
        }
        work()
    };
    match blocking::spawn(work).await {
        Ok(result) => Ok(result?),
        Err(_panicked) => Err(Failure::panicked()),
    }
}
