//! Metrics by bucket. The oldest buckets have series of their own, up to a configured limit. All
//! others share one series, so clients cannot create series without limit.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::ids::{BucketId, StreamName};
use headwater_engine::BucketSize;
use parking_lot::RwLock;

use super::count::Count;
use super::family::{Family, by, counter, gauge, real};

/// The label of the shared series. A bucket with this name always belongs to it.
const OTHERS: &str = "other";

/// The label of the streams on the base surface, which are in no bucket.
const BASE: &str = "/";

/// The counters of all buckets.
#[derive(Debug)]
pub(crate) struct Buckets {
    /// The most buckets with series of their own.
    named_max: usize,
    named: RwLock<HashMap<BucketId, Arc<BucketMetrics>>>,
    base: Arc<BucketMetrics>,
    others: Arc<BucketMetrics>,
}

/// The counters of a bucket. Several threads update them.
#[derive(Debug, Default)]
pub(crate) struct BucketMetrics {
    messages: Count,
    appended_bytes: Count,
    read_bytes: Count,
    pub(super) readers: AtomicU64,
}

impl BucketMetrics {
    /// Counts stored messages.
    pub(crate) fn appended(&self, messages: u64, bytes: usize) {
        self.messages.add_shared(messages);
        self.appended_bytes.add_shared(bytes as u64);
    }

    /// Counts messages sent to readers, by their stored size in bytes.
    pub(crate) fn read(&self, bytes: u64) {
        self.read_bytes.add_shared(bytes);
    }
}

impl Buckets {
    /// `None` if metrics by bucket are off.
    pub(crate) fn new(named_max: usize) -> Option<Self> {
        let [base, others] = [Arc::default(), Arc::default()];
        (named_max > 0).then(|| Self { named_max, named: RwLock::default(), base, others })
    }

    /// The counters for a stream.
    pub(crate) fn of(&self, stream: &StreamName) -> Arc<BucketMetrics> {
        let bucket = stream.bucket();
        if bucket.is_base() {
            return Arc::clone(&self.base);
        }
        Arc::clone(self.named.read().get(&bucket).unwrap_or(&self.others))
    }

    /// Gives a new bucket its own series, if the limit allows.
    pub(crate) fn created(&self, bucket: &BucketId) {
        let mut named = self.named.write();
        if named.len() < self.named_max && bucket.as_str() != OTHERS {
            named.entry(bucket.clone()).or_default();
        }
    }

    /// Removes the series of a deleted bucket. The oldest of the other buckets gets its place.
    pub(crate) fn deleted(&self, bucket: &BucketId, there_are: impl FnOnce() -> Vec<BucketSize>) {
        if self.named.write().remove(bucket).is_some() {
            self.fill(there_are());
        }
    }

    /// Gives the oldest buckets their own series, up to the limit.
    pub(crate) fn fill(&self, mut buckets: Vec<BucketSize>) {
        buckets.sort_by(|one, other| (one.created_at, &one.id).cmp(&(other.created_at, &other.id)));
        for bucket in buckets.iter().filter(|bucket| !bucket.id.is_base()) {
            self.created(&bucket.id);
        }
    }

    /// Gives the buckets of `oldest_first` the series, in place of all others. For a standby.
    pub(crate) fn replace(&self, oldest_first: &[BucketId]) {
        let oldest = oldest_first.iter().filter(|id| !id.is_base() && id.as_str() != OTHERS);
        let mut named = self.named.write();
        let kept = oldest.take(self.named_max).map(|id| (id.clone(), named.remove(id)));
        *named = kept.map(|(id, metrics)| (id, metrics.unwrap_or_default())).collect();
    }

    /// The metrics by bucket that a standby has: those of its own readers.
    pub(crate) fn families_of_readers(&self) -> [Family; 2] {
        let [_, _, read, readers, _] = self.families(&[]);
        [read, readers]
    }

    /// All metrics by bucket.
    pub(crate) fn families(&self, sizes: &[BucketSize]) -> [Family; 5] {
        let named: BTreeMap<_, _> = self.named.read().clone().into_iter().collect();
        let mut streams: BTreeMap<&str, u64> = BTreeMap::new();
        for BucketSize { id, streams: count, .. } in sizes {
            let label = match id {
                id if id.is_base() => BASE,
                id if named.contains_key(id) => id.as_str(),
                _ => OTHERS,
            };
            *streams.entry(label).or_default() += count;
        }
        let ends = [(BASE, &self.base), (OTHERS, &self.others)];
        let all = || named.iter().map(|(id, metrics)| (id.as_str(), metrics)).chain(ends);
        let each = |count: fn(&BucketMetrics) -> &Count| {
            by("bucket", all().map(|(label, metrics)| (label, count(metrics).get())))
        };
        let readers = all().map(|(label, it)| (label, real(it.readers.load(Ordering::Relaxed))));
        let streams = all().map(|(label, _)| (label, real(*streams.get(label).unwrap_or(&0))));
        [
            counter("headwater_bucket_appended_messages", each(|it| &it.messages))
                .help("Messages stored by appends, without duplicates."),
            counter("headwater_bucket_appended_bytes", each(|it| &it.appended_bytes))
                .help("Bytes of messages stored by appends, without duplicates."),
            counter("headwater_bucket_read_bytes", each(|it| &it.read_bytes))
                .help("Bytes of messages sent to readers, measured as stored."),
            gauge("headwater_bucket_live_readers", by("bucket", readers))
                .help("Live readers, which wait for new data."),
            gauge("headwater_bucket_streams", by("bucket", streams))
                .help("Streams, including deleted ones that forks need."),
        ]
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::NodeTime;

    use super::*;

    fn bucket(id: &str, created_at: u64) -> BucketSize {
        let id = BucketId::parse(id).unwrap();
        BucketSize { id, created_at: NodeTime(created_at), streams: 0 }
    }

    fn named(buckets: &Buckets) -> Vec<String> {
        let mut named: Vec<String> =
            buckets.named.read().keys().map(|id| id.as_str().to_owned()).collect();
        named.sort();
        named
    }

    #[test]
    fn the_oldest_buckets_keep_their_own_series() {
        assert!(Buckets::new(0).is_none());
        let buckets = Buckets::new(2).unwrap();
        let all = || {
            vec![bucket("newest", 3), bucket("other", 0), bucket("oldest", 1), bucket("middle", 2)]
        };
        buckets.fill(all());
        assert_eq!(named(&buckets), ["middle", "oldest"]);
        buckets.created(&BucketId::parse("more").unwrap());
        assert_eq!(named(&buckets), ["middle", "oldest"]);
        // A bucket without its own series leaves no free place when it is deleted.
        buckets.deleted(&BucketId::parse("more").unwrap(), || panic!("nothing is free"));
        buckets.deleted(&BucketId::parse("oldest").unwrap(), || {
            all().into_iter().filter(|bucket| bucket.id.as_str() != "oldest").collect()
        });
        assert_eq!(named(&buckets), ["middle", "newest"]);
    }
}
