//! The state of a subscription, and its parts (`protocol.md` §25).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::lease::{Leases, Tail, WakeId};
use crate::glob::Glob;
use crate::ids::{NodeTime, Offset, StreamId, StreamName, WallTime};
use crate::webhook_url::WebhookUrl;

/// A durable set of cursors. It wakes a worker when a linked stream has grown past its cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    /// What was set at its creation, or by `PATCH`.
    pub definition: Arc<Definition>,
    /// The streams that are linked by name. They need not exist.
    pub explicit: BTreeSet<StreamName>,
    /// The acknowledged offsets. A linked stream without a cursor is pending from its start. So the
    /// creation of a stream changes no subscription, and a new incarnation starts anew.
    pub cursors: BTreeMap<StreamId, Offset>,
    /// The current wake, and failed deliveries.
    pub progress: Progress,
    /// The tails that the worker of the current wake was given, in their order. Between two leases,
    /// those that the last one has left unacknowledged when it expired.
    pub announced: Vec<Tail>,
    /// The wakes of a pool. Of `progress`, it uses only the generation and the pause.
    pub leases: Leases,
    /// The alarms of a pool. Each of their streams has a cursor.
    pub alarms: BTreeMap<StreamId, WallTime>,
}

/// The parts of a subscription that no wake changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// What the client has requested.
    pub config: SubscriptionConfig,
    /// The time of creation.
    pub created_at: NodeTime,
    /// The key of its tokens.
    pub secret: Secret,
    /// The URL under which the client reached the server, for callbacks.
    pub server_url: String,
}

/// The body of the request that creates a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionConfig {
    /// Where wakes are delivered.
    pub destination: Destination,
    /// Links all streams that match.
    pub pattern: Option<Glob>,
    /// The first explicit links.
    pub streams: BTreeSet<StreamName>,
    /// The duration of a lease.
    pub lease_ttl_ms: u64,
    /// Any text.
    pub description: Option<String>,
}

/// Where the wakes of a subscription are delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// `webhook`: a signed POST.
    Webhook(WebhookUrl),
    /// `pull-wake`: an event in a stream that workers follow.
    WakeStream(StreamName),
    /// `pool`: the response to a waiting claim. Each stream has its own wake.
    Pool,
}

/// The member `type` of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriptionType {
    /// `webhook`.
    Webhook,
    /// `pull-wake`.
    PullWake,
    /// `pool`.
    Pool,
}

impl Destination {
    /// The type of its subscription.
    pub fn subscription_type(&self) -> SubscriptionType {
        match self {
            Self::Webhook(_) => SubscriptionType::Webhook,
            Self::WakeStream(_) => SubscriptionType::PullWake,
            Self::Pool => SubscriptionType::Pool,
        }
    }
}

/// The state of the wakes of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// The number of wakes so far.
    pub generation: u64,
    /// `None` while the subscription is idle.
    pub wake: Option<Wake>,
    /// Deliveries that have failed in a row, across wakes.
    pub failures: u64,
    /// Why the last of them has failed.
    pub error: Option<String>,
    /// Delivered wakes in a row that have moved no cursor.
    pub stalls: u64,
    /// How the last of them has ended.
    pub last_stall: Stall,
    /// The end of the delay after a failure or a stall. It also holds for a new wake.
    pub retry_at: NodeTime,
    /// Whether a client has paused the subscription.
    pub is_paused: bool,
}

/// How a delivered wake ends without having moved a cursor. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Stall {
    /// The worker has released it, or sent `done`.
    #[default]
    Released = 0,
    /// Its lease has ended.
    LeaseExpired = 1,
    /// No worker has claimed it in time.
    Unclaimed = 2,
    /// Its event was discarded before a claim.
    EventLost = 3,
}

/// One request to a worker to process what is pending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wake {
    /// Its random id.
    pub id: WakeId,
    /// Whether it has reached its destination.
    pub is_delivered: bool,
    /// The end of its lease. A pull-wake has none until it is claimed.
    pub lease_until: Option<NodeTime>,
    /// The worker that has claimed it.
    pub holder: Option<String>,
    /// Whether its worker has moved a cursor.
    pub has_acks: bool,
    /// The event of a pull-wake, until it is claimed.
    pub event: Option<WakeEvent>,
}

/// The message in a wake stream that announces a wake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WakeEvent {
    /// The incarnation of the wake stream.
    pub stream: StreamId,
    /// The position of the message.
    pub range: Range<Offset>,
    /// When it was appended.
    pub at: NodeTime,
}

/// Random bytes that are never printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// A key that signs webhooks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WebhookKey {
    /// The seed of the Ed25519 key.
    pub seed: Secret,
    /// The time from which it signs.
    pub created_at: NodeTime,
}
