//! Limits for concurrent requests, request rates and stored data. The limits for bodies, headers
//! and connections are in [`crate::config::Config`].

mod admission;
pub(crate) mod budget;
mod connection_share;
mod rate;
mod reader_budget;
mod refusal_delay;
mod response_memory;
mod turns;
mod user_readers;

pub(crate) use admission::{AdmissionControl, LiveReaderPermit, RequestPermit};
pub(crate) use budget::{Budget, Order, Permit, Tenant};
pub(crate) use connection_share::ConnectionShare;
pub use headwater_core::limits::Rate;
pub use headwater_core::values::PRODUCER_LIMIT_MAX;
pub(crate) use headwater_uplink::wire::RateKey;
pub(crate) use rate::{RateKind, RateLimited, RateSubject, Rates, Refill, rate_key_at};
pub(crate) use reader_budget::{FOLLOWED_STREAM_BYTES, ReaderBudget, ReaderLimit, ReaderPermit};
pub(crate) use refusal_delay::RefusalDelay;
pub(crate) use response_memory::{MemoryPermit, ResponseMemory, SMALL_BYTES, released_during};
pub(crate) use turns::{Turn, Turns};

use std::num::NonZeroU32;
use std::sync::Arc;

use headwater_engine::{Quotas, SubscriptionLimits};
use tokio::sync::Semaphore;

/// A semaphore for a configured limit, which may be more than a semaphore can count.
pub(crate) fn permits(count: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)))
}

/// The limits. `Default` has the values of a server without settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// The most concurrent requests over all connections: 503. A quarter is reserved for reads, so
    /// that writes are refused first. Live readers are counted separately.
    pub requests_max: usize,
    /// The most live readers: 503. `None` means three quarters of the allowed connections.
    pub live_readers_max: Option<usize>,
    /// The most live readers of one stream: 429. Readers that connect at the same time may exceed
    /// it slightly.
    pub stream_readers_max: Option<usize>,
    /// The most streams of all live multi-stream reads together: 503.
    pub followed_streams_max: usize,
    /// The most streams that standbys watch at the owner, counted for each uplink: 503.
    pub watches_max: usize,
    /// The rate limit of each client: 429. A client is an API key, the subject of a JWT or, without
    /// a credential, an address (IPv4, or the first 64 bits of IPv6).
    pub rate: Option<Rate>,
    /// The rate limit of each user, which is the subject of a JWT: 429. It applies before that of
    /// the bucket or the client.
    pub user_rate: Option<Rate>,
    /// The most live readers of one user on this node: 429.
    pub user_readers_max: Option<NonZeroU32>,
    /// The most API keys that have not expired: 409.
    pub keys_max: usize,
    /// Quotas for stored data: 409 and 507.
    pub quotas: Quotas,
    /// Limits for subscriptions.
    pub subscriptions: SubscriptionLimits,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            requests_max: 8192,
            live_readers_max: None,
            stream_readers_max: None,
            followed_streams_max: 250_000,
            watches_max: 1_000_000,
            rate: None,
            user_rate: None,
            user_readers_max: None,
            keys_max: 200_000,
            quotas: Quotas::default(),
            subscriptions: SubscriptionLimits::default(),
        }
    }
}
