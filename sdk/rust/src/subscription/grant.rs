//! What a claim or a webhook grants, and how its reports reach the server.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use super::AsyncSubscription;
use super::report::{Acknowledged, Report};
use super::slot_requests::{Refill, SlotRequests};
use crate::error::{HeadwaterError, Result};
use crate::lease::{ENDED_CODE, Lease};
use crate::page::Batch;
use crate::response;
use crate::retry::Patience;

pub(super) struct Grant {
    pub(super) subscription: AsyncSubscription,
    /// A webhook does not say how long its lease is.
    pub(super) claimed_for: Option<Duration>,
    pub(super) holding: Holding,
}

pub(super) enum Holding {
    /// All streams of a subscription.
    Subscription(WakeToken),
    /// One stream of a pool.
    Stream(Box<LeasedStream>),
}

pub(super) struct LeasedStream {
    pub(super) lease: Lease,
    /// Only in a worker of many buckets.
    pub(super) bucket_id: Option<String>,
    pub(super) attempt: u64,
    pub(super) received_at: Instant,
    pub(super) alarm_at_ms: Option<u64>,
    pub(super) alarm_due: Option<bool>,
    /// The wake says so only with a due alarm.
    pub(super) is_closed: bool,
    /// The messages at the cursor, if they have come with the wake.
    pub(super) first_page: Mutex<Option<Batch>>,
    pub(super) requests: Arc<SlotRequests>,
    /// The first ack that ends the turn takes it.
    pub(super) refill: Mutex<Option<Refill>>,
}

pub(super) struct WakeToken {
    pub(super) wake_id: String,
    pub(super) generation: u64,
    pub(super) token: String,
}

impl Grant {
    /// Only a pool has it.
    pub(super) fn stream(&self) -> Option<&LeasedStream> {
        match &self.holding {
            Holding::Subscription(_) => None,
            Holding::Stream(stream) => Some(stream),
        }
    }

    pub(super) fn lease(&self) -> Option<&Lease> {
        self.stream().map(|stream| &stream.lease)
    }

    /// How an error names a stream.
    pub(super) fn label<'a>(&self, stream: &'a str) -> Cow<'a, str> {
        let bucket = self.stream().and_then(|leased| leased.bucket_id.as_ref());
        bucket.map_or(stream.into(), |bucket| format!("{bucket}/{stream}").into())
    }

    /// Whether the refusal of a report says that the wake is over.
    pub(super) fn is_ended_by(&self, refusal: &HeadwaterError) -> bool {
        refusal.has_code(match self.holding {
            Holding::Subscription(_) => &[ENDED_CODE, "TOKEN_INVALID", "TOKEN_EXPIRED"],
            // Here `TOKEN_INVALID` is about the client's credential, which can be renewed.
            Holding::Stream(_) => &[ENDED_CODE, "SUBSCRIPTION_NOT_FOUND", "BUCKET_NOT_FOUND"],
        })
    }

    /// Retries without a limit.
    pub(super) async fn send(&self, report: Report) -> Result<Acknowledged> {
        match &self.holding {
            Holding::Subscription(token) => Box::pin(self.send_with(token, report)).await,
            Holding::Stream(stream) => {
                let refill = stream.refill.lock().take_if(|_| report.ends_wake());
                stream.requests.send(stream.lease.as_str(), report, refill).await
            }
        }
    }

    async fn send_with(&self, wake: &WakeToken, report: Report) -> Result<Acknowledged> {
        let resource = match report {
            Report::Release => "/release",
            _ if self.claimed_for.is_some() => "/ack",
            _ => "/callback",
        };
        let (ends_wake, mut body) = (report.ends_wake(), json!(report.into_body()));
        body["wake_id"] = wake.wake_id.as_str().into();
        body["generation"] = wake.generation.into();
        let request = self.subscription.request(Method::POST, resource);
        let request = request.token(&wake.token).json_body(&body);
        // A receipt has no body.
        let parse = |body: &[u8]| response::json(if body.is_empty() { b"{}" } else { body });
        let (mut retry, mut is_retry) = (request.session.retry(Patience::Unlimited), false);
        loop {
            match request.attempt().await.and_then(|response| Ok(parse(response.body())?)) {
                Ok(acknowledged) => return Ok(acknowledged),
                // An earlier attempt may have ended the wake.
                Err(failure) if ends_wake && is_retry && self.is_ended_by(&failure.error) => {
                    return Ok(Acknowledged { next_wake: true, ..Acknowledged::default() });
                }
                Err(failure) => retry.wait(failure).await?,
            }
            is_retry = true;
        }
    }
}
