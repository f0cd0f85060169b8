//! Runs the blocking handler of a subscription for several streams at a time.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread::{self, Scope};

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use crate::cancellation::{note, watching_thread};
use crate::error::BoxError;
use crate::runtime::CallersRuntime;
use crate::subscription::Delivery;

/// Calls `handler` on a new thread. Its panic continues in the future.
pub(super) fn spawn<'scope>(
    scope: &'scope Scope<'scope, '_>,
    caller: &'scope CallersRuntime,
    handler: &'scope (impl Fn(Delivery) -> Result<(), BoxError> + Sync),
    delivery: Delivery,
) -> BoxFuture<'static, Result<(), BoxError>> {
    let (reply, outcome) = oneshot::channel();
    let handle = move || {
        let run = || watching_thread(|| caller.run(|| handler(delivery)));
        drop(reply.send(catch_unwind(AssertUnwindSafe(run))));
    };
    let spawned = thread::Builder::new().spawn_scoped(scope, handle).map(drop);
    Box::pin(async move {
        spawned?;
        let (result, is_noticed) = outcome.await?.unwrap_or_else(|panic| resume_unwind(panic));
        note(is_noticed);
        result
    })
}
