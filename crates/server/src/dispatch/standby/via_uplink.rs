//! Serves a request over the uplink of this worker. While there is none, the request is held like
//! a proxied one. It is served again only if the attempt before has had no effect.

use std::sync::Arc;

use headwater_uplink::RETRY_PAUSE;
use headwater_uplink::codec::BODY_BYTES_MAX;
use http::StatusCode;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::Standby;
use super::link::Link;
use crate::api::route::{Bound, Handler, Serve};
use crate::api::table::RouteNo;
use crate::auth::Principal;
use crate::common::metrics::ProxyReason;
use crate::dispatch::placement;
use crate::dispatch::proxy::{headers, hold};
use crate::http::access::admission::principal;
use crate::http::bodies::BodyMemory;
use crate::http::request::head::is_read;
use crate::http::{Failure, HandlerResult, Head, RequestBody};
use crate::node::EngineHandle;
use crate::node::engine_handle::uplink::{Retry, UplinkRequest};
use crate::pipeline::Routing;

/// If the keys change during this many attempts, the request is proxied.
const ATTEMPTS_MAX: usize = 3;

impl Standby {
    /// The response, or why the owner has to make it. `memory` counts a body that was put back.
    pub(super) async fn serve_over_uplink(
        &self,
        head: &mut Head,
        body: &mut RequestBody,
        memory: &mut BodyMemory,
        route: Option<RouteNo>,
    ) -> Result<HandlerResult, ProxyReason> {
        let route = route.ok_or(ProxyReason::Route)?.route();
        let Serve::AnyNode(handler) = &route.serve else { return Err(ProxyReason::Route) };
        let is_live = route.is_live(head);
        let is_short = body.declared_len().is_some_and(|len| len <= BODY_BYTES_MAX);
        if !(is_short || is_read(&head.method, &head.uri)) || headers::is_from_standby(head) {
            return Err(ProxyReason::Request);
        }
        let (mut links, mut deadline, mut attempts) = (self.link.subscribe(), None, 0);
        loop {
            let (link, began) = (links.borrow_and_update().clone(), Instant::now());
            let reason = match link {
                Link::Refused => return Err(ProxyReason::NoUplink),
                Link::Down(reason) => reason,
                Link::Up(client) if !client.is_usable() => "it stops, or lacks its lease".into(),
                Link::Up(client) => {
                    let uplink =
                        UplinkRequest::new(client, &self.cluster).ok_or(ProxyReason::NoUplink)?;
                    attempts += 1;
                    match self.attempt(handler, uplink, head, body, memory).await {
                        Ok(answer) => return Ok(answer),
                        Err(Retry::Now) if attempts < ATTEMPTS_MAX => continue,
                        Err(Retry::Now | Retry::Proxy) => return Err(ProxyReason::Request),
                        Err(Retry::Later) => "it has not answered, or cannot use the store".into(),
                    }
                }
            };
            // The time that the owner has waited for the store counts, unless that was for data.
            let from = if is_live { Instant::now() } else { began };
            let deadline = *deadline.get_or_insert(from + hold::time(&self.app.config, is_live));
            let held = self.hold(head, is_live, &mut links, deadline, &reason);
            if let Err(failure) = Box::pin(held).await {
                return Ok(Err(failure));
            }
        }
    }

    /// Runs the handler once.
    async fn attempt(
        &self,
        handler: &Handler<EngineHandle>,
        uplink: Arc<UplinkRequest>,
        head: &mut Head,
        body: &mut RequestBody,
        memory: &mut BodyMemory,
    ) -> Result<HandlerResult, Retry> {
        *memory = None;
        body.begin_attempt();
        let engine = EngineHandle::over(Arc::clone(&uplink));
        let bind = |_| Bound::AnyNode(handler, &engine);
        let answer = self.app.serve(head, body, &mut Routing::default(), bind).await;
        let mut answer = placement::or_substitute(head, answer);
        let may_have_moved = answer.as_ref().is_err_and(|it| self.may_be_forwarded(head, it));
        // Only the owner can name the other cluster.
        let wanted = may_have_moved.then_some(Retry::Proxy);
        // This node's own limits do not depend on the keys, and must not load the owner.
        if wanted.is_none()
            && !answer.as_ref().is_err_and(is_overload)
            && let Err(failure) = uplink.confirm().await
        {
            answer = Err(failure);
        }
        if let Some(bytes) = body.end_attempt()
            && let Some(retry) = uplink.finish(wanted).await
        {
            head.extensions.remove::<Arc<Principal>>();
            if let Err(busy) =
                self.app.bodies.widen(memory, body.tenant(), bytes.len(), bytes.len() as u64)
            {
                return Ok(Err(busy));
            }
            body.put_back(bytes);
            return Err(retry);
        }
        self.app.telemetry.worker().uplink_requests.add(1);
        Ok(answer)
    }

    /// Whether another cluster may serve a request that has failed here. A key that has ended after
    /// the admission may have moved there.
    fn may_be_forwarded(&self, head: &Head, failure: &Failure) -> bool {
        let has_key_ended = failure.is_of_credential() && principal(head).is_some();
        self.app.config.store.forward_moved && (failure.is_of_placement() || has_key_ended)
    }

    /// Waits until the next attempt. Fails at the deadline, with `reason`.
    async fn hold(
        &self,
        head: &Head,
        is_live: bool,
        links: &mut watch::Receiver<Link>,
        deadline: Instant,
        reason: &str,
    ) -> Result<(), Failure> {
        let _reader = is_live.then(|| self.app.access.live_permit(head)).transpose()?;
        tokio::select! {
            biased;
            failure = hold::cancelled(&self.app.shutdown, head) => Err(failure),
            () = sleep_until(deadline) => Err(hold::expired(reason)),
            _ = links.changed() => Ok(()),
            () = sleep(RETRY_PAUSE) => Ok(()),
        }
    }
}

fn is_overload(failure: &Failure) -> bool {
    let statuses = [StatusCode::SERVICE_UNAVAILABLE, StatusCode::TOO_MANY_REQUESTS];
    matches!(failure, Failure::Problem(problem, _) if statuses.contains(&problem.status))
}
