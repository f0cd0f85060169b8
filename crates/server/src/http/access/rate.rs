//! Enforces rate limits. A request counts for its bucket if that has a rate limit, and otherwise
//! for its client. The owner has all tokens, so a standby asks for them.

use std::sync::Arc;

use headwater_core::ids::BucketId;
use headwater_core::limits::Limit;
use headwater_core::multi_append::MultiAppend;
use headwater_core::wire::path::Target;
use headwater_uplink::wire::Tokens;
use http::StatusCode;
use http::request::Parts;

use super::admission::principal;
use crate::auth::Principal;
use crate::http::App;
use crate::http::response::respond::Failure;
use crate::http::route::Route;
use crate::http::uplink::UplinkRequest;
use crate::limits::{RateKey, RateLimited, RateSubject, Refill, rate_key_at};

/// The result of the authorization of a request.
type Identified = Result<Option<Arc<Principal>>, Failure>;

impl From<RateLimited> for Failure {
    fn from(RateLimited { shortage, rate, is_of_bucket }: RateLimited) -> Self {
        let (limit, burst) = (u64::from(rate.per_second.get()), rate.burst);
        let (subject, name) = if is_of_bucket {
            ("The bucket accepts", Limit::RequestRate.name())
        } else {
            ("This client may send", "max-request-rate")
        };
        let detail = format!(
            "{subject} {limit} requests a second on average, and {burst} at once. A request on \
             many streams counts once for each."
        );
        let status = StatusCode::TOO_MANY_REQUESTS;
        Self::limit(status, "RATE_LIMITED", "Too many requests", detail, limit)
            .named(name)
            .retry_after(shortage.wait.as_secs() + 1)
    }
}

impl App {
    /// Applies the rate limit to a request. A standby only notes what the request counts for.
    #[inline]
    pub(super) fn count_request(
        &self,
        head: &Parts,
        (target, route): (&Target<'_>, &Route),
        principal: &Identified,
    ) -> Result<(), Failure> {
        let may_have_bucket_rate = self.uplink.is_some() || self.engine.has_bucket_rates();
        let of_bucket = may_have_bucket_rate
            .then(|| self.count_for_bucket(self.charged_bucket(target, route, principal)?));
        match of_bucket.flatten() {
            Some(counted) => Ok(counted?),
            None if self.admission.has_no_rate_limit() => Ok(()),
            None => Ok(self.count_for_client(head, principal)?),
        }
    }

    /// The bucket whose tokens a request may use. Without the permission for it, anybody could use
    /// up a bucket's tokens. Limits and usage stay readable while a bucket is at its limit.
    fn charged_bucket<'a>(
        &self,
        target: &'a Target<'_>,
        route: &Route,
        principal: &Identified,
    ) -> Option<&'a str> {
        let is_authorized = self.auth.is_none() || matches!(principal, Ok(Some(_)));
        target.bucket().filter(|_| is_authorized && !route.is_of_limits())
    }

    /// `None` if the bucket has no rate limit.
    fn count_for_bucket(&self, bucket: &str) -> Option<Result<(), RateLimited>> {
        let Some(uplink) = &self.uplink else {
            return self.take_bucket_tokens(bucket, Tokens::Request);
        };
        let rate = uplink.access.bucket(bucket)?.rate?;
        uplink.set_rate_limit(RateSubject::Bucket(BucketId::parse(bucket).ok()?), rate);
        Some(Ok(()))
    }

    /// Applies the rate limit of a credential or, without one, of an address. Signed links count by
    /// address, since one link is given to many clients. Requests that were denied count too, by
    /// their credential if it is valid.
    fn count_for_client(&self, head: &Parts, principal: &Identified) -> Result<(), RateLimited> {
        let client = match principal {
            Ok(Some(principal)) => principal.client(),
            // The credential may be known although it does not allow the request, or although the
            // handler checks it.
            Ok(None) | Err(_) => {
                self.auth.as_ref().and_then(|auth| auth.client(head, self.engine.now().wall))
            }
        };
        let client = self.rate_key(head, client);
        if let Some((uplink, rate)) = self.uplink.as_ref().zip(self.config.limits.rate) {
            uplink.set_rate_limit(RateSubject::Client(client), rate);
            return Ok(());
        }
        self.take_client_tokens(client, Tokens::Request)
    }

    /// Applies the rate limit at the owner, to a request that [`Self::count_request`] has seen.
    pub(super) async fn count_request_at_owner(
        &self,
        uplink: &UplinkRequest,
    ) -> Result<(), Failure> {
        Ok(uplink.take_tokens(Tokens::Request).await??)
    }

    /// Takes tokens of a client on this node.
    pub(crate) fn take_client_tokens(
        &self,
        client: RateKey,
        tokens: Tokens,
    ) -> Result<(), RateLimited> {
        let Some((rates, rate)) = self.admission.rates().zip(self.config.limits.rate) else {
            return Ok(());
        };
        RateLimited::check(rates.count(client, self.engine.now().node, tokens), rate, false)
    }

    /// Takes tokens of a bucket on this node. `None` if it has no rate limit.
    pub(crate) fn take_bucket_tokens(
        &self,
        bucket: &str,
        tokens: Tokens,
    ) -> Option<Result<(), RateLimited>> {
        if !self.engine.has_bucket_rates() {
            return None;
        }
        self.engine.bucket_counters(bucket)?.with_rate(|rate, full_at| {
            RateLimited::check(
                Refill::new(rate).count(full_at, self.engine.now().node, tokens),
                rate,
                true,
            )
        })
    }

    /// Takes further tokens for an admitted request on `bucket`.
    async fn take_more(
        &self,
        head: &Parts,
        bucket: &BucketId,
        tokens: Tokens,
    ) -> Result<Result<(), RateLimited>, Failure> {
        if let Some(uplink) = &self.uplink {
            return Box::pin(uplink.take_tokens(tokens)).await;
        }
        Ok(self.take_bucket_tokens(bucket.as_str(), tokens).unwrap_or_else(|| {
            if self.admission.has_no_rate_limit() {
                return Ok(());
            }
            let client = self.rate_key(head, principal(head).and_then(Principal::client));
            self.take_client_tokens(client, tokens)
        }))
    }

    fn rate_key(&self, head: &Parts, credential: Option<RateKey>) -> RateKey {
        // The connection may have closed before its address was read.
        let address = || self.client(head).map_or([0; 4].into(), |client| client.address);
        credential.unwrap_or_else(|| rate_key_at(address()))
    }

    /// Applies the rate limit to each append of an admitted request. If not all fit, an atomic
    /// request counts as one.
    pub(crate) async fn count_appends(
        &self,
        head: &Parts,
        request: &MultiAppend,
    ) -> Result<Option<RateLimited>, Failure> {
        let tokens = if request.is_atomic { Tokens::AtomicAppends } else { Tokens::Appends };
        Ok(self.take_more(head, &request.bucket, tokens(request.appends.len())).await?.err())
    }

    /// Counts each stream of an admitted read in the rate limit. Later requests wait for that.
    pub(crate) async fn count_reads(
        &self,
        head: &Parts,
        bucket: &BucketId,
        streams: usize,
    ) -> Result<(), Failure> {
        self.take_more(head, bucket, Tokens::Reads(streams)).await.map(drop)
    }
}
