//! Subscriptions: their configuration, state, links and cursors.

mod alarm;
mod batches;
mod claim;
mod clusters;
mod combiner;
mod delays;
mod grant;
mod options;
mod pool;
mod pool_acks;
mod pools;
mod processing;
mod pull_wake;
mod report;
mod reservation;
mod retry_after;
mod slot_requests;
mod webhook;
mod webhook_keys;
mod worker;

use std::time::Duration;

use http::Method;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

pub use self::options::WorkOptions;
pub use self::pools::AsyncPools;
pub use self::processing::Delivery;
pub use self::retry_after::RetryAfter;
pub use self::webhook::Wake;
use crate::bucket::AsyncBucket;
use crate::client::AsyncHeadwater;
use crate::error::{HeadwaterError, Result};
use crate::items::Items;
use crate::page::Gap;
use crate::path::segment;
use crate::request::Request;
use crate::session::Session;
use crate::stream::AsyncStream;

const POOL_TYPE: &str = "pool";

/// Durable cursors for streams of one bucket, or of the base surface.
///
/// Its methods name a stream by its id, or by its path after `/v1/stream/`.
#[derive(Debug, Clone)]
pub struct AsyncSubscription {
    session: Session,
    /// `/` and the bucket's id. It is empty on the base surface.
    scope: String,
    id: String,
    path: String,
    /// Only inside [`AsyncPools`].
    is_of_all_buckets: bool,
}

/// The configuration of a new subscription. It needs a pattern or streams.
#[derive(Debug, Clone)]
pub struct SubscriptionConfig(Value);

impl SubscriptionConfig {
    /// For any number of workers. Each pending stream is leased to one of them at a time.
    ///
    /// Existing streams start at their oldest message, unless the pool has a [start](Self::start).
    /// After its first pool, a server cannot be rolled back to a version without pools.
    pub fn pool() -> Self {
        Self(json!({ "type": POOL_TYPE }))
    }

    /// For one active worker, which follows the JSON stream `wake_stream`. The application creates
    /// that stream.
    pub fn pull(wake_stream: &str) -> Self {
        Self(json!({ "type": "pull-wake", "wake_stream": wake_stream }))
    }

    /// The server sends each wake to `url`.
    pub fn webhook(url: &str) -> Self {
        Self(json!({ "type": "webhook", "webhook": { "url": url } }))
    }

    /// Links the streams that match, such as `order-*`.
    #[must_use]
    pub fn pattern(self, pattern: &str) -> Self {
        self.with("pattern", pattern)
    }

    /// Links these streams.
    #[must_use]
    pub fn streams(self, streams: &[&str]) -> Self {
        self.with("streams", streams)
    }

    /// How long a wake lasts without a request of its worker: 1 to 600 seconds. Default: 60 for a
    /// pool, and otherwise 30.
    #[must_use]
    pub fn lease(self, lease: Duration) -> Self {
        self.with("lease_ttl_ms", u64::try_from(lease.as_millis()).unwrap_or(u64::MAX))
    }

    /// With `now`, a new pool leaves out the messages that its streams already have. If the pool
    /// exists, it has no effect.
    #[must_use]
    pub fn start(self, start: &str) -> Self {
        self.with("start", start)
    }

    /// A text for people.
    #[must_use]
    pub fn description(self, description: &str) -> Self {
        self.with("description", description)
    }

    fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0[name] = value.into();
        self
    }
}

/// The configuration and state of a subscription.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct SubscriptionInfo {
    /// Its id.
    pub id: String,
    /// Whether it is a [pool](SubscriptionConfig::pool).
    #[serde(default, rename = "type", deserialize_with = "is_pool")]
    pub is_pool: bool,
    /// `active`, `paused` or `failed`.
    pub status: String,
    /// Why it has failed, or at which stream a lease has expired.
    pub last_error: Option<String>,
    /// The pattern of its streams.
    pub pattern: Option<String>,
    /// The stream that its workers follow.
    pub wake_stream: Option<String>,
    /// Where the server sends its wakes.
    #[serde(default, rename = "webhook", deserialize_with = "webhook::url")]
    pub webhook_url: Option<String>,
    /// How long a wake lasts without a request of its worker.
    pub lease_ttl_ms: u64,
    /// A text for people.
    pub description: Option<String>,
    /// The worker that has the lease. A pool has [one for each stream](LinkedStream::holder).
    pub holder: Option<String>,
    /// In a pool, the number of streams that workers have.
    pub leased_streams: Option<u64>,
    /// The number of streams with messages after their cursors.
    #[serde(default)]
    pub pending_streams: u64,
}

/// A stream of a subscription, with its cursor.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct LinkedStream {
    /// Its name.
    #[serde(rename = "path")]
    pub stream: String,
    /// The cursor.
    pub acked_offset: String,
    /// Its end.
    pub tail_offset: String,
    /// Whether it has messages, or a gap, after the cursor.
    pub has_pending: bool,
    /// Messages that were discarded before they were acknowledged.
    pub discarded: Option<Gap>,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    /// In a pool, the worker that has its lease.
    pub holder: Option<String>,
    /// When that worker has claimed it, in RFC 3339.
    pub leased_since: Option<String>,
    /// In a pool, its [`Delivery::attempt`].
    pub attempt: Option<u64>,
}

#[derive(Deserialize)]
struct Version {
    version: String,
}

