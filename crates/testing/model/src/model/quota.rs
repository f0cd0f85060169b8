//! Limits and usage of buckets.

use serde_json::{Map, Value, json};

use super::{Model, Stream};
use crate::ask::{ANY, Ask, Expect};

/// The limits that requests of the model set.
const LIMITS: [&str; 3] = ["max_streams", "max_bytes", "max_subscriptions"];

/// The settings of the server that differ between cases. `None` is no limit.
#[derive(Debug, Clone, Copy, Default)]
pub struct Settings {
    /// `--max-bucket-size`.
    pub bucket_bytes: Option<u64>,
    /// `--max-bucket-streams`.
    pub bucket_streams: Option<u64>,
    /// `--max-subscriptions`.
    pub subscriptions: usize,
    /// `--snapshot-grace`.
    pub snapshot_grace_ms: u64,
}

pub(super) fn bucket_full() -> Expect {
    Expect::problem(507, "BUCKET_BYTES_LIMIT")
}

impl Model {
    /// The settings, with the values that a bucket has in their place.
    pub(super) fn limits_of(&self, bucket: &str) -> Settings {
        let own = |name: &str| self.limits.get(bucket)?.get(name)?.as_u64();
        let subscriptions = own("max_subscriptions").and_then(|max| max.try_into().ok());
        Settings {
            bucket_bytes: own("max_bytes").or(self.settings.bucket_bytes),
            bucket_streams: own("max_streams").or(self.settings.bucket_streams),
            subscriptions: subscriptions.unwrap_or(self.settings.subscriptions),
            ..self.settings
        }
    }

    /// `/-/limits/{bucket}`, of a bucket that exists.
    pub(super) fn bucket_limits(&mut self, ask: &Ask) -> Expect {
        let changes: Map<_, _> = serde_json::from_slice(&ask.body).unwrap_or_default();
        let own = self.limits.entry(ask.bucket.clone()).or_default();
        if matches!(ask.method, "PUT" | "DELETE") {
            own.clear();
        }
        own.extend(changes);
        if ask.method == "DELETE" {
            return Expect::empty(204);
        }
        let mut shown = json!({
            "bucket_id": ask.bucket,
            "defaults": ANY,
            "max_request_rate": null,
            "max_request_burst": null,
            "max_live_readers": null,
        });
        for name in LIMITS {
            shown[name] = own.get(name).cloned().unwrap_or(Value::Null);
        }
        Expect::json(200, shown)
    }

    /// `/-/usage/{bucket}`. The server notices later that a live reader has left, and such a reader
    /// may be sent further messages.
    pub(super) fn usage(&self, bucket: &str, created_at: u64) -> Expect {
        let streams = self.streams.iter().filter(|(key, _)| key.0 == bucket);
        let appended: u64 = streams.map(|(_, stream)| stream.appended_bytes()).sum();
        let usage = json!({
            "bucket_id": bucket,
            "created_at_ms": created_at,
            "streams": self.count(bucket),
            "stored_bytes": self.used_bytes(bucket),
            "appended_bytes": appended + self.removed_bytes.get(bucket).unwrap_or(&0),
            "read_bytes": ANY,
            "live_readers": ANY,
            "subscriptions": self.subscriptions.keys().filter(|key| key.0 == bucket).count(),
        });
        Expect::json(200, usage)
    }

    pub(super) fn used_bytes(&self, bucket: &str) -> u64 {
        let streams = self.streams.iter().filter(|(key, _)| key.0 == bucket);
        streams.map(|(_, stream)| self.kept_bytes(stream) + stream.snapshot_bytes()).sum()
    }

    /// A stream's own messages that it retains, or that any of its forks has inherited.
    fn kept_bytes(&self, stream: &Stream) -> u64 {
        let forks = self.streams.values().filter(|fork| fork.parent == Some(stream.id));
        let mut kept: Vec<_> = forks.map(|fork| fork.inherited_from..fork.inherited).collect();
        kept.extend((!stream.deleted).then(|| stream.retained..stream.tail()));
        let (mut start, mut bytes) = (0, 0);
        for len in stream.messages.iter().map(|message| message.len() as u64) {
            if start >= stream.inherited && kept.iter().any(|range| range.contains(&start)) {
                bytes += len;
            }
            start += len;
        }
        bytes
    }

    pub(super) fn free_bytes(&self, bucket: &str) -> u64 {
        self.limits_of(bucket)
            .bucket_bytes
            .map_or(u64::MAX, |max| max.saturating_sub(self.used_bytes(bucket)))
    }

    pub(super) fn check_create_quota(&self, bucket: &str) -> Result<(), Expect> {
        if self.limits_of(bucket).bucket_streams.is_some_and(|max| self.count(bucket) as u64 >= max)
        {
            return Err(Expect::problem(409, "BUCKET_STREAM_LIMIT"));
        }
        if self.free_bytes(bucket) == 0 { Err(bucket_full()) } else { Ok(()) }
    }
}

impl Stream {
    /// Its retained messages, without those that it shares with its source.
    pub(super) fn own_bytes(&self) -> u64 {
        self.tail() - self.retained.max(self.inherited)
    }

    /// All its messages, without those that it shares with its source.
    pub(super) fn appended_bytes(&self) -> u64 {
        self.tail() - self.inherited
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().filter(|_| !self.deleted).map_or(0, |it| it.body.len() as u64)
    }

    /// Checks that a new snapshot exceeds the visible one by at most `allowed` bytes.
    pub(super) fn check_snapshot_quota(&self, body: &[u8], allowed: u64) -> Result<(), Expect> {
        let more = (body.len() as u64).saturating_sub(self.snapshot_bytes());
        if more > allowed { Err(bucket_full()) } else { Ok(()) }
    }
}
