//! The names that clients use, what they have seen of them in all clusters, and the rules for that.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::access::KeyId;
use headwater_core::decision::AppendReceipt;
use headwater_core::ids::{BucketId, Offset, StreamId, StreamName};
use headwater_core::state::{Bucket, Stream};
use headwater_core::stream::read::StreamMetadata;

use crate::oracle::{Check, violation};
use crate::record::{PendingAppend, Record};

pub(super) const BUCKETS: [&str; 3] = ["acme", "beta", "corp"];
/// Each bucket has these two logs. Only the first one gets snapshots, and only the second forks.
pub(super) const LOGS: [&str; 2] = ["private", "forked"];
/// A stream that comes, goes and expires.
pub(super) const SCRATCH: &str = "scratch";
/// A stream whose messages are redacted, in the simulations that do that.
pub(super) const SECRETS: &str = "secrets";
pub(super) const PRODUCERS: [&str; 2] = ["ann", "bob"];
const MESSAGE_BYTES: usize = 150;

pub(super) fn bucket_id(bucket: &str) -> BucketId {
    BucketId::parse(bucket).expect("a legal id")
}

pub(super) fn name_in(bucket: &str, local: &str) -> StreamName {
    StreamName::in_bucket(&bucket_id(bucket), local).expect("a legal name")
}

/// Each message and each snapshot of a stream begins with this.
pub(super) fn marker(name: &StreamName) -> String {
    format!("<{}>", name.key())
}

pub(super) fn snapshot_at(name: &StreamName, offset: Offset) -> String {
    format!("{} up to {}", marker(name), offset.0)
}

/// A batch of a producer, with one message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Batch {
    pub(super) name: StreamName,
    pub(super) producer: usize,
    pub(super) seq: u64,
}

/// The moving buckets at one moment.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Moving {
    pub(super) buckets: Vec<Option<Bucket>>,
    pub(super) streams: BTreeMap<StreamName, Stream>,
}

#[derive(Default)]
pub(super) struct Seen {
    pub(super) record: Record,
    pub(super) logs: BTreeMap<StreamName, Log>,
    /// The batches that were sent, and that no answer has called new.
    unconfirmed: BTreeMap<Batch, PendingAppend>,
    /// The source of each fork that was created.
    pub(super) forks: BTreeMap<StreamName, StreamName>,
    /// The bucket of each key that was created, and whether it is valid, if clients know that.
    pub(super) keys: BTreeMap<KeyId, (&'static str, Option<bool>)>,
    /// The streams with secrets, each with the bucket to which those were written.
    pub(super) secret_streams: BTreeMap<StreamName, &'static str>,
    /// The numbers of the secrets for which a redaction was sent.
    pub(super) redactions_sent: BTreeSet<u64>,
    /// Each bucket that an acknowledged redaction has reached, with the number of its secret.
    pub(super) redacted: BTreeSet<(&'static str, u64)>,
    /// The buckets whose subscriptions were woken.
    pub(super) woken: BTreeSet<BucketId>,
    /// What each owner had at its fence: by the URL of the target, epoch and deciding version.
    pub(super) fences: BTreeMap<(String, u64, u64), Moving>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Log {
    id: StreamId,
    /// The first batch of each producer that is not acknowledged.
    next: [u64; PRODUCERS.len()],
    /// The offset of the newest snapshot.
    pub(super) snapshot: Option<Offset>,
}

impl Batch {
    pub(super) fn message(&self) -> String {
        let text = format!("{} {} {}", marker(&self.name), PRODUCERS[self.producer], self.seq);
        format!("{text:MESSAGE_BYTES$}")
    }
}

impl Seen {
    pub(super) fn created(&mut self, name: StreamName, id: StreamId) {
        self.record.created(id, 0, false);
        self.logs.insert(name, Log { id, next: [0; PRODUCERS.len()], snapshot: None });
    }

    /// The batch that a producer sends now, perhaps once more.
    pub(super) fn send(&mut self, name: StreamName, producer: usize) -> Batch {
        let Log { id, next, .. } = self.logs[&name];
        let batch = Batch { name, producer, seq: next[producer] };
        if !self.unconfirmed.contains_key(&batch) {
            self.unconfirmed.insert(batch.clone(), self.record.append(id, MESSAGE_BYTES as u64));
        }
        batch
    }

    pub(super) fn acknowledged(&mut self, batch: &Batch, receipt: &AppendReceipt) -> Check {
        let next = &mut self.logs.get_mut(&batch.name).expect("a log").next[batch.producer];
        *next = (batch.seq + 1).max(*next);
        if !receipt.repeated {
            let Some(append) = self.unconfirmed.remove(batch) else {
                return violation!("twice: {batch:?} was stored again");
            };
            self.record.acked(append, receipt.next_offset.0);
        }
        Ok(())
    }

    /// Checks the answer to a lookup that was sent at the moment `sent_at`, after `before`.
    pub(super) fn looked_up(&mut self, sent_at: u64, before: Log, found: &StreamMetadata) -> Check {
        let snapshot = found.snapshot.as_ref().map(|it| it.offset);
        if found.id != before.id || snapshot < before.snapshot {
            return violation!("stale: {found:?} after {before:?}");
        }
        self.record.tail(found.id, sent_at, found.tail.0, found.closed);
        self.published(&found.name, snapshot);
        Ok(())
    }

    pub(super) fn published(&mut self, name: &StreamName, offset: Option<Offset>) {
        let log = self.logs.get_mut(name).expect("a log");
        log.snapshot = log.snapshot.max(offset);
    }

    /// Checks that a log has each acknowledged batch, once and in order.
    pub(super) fn check_content(&self, name: &StreamName, content: &[u8]) -> Check {
        let next = count_batches(name, content)?;
        let acknowledged = self.logs[name].next;
        if next.iter().zip(acknowledged).any(|(stored, it)| !(it..=it + 1).contains(stored)) {
            return violation!("lost: {} has {next:?} of {acknowledged:?}", name.key());
        }
        Ok(())
    }
}

/// The number of batches of each producer in the content of a log. They must be in order.
pub(super) fn count_batches(name: &StreamName, content: &[u8]) -> Check<[u64; PRODUCERS.len()]> {
    let mut next = [0; PRODUCERS.len()];
    for message in content.chunks(MESSAGE_BYTES) {
        let batch = |producer| Batch { name: name.clone(), producer, seq: next[producer] };
        match (0..next.len()).find(|it| batch(*it).message().as_bytes() == message) {
            Some(producer) => next[producer] += 1,
            None => return violation!("{:?} follows {next:?}", str::from_utf8(message)),
        }
    }
    Ok(next)
}
