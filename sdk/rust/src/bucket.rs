//! Buckets and their listings.

use http::Method;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::error::{HeadwaterError, Result, ignoring};
use crate::items::Items;
use crate::path::is_bucket_id;
use crate::session::Session;
use crate::stream::AsyncStream;

/// A named group of streams.
#[derive(Debug, Clone)]
pub struct AsyncBucket {
    pub(crate) session: Session,
    /// `/` and the id.
    pub(crate) path: String,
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
}

impl AsyncBucket {
    pub(crate) fn new(session: Session, id: &str) -> Result<Self> {
        if !is_bucket_id(id) {
            let detail = format!("a bucket id has 4 to 64 of a-z 0-9 _ -, unlike {id:?}");
            return Err(HeadwaterError::bad_argument(detail));
        }
        Ok(Self { session, path: format!("/{id}") })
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
        AsyncStream::new(self.session.clone(), &format!("{}/{id}", self.path))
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
        let request = self
            .session
            .request(Method::GET, &format!("{}/streams", self.path))
            .query("prefix", options.prefix)
            .query("attrs", options.attrs.then_some("true"))
            .query("order", options.newest_first.then_some("last_write"));
        Items::of_listing(request, "streams")
    }
}

fn offset<'de, D: Deserializer<'de>>(number: D) -> Result<String, D::Error> {
    u64::deserialize(number).map(|offset| format!("{offset:020}"))
}

fn is_closed<'de, D: Deserializer<'de>>(status: D) -> Result<bool, D::Error> {
    String::deserialize(status).map(|status| status == "Closed")
}
