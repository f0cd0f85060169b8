//! Runs the blocking handler of a subscription for several streams at a time.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, mpsc};
use std::thread::{self, Scope};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::cancellation::{note, watching_thread};
use crate::error::BoxError;
use crate::runtime::CallersRuntime;
use crate::subscription::Delivery;

/// The handler's result and whether it has noticed a cancellation, or its panic.
type Outcome = thread::Result<(Result<(), BoxError>, bool)>;

/// A thread, which ends when this is dropped.
type Thread = mpsc::Sender<(Delivery, oneshot::Sender<Outcome>)>;

/// Returns a function that calls `handler` on another thread. Its panic continues in the future.
///
/// Starting a thread costs more than a small batch, so the threads last as long as the function.
pub(super) fn on_threads<'scope>(
    scope: &'scope Scope<'scope, '_>,
    caller: &'scope CallersRuntime,
    handler: &'scope (impl Fn(Delivery) -> Result<(), BoxError> + Sync),
) -> impl Fn(Delivery) -> BoxFuture<'static, Result<(), BoxError>> {
    let start = move || {
        let (thread, calls): (Thread, _) = mpsc::channel();
        let serve = move || {
            for (delivery, reply) in calls {
                let run = || watching_thread(|| caller.run(|| handler(delivery)));
                drop(reply.send(catch_unwind(AssertUnwindSafe(run))));
            }
        };
        thread::Builder::new().spawn_scoped(scope, serve).map(|_| thread)
    };
    let idle: Arc<Mutex<Vec<Thread>>> = Arc::default();
    move |delivery| {
        let thread = idle.lock().pop().map_or_else(start, Ok);
        let idle = idle.clone();
        Box::pin(async move {
            let (thread, (reply, outcome)) = (thread?, oneshot::channel());
            thread.send((delivery, reply))?;
            let (result, is_noticed) = outcome.await?.unwrap_or_else(|panic| resume_unwind(panic));
            idle.lock().push(thread);
            note(is_noticed);
            result
        })
    }
}
