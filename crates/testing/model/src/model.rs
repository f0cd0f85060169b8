//! A model of the HTTP interface: the effect of each request, and its expected response. Written
//! from `docs/spec`, as simply as possible: a stream is a list of messages, a fork copies them, and
//! nothing is shared, paged, indexed or stored.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Value, json};

use crate::ask::{Ask, Body, Expect, Surface};
use crate::check;
use crate::coverage::Coverage;

mod access;
mod buckets;
mod create;
mod extras;
mod feed;
mod fence;
mod identity;
mod multi;
mod quota;
mod read;
mod restore;
mod rule;
mod subscription;
mod write;

pub use access::Access;
pub use create::EPOCH_MS;
pub use quota::Settings;
pub use subscription::{Deliveries, SentWake, Subscription};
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

/// Lifetime of a stream, in milliseconds of the server's clock.
#[derive(Debug, Clone, PartialEq)]
enum Life {
    Endless,
    /// It certainly exists before `early`, and certainly does not from `late` on.
    Ttl {
        seconds: u64,
        early: u64,
        late: u64,
    },
    Until {
        text: String,
        at: u64,
    },
}

/// A published snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct Snapshot {
    /// Its offset.
    pub offset: u64,
    /// Its digest.
    pub digest: String,
    /// Whether earlier history was discarded, so that readers must start with it.
    is_needed: bool,
    /// Whether a rule has published it.
    is_placeholder: bool,
    content_type: String,
    body: Vec<u8>,
}

/// State of a producer.
#[derive(Debug, Clone)]
pub struct Producer {
    /// The highest epoch.
    pub epoch: u64,
    /// The highest accepted sequence number in that epoch.
    pub seq: u64,
    records: Option<(u64, u64)>,
    /// The end of its last batch.
    end: u64,
}

/// Source of a fork, the requested offset if any, and the sub-offset.
pub type ForkedFrom = (Key, Option<u64>, u64);

/// A stream.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "a model says each fact by itself")]
pub struct Stream {
    id: u64,
    /// Its `Stream-Incarnation`. `*` until the server has sent it.
    pub incarnation: String,
    /// The last tag for `If-Match`, with the tail and the closed flag that it matches.
    pub tag: Option<(String, Option<(u64, bool)>)>,
    /// Whether the expected response repeats an append that other messages follow.
    sends_outdated_tag: bool,
    content_type: String,
    /// All messages from offset 0 on. JSON messages include their separator.
    messages: Vec<Vec<u8>>,
    /// The times of those that are older than the last step of the clock, or inherited.
    times: Vec<u64>,
    /// Whether it is closed.
    pub closed: bool,
    closed_by: Option<(String, u64, u64)>,
    life: Life,
    inherited_life: bool,
    /// Producers by id.
    pub producers: BTreeMap<String, Producer>,
    seq: Option<String>,
    /// The visible snapshot.
    pub snapshot: Option<Snapshot>,
    /// The earliest readable offset.
    pub retained: u64,
    attributes: Value,
    parent: Option<u64>,
    forked_from: Option<ForkedFrom>,
    /// Deleted, but kept for its forks.
    deleted: bool,
    /// Deleted because it expired.
    expired: bool,
    created_at: u64,
    written_at: u64,
    /// The number of changes by clients, except trims.
    writes: u64,
    /// The end of the messages that it shares with its source.
    inherited: u64,
    /// The bytes of the messages that the operator has restored.
    restored: u64,
    imported: bool,
    retention: rule::Retention,
    /// The last run of wake events that only other wake events have caused.
    secondary: Range<u64>,
}

impl Stream {
    /// Whether it is neither deleted nor expired.
    pub fn exists(&self) -> bool {
        !self.deleted && !self.expired
    }

    fn new(content_type: &str) -> Self {
        Self {
            id: 0,
            incarnation: "*".to_owned(),
            tag: None,
            sends_outdated_tag: false,
            content_type: content_type.to_owned(),
            messages: Vec::new(),
            times: Vec::new(),
            closed: false,
            closed_by: None,
            life: Life::Endless,
            inherited_life: false,
            producers: BTreeMap::new(),
            seq: None,
            snapshot: None,
            retained: 0,
            attributes: json!({}),
            parent: None,
            forked_from: None,
            deleted: false,
            expired: false,
            created_at: 0,
            written_at: 0,
            writes: 0,
            inherited: 0,
            restored: 0,
            imported: false,
            retention: rule::Retention::default(),
            secondary: 0..0,
        }
    }

    /// Whether its content type is JSON.
    pub fn is_json(&self) -> bool {
        media_type(&self.content_type) == "application/json"
    }

    /// Its content type.
    pub fn kind(&self) -> &str {
        &self.content_type
    }

