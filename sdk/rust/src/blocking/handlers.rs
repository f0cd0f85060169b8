//! Runs the blocking handler of a subscription for several streams at a time.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread::{self, Scope};

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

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
        drop(reply.send(catch_unwind(AssertUnwindSafe(|| caller.run(|| handler(delivery))))));
    };
    let spawned = thread::Builder::new().spawn_scoped(scope, handle).map(drop);
    Box::pin(async move {
        spawned?;
        outcome.await?.unwrap_or_else(|panic| resume_unwind(panic))
    })
}
