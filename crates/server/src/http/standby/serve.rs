//! Serves a request over the uplink of this worker. While there is none, the request is held like
//! a proxied one. It is served again only if the attempt before has had no effect.

use std::sync::Arc;

use headwater_uplink::codec::BODY_BYTES_MAX;
use http::StatusCode;
use http::request::Parts;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::headers;
use super::hold::{self, RETRY_PAUSE};
use super::link::Link;
use crate::auth::Principal;
use crate::http::App;
use crate::http::dispatch::Routing;
use crate::http::request::body::{BodyMemory, RequestBody};
use crate::http::response::respond::{Answer, Failure};
use crate::http::route::RouteName;
use crate::http::router::RouteNo;
use crate::http::uplink::{Retry, UplinkRequest};
use crate::metrics::ProxyReason;

/// The routes whose handlers work over an uplink.
const READS: [RouteName; 3] = [RouteName::Read, RouteName::Head, RouteName::MultiRead];
const APPENDS: [RouteName; 2] = [RouteName::Append, RouteName::MultiAppend];

/// If the keys change during this many attempts, the request is proxied.
const ATTEMPTS_MAX: usize = 3;

impl App {
    /// The response, or why the owner has to make it. `memory` counts a body that was put back.
    pub(super) async fn serve_over_uplink(
        self: &Arc<Self>,
        head: &mut Parts,
        (body, memory): (&mut RequestBody, &mut BodyMemory),
        route: Option<RouteNo>,
    ) -> Result<Answer, ProxyReason> {
        let (standby, route) = self.standby.as_ref().zip(route).ok_or(ProxyReason::Route)?;
        let (name, is_live) = (route.route().name, route.route().is_live(head));
        if !APPENDS.contains(&name) && !READS.contains(&name) {
            return Err(ProxyReason::Route);
        }
        let is_short = body.declared_len().is_some_and(|len| len <= BODY_BYTES_MAX);
        if (APPENDS.contains(&name) && !is_short) || headers::is_from_standby(head) {
            return Err(ProxyReason::Request);
        }
        let (mut links, mut deadline, mut attempts) = (standby.link.subscribe(), None, 0);
        loop {
            let (link, began) = (links.borrow_and_update().clone(), Instant::now());
            let reason = match link {
                Link::Refused => return Err(ProxyReason::NoUplink),
                Link::Down(reason) => reason,
                Link::Up(client) if !client.is_usable() => "it stops, or lacks its lease".into(),
                Link::Up(client) => {
                    let request = UplinkRequest::new(client, &standby.cluster.access);
                    let uplink = Some(request.ok_or(ProxyReason::NoUplink)?);
                    let app = Arc::new(Self { uplink, ..self.with_engine(&self.engine) });
                    attempts += 1;
                    match app.attempt(head, body, memory).await {
                        Ok(answer) => return Ok(answer),
                        Err(Retry::Now) if attempts < ATTEMPTS_MAX => continue,
                        Err(Retry::Now | Retry::Proxy) => return Err(ProxyReason::Request),
                        Err(Retry::Later) => "it has not answered, or cannot use the store".into(),
                    }
                }
            };
            // The time that the owner has waited for the store counts, unless that was for data.
            let from = if is_live { Instant::now() } else { began };
            let deadline = *deadline.get_or_insert(from + self.hold_time(is_live));
            let held = self.hold(head, is_live, &mut links, (deadline, &reason));
            if let Err(failure) = Box::pin(held).await {
                return Ok(Err(failure));
            }
        }
    }

    /// Runs the handler once. `self` is the state for this attempt.
    async fn attempt(
        self: &Arc<Self>,
        head: &mut Parts,
        body: &mut RequestBody,
        memory: &mut BodyMemory,
    ) -> Result<Answer, Retry> {
        let uplink = self.uplink.as_ref().ok_or(Retry::Proxy)?;
        *memory = None;
        let mut answer = self.route(head, body, &mut Routing::default()).await;
        // This node's own limits do not depend on the keys, and must not load the owner.
        if !answer.as_ref().is_err_and(is_overload)
            && let Err(failure) = uplink.confirm().await
        {
            answer = Err(failure);
        }
        let Some((retry, bytes)) = uplink.finish().await else {
            self.worker_metrics.uplink_requests.add(1);
            return Ok(answer);
        };
        head.extensions.remove::<Arc<Principal>>();
        if let Err(busy) = self.widen(memory, bytes.len(), bytes.len() as u64) {
            return Ok(Err(busy));
        }
        body.put_back(bytes);
        Err(retry)
    }

    /// Waits until the next attempt. Fails at the deadline, with `reason`.
    async fn hold(
        &self,
        head: &Parts,
        is_live: bool,
        links: &mut watch::Receiver<Link>,
        (deadline, reason): (Instant, &str),
    ) -> Result<(), Failure> {
        let _reader = is_live.then(|| self.live_permit(head)).transpose()?;
        tokio::select! {
            biased;
            failure = self.cancelled(head) => Err(failure),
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