    /// Source and offsets, if it is a fork.
    pub fn forked_from(&self) -> Option<&ForkedFrom> {
        self.forked_from.as_ref()
    }

    /// Whether it was deleted or has expired.
    pub fn has_ended(&self) -> bool {
        self.deleted
    }

    /// Whether it is a fork.
    pub fn is_fork(&self) -> bool {
        self.forked_from.is_some()
    }

    /// 0 and the end of each message.
    pub fn boundaries(&self) -> Vec<u64> {
        let mut ends = vec![0];
        for message in &self.messages {
            ends.push(ends[ends.len() - 1] + message.len() as u64);
        }
        ends
    }

    /// The end of the last message.
    pub fn tail(&self) -> u64 {
        self.messages.iter().map(|message| message.len() as u64).sum()
    }

    /// Number of messages before `offset`, if it is a boundary.
    fn record_at(&self, offset: u64) -> Option<u64> {
        self.boundaries().binary_search(&offset).ok().map(|index| index as u64)
    }

    /// Whether readers must start with the snapshot.
    fn is_trimmed(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| snapshot.is_needed)
    }

    /// The ordinal of the first message that is retained.
    pub fn first(&self) -> u64 {
        self.record_at(self.retained).expect("the retained offset is a message boundary")
    }

    /// The ordinal of the next message.
    pub fn next(&self) -> u64 {
        self.messages.len() as u64
    }

    /// Start offset of record `n`, which must exist or be the next one.
    fn offset_of(&self, n: u64) -> u64 {
        self.boundaries()[usize::try_from(n).expect("a record in memory")]
    }

    fn push(&mut self, mut message: Vec<u8>) {
        if self.is_json() {
            message.push(b'\n');
        }
        self.messages.push(message);
    }

    /// Renews the TTL. Not `exact` if a live reader may leave later than its response.
    fn renew(&mut self, now: u64, exact: bool) {
        if let Life::Ttl { seconds, early, late } = &mut self.life {
            *early = now + *seconds * 1000;
            // Both limits are rounded to milliseconds.
            let grace = if exact { 1 } else { READER_LEAVES_MS };
            *late = (*late).max(*early + grace);
        }
    }

    /// The answer to HEAD.
    fn head(&self) -> Expect {
        let (ttl, until) = match &self.life {
            Life::Endless => (None, None),
            Life::Ttl { seconds, .. } => (Some(*seconds), None),
            Life::Until { text, .. } => (None, Some(text)),
        };
        let expect = Expect::empty(200)
            .with("content-type", &self.content_type)
            .with("stream-next-offset", offset(self.tail()))
            .with("etag", identity::ANY_TAG)
            .flag("stream-closed", self.closed)
            .flag("stream-imported", self.imported)
            .with_some("stream-retention", self.retention.rule.text())
            .with_some("stream-retention-waits-for", self.retention.waits_for.as_ref())
            .with_some("stream-ttl", ttl)
            .with_some("stream-expires-at", until)
            .with_some("stream-record-next", self.is_json().then(|| self.next()));
        self.facts(expect)
    }

    /// What HEAD and reads say of the stream.
    fn facts(&self, expect: Expect) -> Expect {
        let retained = self.is_trimmed().then(|| offset(self.retained));
        let expect = self
            .name_snapshot(expect)
            .with_some("stream-retained-offset", retained)
            .with_some("stream-record-first", self.is_json().then(|| self.first()));
        let extension = "json-record-coordinates-v1";
        expect.with_some("stream-extensions", self.is_json().then_some(extension))
    }

    /// Its entry in the listing of its bucket.
    fn entry(&self, id: &str) -> Value {
        let mut entry = json!({
            "stream_id": id,
            "incarnation": self.incarnation,
            "status": if self.closed { "Closed" } else { "Open" },
            "content_type": self.content_type,
            "tail_offset": self.tail(),
            "next_record": self.is_json().then_some(self.messages.len()),
            "created_at_ms": self.created_at,
            "last_write_at_ms": self.written_at,
            "snapshot_offset": self.snapshot.as_ref().map(|snapshot| snapshot.offset),
            "retained_offset": self.retained,
            "fork_offset": (self.inherited > 0).then_some(self.inherited),
        });
        if let Some(rule) = self.retention.rule.text() {
            entry["retention_rule"] = rule.into();
            entry["retention_waits_for"] = json!(self.retention.waits_for);
        }
        entry
    }

    /// Its entry in the response to `ask`, which may ask for the attributes too.
    fn entry_for(&self, ask: &Ask, id: &str) -> Value {
        let mut entry = self.entry(id);
        if ask.param("attrs") == Some("true") {
            entry["attrs"] = self.attributes.clone();
        }
        entry
    }
}

