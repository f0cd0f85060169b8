//! Runs the handler of an admitted request, and checks its result against what has happened since.

use std::sync::Arc;

use headwater_core::wire::problem::Effect;

use crate::api::handlers::openapi;
use crate::api::route::{Bound, Route};
use crate::api::{App, Call};
use crate::http::access::permission::Permission;
use crate::http::{Failure, HandlerResult, Head, Reply, RequestBody};
use crate::node::EngineHandle;

impl App {
    pub(super) async fn handle(
        self: &Arc<Self>,
        route: &Route,
        bound: Bound<'_>,
        head: &Head,
        body: &mut RequestBody,
    ) -> HandlerResult {
        let target = head.valid_target()?;
        // After the admission, because with `--conceal` the refusal depends on the sender.
        self.access.check_write_origin(head, target)?;
        if route.body.is_some() {
            body.expect_digest(&head.headers);
        }
        let refusal = match bound.run(route, Call { app: self, head, body }, target).await {
            Ok(reply) => return complete_success(route, bound, head, reply),
            Err(failure) => match bound.engine() {
                Some(engine) => Box::pin(self.complete_refusal(engine, route, head, failure)),
                None => return Err(failure),
            },
        };
        Err(refusal.await)
    }

    /// Completes the refusal of a handler. If that has denied a further permission, such as for the
    /// source of a fork, the request counts for its client instead of its bucket.
    async fn complete_refusal(
        &self,
        engine: &EngineHandle,
        route: &Route,
        head: &Head,
        failure: Failure,
    ) -> Failure {
        // The drop after a split may have removed what the request has not found.
        if let Err(moved) = engine.check_not_moved(head)
            && failure.summary().effect != Some(Effect::Unknown)
        {
            return moved.into();
        }
        // Requests on many streams return their tokens themselves.
        if !matches!(route.permission, Permission::Within(_))
            && failure.summary().code == "FORBIDDEN"
            && let Some(bucket) = head.bucket_id()
            && let Err(limited) = engine.count_as_denied(&self.access, head, &bucket).await
        {
            return limited;
        }
        engine.identify_refusal(head, failure).await
    }
}

/// Refuses a read whose bucket has moved meanwhile, since a split may have dropped a part of what
/// it has read. The lookups of the other routes check that themselves.
#[inline]
fn complete_success(route: &Route, bound: Bound<'_>, head: &Head, reply: Reply) -> HandlerResult {
    let missing = || openapi::undescribed(Some(route), reply.headers());
    debug_assert_eq!(missing(), None, "OpenAPI lacks a header of {}", route.name);
    debug_assert_eq!(openapi::compare(route.docs.returns, &reply), Ok(()), "OpenAPI");
    if let Bound::Owner(_, owner) = bound
        && head.method.is_safe()
    {
        owner.handle.check_not_moved(head)?;
    }
    Ok(reply)
}
