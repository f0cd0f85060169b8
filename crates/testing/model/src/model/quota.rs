//! Limits and usage of buckets.

use serde_json::{Map, Value, json};

use super::{Access, Key, Model, Stream};
use crate::ask::{ANY, Ask, Expect};
use crate::check;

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
    /// `--max-producers`. No case lasts long enough for a producer to expire.
    pub producers: Option<u32>,
    /// The share of their memory that the streams take, in percent. Keys beyond 10,000 are only a
    /// small part of that.
    pub memory_percent: u64,
    /// Which credentials a request needs.
    pub access: Access,
}

impl Settings {
    /// The most producers of a stream (`limits.md`).
    pub(super) fn producers_max(&self) -> u32 {
        self.producers.unwrap_or(if self.memory_percent >= 80 { 10_000 } else { 100_000 })
    }
}

/// By how many bytes a snapshot may exceed the visible one.
#[derive(Clone, Copy)]
pub(super) struct SnapshotRoom {
    /// In the check of `Content-Length`, which does not know the snapshot's offset.
    pub(super) by_length: u64,
    pub(super) exact: u64,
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
        let read = self.read_bytes.as_ref().map(|read| *read.get(bucket).unwrap_or(&0));
        let usage = json!({
            "bucket_id": bucket,
            "incarnation": self.usage_incarnations.get(bucket).map_or(ANY, String::as_str),
            "created_at_ms": created_at,
            "streams": self.count(bucket),
            "stored_bytes": self.used_bytes(bucket),
            "appended_bytes": appended + self.removed_bytes.get(bucket).unwrap_or(&0),
            "read_bytes": read.map_or(json!(ANY), Value::from),
            "live_readers": ANY,
            "subscriptions": self.subscriptions.keys().filter(|key| key.0 == bucket).count(),
        });
        Expect::json(200, usage)
    }

    /// Checks that a restore has changed the incarnation of a bucket's usage.
    pub(super) fn learn_usage(&mut self, bucket: &str, usage: &Value) -> Result<(), String> {
        let incarnation = usage["incarnation"].as_str().unwrap_or_default().to_owned();
        if self.outdated_usage_incarnations.contains(&incarnation) {
            return Err(format!("the usage had the incarnation {incarnation} before the restore"));
        }
        self.usage_incarnations.insert(bucket.to_owned(), incarnation);
        let sources = || self.streams.values().filter(|it| it.deleted);
        let has_unreadable = sources().any(|it| self.kept_bytes(it) < it.appended_bytes());
        let keeps_for_fork_of_fork = sources().any(|it| {
            self.kept_bytes(it) > 0
                && self.forks(it).all(|fork| fork.retained >= fork.inherited || fork.deleted)
        });
        self.coverage.count("usage: forks cannot read all of a deleted source", has_unreadable);
        self.coverage.count("usage: only a fork of a fork keeps bytes", keeps_for_fork_of_fork);
        Ok(())
    }

    /// Counts a page of a stream of text, or a snapshot, in a usage case.
    pub(super) fn count_read(&mut self, ask: &Ask, answer: &check::Answer) {
        let Some(read) = &mut self.read_bytes else { return };
        if ask.method == "GET" && answer.status == 200 {
            *read.entry(ask.bucket.clone()).or_default() += answer.body.len() as u64;
        }
        let is_snapshot = ask.method == "PUT" && ask.resource.starts_with("snapshot");
        let max = self.limits_of(&ask.bucket).bucket_bytes;
        let is_overfull = max.is_some_and(|max| self.used_bytes(&ask.bucket) > max);
        for (situation, status) in [
            ("usage: an overfull bucket accepts a snapshot", 204),
            ("usage: an overfull bucket refuses a snapshot", 507),
        ] {
            self.coverage.count(situation, is_snapshot && is_overfull && answer.status == status);
        }
    }

    pub(super) fn used_bytes(&self, bucket: &str) -> u64 {
        let streams = self.streams.iter().filter(|(key, _)| key.0 == bucket);
        streams.map(|(_, stream)| self.kept_bytes(stream) + stream.snapshot_bytes()).sum()
    }

    /// A stream's own messages that clients can read, even through forks.
    fn kept_bytes(&self, stream: &Stream) -> u64 {
        stream.bytes_where(|at| at >= stream.inherited && self.is_readable(stream, at))
    }

    fn is_readable(&self, stream: &Stream, at: u64) -> bool {
        stream.retains(at)
            || self.forks(stream).any(|it| at < it.inherited && self.is_readable(it, at))
    }

    /// Whether `stream` has inherited a message that the stream which stores it still retains.
    fn is_retained_by_source(&self, stream: &Stream, at: u64) -> bool {
        let source = self.streams.values().find(|it| Some(it.id) == stream.parent);
        source.filter(|_| at < stream.inherited).is_some_and(|source| {
            (at >= source.inherited && source.retains(at)) || self.is_retained_by_source(source, at)
        })
    }

    fn forks<'a>(&'a self, source: &'a Stream) -> impl Iterator<Item = &'a Stream> {
        self.streams.values().filter(|fork| fork.parent == Some(source.id))
    }

    /// The room for a snapshot at `end`, which discards the messages before it if it `trims`.
    pub(super) fn snapshot_room(&self, key: &Key, end: u64, trims: bool) -> SnapshotRoom {
        let (stream, free) = (&self.streams[key], self.free_bytes(&key.0));
        let up_to_twice = self.free_of_twice(&key.0);
        let room = |covered: u64, freed: u64| free.max(covered.min(up_to_twice)).max(freed);
        let is_covered = |at| (stream.retained..end).contains(&at);
        let frees = trims && self.forks(stream).next().is_none();
        let retained = stream.tail() - stream.retained;
        SnapshotRoom {
            by_length: room(retained, if trims { retained } else { 0 }),
            exact: room(
                stream.bytes_where(|at| is_covered(at) && !self.is_retained_by_source(stream, at)),
                stream.bytes_where(|at| is_covered(at) && at >= stream.inherited && frees),
            ),
        }
    }

    fn free_of_twice(&self, bucket: &str) -> u64 {
        let max = self.limits_of(bucket).bucket_bytes;
        max.map_or(u64::MAX, |max| (2 * max).saturating_sub(self.used_bytes(bucket)))
    }

    pub(super) fn free_bytes(&self, bucket: &str) -> u64 {
        self.limits_of(bucket)
            .bucket_bytes
            .map_or(u64::MAX, |max| max.saturating_sub(self.used_bytes(bucket)))
    }

    /// Checks a new stream that inherits a `snapshot` of this many bytes.
    pub(super) fn check_create_quota(&self, bucket: &str, snapshot: u64) -> Result<(), Expect> {
        if self.limits_of(bucket).bucket_streams.is_some_and(|max| self.count(bucket) as u64 >= max)
        {
            return Err(Expect::problem(409, "BUCKET_STREAM_LIMIT"));
        }
        let fits = self.free_bytes(bucket) > 0 && snapshot <= self.free_of_twice(bucket);
        if fits { Ok(()) } else { Err(bucket_full()) }
    }
}

impl Stream {
    fn retains(&self, at: u64) -> bool {
        !self.deleted && at >= self.retained
    }

    /// The bytes of the messages whose start is counted.
    fn bytes_where(&self, is_counted: impl Fn(u64) -> bool) -> u64 {
        self.boundaries().windows(2).filter(|it| is_counted(it[0])).map(|it| it[1] - it[0]).sum()
    }

    /// All its messages, without restored ones and those that it shares with its source.
    pub(super) fn appended_bytes(&self) -> u64 {
        self.tail() - self.inherited - self.restored
    }

    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().filter(|_| !self.deleted).map_or(0, |it| it.body.len() as u64)
    }

    /// Checks that a new snapshot exceeds the visible one by at most `allowed` bytes.
    pub(super) fn check_snapshot_quota(&self, body: &[u8], allowed: u64) -> Result<(), Expect> {
        let more = (body.len() as u64).saturating_sub(self.snapshot_bytes());
        if more > allowed { Err(bucket_full()) } else { Ok(()) }
    }
}