/// Maximum time, on the server's clock, until it detects that a live reader has left.
const READER_LEAVES_MS: u64 = 3_600_000;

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
    buckets: BTreeMap<String, (u64, rule::Rule)>,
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

    /// Executes a request and returns the expected response.
    pub fn answer(&mut self, ask: &Ask) -> Expect {
        let key = ask.stream.as_ref().map(|id| key(ask.surface, &ask.bucket, id));
        let incarnation =
            |model: &mut Self| Some(model.stream(key.as_ref()?).ok()?.incarnation.clone());
        let before = incarnation(self);
        let expect = self.dispatch_with_lease(ask).unwrap_or_else(|refusal| refusal);
        // A client without the permission learns nothing about the stream.
        let shown = before.or(incarnation(self)).filter(|_| expect.status != 401);
        let mut expect = expect.with_some("stream-incarnation", shown);
        if ask.method == "HEAD" && matches!(expect.body, Body::Problem(_)) {
            expect.headers.retain(|(name, _)| *name != "content-type");
        }
        // The Link header of a 410 response points to the bootstrap on the surface of the request.
        for (_, value) in expect.headers.iter_mut().filter(|(name, _)| *name == "link") {
            let named = ask.param("incarnation").map(|it| format!("?incarnation={it}"));
            let (path, query) = (ask.at("bootstrap"), named.unwrap_or_default());
            *value = format!("<{path}{query}>; rel=\"bootstrap\"");
        }
        expect
    }

    /// Takes what the server chooses from a response that was as expected.
    pub fn learn(&mut self, ask: &Ask, answer: &check::Answer) -> Result<(), String> {
        self.coverage.count("quota refuses a write", answer.status == 507);
        self.coverage.count(
            "response has a placeholder",
            answer.header("stream-snapshot-placeholder").is_some(),
        );
        if let Some(id) = &ask.stream {
            self.count_read(ask, answer);
            return self.learn_identity(ask, &key(ask.surface, &ask.bucket, id), answer);
        }
        if answer.status != 200 || ask.method == "PATCH" {
            return Ok(());
        }
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        match ask.subscription() {
            Some((key, verb)) => {
                let has_claim = verb == "ack" && body.get("streams").is_some();
                if has_claim {
                    self.learn_first_messages(&key.0, &body, &answer.body)?;
                }
                self.learn_subscription(ask, &key, verb, body)
            }
            None if ask.resource == "append" => self.learn_created(ask, &body),
            None if ask.resource == "usage" => self.learn_usage(&ask.bucket, &body),
            None if ask.resource == "changes" => self.learn_changes(ask, &body),
            None => Ok(()),
        }
    }

    fn dispatch(&mut self, ask: &Ask) -> Answer {
        let is_id = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-".contains(c);
        let fits = (4..=64).contains(&ask.bucket.len()) && ask.bucket.chars().all(is_id);
        if ask.surface != Surface::Base && !fits {
            return Err(Expect::problem(400, "INVALID_BUCKET_ID"));
        }
        if let Some((key, verb)) = ask.subscription() {
            return self.subscription(ask, &key, verb);
        }
        let Some(id) = &ask.stream else {
            return match ask.resource.as_str() {
                "append" => self.multi_append(ask),
                "read" => Ok(self.multi_read(ask)),
                _ => self.bucket(ask),
            };
        };
        if ask.surface != Surface::Base && id.contains("..") {
            return Err(Expect::problem(400, "INVALID_STREAM_ID"));
        }
        let key = key(ask.surface, &ask.bucket, id);
        self.check_query(ask, &key)?;
        let (resource, offset) = match ask.resource.split_once('/') {
            Some((resource, offset)) => (resource, Some(offset)),
            None => (ask.resource.as_str(), None),
        };
        match (ask.method, resource, offset) {
            (_, "restore", _) => self.restore_stream(ask, key, offset),
            ("PUT", "", None) => self.create(ask, key),
            ("POST", "", None) => self.append(ask, &key),
            ("POST", "append-batch", None) => self.batch(ask, &key),
            ("GET", "", None) => self.read(ask, &key),
            ("GET", "download", None) => self.download(&key),
            ("HEAD", "", None) => self.head(&key),
            ("DELETE", "", None) => self.delete(ask, &key),
            ("PUT", "snapshot", _) => self.publish(ask, &key, offset),
            ("GET" | "HEAD", "snapshot", None) => self.newest_snapshot(ask, &key),
            ("GET" | "HEAD", "snapshot", Some(at)) => self.snapshot(ask, &key, at),
            ("DELETE", "snapshot", Some(at)) => self.delete_snapshot(&key, at),
            ("PUT", "retention", _) => self.retain(ask, &key, offset),
            ("GET" | "HEAD", "bootstrap", None) => self.bootstrap(ask, &key),
            ("PUT", "retention-rule", None) => self.set_rule(ask, &key),
            ("GET", "attrs", None) => self.attributes(&key),
            ("PUT" | "PATCH", "attrs", None) => self.set_attributes(ask, &key),
            _ => unreachable!("nobody asks {ask}"),
        }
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

    fn delete(&mut self, ask: &Ask, key: &Key) -> Answer {
        let stream = self.stream(key)?;
        write::Conditions::of(ask).check(stream)?;
        self.delete_stream(key);
        Ok(Expect::empty(204))
    }

    /// Deletes a stream. It is removed if no fork needs it, and so is its source if this was its
    /// last fork.
    fn delete_stream(&mut self, key: &Key) {
        let stream = &self.streams[key];
        let is_pending = self.slowest(key).is_some_and(|(cursor, _)| cursor < stream.tail());
        self.coverage.count("pending stream expires", is_pending && stream.expired);
        self.coverage.count("pending stream is deleted", is_pending && !stream.expired);
        self.streams.get_mut(key).expect("the caller has it").deleted = true;
        while let Some(key) = self.streams.iter().find_map(|(key, stream)| {
            let held = self.streams.values().any(|fork| fork.parent == Some(stream.id));
            (stream.deleted && !held).then(|| key.clone())
        }) {
            let removed = self.streams.remove(&key).map_or(0, |stream| stream.appended_bytes());
            *self.removed_bytes.entry(key.0.clone()).or_default() += removed;
            self.removed.push(key);
        }
    }

    /// Advances the clock.
    pub fn pass(&mut self, ms: u64) {
        for stream in self.streams.values_mut() {
            stream.times.resize(stream.messages.len(), self.now);
            stream.retention.times.resize(stream.messages.len(), self.now);
        }
        self.now += ms;
    }

    /// Restarts the server, which can extend each TTL by an eighth.
    pub fn restart(&mut self) {
        for stream in self.streams.values_mut() {
            if let Life::Ttl { seconds, late, .. } = &mut stream.life {
                *late += *seconds * 125;
            }
            (stream.secondary, stream.retention.overdue) = (0..0, None);
        }
        for (key, subscription) in &mut self.subscriptions {
            self.coverage.count("restart during a lease", subscription.is_leased());
            let has_leases = subscription.pool.leases().next().is_some();
            self.coverage.count("pool: lease outlasts a restart", has_leases);
            subscription.restart(&live(&self.streams, &key.0), self.now);
        }
    }

    /// Streams that have or may have expired. A request for each resolves its state.
    pub fn doubtful(&self) -> Vec<Key> {
        let now = self.now;
        let in_doubt = |stream: &Stream| match stream.life {
            Life::Endless => false,
            Life::Ttl { early, .. } => early <= now,
            Life::Until { at, .. } => at <= now,
        };
        let live = self.streams.iter().filter(|(_, stream)| !stream.deleted);
        live.filter(|(_, stream)| in_doubt(stream)).map(|(key, _)| key.clone()).collect()
    }

    /// Records whether a possibly expired stream still exists. Returns false if that is impossible.
    #[must_use]
    pub fn settle(&mut self, key: &Key, alive: bool) -> bool {
        let now = self.now;
        if !alive {
            self.streams.get_mut(key).expect("it was in doubt").expired = true;
            self.delete_stream(key);
        }
        !alive || matches!(self.streams[key].life, Life::Ttl { late, .. } if now < late)
    }
}

