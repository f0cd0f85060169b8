//! Enforces the limits on concurrent requests, live readers and the connections of a bucket
//! ([`crate::common::limits`]).

use std::sync::Arc;

use headwater_core::access::{Action, Subject};
use headwater_core::ids::BucketId;
use headwater_core::wire::pools;

use super::Access;
use super::admission::principal;
use crate::auth::{Auth, Denied, ForbiddenReason, Principal};
use crate::common::limits::{
    ConnectionShare, LiveReaderPermit, ReaderLimit, RequestPermit, Tenant,
};
use crate::config::Config;
use crate::http::request::head::is_read;
use crate::http::{Failure, Head};

impl Access {
    pub(crate) fn tenant(&self, bucket: &str) -> Tenant {
        Tenant::new(bucket, self.buckets_with_shares())
    }

    fn buckets_with_shares(&self) -> usize {
        self.config.limits.quotas.buckets_with_shares(self.source.bucket_count())
    }

    /// The tenant of a request, even before it is authorized.
    pub(crate) fn tenant_of(&self, head: &Head) -> Tenant {
        let bucket = self.permitted_bucket(head);
        bucket.map_or_else(|| self.tenant_of_no_bucket(head), |it| self.tenant(it.as_str()))
    }

    /// Requests without a bucket have the share of one together. A permitted claim on all pools of
    /// one name works for all buckets, so it may use a whole limit.
    pub(crate) fn tenant_of_no_bucket(&self, head: &Head) -> Tenant {
        let may_claim =
            |it: &Principal| it.decide(Action::Subscribe, Subject::Node).without_unread();
        let is_permitted =
            |auth: &Arc<Auth>| auth.admit_if(head, self.source.now().wall, may_claim).is_ok();
        if head.target().is_some_and(pools::is_claim) && self.auth.as_ref().is_none_or(is_permitted)
        {
            return Tenant::SOLE;
        }
        self.tenant("")
    }

    /// The tenant of a request that is not charged to a bucket in its path. `POST /-/links` waits
    /// for a body, so it counts for the first bucket of its credential. Slow bodies of one customer
    /// would otherwise keep all others from signing links.
    pub(crate) fn tenant_without_bucket(&self, head: &Head) -> Tenant {
        let auth = self.auth.as_ref().filter(|_| head.uri.path() == "/-/links");
        let sender = auth.and_then(|it| it.admit_if(head, self.source.now().wall, |_| Ok(())).ok());
        let sender = sender.filter(|it| !it.is_anonymous() && !it.is_link());
        let bucket = sender.and_then(|it| it.scopes_without_unread().first()?.bucket());
        bucket.map_or_else(|| self.tenant_of_no_bucket(head), |it| self.tenant(it.as_str()))
    }

    /// The bucket in the path, if the credential permits anything in it. Otherwise a stranger could
    /// use up the share of that bucket.
    fn permitted_bucket(&self, head: &Head) -> Option<BucketId> {
        let bucket = head.bucket_id()?;
        let Some(auth) = self.auth.as_ref().filter(|_| principal(head).is_none()) else {
            return Some(bucket);
        };
        let permits_any = |it: &Principal| {
            // Its scope stream cannot be read here, so a user of the bucket counts as permitted.
            if it.has_unread_lists_in(bucket.as_str()) {
                return Ok(());
            }
            let mut checks = Action::ALL
                .into_iter()
                .map(|action| it.decide_within(action, &bucket).without_unread());
            checks.find(Result::is_ok).unwrap_or(Err(Denied::Forbidden(ForbiddenReason::Scopes)))
        };
        auth.admit_if(head, self.source.now().wall, permits_any).is_ok().then_some(bucket)
    }

    /// The tenant whose response memory the client of a read may hold.
    #[inline]
    pub(crate) fn reader_of(&self, head: &Head) -> Tenant {
        if !is_read(&head.method, &head.uri) || self.buckets_with_shares() <= 1 {
            return Tenant::SOLE;
        }
        self.tenant(head.bucket().unwrap_or_default())
    }

