//! Buckets and their listings.

use http::Method;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::error::{HeadwaterError, Result, ignoring};
use crate::items::Items;
use crate::lease::Lease;
use crate::path::is_bucket_id;
use crate::request::Request;
use crate::session::Session;
use crate::stream::AsyncStream;

/// A named group of streams.
#[derive(Debug, Clone)]
pub struct AsyncBucket {
    pub(crate) session: Session,
    /// `/` and the id.
    pub(crate) path: String,
    lease: Option<Lease>,
}

/// What a listing contains.
#[derive(Debug, Clone, Copy, Default)]
pub struct ListOptions<'a> {
    /// Only streams whose names begin with it.
    pub prefix: &'a str,
    /// Includes the attributes.
    pub attrs: bool,
    /// Sorts by last write instead of by name.
    pub newest_first: bool,
}

/// A stream of a bucket.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct StreamEntry {
    /// Its name.
    pub stream_id: String,
    /// The type of its messages.
    pub content_type: String,
    /// Its end.
    #[serde(rename = "tail_offset", deserialize_with = "offset")]
    pub offset: String,
    /// Whether it is complete.
    #[serde(rename = "status", deserialize_with = "is_closed")]
    pub closed: bool,
    /// In Unix milliseconds. Changes when the stream is deleted and created again.
    pub created_at_ms: u64,
    /// In Unix milliseconds.
    pub last_write_at_ms: u64,
    /// Its attributes, if they were asked for: see [`AsyncStream::attrs`].
    #[serde(default, deserialize_with = "crate::attributes::deserialize")]
    pub attrs: Option<Value>,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    pub(crate) snapshot_offset: Option<u64>,
    #[serde(default)]
    pub(crate) retained_offset: u64,
    #[serde(default, rename = "fork_offset", deserialize_with = "inherited")]
    pub(crate) inherited: Inherited,
}

/// What a stream has from the source of its fork.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Inherited {
    /// The server does not say.
    #[default]
    Unknown,
    Nothing,
    UpTo(u64),
}

impl StreamEntry {
    /// For a fork, the offset after the messages that it has inherited.
    pub fn fork_offset(&self) -> Option<String> {
        match self.inherited {
            Inherited::UpTo(offset) => Some(format!("{offset:020}")),
            Inherited::Unknown | Inherited::Nothing => None,
        }
    }
}

impl AsyncBucket {
    pub(crate) fn new(session: Session, id: &str) -> Result<Self> {
        if !is_bucket_id(id) {
            let detail = format!("a bucket id has 4 to 64 of a-z 0-9 _ -, unlike {id:?}");
            return Err(HeadwaterError::bad_argument(detail));
        }
        Ok(Self { session, path: format!("/{id}"), lease: None })
    }

    /// A handle whose writes to streams fail with `FENCED` once `lease` has ended. So the next
    /// worker of a pool sees all that this one has written, and nothing follows.
    ///
    /// That includes its writers, state handles and their snapshots. Such a refusal also cancels
    /// the handler. The worker flushes the handle's writers before each ack, and fails the batch if
    /// one has lost messages without returning its error.
    ///
    /// The handle is cheap, and uses the same connections. Fails if `lease` is missing, as it is in
    /// other subscriptions than pools.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # async fn run(bucket: AsyncBucket, delivery: Delivery) -> Result<(), BoxError> {
    /// let mine = bucket.with_lease(&delivery.lease)?;
    /// mine.stream("session-7")?.append(json!({ "type": "step" })).await?;
    /// # Ok(()) }
    /// ```
    pub fn with_lease<'a>(&self, lease: impl Into<Option<&'a Lease>>) -> Result<Self> {
        Ok(Self { lease: Some(Lease::required(lease.into())?), ..self.clone() })
    }

    /// Creates the bucket, unless it exists.
    pub async fn create(&self) -> Result<()> {
        let created = self.session.request(Method::PUT, &self.path).send().await;
        ignoring(&["BUCKET_EXISTS"], created)
    }

    /// Deletes the bucket, if it exists. It must be empty.
    pub async fn delete(&self) -> Result<()> {
        ignoring(
            &["BUCKET_NOT_FOUND"],
            self.session.request(Method::DELETE, &self.path).send().await,
        )
    }

    /// A handle of a stream. Checks the name, and sends no request.
    pub fn stream(&self, id: &str) -> Result<AsyncStream> {
        let stream = AsyncStream::new(self.session.clone(), &format!("{}/{id}", self.path))?;
        Ok(AsyncStream { lease: self.lease.clone(), ..stream })
    }

    /// The streams. Fetches pages as they are needed.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(bucket: AsyncBucket) -> Result<(), BoxError> {
    /// let mut entries = bucket.list(ListOptions { prefix: "order-", ..Default::default() });
    /// while let Some(entry) = entries.next().await {
    ///     println!("{}", entry?.stream_id);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn list(&self, options: ListOptions<'_>) -> Items<StreamEntry> {
        Items::of_listing(self.listing(options), "streams")
    }

    /// Like [`Self::list`], for the streams with an attribute such as `status=failed`. That is a
    /// string, number or literal with this text, or an array that contains one.
    pub fn list_by_attr(&self, attr: &str, options: ListOptions<'_>) -> Items<StreamEntry> {
        Items::of_listing(self.listing(options).query("attr", attr), "streams")
    }

    fn listing(&self, options: ListOptions<'_>) -> Request {
        self.session
            .request(Method::GET, &format!("{}/streams", self.path))
            .query("prefix", options.prefix)
            .query("attrs", options.attrs.then_some("true"))
            .query("order", options.newest_first.then_some("last_write"))
    }
}

fn offset<'de, D: Deserializer<'de>>(number: D) -> Result<String, D::Error> {
    u64::deserialize(number).map(|offset| format!("{offset:020}"))
}

fn inherited<'de, D: Deserializer<'de>>(offset: D) -> Result<Inherited, D::Error> {
    Ok(Option::deserialize(offset)?.map_or(Inherited::Nothing, Inherited::UpTo))
}

fn is_closed<'de, D: Deserializer<'de>>(status: D) -> Result<bool, D::Error> {
    String::deserialize(status).map(|status| status == "Closed")
}
