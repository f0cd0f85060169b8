//! A stream: its messages, snapshot and producers, and the positions in it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_json::{Value, json};

use super::Key;
use super::retention::Retention;
use super::syntax::{digest, media_type};

/// Lifetime of a stream, in milliseconds of the server's clock.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Life {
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
    pub(super) is_needed: bool,
    /// Whether a rule has published it.
    pub(super) is_placeholder: bool,
    pub(super) content_type: String,
    pub(super) body: Vec<u8>,
}

impl Snapshot {
    /// A snapshot without bytes at offset 0.
    pub(super) fn empty() -> Self {
        let (content_type, body) = ("application/octet-stream".to_owned(), Vec::new());
        let digest = digest(&content_type, &body);
        Self { offset: 0, digest, is_needed: false, is_placeholder: false, content_type, body }
    }
}

/// What redactions have done to a stream.
#[derive(Debug, Clone, Default)]
pub(super) struct Redactions {
    /// The offsets of the overwritten bytes.
    pub(super) bytes: BTreeSet<u64>,
    /// The incarnation before each redaction.
    pub(super) earlier_incarnations: Vec<String>,
    /// The entity tags of the reads since the last redaction, and of those before it.
    pub(super) read_tags: BTreeSet<String>,
    pub(super) earlier_read_tags: BTreeSet<String>,
}

/// State of a producer.
#[derive(Debug, Clone)]
pub struct Producer {
    /// The highest epoch.
    pub epoch: u64,
    /// The highest accepted sequence number in that epoch.
    pub seq: u64,
    pub(super) records: Option<(u64, u64)>,
    /// The end of its last batch.
    pub(super) end: u64,
}

/// Source of a fork, the requested offset if any, and the sub-offset.
pub type ForkedFrom = (Key, Option<u64>, u64);

/// A stream.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "a model says each fact by itself")]
pub struct Stream {
    pub(super) id: u64,
    /// Its `Stream-Incarnation`. `*` until the server has sent it.
    pub incarnation: String,
    /// The last tag for `If-Match`, with the tail and the closed flag that it matches.
    pub tag: Option<(String, Option<(u64, bool)>)>,
    /// Whether the expected response repeats an append that other messages follow.
    pub(super) sends_outdated_tag: bool,
    pub(super) content_type: String,
    /// All messages from offset 0 on. JSON messages include their separator.
    pub(super) messages: Vec<Vec<u8>>,
    /// The times of those that are older than the last step of the clock, or inherited.
    pub(super) times: Vec<u64>,
    /// Whether it is closed.
    pub closed: bool,
    pub(super) closed_by: Option<(String, u64, u64)>,
    pub(super) life: Life,
    pub(super) inherited_life: bool,
    /// Producers by id.
    pub producers: BTreeMap<String, Producer>,
    pub(super) seq: Option<String>,
    /// The visible snapshot.
    pub snapshot: Option<Snapshot>,
    /// The earliest readable offset.
    pub retained: u64,
    pub(super) attributes: Value,
    pub(super) parent: Option<u64>,
    pub(super) forked_from: Option<ForkedFrom>,
    /// Deleted, but kept for its forks.
    pub(super) deleted: bool,
    /// Deleted because it expired.
    pub(super) expired: bool,
    pub(super) created_at: u64,
    pub(super) written_at: u64,
    /// The number of changes by clients, except trims.
    pub(super) writes: u64,
    /// The end of the messages that it shares with its source.
    pub(super) inherited: u64,
    /// The bytes of the messages that the operator has restored.
    pub(super) restored: u64,
    pub(super) imported: bool,
    pub(super) retention: Retention,
    /// The last run of wake events that only other wake events have caused.
    pub(super) secondary: Range<u64>,
    pub(super) redactions: Redactions,
}

impl Stream {
    /// Whether it is neither deleted nor expired.
    pub fn exists(&self) -> bool {
        !self.deleted && !self.expired
    }

    pub(super) fn new(content_type: &str) -> Self {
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
            retention: Retention::default(),
            secondary: 0..0,
            redactions: Redactions::default(),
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

    /// Its incarnations before each redaction.
    pub fn earlier_incarnations(&self) -> &[String] {
        &self.redactions.earlier_incarnations
    }

    /// All messages from offset 0 on. JSON messages include their separator.
    pub fn messages(&self) -> &[Vec<u8>] {
        &self.messages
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
    pub(super) fn record_at(&self, offset: u64) -> Option<u64> {
        self.boundaries().binary_search(&offset).ok().map(|index| index as u64)
    }

    /// Whether readers must start with the snapshot.
    pub(super) fn is_trimmed(&self) -> bool {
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
    pub(super) fn offset_of(&self, n: u64) -> u64 {
        self.boundaries()[usize::try_from(n).expect("a record in memory")]
    }

    pub(super) fn push(&mut self, mut message: Vec<u8>) {
        if self.is_json() {
            message.push(b'\n');
        }
        self.messages.push(message);
    }

    /// Renews the TTL. Not `exact` if a live reader may leave later than its response.
    pub(super) fn renew(&mut self, now: u64, exact: bool) {
        if let Life::Ttl { seconds, early, late } = &mut self.life {
            *early = now + *seconds * 1000;
            // Both limits are rounded to milliseconds.
            let grace = if exact { 1 } else { READER_LEAVES_MS };
            *late = (*late).max(*early + grace);
        }
    }
}

/// Maximum time, on the server's clock, until it detects that a live reader has left.
const READER_LEAVES_MS: u64 = 3_600_000;
