//! The audit record of a request. It is opened before the admission and closed after the handler,
//! so that it has the result, whichever stage has decided that.

use std::sync::Arc;

use headwater_core::wire::path::Target;
use http::Extensions;

use super::Routing;
use crate::api::App;
use crate::api::route::{Bound, Route};
use crate::http::request::ids::RequestIds;
use crate::http::{HandlerResult, Head};
use crate::node::OwnerHandle;
use crate::node::owner_handle::audit_log::RecordedRequest;

/// The record that a request has to get.
#[derive(Clone, Copy)]
pub(super) struct DueRecord<'a> {
    owner: &'a OwnerHandle,
    action: &'static str,
}

/// A record that the request does not know yet.
pub(super) struct NewRecord<'a> {
    record: OpenRecord<'a>,
    ids: RequestIds,
}

/// A record that waits for the result of its request.
pub(super) struct OpenRecord<'a> {
    owner: &'a OwnerHandle,
    request: Arc<RecordedRequest>,
}

impl<'a> DueRecord<'a> {
    /// `None` if the route is not recorded. Only the owner serves those that are.
    #[inline]
    pub(super) fn of(route: &Route, target: &Target, bound: Bound<'a>) -> Option<Self> {
        let action = route.audit_log.action(target)?;
        let Bound::Owner(_, owner) = bound else { return None };
        Some(Self { owner, action })
    }

    pub(super) async fn open(self, app: &App, head: &Head) -> NewRecord<'a> {
        let Self { owner, action } = self;
        let address = owner.client_address(&app.config, head).await;
        let request = RecordedRequest::new(action, address);
        NewRecord { record: OpenRecord { owner, request }, ids: RequestIds::of_request(head) }
    }
}

impl<'a> NewRecord<'a> {
    /// Lets the handler find the record, and gives the request the id that is recorded.
    pub(super) fn attach(self, extensions: &mut Extensions) -> OpenRecord<'a> {
        extensions.insert(Arc::clone(&self.record.request));
        extensions.insert(self.ids);
        self.record
    }
}

impl OpenRecord<'_> {
    /// Records the result. A success is returned only when its record is durable.
    pub(super) async fn close(
        self,
        app: &App,
        head: &Head,
        routing: &Routing,
        result: HandlerResult,
    ) -> HandlerResult {
        let Self { owner, request } = self;
        match result {
            Ok(reply) => owner.record_success(head, &request).await.map(|()| reply),
            // The attempt that ends the request records it.
            Err(failure) if routing.goes_on_after(&failure) => Err(failure),
            Err(failure) => Err(owner.record_failure(&app.access, head, &request, failure).await),
        }
    }
}
