//! Quotas, counted anew for each change.

use headwater_core::ids::BucketId;

use super::{Change, Model, Stream};

impl Model {
    /// The error code of a change that a quota forbids.
    pub(super) fn over_quota(&self, change: &Change) -> Option<&'static str> {
        let reached = |max: Option<u64>, used: u64| max.is_some_and(|max| used >= max);
        let (name, needed) = match change {
            Change::Created(..) if reached(self.quotas.streams_max, self.streams.len() as u64) => {
                return Some("STREAM_LIMIT");
            }
            Change::Created(name, _)
                if reached(self.quotas.bucket_streams_max, self.bucket(&name.bucket()).0) =>
            {
                return Some("BUCKET_STREAM_LIMIT");
            }
            Change::Created(name, _) => (name, 1),
            Change::Appended { name, appended, .. } if !appended.messages.is_empty() => (name, 1),
            Change::Published { name, snapshot, .. } => {
                let stream = &self.streams[name];
                let growth = (snapshot.body.len() as u64).saturating_sub(stream.snapshot_bytes());
                let covered = (snapshot.offset - stream.retained()).min(stream.own_bytes());
                (growth > covered).then_some((name, growth))?
            }
            _ => return None,
        };
        let max = self.quotas.bucket_bytes_max?;
        (self.bytes_in(&name.bucket()) + needed > max).then_some("BUCKET_BYTES_LIMIT")
    }

    /// Wake events may fill a bucket to twice its quota.
    pub(crate) fn has_room_for_event(&self, bucket: &BucketId) -> bool {
        self.quotas.bucket_bytes_max.is_none_or(|max| self.bytes_in(bucket) < 2 * max)
    }

    fn bytes_in(&self, bucket: &BucketId) -> u64 {
        let here = self.streams.iter().filter(|(name, _)| name.bucket_str() == bucket.as_str());
        here.map(|(_, stream)| stream.own_bytes() + stream.snapshot_bytes()).sum()
    }
}

impl Stream {
    fn own_bytes(&self) -> u64 {
        self.tail() - self.start_of(self.first.max(self.inherited))
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.body.len() as u64)
    }
}
