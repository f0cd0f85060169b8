//! Enforces rate limits with the tokens of this node. A request counts for its bucket if that has a
//! rate limit, and otherwise for its client. Before that, a request with a JWT counts for its user.

use std::sync::Arc;

use headwater_core::limits::Limit;
use headwater_engine::Engine;
use headwater_uplink::wire::Tokens;
use http::StatusCode;

use super::Access;
use crate::auth::Principal;
use crate::common::limits::{
    Rate, RateKey, RateKind, RateLimited, RateSubject, Refill, rate_key_at,
};
use crate::http::request::client::client;
use crate::http::{Failure, Head};

/// The result of the authorization of a request.
pub(crate) type Identified = Result<Option<Arc<Principal>>, Failure>;

/// Marks a request that manages scope streams. It takes no token of its bucket, so that a member
/// cannot block their own removal.
#[derive(Clone, Copy)]
pub(crate) struct CountsForClient;

pub(crate) fn counts_for_client(head: &Head) -> bool {
    head.extensions.get::<CountsForClient>().is_some()
}

impl From<RateLimited> for Failure {
    fn from(RateLimited { shortage, rate, kind }: RateLimited) -> Self {
        let (limit, burst) = (u64::from(rate.per_second.get()), rate.burst);
        let (subject, name) = match kind {
            RateKind::User => ("This user may send", "max-user-rate"),
            RateKind::Client => ("This client may send", "max-request-rate"),
            RateKind::Bucket => ("The bucket accepts", Limit::RequestRate.name()),
        };
        let detail = format!(
            "{subject} {limit} requests a second on average, and {burst} at once. A request on \
             many streams counts once for each append, or for each stream with messages."
        );
        let status = StatusCode::TOO_MANY_REQUESTS;
        Self::limit(status, "RATE_LIMITED", "Too many requests", detail, limit)
            .named(name)
            .retry_after(shortage.wait.as_secs() + 1)
    }
}

/// The refusal of an atomic request with more appends than the burst, which no wait would admit.
pub(crate) fn above_burst(RateLimited { rate, kind, .. }: RateLimited) -> Failure {
    let burst = u64::from(rate.burst.get());
    let detail =
        format!("The rate limit allows {burst} appends at once. Split the atomic request.");
    let status = StatusCode::PAYLOAD_TOO_LARGE;
    let name = match kind {
        RateKind::User => "max-user-rate",
        RateKind::Client => "max-request-burst",
        RateKind::Bucket => Limit::RequestBurst.name(),
    };
    Failure::limit(status, "TOO_MANY_STREAMS", "Too many streams", detail, burst).named(name)
}

impl Access {
    /// Whether an authorized request uses the tokens of its bucket. Without the permission for the
    /// bucket, anybody could use them up. An operator must not depend on the customer's load.
    pub(crate) fn may_use_bucket_tokens(&self, principal: Option<&Principal>) -> bool {
        self.auth.is_none() || principal.is_some_and(|it| !it.is_operator())
    }

    /// Applies the rate limit of its client to a request.
    #[inline]
    pub(crate) fn count_for_client(
        &self,
        head: &Head,
        principal: &Identified,
    ) -> Result<(), RateLimited> {
        if self.admission.rates().is_none() {
            return Ok(());
        }
        let principal = principal.as_ref().ok().and_then(Option::as_deref);
        self.take_tokens(self.rate_key(head, principal), Tokens::Request)
    }

    /// The rate limit of each client.
    pub(crate) fn client_rate(&self) -> Option<Rate> {
        self.config.limits.rate
    }

    /// The client of a request: its credential or, without one, its address. Signed links count by
    /// address, since one link is given to many clients.
    pub(crate) fn rate_key(&self, head: &Head, principal: Option<&Principal>) -> RateKey {
        let credential = match principal {
            Some(principal) => principal.client(),
            // The credential may be known although it does not allow the request, or although the
            // handler checks it.
            None => self.auth.as_ref().and_then(|auth| auth.client(head, self.source.now().wall)),
        };
        // The connection may have closed before its address was read.
        let address = || client(&self.config, head).map_or([0; 4].into(), |client| client.address);
        credential.unwrap_or_else(|| rate_key_at(address()))
    }

    /// The user of a request and their rate limit, if there is one and the request has a valid JWT.
    #[inline]
    pub(crate) fn user_rate(
        &self,
        head: &Head,
        principal: Option<&Principal>,
    ) -> Option<(RateKey, Rate)> {
        let rate = self.config.limits.user_rate?;
        let user = principal.map_or_else(|| self.sender(head)?.user(), Principal::user)?;
        Some((RateKey::User(user), rate))
    }

    /// Takes tokens of a client or a user.
    pub(crate) fn take_tokens(&self, client: RateKey, tokens: Tokens) -> Result<(), RateLimited> {
        let kind = RateSubject::Client(client).kind();
        let limit = if kind == RateKind::User {
            self.admission.user_rates.as_ref().zip(self.config.limits.user_rate)
        } else {
            self.admission.rates().zip(self.client_rate())
        };
        let Some((rates, rate)) = limit else { return Ok(()) };
        RateLimited::check(rates.count(client, self.source.now().node, tokens), rate, kind)
    }

    /// Resolves when a 429 may be sent.
    pub(crate) async fn delay_refusal(&self) {
        self.refusal_delay.wait(self.source.now().node).await;
    }
}

/// Takes tokens of a bucket. `None` if it has no rate limit.
pub(crate) fn take_bucket_tokens(
    engine: &Engine,
    bucket: &str,
    tokens: Tokens,
) -> Option<Result<(), RateLimited>> {
    if !engine.usage.has_rates() {
        return None;
    }
    engine.usage.counters(bucket)?.with_rate(|rate, full_at| {
        RateLimited::check(
            Refill::new(rate).count(full_at, engine.now().node, tokens),
            rate,
            RateKind::Bucket,
        )
    })
}
