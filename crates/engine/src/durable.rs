//! Results that may be sent to a client only when the log is durable up to their entries.

use std::pin::Pin;
use std::task::{Context, Poll};

use headwater_core::refusal::Refusal;
use headwater_storage::allocation_timeout;

use super::EngineError;
use super::read_lease::LeaseWaiter;
use super::watermark::CommitWaiter;

/// Resolves when all entries that a result depends on are durable.
#[derive(Debug)]
pub enum Durable {
    /// They are durable already.
    Now,
    /// They are not durable yet. An error means that the log has stopped.
    Soon(CommitWaiter),
    /// Like `Soon`, for the owner of an object store, which also needs its lease.
    Leased(Box<LeaseWaiter>),
    /// One of them was not written, since the disk is slow to create the next log file.
    TimedOut,
}

impl Durable {
    /// Whether the entries are durable, for callers that drive the engine themselves.
    pub fn poll(&mut self) -> Result<bool, EngineError> {
        match self {
            Self::Now => Ok(true),
            Self::Soon(waiter) => waiter.check(),
            Self::Leased(waiter) => waiter.check(),
            Self::TimedOut => Err(allocation_timeout().into()),
        }
    }
}

impl Future for Durable {
    type Output = Result<(), EngineError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Self::Now => Poll::Ready(Ok(())),
            Self::Soon(waiter) => Pin::new(waiter).poll(cx),
            Self::Leased(waiter) => waiter.poll(cx),
            Self::TimedOut => Poll::Ready(Err(allocation_timeout().into())),
        }
    }
}

/// A result that may be sent to a client only when the state behind it is durable.
#[derive(Debug)]
pub struct DurableResult<T> {
    pub(super) value: Result<T, Refusal>,
    pub(super) durable: Durable,
}

impl<T> DurableResult<T> {
    /// Waits until the result is durable, and returns it.
    pub async fn wait(self) -> Result<Result<T, Refusal>, EngineError> {
        self.durable.await?;
        Ok(self.value)
    }

    /// The result without a wait. It may not be durable, so it must not be sent to clients.
    pub fn decided(&self) -> &Result<T, Refusal> {
        &self.value
    }

    /// The result without a wait, and what to wait for before it is sent. Results of several steps
    /// can thus share one wait.
    pub fn into_parts(self) -> (Result<T, Refusal>, Durable) {
        (self.value, self.durable)
    }

    /// Like [`Self::wait`], for callers that drive the engine themselves.
    pub fn poll(&mut self) -> Result<Option<&Result<T, Refusal>>, EngineError> {
        Ok(self.durable.poll()?.then_some(&self.value))
    }
}
