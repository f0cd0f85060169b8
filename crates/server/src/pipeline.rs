//! The stages of a request on the node that serves it. [`App::serve`] shows them in their order.
//!
//! Its callers in `dispatch` validate the request before, and make the response with `App::reply`
//! afterwards, because they may try a request again in between.

mod admit;
mod handle;
mod record;
mod reply;

use std::sync::Arc;

use self::admit::Arrival;
use self::record::DueRecord;
use crate::api::App;
use crate::api::route::{Bound, Route};
use crate::api::table::{self, RouteNo};
use crate::http::{Failure, HandlerResult, Head, Peer, RequestBody};

/// What [`App::serve`] gets and finds besides the request.
#[derive(Default)]
pub(crate) struct Routing {
    peer: Option<Peer>,
    route: Option<RouteNo>,
    /// Whether the request goes on after a failure of placement.
    is_forwarded_if_moved: bool,
}

impl App {
    /// Leads a request through its stages. `bind` gives the handler of its route an argument.
    ///
    /// The stages cannot change the request. They return what it has gained, and this function
    /// attaches it.
    pub(crate) async fn serve<'a>(
        self: &Arc<Self>,
        head: &mut Head,
        body: &mut RequestBody,
        routing: &mut Routing,
        bind: impl FnOnce(&'static Route) -> Bound<'a>,
    ) -> HandlerResult {
        #[cfg(test)]
        headwater_os::abort::provoke::panic_at("request");

        // The route. A 404 or 405 needs no credential, and counts against no limit.
        let target = head.valid_target()?;
        let route = routing.route.insert(table::find(&head.method, target)?).route();
        let bound = bind(route);

        // The audit record. It is opened this early, so that it records each later refusal.
        let mut record = None;
        if let Some(due) = DueRecord::of(route, target, bound) {
            if let Some(peer) = routing.peer {
                head.extensions.insert(peer);
            }
            let opened = Box::pin(due.open(self, head)).await;
            record = Some(opened.attach(&mut head.extensions));
        }

        // The admission, and the handler.
        let target = head.valid_target()?;
        let arrival = Arrival { app: self, head, target, route, engine: bound.engine() };
        let result = match arrival.admit(body).await {
            Ok(pass) => {
                let _permit = pass.attach(&mut head.extensions);
                self.handle(route, bound, head, body).await
            }
            Err(refusal) => Err(refusal),
        };

        // The permit is free again while the record waits for the log.
        match record {
            Some(record) => Box::pin(record.close(self, head, routing, result)).await,
            None => result,
        }
    }

    /// Whether a request would stay open for new data. One with `live` in its query does not, if
    /// its route ignores that, or refuses its credential.
    pub(crate) fn would_stay_open(&self, head: &Head) -> bool {
        let Some(target) = head.target() else { return false };
        let Ok(route) = table::find(&head.method, target).map(RouteNo::route) else {
            return false;
        };
        route.is_live(head) && self.access.permits_live_read(head, target, route.permission)
    }
}

impl Routing {
    /// For a request whose head does not have the address of its connection yet.
    pub(crate) fn from_peer(peer: Option<Peer>) -> Self {
        Self { peer, ..Self::default() }
    }

    /// For a request that is held or passed on to another cluster after a failure of placement.
    pub(crate) fn before_forwarding() -> Self {
        Self { is_forwarded_if_moved: true, ..Self::default() }
    }

    /// For a request that is refused without [`App::serve`].
    pub(crate) fn of(route: RouteNo) -> Self {
        Self { route: Some(route), ..Self::default() }
    }

    /// Whether the request has another attempt after `failure`, here or in another cluster.
    fn goes_on_after(&self, failure: &Failure) -> bool {
        self.is_forwarded_if_moved && failure.is_of_placement()
    }
}
