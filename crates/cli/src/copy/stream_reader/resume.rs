//! Requests a response again if its connection breaks, and passes on each of its bytes once.

use super::page::Each;
use crate::client::retry;
use crate::failure::Failure;
use crate::interrupt;

/// Retries of a response while the server is unavailable: about half a minute.
pub(super) const RETRIES_MAX: u64 = 10;

/// The progress within consecutive responses. A repeated response can end earlier than the broken
/// one, so the progress can reach into the next response.
#[derive(Default)]
pub(super) struct Resume {
    /// The bytes from the start of the next response that were passed on already.
    passed: usize,
}

impl Resume {
    /// Repeats `read` until it has read a whole response. A failure of `each` is not retried.
    pub(super) fn read<T>(
        &mut self,
        each: Each<'_>,
        mut read: impl FnMut(Each<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        retry::while_unavailable(Some(RETRIES_MAX), || {
            let mut received = 0;
            let mut is_refused = false;
            let result = read(&mut |message| {
                interrupt::check()?;
                let new = message.get(self.passed - received..).unwrap_or_default();
                received += message.len();
                self.passed += new.len();
                if new.is_empty() { Ok(()) } else { each(new).inspect_err(|_| is_refused = true) }
            });
            if result.is_ok() {
                self.passed -= received;
            }
            if is_refused { Ok(result) } else { result.map(Ok) }
        })?
    }
}
