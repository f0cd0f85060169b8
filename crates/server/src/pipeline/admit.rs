//! The two steps in the admission of a request that depend on scope streams.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::path::Target;
use http::request::Parts;

use crate::api::App;
use crate::api::route::{Route, RouteName};
use crate::auth::Principal;
use crate::http::Failure;
use crate::http::access::admission::Admitted;
use crate::node::EngineHandle;

impl App {
    /// Reads the scope streams in the bucket of a request, and admits or denies it.
    #[inline(never)]
    pub(super) fn admit_by_scope_streams<'a: 'b, 'b>(
        &'a self,
        head: &'b Parts,
        target: &'b Target<'_>,
        route: &'b Route,
        engine: Option<&'b EngineHandle>,
        sender: Arc<Principal>,
    ) -> BoxFuture<'b, Result<Admitted<'a>, Failure>> {
        Box::pin(async move {
            let is_live = route.is_live(head);
            if let Some(engine) = engine {
                // Without a bucket in its path, the request lists the streams under `/v1/stream`.
                let bucket = target.bucket().unwrap_or_default();
                let _reading =
                    self.access.request_permit(head, || self.access.tenant(bucket), is_live)?;
                self.scope_streams.read(engine, &sender, bucket).await?;
            }
            self.access.decide(head, target, route.permission, is_live, sender)
        })
    }

    /// Whether a request is on a scope stream, or forks one, with the action `admin`. Reads count
    /// too, since a backend reads the tail before it appends. The handler of an append to many
    /// streams decides for each of them.
    #[inline]
    pub(super) fn manages_scope_streams(
        &self,
        head: &Parts,
        target: &Target<'_>,
        route: &Route,
        sender: &Principal,
    ) -> bool {
        if !self.access.auth().is_some_and(|auth| auth.has_scope_streams()) || sender.is_operator()
        {
            return false;
        }
        let forks_one = || {
            let fork = Fields::of(&head.headers).fork(self.config.public_url.as_deref());
            fork.ok().flatten().is_some_and(|fork| sender.administers_scope_stream(&fork.source))
        };
        match target {
            Target::Stream { name, .. } => {
                sender.administers_scope_stream(name)
                    || route.name == RouteName::Create && forks_one()
            }
            Target::BucketResource { bucket, .. } if route.name == RouteName::MultiAppend => {
                sender.may_administer_scope_streams(bucket)
            }
            _ => false,
        }
    }
}
