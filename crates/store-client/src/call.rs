//! Runs a call of `object_store` on the calling thread, which also hashes and signs the body.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use headwater_connector::root_cause;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::unconstrained;

use crate::deadline::Deadline;
use crate::failure::{Failure, refused, transient};
use crate::request::Request;
use crate::store::{Deletion, Error};

/// The threads that read, write and encrypt for all connections.
const IO_THREADS: usize = 2;

tokio::task_local! {
    /// The running call. `object_store` passes no context to its requests for credentials.
    pub(crate) static CALL: Call;
}

/// The state that a call shares with its HTTP requests.
pub(crate) struct Call {
    pub(crate) request: Request,
    pub(crate) deadline: Arc<Deadline>,
    pub(crate) last_request: Cell<Outcome>,
    /// What the response to a DELETE has shown.
    pub(crate) deletion: Cell<Option<Deletion>>,
}

#[derive(Default)]
pub(crate) enum Outcome {
    #[default]
    NotSent,
    /// Waits for a response. The text names the service and the request.
    Waiting(String),
    /// The request with this name has succeeded.
    Succeeded(String),
    Failed(Failure),
}

impl Call {
    pub(crate) fn new(request: Request, timeout: Duration) -> Self {
        let deadline = Arc::new(Deadline::new(timeout));
        Self { request, deadline, last_request: Cell::default(), deletion: Cell::default() }
    }

    fn time_left(&self) -> Result<Duration, Error> {
        self.deadline.time_left().ok_or_else(|| {
            let time = self.deadline.elapsed();
            transient(match self.last_request.take() {
                Outcome::Waiting(name) => format!("{name}: timed out after {time:.1?}"),
                _ => format!("timed out after {time:.1?} waiting for credentials"),
            })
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