/// The key of a stream.
pub fn key(surface: Surface, bucket: &str, id: &str) -> Key {
    match surface {
        Surface::Base => (String::new(), format!("{bucket}/{id}")),
        Surface::Root | Surface::Ds => (bucket.to_owned(), id.to_owned()),
    }
}

/// Formats an offset like the server.
pub fn offset(n: u64) -> String {
    format!("{n:020}")
}

/// An offset in a request.
#[derive(Debug, Clone, Copy, PartialEq)]
enum At {
    Start,
    Oldest,
    Now,
    Number(u64),
}

fn parse_offset(text: &str) -> Result<At, Expect> {
    match text {
        "-1" => Ok(At::Start),
        "oldest" => Ok(At::Oldest),
        "now" => Ok(At::Now),
        _ => parse_number(text, 20).map(At::Number).ok_or(Expect::problem(400, "INVALID_OFFSET")),
    }
}

/// Parses a number that consists only of digits.
fn parse_number(text: &str, digits_max: usize) -> Option<u64> {
    let fits = (1..=digits_max).contains(&text.len());
    (fits && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok())?
}

fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

fn check_content_type(text: &str) -> Result<(), Expect> {
    let kind = media_type(text);
    let good = kind.split_once('/').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
    if good { Ok(()) } else { Err(Expect::problem(400, "INVALID_CONTENT_TYPE")) }
}

/// Whether the request has `Stream-Closed: true`.
fn asks_to_close(ask: &Ask) -> bool {
    ask.header("stream-closed").is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
