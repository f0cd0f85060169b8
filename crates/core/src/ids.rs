//! Names and positions that all modules use: offsets, records, log positions, times, shards,
//! streams and buckets. The offsets that redactions have overwritten are [`Masks`].
//!
//! ```text
//! offset    0 ······· retained ············· durable ········ tail
//!           │discarded│ readable             │ not synced yet │
//!           └─ retention moves this →        └─ end of what readers get
//! ```

mod masks;

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use arcstr::{ArcStr, literal};
use derive_more::Display;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub use self::masks::{FILLER, Masks};

/// The number of shards. It is part of the on-disk format, so it is the same for all data
/// directories.
pub const SHARD_COUNT: usize = 256;

/// A byte position in a stream's canonical bytes (`protocol.md` §3.2).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Offset(pub u64);

impl Offset {
    /// The start of a stream.
    pub const ZERO: Self = Self(0);

    /// The text form: 20 decimal digits with leading zeros. Each answer contains one, so this does
    /// not use the slow padding of the formatter.
    pub fn digits(self) -> [u8; 20] {
        let (mut digits, mut rest) = ([b'0'; 20], self.0);
        for digit in digits.iter_mut().rev() {
            if rest == 0 {
                break;
            }
            *digit += (rest % 10).to_le_bytes()[0];
            rest /= 10;
        }
        digits
    }

    /// The offset `len` bytes later.
    ///
    /// # Panics
    /// If the offset would reach 2^64. No disk can hold such a stream.
    #[must_use]
    pub fn plus(self, len: u64) -> Self {
        Self(self.0.checked_add(len).expect("a stream never reaches 2^64 bytes"))
    }

    /// The number of bytes from `earlier` to this offset.
    ///
    /// # Panics
    /// If `earlier` is greater than this offset, for example because it belongs to another stream.
    #[must_use]
    pub fn since(self, earlier: Self) -> u64 {
        self.0.checked_sub(earlier.0).expect("`earlier` is not beyond this offset")
    }
}

/// The text form, see [`Offset::digits`].
impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.digits()).expect("digits are ASCII"))
    }
}

/// The ordinal of a message in its stream, from 0 (`protocol.md` §18). All streams count messages.
/// Only JSON streams show the ordinals to clients.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Record(pub u64);

impl Record {
    /// The maximum ordinal. No stream reaches it.
    pub const MAX: Self = Self(u64::MAX >> 1);
}

/// A message boundary: where a message starts, or where the next one will.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Boundary {
    /// The bytes before it.
    pub offset: Offset,
    /// The messages before it.
    pub record: Record,
}

impl Boundary {
    /// The boundary after `count` further messages of `bytes` together.
    #[must_use]
    pub fn plus(self, bytes: u64, count: u64) -> Self {
        Self { offset: self.offset.plus(bytes), record: Record(self.record.0 + count) }
    }
}

/// Consecutive messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRange {
    /// The first one.
    pub start: Record,
    /// The one after the last.
    pub next: Record,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The position of an entry group in the log. The first group of a data directory has 1, and the
/// numbers have no gaps across log files and restarts. 0 means "before all groups".
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The position before the first group.
    pub const ZERO: Self = Self(0);

    /// The position of the next group.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Milliseconds of node time since the Unix epoch. Node time never goes backwards, not even across
/// restarts (`protocol.md` §14).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct NodeTime(pub u64);

impl NodeTime {
    /// The time `ms` milliseconds later, or the latest possible one.
    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

/// Milliseconds of the wall clock since the Unix epoch. This clock can be set, so it can jump.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct WallTime(pub u64);

/// The number of a shard, from 0 to [`SHARD_COUNT`] − 1. Entries are ordered within a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardNo(pub u8);

impl ShardNo {
    /// The shard that owns `key`: the top byte of its XXH3 64-bit hash. Part of the on-disk format.
    pub fn of(key: &str) -> Self {
        Self(xxh3_64(key.as_bytes()).to_be_bytes()[0])
    }

    /// All shards, in ascending order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=u8::MAX).map(Self)
    }

    /// The index of this shard in a table of all shards.
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// The id of one incarnation of a stream. It is never reused, even if the name is. The top byte is
/// the shard, the rest a counter of that shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StreamId(pub u64);

impl StreamId {
    const COUNTER_BITS: u32 = 56;

    /// The maximum counter of a shard.
    pub(crate) const COUNTER_MAX: u64 = (1 << Self::COUNTER_BITS) - 1;

