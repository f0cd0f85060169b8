//! The one thread that serves the connections, timers and tasks of all blocking clients.

use std::cell::Cell;
use std::future::pending;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::task::coop::unconstrained;

use crate::error::{HeadwaterError, Result};

/// The most threads for work that blocks: token functions, models and the lookup of names.
const MAX_POOL_THREADS: usize = 16_384;
const THREAD_NAME: &str = "headwater";

static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);

thread_local! {
    static IS_THIS_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Starts the thread at the first call. It lasts as long as the process.
pub(crate) fn handle() -> Result<Handle> {
    let mut runtime = RUNTIME.lock();
    match &*runtime {
        Some(handle) => Ok(handle.clone()),
        None => Ok(runtime.insert(start()?).clone()),
    }
}

fn start() -> Result<Handle> {
    let (reply, started) = mpsc::sync_channel(1);
    let serve = move || {
        IS_THIS_THREAD.set(true);
        let mut builder = Builder::new_current_thread();
        builder.enable_all().thread_name(THREAD_NAME).max_blocking_threads(MAX_POOL_THREADS);
        match builder.build() {
            Ok(runtime) => {
                drop(reply.send(Ok(runtime.handle().clone())));
                runtime.block_on(pending::<()>());
            }
            Err(error) => drop(reply.send(Err(HeadwaterError::network(error)))),
        }
    };
    thread::Builder::new()
        .name(THREAD_NAME.into())
        .spawn(serve)
        .map_err(HeadwaterError::network)?;
    started.recv().map_err(HeadwaterError::network)?
}

pub(crate) fn is_this_thread() -> bool {
    IS_THIS_THREAD.get()
}

/// Unlike Tokio's function of this name, it works inside a runtime, inside itself, and in the
/// destructor of a thread-local value.
pub(crate) fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> Result<T> {
    if !is_thread_ending() {
        return block_on_this_thread(future);
    }
    thread::scope(|scope| {
        let helper = thread::Builder::new().spawn_scoped(scope, || block_on_this_thread(future));
        helper.map_err(HeadwaterError::network)?.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}

/// Whether Tokio's state for this thread is destroyed.
fn is_thread_ending() -> bool {
    Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed())
}

/// Runs a future that calls functions of the application, which need not be `Send`.
pub(crate) fn block_on_this_thread<T>(future: impl Future<Output = T>) -> Result<T> {
    if is_thread_ending() {
        return Err(HeadwaterError::bad_argument(
            "this method does not work while its thread ends",
        ));
    }
    let handle = handle()?;
    let _entered = handle.enter();
    let signal = Arc::new(Signal { thread: thread::current(), is_set: AtomicBool::new(false) });
    let waker = Waker::from(signal.clone());
    // Inside a task, Tokio would otherwise pause the future until that task yields.
    let mut future = pin!(unconstrained(future));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Ok(output);
        }
        while !signal.is_set.swap(false, Ordering::Acquire) {
            thread::park();
        }
    }
}

struct Signal {
    thread: Thread,
    is_set: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// The runtime of the code that calls a blocking method, if it has one.
pub(crate) struct CallersRuntime(Option<Handle>);

impl CallersRuntime {
    pub(crate) fn current() -> Self {
        Self(Handle::try_current().ok())
    }

    /// Runs a function of the application, so that its `tokio::spawn` uses that runtime.
    pub(crate) fn run<T>(&self, function: impl FnOnce() -> T) -> T {
        let _entered = self.0.as_ref().map(Handle::enter);
        function()
    }
}
