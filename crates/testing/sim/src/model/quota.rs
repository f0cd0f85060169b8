//! Limits and usage of buckets. Stored bytes are counted anew for each change.

use headwater_core::ids::BucketId;
use headwater_core::limits::{BucketLimits, Limit};

use super::{Change, Model, Stream};

/// The limits and the counters of a bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Account {
    pub(crate) limits: BucketLimits,
    pub(crate) appended_bytes: u64,
    pub(crate) read_bytes: u64,
    /// Reads that the engine has only in memory. A restart forgets them.
    pub(crate) unlogged_read_bytes: u64,
}

impl Model {
    pub(crate) fn account(&self, bucket: &BucketId) -> Account {
        self.accounts.get(bucket).copied().unwrap_or_default()
    }

    /// The value of a limit that applies to a bucket.
    pub(crate) fn limit(&self, bucket: &BucketId, limit: Limit) -> Option<u64> {
        self.account(bucket).limits.get(limit).or(match limit {
            Limit::Streams => self.quotas.bucket_streams_max,
            Limit::Bytes => self.quotas.bucket_bytes_max,
            Limit::Subscriptions => Some(self.subscriptions_max as u64),
            Limit::RequestRate | Limit::RequestBurst | Limit::LiveReaders => None,
        })
    }

    pub(super) fn update_account(&mut self, change: &Change) {
        let mut update = |bucket: &BucketId, update: &dyn Fn(&mut Account)| {
            update(self.accounts.entry(bucket.clone()).or_default());
        };
        match change {
            Change::BucketDeleted(bucket) => update(bucket, &|it| *it = Account::default()),
            Change::LimitsSet(bucket, limits) => update(bucket, &|it| it.limits = *limits),
            Change::ReadsLogged(bucket, bytes) => update(bucket, &|it| {
                (it.read_bytes, it.unlogged_read_bytes) = (it.read_bytes + bytes, 0);
            }),
            Change::Created(name, stream) => {
                update(&name.bucket(), &|it| it.appended_bytes += stream.own_bytes());
            }
            Change::Appended { name, appended, .. } => {
                let bytes: usize = appended.messages.iter().map(bytes::Bytes::len).sum();
                update(&name.bucket(), &|it| it.appended_bytes += bytes as u64);
            }
            _ => {}
        }
    }

    /// The error code of a change that a quota forbids.
    pub(super) fn over_quota(&self, change: &Change) -> Option<&'static str> {
        let reached = |max: Option<u64>, used: u64| max.is_some_and(|max| used >= max);
        let fits = match change {
            Change::Created(..) if reached(self.quotas.streams_max, self.streams.len() as u64) => {
                return Some("STREAM_LIMIT");
            }
            Change::Created(name, _)
                if reached(
                    self.limit(&name.bucket(), Limit::Streams),
                    self.bucket(&name.bucket()).0,
                ) =>
            {
                return Some("BUCKET_STREAM_LIMIT");
            }
            Change::Created(name, stream) => {
                let max = self.limit(&name.bucket(), Limit::Bytes)?;
                let used = self.bytes_in(&name.bucket());
                used < max && used + stream.snapshot_bytes() <= 2 * max
            }
            Change::Appended { name, appended, .. } if !appended.messages.is_empty() => {
                self.bytes_in(&name.bucket()) < self.limit(&name.bucket(), Limit::Bytes)?
            }
            Change::Published { name, snapshot, retain, .. } => {
                let (stream, bucket) = (&self.streams[name], name.bucket());
                let (max, used) = (self.limit(&bucket, Limit::Bytes)?, self.bytes_in(&bucket));
                let growth = (snapshot.body.len() as u64).saturating_sub(stream.snapshot_bytes());
                let covered = |is_counted: &dyn Fn(usize) -> bool| {
                    stream.bytes_of((stream.first..snapshot.record).filter(|it| is_counted(*it)))
                };
                let discards = *retain && self.forks(stream).next().is_none();
                let freed = covered(&|record| discards && record >= stream.inherited);
                let covered = covered(&|record| !self.is_retained_by_source(stream, record));
                growth <= freed || used + growth <= if growth <= covered { 2 * max } else { max }
            }
            _ => true,
        };
        (!fits).then_some("BUCKET_BYTES_LIMIT")
    }

    /// Wake events may fill a bucket to twice its quota.
    pub(crate) fn has_room_for_event(&self, bucket: &BucketId) -> bool {
        self.limit(bucket, Limit::Bytes).is_none_or(|max| self.bytes_in(bucket) < 2 * max)
    }

    pub(crate) fn bytes_in(&self, bucket: &BucketId) -> u64 {
        let here = self.streams.iter().filter(|(name, _)| name.bucket_str() == bucket.as_str());
        here.map(|(_, stream)| self.kept_bytes(stream) + stream.snapshot_bytes()).sum()
    }

    /// A stream's own messages that clients can read, even through forks.
    fn kept_bytes(&self, stream: &Stream) -> u64 {
        stream.bytes_of(
            (stream.inherited..stream.next()).filter(|it| self.is_retained_by_any(stream, *it)),
        )
    }

    fn is_retained_by_any(&self, stream: &Stream, record: usize) -> bool {
        stream.retains(record)
            || self
                .forks(stream)
                .any(|it| record < it.inherited && self.is_retained_by_any(it, record))
    }

    /// Whether `stream` has inherited a record that the stream which stores it still retains.
    fn is_retained_by_source(&self, stream: &Stream, record: usize) -> bool {
        let id = stream.origin.as_ref().map(|origin| origin.source_id);
        let source =
            self.streams.values().find(|it| Some(it.id) == id && record < stream.inherited);
        source.is_some_and(|source| {
            (record >= source.inherited && source.retains(record))
                || self.is_retained_by_source(source, record)
        })
    }

    fn forks<'a>(&'a self, source: &'a Stream) -> impl Iterator<Item = &'a Stream> {
        let is_fork = |it: &&Stream| it.origin.as_ref().is_some_and(|of| of.source_id == source.id);
        self.streams.values().filter(is_fork)
    }
}

impl Stream {
    fn retains(&self, record: usize) -> bool {
        !self.hidden && record >= self.first
    }

    fn bytes_of(&self, records: impl Iterator<Item = usize>) -> u64 {
        records.map(|record| self.messages[record].len() as u64).sum()
    }

    fn own_bytes(&self) -> u64 {
        self.tail() - self.start_of(self.first.max(self.inherited))
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.body.len() as u64)
    }
}