    /// The `counter`-th incarnation of `shard`.
    ///
    /// # Panics
    /// If a shard has created 2^56 streams.
    pub fn new(shard: ShardNo, counter: u64) -> Self {
        assert!(counter <= Self::COUNTER_MAX, "a shard creates fewer than 2^56 streams");
        Self(u64::from(shard.0) << Self::COUNTER_BITS | counter)
    }

    /// The shard that owns this incarnation.
    pub fn shard(self) -> ShardNo {
        ShardNo(self.0.to_be_bytes()[0])
    }

    /// The counter part, see [`StreamId::new`].
    pub fn counter(self) -> u64 {
        self.0 & Self::COUNTER_MAX
    }
}

/// The number of redactions that have changed the messages of a stream. It is stored as that number
/// plus one, so that an optional [`Incarnation`] needs no more memory than an optional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Revision(NonZeroU32);

impl Revision {
    /// The revision of a new stream.
    pub const ORIGINAL: Self = Self::after(0);

    /// The revision after this many redactions.
    pub const fn after(redactions: u32) -> Self {
        Self(NonZeroU32::MIN.saturating_add(redactions))
    }

    /// The number of redactions.
    pub fn number(self) -> u32 {
        self.0.get() - 1
    }

    /// The revision after one more redaction.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Default for Revision {
    fn default() -> Self {
        Self::ORIGINAL
    }
}

/// A stream at one revision. Its messages never change, so caches and clients identify them by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation {
    /// The stream.
    pub stream: StreamId,
    /// Its revision.
    pub revision: Revision,
}

impl Incarnation {
    /// A stream before its first redaction.
    pub const fn original(stream: StreamId) -> Self {
        Self { stream, revision: Revision::ORIGINAL }
    }

    /// Parses the part of its text that follows the salt: the id, and perhaps a dot and a revision.
    pub(crate) fn from_hex(text: &str) -> Option<Self> {
        if let Ok(id) = u64::from_str_radix(text, 16) {
            return Some(Self::original(StreamId(id)));
        }
        let (id, revision) = text.split_once('.')?;
        let stream = StreamId(u64::from_str_radix(id, 16).ok()?);
        Some(Self { stream, revision: Revision::after(u32::from_str_radix(revision, 16).ok()?) })
    }

    /// Whether `present` is the same stream, at this revision or a later one.
    pub fn leads_to(self, present: Self) -> bool {
        self.stream == present.stream && self.revision <= present.revision
    }
}

/// The id of a stored snapshot body. It is random, and chosen before the body is written.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{_0:032x}")]
pub struct BlobId(pub u128);

/// The reason why a bucket id or a stream name is invalid (`protocol.md` §1.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidName {
    /// The violated rule as a clause: "a bucket id must have 4 to 64 of a-z, 0-9, _ and -".
    pub rule: &'static str,
}

/// The bucket part of the names of the server's own streams. It is no valid bucket id.
pub(crate) const INTERNAL_BUCKET: &str = "-";

/// The id of a bucket. The streams under `/v1/stream` are in a separate namespace,
/// [`BucketId::base`], which clients cannot name, create or delete.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketId(ArcStr);

impl BucketId {
    /// The namespace of the streams under `/v1/stream`.
    pub fn base() -> Self {
        Self(literal!(""))
    }

    /// Parses a client's bucket id: `^[a-z0-9_-]{4,64}$`.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        let legal = |b: u8| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
        if (4..=64).contains(&text.len()) && text.bytes().all(legal) {
            Ok(Self(ArcStr::from(text)))
        } else {
            Err(InvalidName { rule: "a bucket id must have 4 to 64 of a-z, 0-9, _ and -" })
        }
    }

    /// Whether this is the base namespace.
    pub fn is_base(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this is the namespace of the server's own streams, see [`StreamName::is_internal`].
    pub fn is_internal(&self) -> bool {
        self.as_str() == INTERNAL_BUCKET
    }

    /// The id as text. Empty for the base namespace.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The shard that stores this bucket and the sorted index of its streams.
    pub fn shard(&self) -> ShardNo {
        ShardNo::of(&self.0)
    }
}

/// [`BucketId`] is ordered and hashed like its text.
impl std::borrow::Borrow<str> for BucketId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// The full name of a stream: `{bucket}/{stream}`, or `/{path}` for streams under `/v1/stream`. The
/// two forms differ, because a bucket id is never empty. Cloning copies only a pointer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(ArcStr);