fn is_pool<'de, D: Deserializer<'de>>(name: D) -> Result<bool, D::Error> {
    String::deserialize(name).map(|name| name == POOL_TYPE)
}

fn collection(scope: &str) -> String {
    if scope.is_empty() {
        "/v1/stream/__ds/subscriptions".to_owned()
    } else {
        format!("/-/subscriptions{scope}")
    }
}

impl AsyncHeadwater {
    /// A handle of a subscription of the base surface. Sends no request.
    pub fn subscription(&self, id: &str) -> Result<AsyncSubscription> {
        AsyncSubscription::new(&self.session, "", id)
    }

    /// The subscriptions of the base surface. Fetches pages as they are needed.
    pub fn subscriptions(&self) -> Items<SubscriptionInfo> {
        Items::of_listing(self.session.request(Method::GET, &collection("")), "subscriptions")
    }
}

impl AsyncBucket {
    /// A handle of a subscription. Sends no request.
    pub fn subscription(&self, id: &str) -> Result<AsyncSubscription> {
        AsyncSubscription::new(&self.session, &self.path, id)
    }

    /// The subscriptions. Fetches pages as they are needed.
    pub fn subscriptions(&self) -> Items<SubscriptionInfo> {
        let request = self.session.request(Method::GET, &collection(&self.path));
        Items::of_listing(request, "subscriptions")
    }
}

impl AsyncSubscription {
    fn new(session: &Session, scope: &str, id: &str) -> Result<Self> {
        let path = format!("{}/{}", collection(scope), segment(id)?);
        let (session, scope, id) = (session.clone(), scope.to_owned(), id.to_owned());
        Ok(Self { session, scope, id, path, is_of_all_buckets: false })
    }

    /// Creates the subscription, unless it exists with the same configuration. A pool compares
    /// only what `config` names.
    pub async fn create(&self, config: &SubscriptionConfig) -> Result<()> {
        if let Some(start) = config.0.get("start") {
            if start != "now" || config.0["type"] != POOL_TYPE {
                return Err(HeadwaterError::bad_argument(
                    "only a pool takes `start`, and only `now`",
                ));
            }
            self.require_start().await?;
        }
        self.request(Method::PUT, "").json_body(&config.0).send().await.map(drop)
    }

    /// Its configuration and state.
    pub async fn info(&self) -> Result<SubscriptionInfo> {
        self.info_request().json().await
    }

    /// Its streams. Fetches pages as they are needed.
    pub fn streams(&self) -> Items<LinkedStream> {
        Items::of_listing(self.session.request(Method::GET, &self.path), "streams")
    }

    /// Begins no further wake. A running lease can finish.
    pub async fn pause(&self) -> Result<()> {
        self.patch(json!({ "paused": true })).await
    }

    /// Ends a pause.
    pub async fn resume(&self) -> Result<()> {
        self.patch(json!({ "paused": false })).await
    }

    /// Sends further wakes to another URL.
    pub async fn set_webhook_url(&self, url: &str) -> Result<()> {
        self.patch(json!({ "webhook": { "url": url } })).await
    }

    /// Sets the cursors of streams to offsets, all or none. It ends the current wake, or in a
    /// pool the leases of these streams.
    pub async fn seek(&self, cursors: &[(&str, &str)]) -> Result<()> {
        let cursor =
            |(stream, offset): &(&str, &str)| json!({ "stream": stream, "offset": offset });
        let body = json!({ "cursors": cursors.iter().map(cursor).collect::<Value>() });
        self.request(Method::POST, "/seek").json_body(&body).send().await.map(drop)
    }

    /// Adds streams. An existing stream starts at its end, or in a pool at its oldest message.
    pub async fn link(&self, streams: &[&str]) -> Result<()> {
        let body = json!({ "streams": streams });
        self.request(Method::POST, "/streams").json_body(&body).send().await.map(drop)
    }

    /// Removes a stream that was linked by its name.
    pub async fn unlink(&self, stream: &str) -> Result<()> {
        let resource = format!("/streams/{}", segment(stream)?);
        self.request(Method::DELETE, &resource).send().await.map(drop)
    }

    /// Deletes the subscription, if it exists.
    pub async fn delete(&self) -> Result<()> {
        self.request(Method::DELETE, "").send().await.map(drop)
    }

    /// An older server would ignore `start`, and queue all history.
    async fn require_start(&self) -> Result<()> {
        let Version { version } = self.session.request(Method::GET, "/-/version").json().await?;
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0_u64));
        if (numbers.next(), numbers.next()) >= (Some(0), Some(14)) {
            return Ok(());
        }
        let detail = format!(
            "`start` needs a server of version 0.14.0 or later, and this one has {version}"
        );
        Err(HeadwaterError::refused(409, "UPGRADE_INCOMPLETE", detail))
    }

    async fn patch(&self, change: Value) -> Result<()> {
        self.request(Method::PATCH, "").json_body(&change).send().await.map(drop)
    }

    fn info_request(&self) -> Request {
        self.request(Method::GET, "").query("limit", "1")
    }

    fn request(&self, method: Method, resource: &str) -> Request {
        self.session.request(method, &format!("{}{resource}", self.path))
    }

    fn stream(&self, name: &str) -> Result<AsyncStream> {
        let scope = if self.scope.is_empty() { "/v1/stream" } else { &self.scope };
        AsyncStream::new(self.session.clone(), &format!("{scope}/{name}"))
    }
}
