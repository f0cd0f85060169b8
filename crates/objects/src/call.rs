//! Runs a call of `object_store` on the calling thread, which also hashes and signs the body.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::unconstrained;

use crate::failure::{Failure, refused, root_cause, transient};
use crate::store::Error;

/// The threads that read, write and encrypt for all connections.
const IO_THREADS: usize = 2;
/// The additional time for bodies, which allows for a rate of 1 MB/s.
const TIME_PER_BYTE: Duration = Duration::from_micros(1);

tokio::task_local! {
    /// The running call. `object_store` passes no context to its requests for credentials.
    pub(crate) static CALL: Call;
}

/// The state that a call shares with its HTTP requests.
pub(crate) struct Call {
    start: Instant,
    timeout: Duration,
    /// The time from `start` to the deadline.
    allowed: Cell<Duration>,
    pub(crate) response_bytes_max: u64,
    pub(crate) last_request: Cell<Outcome>,
}

#[derive(Default)]
pub(crate) enum Outcome {
    #[default]
    NotSent,
    /// Waits for the service with this name.
    Waiting(&'static str),
    /// The service with this name has responded with a success.
    Succeeded(&'static str),
    Failed(Failure),
}

impl Call {
    pub(crate) fn new(timeout: Duration, response_bytes_max: u64) -> Self {
        Self {
            start: Instant::now(),
            timeout,
            allowed: timeout.into(),
            response_bytes_max,
            last_request: Cell::default(),
        }
    }

    /// Extends the deadline for a body that is about to be sent.
    pub(crate) fn allow_for(&self, bytes: usize) {
        let time = TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        self.allowed.update(|allowed| allowed.saturating_add(time));
    }

    /// Extends the deadline for a part of a response. The next part is due within the timeout.
    pub(crate) fn received(&self, bytes: usize) {
        self.allow_for(bytes);
        let next_part = self.start.elapsed().saturating_add(self.timeout);
        self.allowed.update(|allowed| allowed.min(next_part));
    }

    fn time_left(&self) -> Result<Duration, Error> {
        let allowed = self.allowed.get();
        allowed.checked_sub(self.start.elapsed()).ok_or_else(|| match self.last_request.take() {
            Outcome::Waiting(name) => transient(format!("{name}: timed out after {allowed:.1?}")),
            _ => transient(format!("timed out after {allowed:.1?} waiting for credentials")),
        })
    }

    pub(crate) fn explain(&self, error: &object_store::Error) -> Failure {
        match self.last_request.take() {
            Outcome::NotSent => refused(root_cause(error)).into(),
            Outcome::Waiting(name) | Outcome::Succeeded(name) => {
                transient(format!("{name}: invalid response: check the endpoint")).into()
            }
            Outcome::Failed(failure) => failure,
        }
    }
}

/// A runtime that async code may use and drop too, where tokio's own methods would panic.
pub(crate) struct Executor {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Executor {
    pub(crate) fn new() -> Result<Self, Error> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(IO_THREADS)
            .thread_name("object-store")
            .enable_all()
            .build()
            .map_err(|error| transient(format!("cannot start the client: {error}")))?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Blocks until `future` is done or the deadline has passed.
    pub(crate) fn run<T>(
        &self,
        call: Call,
        future: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Failure> {
        let _entered = self.handle.enter();
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        // A calling task cannot yield here, so its budget must not apply.
        let mut future = unconstrained(Box::pin(future));
        CALL.sync_scope(call, || {
            loop {
                match Pin::new(&mut future).poll(&mut Context::from_waker(&waker)) {
                    Poll::Ready(Ok(value)) => return Ok(value),
                    Poll::Ready(Err(error)) => return Err(CALL.with(|call| call.explain(&error))),
                    Poll::Pending => thread::park_timeout(CALL.with(Call::time_left)?),
                }
            }
        })
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