impl StreamName {
    /// The name of a stream in a bucket. `local` is already percent-decoded.
    pub fn in_bucket(bucket: &BucketId, local: &str) -> Result<Self, InvalidName> {
        let rule = if local.is_empty() || local.len() > 122 {
            "a stream id must have 1 to 122 bytes"
        } else if memchr::memchr2(b'/', 0, local.as_bytes()).is_some() || has_twice(local, b'.') {
            "a stream id must not contain '/', NUL or '..'"
        } else if local == "streams" {
            "the stream id 'streams' is reserved for the listing"
        } else if bucket.as_str().len() + 1 + local.len() > 122 {
            "{bucket}/{stream} must have at most 122 bytes together"
        } else {
            return Ok(Self([bucket.as_str(), "/", local].concat().into()));
        };
        Err(InvalidName { rule })
    }

    /// The name of a stream under `/v1/stream`. `path` is the rest of the path, percent-decoded and
    /// with its leading slash.
    pub fn on_base(path: &str) -> Result<Self, InvalidName> {
        let local = path.strip_prefix('/').unwrap_or_default();
        for (no, segment) in local.as_bytes().split(|byte| *byte == b'/').enumerate() {
            let rule = match segment {
                b"" if !local.is_empty() => "a path must not have an empty segment",
                b"." | b".." => "a path segment must not be '.' or '..'",
                b"~" => "a path segment must not be '~'",
                b"__ds" if no == 0 => "the first path segment '__ds' is reserved for subscriptions",
                _ => continue,
            };
            return Err(InvalidName { rule });
        }
        let rule = if !(1..=1024).contains(&local.len()) {
            "a path must have 1 to 1024 bytes"
        } else if memchr::memchr(0, local.as_bytes()).is_some() {
            "a path must not contain NUL"
        } else {
            return Ok(Self(path.into()));
        };
        Err(InvalidName { rule })
    }

    /// The name of one of the server's own streams.
    pub(crate) fn internal(local: &str) -> Self {
        Self([INTERNAL_BUCKET, "/", local].concat().into())
    }

    /// Whether the stream is one of the server's own, which clients cannot address or count.
    pub fn is_internal(&self) -> bool {
        self.bucket_str() == INTERNAL_BUCKET
    }

    /// A name from disk, which was valid when it was written.
    pub fn from_stored(key: &str) -> Option<Self> {
        key.contains('/').then(|| Self(ArcStr::from(key)))
    }

    /// The name as one text, unique across all buckets.
    pub fn key(&self) -> &str {
        &self.0
    }

    /// The bucket of this stream, or the base namespace.
    pub fn bucket(&self) -> BucketId {
        match self.split().0 {
            "" => BucketId::base(),
            id => BucketId(ArcStr::from(id)),
        }
    }

    /// The text of [`StreamName::bucket`], without a copy.
    pub fn bucket_str(&self) -> &str {
        self.split().0
    }

    /// The stream id in its bucket. For streams under `/v1/stream`, the path without the leading
    /// slash.
    pub fn local(&self) -> &str {
        self.split().1
    }

    /// The shard that owns this stream.
    pub fn shard(&self) -> ShardNo {
        ShardNo::of(&self.0)
    }

    fn split(&self) -> (&str, &str) {
        // Bucket ids are short, so that `split_once` would take longer to set up its search.
        let slash = self.0.bytes().position(|byte| byte == b'/');
        let slash = slash.expect("all stream names contain a slash");
        (&self.0[..slash], &self.0[slash + 1..])
    }
}

/// Whether `byte` follows itself in `text`. On a short text, `contains` is much slower.
pub(crate) fn has_twice(text: &str, byte: u8) -> bool {
    let bytes = text.as_bytes();
    memchr::memchr_iter(byte, bytes).any(|at| bytes.get(at + 1) == Some(&byte))
}

/// [`StreamName`] is ordered and hashed like its text.
impl std::borrow::Borrow<str> for StreamName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// The name of a subscription: its bucket, or the base namespace, and its id there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{}/{id}", bucket.as_str())]
pub struct SubscriptionName {
    bucket: BucketId,
    id: ArcStr,
}

impl SubscriptionName {
    /// `id` is already percent-decoded.
    pub fn new(bucket: BucketId, id: &str) -> Result<Self, InvalidName> {
        let rule = if !(1..=256).contains(&id.len()) {
            "a subscription id must have 1 to 256 bytes"
        } else if id.contains(|c: char| c == '/' || c.is_control()) || matches!(id, "." | "..") {
            "a subscription id must not be '.' or '..', or contain '/' or control characters"
        } else {
            return Ok(Self { bucket, id: id.into() });
        };
        Err(InvalidName { rule })
    }

    /// The bucket of the subscription and of its streams. Its shard stores the subscription.
    pub fn bucket(&self) -> &BucketId {
        &self.bucket
    }

    /// The id in the bucket.
    pub fn id(&self) -> &str {
        &self.id
    }
}

