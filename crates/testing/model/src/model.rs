//! A model of the HTTP interface: the effect of each request, and its expected response. Written
//! from `docs/spec`, as simply as possible: a stream is a list of messages, a fork copies them, and
//! nothing is shared, paged, indexed or stored.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::ask::{Expect, Surface};
use crate::coverage::Coverage;

mod access;
mod buckets;
mod create;
mod dispatch;
mod extras;
mod feed;
mod fence;
mod identity;
mod lifecycle;
mod metadata;
mod multi;
mod quota;
mod read;
mod redaction;
mod restore;
mod retention;
mod rule;
mod stream;
mod subscription;
mod syntax;
mod write;

pub use access::Access;
pub use create::EPOCH_MS;
pub use quota::Settings;
use stream::Life;
pub use stream::{ForkedFrom, Producer, Snapshot, Stream};
pub use subscription::{Deliveries, SentWake, Subscription};
pub use syntax::offset;
use syntax::{At, asks_to_close, check_content_type, media_type, parse_number, parse_offset};
pub use write::frames;

/// Bucket and name of a stream. The bucket is empty for base-protocol streams.
pub type Key = (String, String);

/// The streams of one bucket that have not ended, by name.
type Live<'a> = BTreeMap<&'a str, &'a Stream>;

fn live<'a>(streams: &'a BTreeMap<Key, Stream>, bucket: &str) -> Live<'a> {
    let found = streams.iter().filter(|(key, stream)| key.0 == bucket && !stream.deleted);
    found.map(|(key, stream)| (key.1.as_str(), stream)).collect()
}

/// Expected response. Error responses return early.
type Answer = Result<Expect, Expect>;

/// Maximum bytes of a page, unless its single message is longer.
pub const PAGE_BYTES: u64 = 200;

/// The state of the whole server.
#[derive(Debug, Clone, Default)]
pub struct Model {
    /// The server's clock, in milliseconds.
    pub now: u64,
    /// The settings of the server.
    pub settings: Settings,
    /// The situations that have occurred.
    pub coverage: Coverage,
    /// Subscriptions by bucket and id.
    pub subscriptions: BTreeMap<Key, Subscription>,
    /// The tokens of the change feed, each with the state that it stands for.
    pub feed_tokens: Vec<(String, feed::BucketCopy)>,
    /// The wakes of all pools so far, even of deleted ones.
    pub wakes: Vec<SentWake>,
    subscriptions_created: u64,
    /// The time of creation and the default rule of each bucket.
    buckets: BTreeMap<String, (u64, retention::Rule)>,
    /// The members of the requests that have set the limits of each bucket.
    limits: BTreeMap<String, serde_json::Map<String, Value>>,
    /// The bytes that were appended to the removed streams of each bucket.
    removed_bytes: BTreeMap<String, u64>,
    /// The bytes that were read from each bucket, in cases without live reads.
    pub read_bytes: Option<BTreeMap<String, u64>>,
    /// The `incarnation` in the usage of each bucket, once the server has sent it.
    usage_incarnations: BTreeMap<String, String>,
    /// Those from before a restore.
    outdated_usage_incarnations: Vec<String>,
    /// All streams with a name, including soft-deleted ones.
    pub streams: BTreeMap<Key, Stream>,
    ids: u64,
    /// The incarnations of all streams so far.
    pub incarnations: Vec<String>,
    /// Streams removed since this list was last taken. The server may remove them a little later.
    pub removed: Vec<Key>,
}

impl Model {
    /// An empty server.
    pub fn new(now: u64) -> Self {
        Self { now, ..Self::default() }
    }

    /// Whether there is such a bucket.
    pub fn has_bucket(&self, id: &str) -> bool {
        self.buckets.contains_key(id)
    }

    /// The ids of all buckets.
    pub fn bucket_ids(&self) -> Vec<String> {
        self.buckets.keys().cloned().collect()
    }

    /// Returns the stream, or the error response if it does not exist.
    fn stream(&mut self, key: &Key) -> Result<&mut Stream, Expect> {
        if !key.0.is_empty() && !self.buckets.contains_key(&key.0) {
            return Err(Expect::problem(404, "BUCKET_NOT_FOUND"));
        }
        match self.streams.get_mut(key) {
            None => Err(Expect::problem(404, "STREAM_NOT_FOUND")),
            Some(stream) if stream.expired => Err(Expect::problem(404, "STREAM_NOT_FOUND")),
            Some(stream) if stream.deleted => Err(Expect::problem(410, "STREAM_DELETED")),
            Some(stream) => Ok(stream),
        }
    }
}

/// The key of a stream.
pub fn key(surface: Surface, bucket: &str, id: &str) -> Key {
    match surface {
        Surface::Base => (String::new(), format!("{bucket}/{id}")),
        Surface::Root | Surface::Ds => (bucket.to_owned(), id.to_owned()),
    }
}