    /// Counts the connection of a request that a standby proxies, and returns its tenant. An
    /// operator needs no share.
    pub(crate) fn admit_proxied(&self, head: &Head) -> Result<Tenant, Failure> {
        let sender =
            |auth: &Arc<Auth>| auth.admit_if(head, self.source.now().wall, |_| Ok(())).ok();
        if self.auth.as_ref().and_then(sender).is_some_and(|it| it.is_operator()) {
            return Ok(Tenant::SOLE);
        }
        let Some(bucket) = self.permitted_bucket(head) else {
            return Ok(self.tenant_without_bucket(head));
        };
        let tenant = self.tenant(bucket.as_str());
        self.charge_connection(head, || tenant).map(|()| tenant)
    }

    /// Counts the connection of a request for another cluster, and takes the permit of a live read.
    /// The credential is unchecked, so all such requests together have the share of one bucket.
    pub(crate) fn admit_forwarded(
        &self,
        head: &Head,
        is_live: bool,
    ) -> Result<Option<LiveReaderPermit>, Failure> {
        self.charge_connection(head, || Tenant::FORWARDED)?;
        let reader = is_live.then(|| self.admission.admit_live_reader(|| Tenant::FORWARDED, false));
        reader.transpose().map_err(refuse_reader)
    }

    /// Counts the connection of a request for its bucket, or refuses the request.
    #[inline]
    pub(crate) fn charge_connection(
        &self,
        head: &Head,
        tenant: impl FnOnce() -> Tenant,
    ) -> Result<(), Failure> {
        let budget = &self.admission.connections;
        match head.extensions.get::<Arc<ConnectionShare>>() {
            Some(share) if !share.charge(budget, tenant()) => {
                let detail = "The bucket has its share of the connections.";
                Err(Failure::busy(detail, budget.max()).named("max-connections").closing())
            }
            _ => Ok(()),
        }
    }

    /// Whether every request needs the address of its client.
    pub(crate) fn needs_client_address(&self) -> bool {
        let Config { access_log, trusted_proxies, .. } = &*self.config;
        self.admission.rates().is_some() || *access_log || !trusted_proxies.is_empty()
    }

    /// Takes a permit for a request, or refuses it. Live readers have permits of their own.
    pub(crate) fn request_permit(
        &self,
        head: &Head,
        tenant: impl Fn() -> Tenant,
        is_live: bool,
    ) -> Result<Option<RequestPermit<'_>>, Failure> {
        if is_live {
            return Ok(None);
        }
        let permit =
            self.admission.admit(tenant, !is_read(&head.method, &head.uri)).map_err(|limit| {
                let detail =
                    "Too many concurrent requests. Reads may be accepted when writes are not.";
                Failure::busy(detail, limit).named("max-requests").closing()
            });
        permit.map(Some)
    }

    /// Takes a permit for a response that waits for new data, or refuses it.
    pub(crate) fn live_permit(&self, head: &Head) -> Result<LiveReaderPermit, Failure> {
        let add_user_reader = || {
            let readers = self.admission.user_readers.as_ref()?;
            Some(readers.add(self.sender(head)?.user()?))
        };
        let user = add_user_reader().transpose().map_err(Failure::many_user_readers)?;
        let is_operator = principal(head).is_some_and(Principal::is_operator);
        let tenant = || self.tenant_of(head);
        let mut permit =
            self.admission.admit_live_reader(tenant, is_operator).map_err(refuse_reader)?;
        permit.user = user;
        permit.browser = self.config.dev.as_ref().and_then(|_| self.browser_readers.add(head));
        Ok(permit)
    }
}

fn refuse_reader(limit: ReaderLimit) -> Failure {
    match limit {
        ReaderLimit::Count(max) => {
            Failure::busy("Too many live readers are connected.", max).named("max-live-readers")
        }
        ReaderLimit::Memory(bytes) => Failure::no_reader_memory(bytes),
    }
}