/// The bytes that a fork inherits. All bytes below `end` belong to `stream`, or to the streams from
/// which `stream` inherits in turn. The chain is computed when the fork is created, so reads of a
/// fork need no state of other streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lineage {
    /// The incarnation that has the bytes directly below `end`.
    pub stream: StreamId,
    /// The exclusive end of the inherited range. Both streams use the same offsets.
    pub end: Offset,
    /// The range that `stream` itself inherits.
    pub parent: Option<Arc<Lineage>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_sort_as_text_in_numeric_order() {
        assert_eq!(Offset(42).to_string(), "00000000000000000042");
        assert_eq!(Offset(u64::MAX).to_string().len(), 20);
        assert!(Offset(9).to_string() < Offset(10).to_string());
    }

    /// The ids are used as file names.
    #[test]
    fn blob_ids_are_written_as_32_hex_digits() {
        assert_eq!(BlobId(0xab).to_string(), "000000000000000000000000000000ab");
        assert_eq!(BlobId(u128::MAX).to_string(), "f".repeat(32));
    }

    #[test]
    fn bucket_ids_follow_the_pattern_exactly() {
        for good in ["demo", "a-b_", &"x".repeat(64)] {
            assert!(BucketId::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "abc", "Demo", "dem o", "démo", "demo\n", &"x".repeat(65)] {
            assert!(BucketId::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn stream_ids_allow_unusual_characters_and_refuse_unsafe_ones() {
        let bucket = BucketId::parse("demo").expect("valid");
        for good in ["snapshot", "-1", "now", "a b", "100%", "?x", "🙂", &"x".repeat(117)] {
            let name = StreamName::in_bucket(&bucket, good).expect(good);
            assert_eq!((name.bucket().as_str(), name.local()), ("demo", good));
        }
        for bad in ["", "a/b", "a\0", "a..b", "streams", &"x".repeat(118)] {
            assert!(StreamName::in_bucket(&bucket, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn base_paths_are_validated_and_distinct_from_bucket_names() {
        let name = StreamName::on_base("/demo/hello").expect("valid");
        assert_eq!((name.bucket().is_base(), name.local()), (true, "demo/hello"));
        let bucketed = StreamName::in_bucket(&BucketId::parse("demo").expect("valid"), "hello");
        assert_ne!(Ok(name), bucketed);
        for bad in ["", "a", "/", "//", "/a/", "/.", "/..", "/a/~", "/a\0", "/__ds/x"] {
            assert!(StreamName::on_base(bad).is_err(), "{bad:?}");
        }
        assert!(StreamName::on_base("/x/__ds").is_ok());
        assert!(StreamName::on_base(&format!("/{}", "x".repeat(1024))).is_ok());
        assert!(StreamName::on_base(&format!("/{}", "x".repeat(1025))).is_err());
    }

    #[test]
    fn a_stream_id_encodes_its_shard_and_counter() {
        let id = StreamId::new(ShardNo(200), 7);
        assert_eq!((id.shard(), id.counter()), (ShardNo(200), 7));
    }

    #[test]
    fn a_stream_counter_beyond_56_bits_panics() {
        let last = StreamId::new(ShardNo(255), StreamId::COUNTER_MAX);
        assert_eq!((last.shard(), last.counter(), last.0), (ShardNo(255), (1 << 56) - 1, u64::MAX));
        assert!(std::panic::catch_unwind(|| StreamId::new(ShardNo(0), 1 << 56)).is_err());
    }

    #[test]
    fn the_mapping_of_keys_to_shards_is_stable() {
        let shard = |key| ShardNo::of(key).0;
        assert_eq!([shard(""), shard("demo"), shard("demo/hello"), shard("/a")], [45, 7, 190, 226]);
        assert_eq!(ShardNo::all().count(), SHARD_COUNT);
        assert!(ShardNo::all().enumerate().all(|(index, no)| no.index() == index));
    }

    #[test]
    fn a_stored_name_is_parsed_into_bucket_and_local_name() {
        for (key, bucket, local) in [("demo/a", "demo", "a"), ("/a/b", "", "a/b"), ("/a", "", "a")]
        {
            let name = StreamName::from_stored(key).unwrap();
            assert_eq!((name.key(), name.bucket().as_str(), name.local()), (key, bucket, local));
        }
        assert_eq!(StreamName::from_stored("demo"), None);
        assert_eq!(StreamName::from_stored(""), None);
    }

    #[test]
    fn offset_overflow_and_underflow_panic() {
        assert_eq!(Offset(3).plus(4).since(Offset(3)), 4);
        assert!(std::panic::catch_unwind(|| Offset(u64::MAX).plus(1)).is_err());
        assert!(std::panic::catch_unwind(|| Offset(3).since(Offset(4))).is_err());
    }
}
