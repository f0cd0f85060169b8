//! The refusals of requests on subscriptions. Their codes are those of the base protocol and of its
//! reference server.

use std::fmt;

use super::Refusal;
use crate::ids::Offset;
use crate::invalid::{code, shown};
use crate::limits::EffectiveLimit;

/// See [`Refusal::Subscription`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscriptionRefusal {
    /// The subscription does not exist.
    NotFound,
    /// It exists with another configuration.
    Differs,
    /// The webhook URL violates this rule.
    UrlRejected(&'static str),
    /// `PATCH` cannot change this member.
    Immutable(&'static str),
    /// The subscription or the server is paused.
    Paused,
    /// The wake stream would be linked.
    OwnWakeStream,
    /// The request of a worker that pulls was sent to a webhook subscription.
    NotPullWake,
    /// The token is missing, or was not issued for this subscription.
    TokenInvalid,
    /// The token belongs to a wake that ended long ago.
    TokenExpired,
    /// The request belongs to a wake that has ended.
    Fenced,
    /// Another worker has the lease.
    Claimed {
        /// That worker.
        holder: String,
        /// The generation of its wake.
        generation: u64,
    },
    /// No linked stream has messages after its cursor.
    NoPendingWork,
    /// A cursor cannot move to an offset.
    Offset {
        /// The stream, as the client named it.
        stream: String,
        /// The reason, as a clause.
        why: &'static str,
    },
    /// The `expected_offset` of a seek is not the `acked_offset` of its stream.
    CursorMismatch {
        /// The stream, as the client named it.
        stream: String,
        /// Its `acked_offset`.
        acked: Offset,
    },
    /// The bucket has the maximum number of subscriptions.
    Limit(EffectiveLimit),
    /// The subscriptions of the bucket would have too many links.
    LinkLimit {
        /// The maximum.
        limit: usize,
    },
    /// The pool has the maximum number of leases.
    LeaseLimit {
        /// The maximum.
        limit: usize,
    },
    /// A subscription of another type than `pool` was sent `alarm_at_ms`.
    AlarmWithoutPool,
    /// The first alarm has to wait until the stored format is raised. The server then tries again.
    FirstAlarm,
    /// Too many signing keys are still published.
    KeyLimit {
        /// The maximum.
        limit: usize,
    },
}

impl SubscriptionRefusal {
    /// Status, code and title.
    pub(super) fn code(&self) -> (u16, &'static str, &'static str) {
        match self {
            Self::NotFound => (404, "SUBSCRIPTION_NOT_FOUND", "No such subscription"),
            Self::Differs => (409, "SUBSCRIPTION_ALREADY_EXISTS", "The subscription exists"),
            Self::UrlRejected(_) => (400, "WEBHOOK_URL_REJECTED", "The URL is not allowed"),
            Self::Paused => (409, "SUBSCRIPTION_PAUSED", "The subscription is paused"),
            Self::OwnWakeStream
            | Self::NotPullWake
            | Self::Immutable(_)
            | Self::AlarmWithoutPool => (400, code::INVALID_REQUEST, "Invalid request"),
            Self::TokenInvalid => (401, "TOKEN_INVALID", "The token is invalid"),
            Self::TokenExpired => (401, "TOKEN_EXPIRED", "The token has expired"),
            Self::Fenced => (409, "FENCED", "The wake has ended"),
            Self::Claimed { .. } => (409, "ALREADY_CLAIMED", "Another worker has the lease"),
            Self::NoPendingWork => (409, "NO_PENDING_WORK", "Nothing is pending"),
            Self::Offset { .. } => (409, code::INVALID_OFFSET, "Invalid request"),
            Self::CursorMismatch { .. } => (409, "OFFSET_MISMATCH", "The cursor has moved"),
            Self::Limit(_) => (409, "SUBSCRIPTION_LIMIT", "Too many subscriptions"),
            Self::LinkLimit { .. } => (409, "SUBSCRIPTION_LINK_LIMIT", "Too many linked streams"),
            Self::LeaseLimit { .. } => (429, "LEASE_LIMIT", "The pool has too many leases"),
            Self::FirstAlarm => (503, "UNAVAILABLE", "The first alarm has to wait"),
            Self::KeyLimit { .. } => (409, "WEBHOOK_KEY_LIMIT", "Too many signing keys"),
        }
    }

    pub(super) fn limit(&self) -> Option<u64> {
        match self {
            Self::Limit(limit) => Some(limit.value),
            Self::LinkLimit { limit } | Self::LeaseLimit { limit } | Self::KeyLimit { limit } => {
                Some(*limit as u64)
            }
            _ => None,
        }
    }
}

impl fmt::Display for SubscriptionRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => f.write_str("The subscription was never created, or was deleted."),
            Self::Differs => f.write_str(
                "The subscription exists with another configuration. Send its present values, \
                 change them with PATCH (headwater subscription update), or choose another id. A \
                 new pool processes all retained messages again, unless it has \"start\":\"now\".",
            ),
            Self::UrlRejected(rule) => write!(f, "The webhook URL is not allowed: {rule}."),
            Self::Immutable(member) => write!(
                f,
                "PATCH cannot change the member {member}. It changes webhook.url, paused, \
                 lease_ttl_ms and description."
            ),
            Self::Paused => f.write_str(
                "The subscription is paused, or the server runs with --paused. Wait for the next \
                 wake.",
            ),
            Self::OwnWakeStream => f.write_str(
                "A subscription cannot link its wake_stream: each wake would cause the next one.",
            ),
            Self::NotPullWake => f.write_str(
                "Only pools and pull-wake subscriptions have claim, ack and release. The receiver \
                 of a webhook uses its callback_url.",
            ),
            Self::TokenInvalid => f.write_str(
                "Send Authorization: Bearer and the token of a webhook or claim of this \
                 subscription. The token of a claim ends with the credential of that claim. A pool \
                 also accepts a credential that may claim.",
            ),
            Self::TokenExpired | Self::Fenced => f.write_str(
                "This wake was finished or released, or its lease has ended. No cursor was moved. \
                 Stop working on it: a later wake has the streams that are still pending.",
            ),
            Self::Claimed { holder, .. } => {
                write!(f, "The worker {} has the lease. Wait for the next wake.", shown(holder))
            }
            Self::NoPendingWork => f.write_str("No linked stream has messages after its cursor."),
            Self::Offset { stream, why } => {
                write!(
                    f,
                    "Cannot move the cursor of {}: {why}. No cursor was moved.",
                    shown(stream)
                )
            }
            Self::CursorMismatch { stream, acked } => write!(
                f,
                "The acked_offset of {} is {acked}, not the expected_offset. No cursor was moved. \
                 Look at the subscription, then decide again.",
                shown(stream)
            ),
            Self::Limit(limit) => write!(
                f,
                "The bucket has reached its limit of {} subscriptions (max_subscriptions). Raise \
                 the limit, or delete unused subscriptions, which discards their cursors.",
                limit.value
            ),
            Self::LinkLimit { limit } => write!(
                f,
                "The subscriptions of a bucket may link {limit} streams. Raise \
                 --max-subscription-links, or delete unused subscriptions or streams, which \
                 discards their cursors or messages."
            ),
            Self::LeaseLimit { limit } => {
                write!(f, "A pool has at most {limit} leases. Claim again when some have ended.")
            }
            Self::AlarmWithoutPool => {
                f.write_str("Only a pool has alarms, so this subscription takes no alarm_at_ms.")
            }
            Self::FirstAlarm => f.write_str("The stored format has no alarms yet. Try again."),
            Self::KeyLimit { limit } => {
                write!(f, "{limit} signing keys are still published. Try again in 10 minutes.")
            }
        }
    }
}

impl From<SubscriptionRefusal> for Refusal {
    fn from(refusal: SubscriptionRefusal) -> Self {
        Self::Subscription(Box::new(refusal))
    }
}
