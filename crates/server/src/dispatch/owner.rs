//! The requests to a node that has an engine: the owner of an object store, or a single server.

use std::sync::Arc;

use headwater_engine::Engine;
use http::{Method, StatusCode, Version};
use tokio::time::Instant;

use super::uplink::identity::options;
use crate::api::route::{Bound, Route, Serve};
use crate::api::{App, Node};
use crate::http::request::validation;
use crate::http::response::spare_headers;
use crate::http::{Head, Peer, Reply, RequestBody};
use crate::node::OwnerHandle;
use crate::node::owner_handle::OwnerState;
use crate::pipeline::Routing;

/// Serves all routes, on a node that has an engine.
pub(super) struct OwnerService {
    pub(super) app: Arc<App>,
    pub(super) owner: OwnerHandle,
    pub(super) node: Node,
}

impl OwnerService {
    pub(super) fn new(app: &Arc<App>, engine: &Arc<Engine>, state: &Arc<OwnerState>) -> Arc<Self> {
        let owner = OwnerHandle::new(&app.config, &app.telemetry, &app.load, engine, state);
        Arc::new(Self { app: Arc::clone(app), node: Node::Owner(owner.clone()), owner })
    }

    /// Answers a request. Failures become responses too, so this never fails.
    #[inline]
    pub(super) fn answer(
        self: Arc<Self>,
        mut head: Head,
        mut body: RequestBody,
        peer: Option<Peer>,
    ) -> impl Future<Output = Reply> + Send + 'static {
        let began = Instant::now();
        // Not an `async fn`: that would store its arguments twice in the future.
        async move {
            let mut routing = Routing::from_peer(peer);
            let answer = match validation::validate(&mut head) {
                Ok(()) if head.method == Method::OPTIONS => {
                    Ok(options(&head.headers, self.owner.engine.remote()))
                }
                Ok(()) => {
                    self.app.serve(&mut head, &mut body, &mut routing, |it| self.bind(it)).await
                }
                Err(failure) => Err(failure),
            };
            let mut reply = self.app.reply(answer, &mut head, &body, &routing, began);
            if !body.is_end() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
                Box::pin(self.app.discard_and_delay(body, &head, &mut reply)).await;
            }
            if head.version != Version::HTTP_2 {
                spare_headers::give(std::mem::take(&mut head.headers));
            }
            reply
        }
    }

    pub(super) fn bind(&self, route: &'static Route) -> Bound<'_> {
        match &route.serve {
            Serve::AnyNode(handler) => Bound::AnyNode(handler, &self.owner.handle),
            Serve::Owner(handler) => Bound::Owner(handler, &self.owner),
            Serve::ThisNode(handler) => Bound::ThisNode(handler, &self.node),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt as _;
    use headwater_core::audit_log::AuditStream;
    use headwater_engine::Dependencies;
    use headwater_engine::clock::SystemClock;
    use headwater_storage::{MemDisk, Options};
    use tokio::sync::watch;

    use super::*;
    use crate::api::route::Handler;
    use crate::api::route_names;
    use crate::common::metrics::Metrics;
    use crate::config::Config;
    use crate::config::descriptors::DescriptorLimits;
    use crate::http::Body;
    use crate::http::{Shutdown, Telemetry, Traces};
    use crate::node::audit_log::AuditLog;
    use crate::node::held_batches::HeldBatches;

    /// glibc caches freed blocks of up to this many bytes for each thread.
    const TCACHE_BYTES_MAX: usize = 1032;

    /// Its engine commits only when the test says so.
    fn service() -> Arc<OwnerService> {
        let (disk, clock) = (Arc::new(MemDisk::new()), Box::new(SystemClock::new()));
        let options = Options { log_file_bytes: 64 << 10, ..Options::default() };
        let dependencies = Dependencies { disk, clock, log_id: 1, directory_id: 2 };
        let engine = Engine::open(dependencies, options).unwrap();
        let (config, metrics) = (Config::default(), Arc::new(Metrics::new(route_names(), 0)));
        let shares = DescriptorLimits::of_this_process(&config, 1).unwrap();
        let telemetry = Telemetry::new(metrics, Traces::start(false).unwrap());
        let audit_log = Arc::new(AuditLog::start(&config).unwrap());
        let shutdown = Shutdown::new(watch::channel(false).1);
        let app = Arc::new(App::new(config, shares, telemetry, shutdown, engine.clone()).unwrap());
        let held_batches = HeldBatches::new(Arc::clone(&app.config), Arc::clone(&app.shutdown));
        OwnerService::new(&app, &engine, &OwnerState::new(audit_log, held_batches))
    }

    #[tokio::test]
    async fn the_response_of_a_handler_that_passes_no_record_waits_for_one() {
        let (service, mut body) = (service(), RequestBody::empty());
        let OwnerService { app, owner, .. } = &*service;
        // A recorded route, with a handler that records nothing.
        let mut head = Head::new(http::Request::put("/demo").body(()).unwrap().into_parts().0);
        let handler = Handler::Server(|_, _| Box::pin(ready(Ok(Reply::new(Body::empty())))));
        let mut routing = Routing::default();
        let bind = |_| Bound::Owner(&handler, owner);
        let mut answer = Box::pin(app.serve(&mut head, &mut body, &mut routing, bind));
        assert!((&mut answer).now_or_never().is_none());
        owner.engine.commit().unwrap();
        assert!(answer.await.is_ok());
        let stored = owner.engine.lookup(&AuditStream::Changes.name()).peek();
        assert_eq!(stored.unwrap().next.0, 1);
    }

    fn future_size<F>(_: fn(Arc<OwnerService>, Head, RequestBody, Option<Peer>) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_response_future_fits_a_small_allocation() {
        let size = future_size(OwnerService::answer);
        assert!(size <= TCACHE_BYTES_MAX, "{size}");
    }
}
