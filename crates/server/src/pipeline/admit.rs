//! The admission: the checks that a request passes before its handler. Their order decides which
//! refusal a request with several faults gets, so clients can notice it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::path::Target;
use http::Extensions;

use crate::api::App;
use crate::api::route::{Route, RouteName};
use crate::auth::Principal;
use crate::common::limits::{RateLimited, RequestPermit};
use crate::http::access::admission::{Admission, Admitted};
use crate::http::access::permission::Permission;
use crate::http::access::rate::{CountsForClient, Identified};
use crate::http::{Failure, Head, RequestBody};
use crate::node::EngineHandle;

/// A request that has a route, but is not admitted yet. `'app` outlasts the borrow of its head.
pub(super) struct Arrival<'app, 'request> {
    pub(super) app: &'app App,
    pub(super) head: &'request Head,
    pub(super) target: &'request Target,
    pub(super) route: &'request Route,
    /// `None` on a route that each node serves by itself.
    pub(super) engine: Option<&'request EngineHandle>,
}

/// What an admitted request has gained.
#[derive(Default)]
pub(super) struct Pass<'app> {
    /// `None` without authentication, and on a route that needs no credential.
    sender: Option<Arc<Principal>>,
    manages_scope_streams: bool,
    permit: Option<RequestPermit<'app>>,
    /// Only the handler of an ack sees whether it is a heartbeat, which no rate limit refuses.
    above_rate: Option<Box<RateLimited>>,
}

impl<'app> Arrival<'app, '_> {
    pub(super) async fn admit(&self, body: &mut RequestBody) -> Result<Pass<'app>, Failure> {
        // Health checks, the version and the OpenAPI document are always served.
        if self.route.permission == Permission::Nothing {
            return Ok(Pass::default());
        }
        self.check_host_and_origin()?;
        self.check_placement()?;
        self.wait_for_read_lease().await?;
        let Admitted { principal: sender, permit } = self.check_credential().await?;
        let manages_scope_streams = self.manages_scope_streams(&sender);
        let mut above_rate = None;
        match self.count_against_rates(&sender, manages_scope_streams) {
            Ok(None) => {}
            Ok(Some(wait)) => wait.await?,
            Err(limited) if self.route.name == RouteName::Ack => {
                above_rate = Some(Box::new(limited));
            }
            Err(limited) => return Err(limited.into()),
        }
        self.charge_body(body, &sender);
        // Only now does a bad credential end the request, so 429 comes before 401 and 403.
        Ok(Pass { sender: sender?, manages_scope_streams, permit, above_rate })
    }

    /// This comes first, so that the page of another site uses up no limit.
    fn check_host_and_origin(&self) -> Result<(), Failure> {
        self.app.access.check_host_and_origin(self.head, self.target)
    }

    /// Refuses a request for a bucket that has moved, or for another cluster. That has its own
    /// keys, so 421 has to come before 401.
    fn check_placement(&self) -> Result<(), Failure> {
        let Some(engine) = self.engine else { return Ok(()) };
        if self.route.name == RouteName::ClaimPools {
            engine.check_cluster(&self.app.config, self.head)?;
        }
        Ok(engine.check_bucket(|| self.target.bucket())?)
    }

    /// Without the lease, even the API keys may be out of date. Monitoring has to work regardless.
    async fn wait_for_read_lease(&self) -> Result<(), Failure> {
        if let Some(wait) = self.engine.and_then(EngineHandle::wait_for_lease)
            && !self.route.is_for_monitoring()
        {
            wait.await?;
        }
        Ok(())
    }

    /// Checks the permission of the route, and takes a permit among the concurrent requests. A
    /// denial is returned as a value, because the request still counts against the rate limits.
    async fn check_credential(&self) -> Result<Admitted<'app>, Failure> {
        let (head, route) = (self.head, self.route);
        let access = &self.app.access;
        let mut admitted =
            match access.authorize(head, self.target, route.permission, route.is_live(head)).await?
            {
                Admission::Decided(admitted) => admitted,
                Admission::Undecided(sender) => Box::pin(self.check_scope_streams(sender)).await?,
            };
        if let (Err(denial), Some(engine)) = (&mut admitted.principal, self.engine) {
            engine.explain_moved_key(head, denial);
        }
        Ok(admitted)
    }

    /// Decides a request that the scopes of its JWT do not allow. The read holds a permit.
    async fn check_scope_streams(&self, sender: Arc<Principal>) -> Result<Admitted<'app>, Failure> {
        let Self { app, head, target, route, engine } = *self;
        let is_live = route.is_live(head);
        if let Some(engine) = engine {
            // Without a bucket in its path, the request lists the streams under `/v1/stream`.
            let bucket = target.bucket().unwrap_or_default();
            let _reading =
                app.access.request_permit(head, || app.access.tenant(bucket), is_live)?;
            app.scope_streams.read(engine, &sender, bucket).await?;
        }
        app.access.decide(head, target, route.permission, is_live, sender)
    }

    /// Whether the request is on a scope stream, or forks one, with the action `admin`. Reads count
    /// too, since a backend reads the tail before it appends. The handler of an append to many
    /// streams decides for each of them.
    fn manages_scope_streams(&self, sender: &Identified) -> bool {
        let Self { app, head, target, route, .. } = *self;
        let Ok(Some(sender)) = sender else { return false };
        if !app.access.auth().is_some_and(|auth| auth.has_scope_streams()) || sender.is_operator() {
            return false;
        }
        let forks_one = || {
            let fork = Fields::of(&head.headers).fork(app.config.public_url.as_deref());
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

    /// Counts the request for its user, and then for its bucket or its client. A denied request, or
    /// one that manages scope streams, takes no token of the bucket. On a standby, this returns the
    /// wait for the owner's tokens.
    fn count_against_rates(
        &self,
        sender: &Identified,
        manages_scope_streams: bool,
    ) -> Result<Option<BoxFuture<'_, Result<(), Failure>>>, RateLimited> {
        let access = &self.app.access;
        let Some(engine) = self.engine else {
            access.count_for_client(self.head, sender)?;
            return Ok(None);
        };
        let uses_bucket = || {
            self.route.uses_bucket_rate()
                && !manages_scope_streams
                && sender.as_ref().is_ok_and(|it| access.may_use_bucket_tokens(it.as_deref()))
        };
        let bucket = || self.target.bucket().filter(|_| uses_bucket());
        engine.count_request(access, self.head, sender, bucket)
    }

    /// Charges the memory of the body to its bucket, and lets the body end with the credential. The
    /// body of a denied request is charged too, because it still has to be read and discarded.
    fn charge_body(&self, body: &mut RequestBody, sender: &Identified) {
        let access = &self.app.access;
        body.charge_to(|| match self.route.permission.charged_bucket(self.target) {
            Some(bucket) => access.tenant(bucket),
            None => access.tenant_of_no_bucket(self.head),
        });
        if let Ok(Some(sender)) = sender
            && !body.is_end()
        {
            body.end_with(sender);
        }
    }
}

impl<'app> Pass<'app> {
    /// Lets the handler find the sender. Returns the permit, which the request holds until its
    /// handler has ended.
    pub(super) fn attach(self, extensions: &mut Extensions) -> Option<RequestPermit<'app>> {
        if self.manages_scope_streams {
            extensions.insert(CountsForClient);
        }
        if let Some(limited) = self.above_rate {
            extensions.insert(*limited);
        }
        if let Some(sender) = self.sender {
            extensions.insert(sender);
        }
        self.permit
    }
}
