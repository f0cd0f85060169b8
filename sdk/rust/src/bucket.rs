//! Buckets, their listings and their change feeds.

use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::error::{HeadwaterError, Result, ignoring};
use crate::path::is_bucket_id;
use crate::session::{Session, paginate};
use crate::stream::Stream;

/// A named group of streams.
#[derive(Debug, Clone)]
pub struct Bucket {
    session: Session,
    path: String,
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
    /// Its attributes, if they were asked for.
    pub attrs: Option<Value>,
    /// Identifies the stream: see [`Stream::with_incarnation`].
    pub incarnation: Option<String>,
}

/// One answer of the change feed.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Changes {
    /// The streams that have changed.
    pub streams: Vec<StreamEntry>,
    /// The names of streams that are gone.
    pub deleted: Vec<String>,
    /// The token with which to continue.
    pub next: String,
    /// Whether `streams` has all streams that exist.
    pub complete: bool,
}

#[derive(Deserialize)]
struct ListPage {
    streams: Vec<StreamEntry>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct FeedPage {
    streams: Vec<Change>,
    next: String,
    complete: bool,
}

#[derive(Deserialize)]
#[serde(tag = "status")]
enum Change {
    Deleted {
        stream_id: String,
    },
    #[serde(untagged)]
    Present(StreamEntry),
}

impl Bucket {
    pub(crate) fn new(session: Session, id: &str) -> Result<Self> {
        if !is_bucket_id(id) {
            let detail = format!("a bucket id has 4 to 64 of a-z 0-9 _ -, unlike {id:?}");
            return Err(HeadwaterError::Invalid(detail));
        }
        Ok(Self { session, path: format!("/{id}") })
    }

    /// Creates the bucket, unless it exists.
    pub fn create(&self) -> Result<()> {
        ignoring(&["BUCKET_EXISTS"], self.session.request("PUT", &self.path).send())
    }

    /// Deletes the bucket, if it exists. It must be empty.
    pub fn delete(&self) -> Result<()> {
        ignoring(&["BUCKET_NOT_FOUND"], self.session.request("DELETE", &self.path).send())
    }

    /// A handle of a stream. Checks the name, and sends no request.
    pub fn stream(&self, id: &str) -> Result<Stream> {
        Stream::new(self.session.clone(), &format!("{}/{id}", self.path))
    }

    /// The streams. Fetches pages as they are needed.
    pub fn list(&self, options: ListOptions<'_>) -> impl Iterator<Item = Result<StreamEntry>> {
        let pages = paginate(None, move |after: Option<String>| {
            let page: ListPage = self
                .session
                .request("GET", &format!("{}/streams", self.path))
                .query("prefix", options.prefix)
                .query("attrs", options.attrs.then_some("true"))
                .query("order", options.newest_first.then_some("last_write"))
                .query("after", after.as_deref())
                .json()?;
            Ok((page.streams, page.next_cursor.map(Some)))
        });
        pages.flat_map(|page| match page {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    /// The changes since a token at once, or all streams without one. Then waits for more.
    pub fn changes(
        &self,
        after: Option<&str>,
        prefix: &str,
    ) -> impl Iterator<Item = Result<Changes>> + use<> {
        let (Self { session, path }, prefix) = (self.clone(), prefix.to_owned());
        paginate((after.map(str::to_owned), false), move |(after, waits)| {
            let FeedPage { streams: changes, next, complete } = session
                .request("GET", &format!("/-/changes{path}"))
                .query("prefix", prefix.as_str())
                .query("after", after.as_deref())
                .long_poll(waits)
                .json()?;
            let (mut streams, mut deleted) = (Vec::new(), Vec::new());
            for change in changes {
                match change {
                    Change::Present(entry) => streams.push(entry),
                    Change::Deleted { stream_id } => deleted.push(stream_id),
                }
            }
            let position = (Some(next.clone()), true);
            Ok((Changes { streams, deleted, next, complete }, Some(position)))
        })
    }
}

fn offset<'de, D: Deserializer<'de>>(number: D) -> Result<String, D::Error> {
    u64::deserialize(number).map(|offset| format!("{offset:020}"))
}

fn is_closed<'de, D: Deserializer<'de>>(status: D) -> Result<bool, D::Error> {
    String::deserialize(status).map(|status| status == "Closed")
}
