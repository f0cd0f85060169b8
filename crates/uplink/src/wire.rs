//! The messages. [`crate::codec`] has their bytes, which depend on the order of all fields and
//! variants, including those in the types of `core`. Any change needs a new [`crate::PROTOCOL`].

use std::time::Duration;

use bytes::Bytes;
use headwater_core::access::{Key, KeyHash, KeyId};
use headwater_core::command::Receipt;
use headwater_core::ids::{
    BlobId, Boundary, BucketId, Incarnation, Offset, Record, StreamId, StreamName, WallTime,
};
use headwater_core::limits::Rate;
use headwater_core::multi_append::MultiAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::Preparedness;
use serde::{Deserialize, Serialize};

use crate::fault::{Cause, Fault, as_json};

/// The first message of a standby.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Hello {
    /// The id of the standby's object in the store.
    pub member: u128,
    /// Shows that the standby has written that object: [`crate::trust::Identity::proof_for`].
    pub proof: [u8; 32],
    /// The names and hashes of the settings that all nodes must share.
    pub settings: Vec<(String, [u8; 32])>,
    /// The keys that the standby has already.
    pub access: Option<AccessVersion>,
    /// The time since the start of the standby's process.
    pub uptime: Duration,
}

/// The answer to [`Hello`]. An error says why the standby is refused.
pub type Welcome = Result<Accepted, String>;

/// What a standby needs to admit requests.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Accepted {
    /// The changes that the standby lacks.
    pub access: AccessUpdate,
    /// The hashes of the owner's root keys, which replace those of the standby.
    pub root_keys: Vec<KeyHash>,
}

/// A later message of a standby.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "most are appends, which need no box")]
pub enum ToOwner {
    /// A call, with a number that is higher than all before. The owner does nothing unless `access`
    /// is missing or current.
    Call(u64, Option<AccessVersion>, Call),
    /// A live reader has left a stream, and this many remain. The watch ends with the last one.
    Leave(StreamId, u32),
    /// Ends a [`Call::AwaitCreation`] without a reply.
    Cancel(u64),
    /// Asks whether the owner has its lease. It has the time of the standby.
    Ping(Duration),
    /// A live reader has left a bucket, and at most this many remain.
    LeaveBucket(BucketId, u32),
    /// The standby has got a stop signal. It still makes calls.
    Stopping,
    /// Whether the standby has the state in memory.
    Preparedness(Preparedness),
}

/// A later message of the owner.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToStandby {
    /// The result of the call with this number.
    Reply(u64, Result<Answer, Fault>),
    /// A watched stream has changed or ended. The piece has its new messages, unless they are many.
    Update(StreamId, Result<Box<StreamMetadata>, Fault>, Option<Piece>),
    /// Keys or buckets have changed.
    Access(AccessUpdate),
    /// The time of a ping, if the owner has its lease.
    Pong(Option<Duration>),
    /// The owner stops. It answers the calls up to this number, and ignores later ones.
    /// It may name the member that should take over.
    Bye(u64, Option<u128>),
}

/// What a standby asks for. Each variant names its [`Answer`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Call {
    /// Only checks the version of the keys: `Done`.
    Confirm,
    /// Counts in the rate limit of a client: `Rate`.
    Rate(RateKey, Tokens),
    /// `Metadata`.
    Lookup(Lookup),
    /// Asks for something that never changes within a revision. The owner answers from that
    /// revision or a later one.
    Query(Incarnation, Query),
    /// Renews a sliding TTL for a read: `Done`.
    Renew(StreamId, StreamName),
    /// Adds a live reader, so that the stream has this many on the uplink: `Metadata`. The first
    /// one begins a *watch*, for which the owner sends updates.
    Join(StreamId, u32),
    /// Waits until one of these streams may exist: `Done`.
    AwaitCreation(BucketId, Vec<StreamName>),
    /// `Appended`.
    Append(Append, Conditions),
    /// `MultiAppended` or `MultiRefused`.
    MultiAppend(MultiAppend),
    /// Counts in the rate limit of a bucket: `Rate`.
    BucketRate(BucketId, Tokens),
    /// Adds a live reader to a bucket: `Done`.
    JoinBucket(BucketId),
    /// Adds to the bytes that readers of buckets were sent: `Done`.
    CountReads(Vec<(BucketId, u64)>),
    /// Whether a purge may have erased a snapshot that was visible this long
    /// ago: `IsErased`.
    IsErased(BlobId, Duration),
}

/// A request for the metadata of a stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Lookup {
    /// By name. It waits until earlier writes are durable.
    Newest(StreamName),
    /// By name: the durable state.
    Durable(StreamName),
    /// By incarnation: the durable state.
    Incarnation(StreamId),
}

/// A question about durable messages or snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Query {
    /// `Position`.
    Locate(Location),
    /// The bytes between two offsets, or the first ones of them: `Piece`.
    Read(Offset, Offset),
    /// Bytes of the visible snapshot, from this position on: `SnapshotBytes`.
    ReadSnapshot(BlobId, u64),
}

/// A message boundary that storage has to find.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Location {
    /// This offset, if a message starts there.
    Offset(Offset),
    /// The start of this record.
    Record(Record),
    /// The end of a page: as many whole messages as fit, and at least one.
    PageEnd {
        /// The start of the page.
        from: Offset,
        /// The tail that the reader knows.
        tail: Offset,
        /// The most bytes.
        bytes_max: u64,
        /// The most messages.
        messages_max: u64,
    },
}

/// The result of a successful call.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Answer {
    /// It has no data.
    Done,
    /// `None` if the client had all tokens.
    Rate(Option<Shortage>),
    /// Durable metadata.
    Metadata(Box<StreamMetadata>),
    /// `None` if no message starts at the offset.
    Position(Option<Boundary>),
    /// At least one byte.
    Piece(Piece),
    /// The append is durable.
    Appended(Receipt),
    /// The result of each append, up to an error that kept the others from being applied.
    MultiAppended(Vec<Result<Receipt, Refused>>, Option<Cause>),
    /// The append with this index has refused an atomic request.
    MultiRefused(usize, Refused),
    /// At least one byte.
    SnapshotBytes(Bytes),
    /// Whether the snapshot may be erased.
    IsErased(bool),
}

/// The refusal of one append among many.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Refused(#[serde(with = "as_json")] pub Refusal);

/// Consecutive bytes of a stream. They may begin and end inside a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// The offset of the first byte.
    pub offset: Offset,
    /// The ordinal of the message with the first byte.
    pub record: Record,
    /// The bytes.
    pub bytes: Bytes,
    /// The positions in `bytes` at which messages end, in ascending order.
    pub ends: Vec<u32>,
}

/// A state of the keys and buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessVersion {
    /// Identifies the data, as in entity tags.
    pub salt: u64,
    /// The epoch of the owner.
    pub epoch: u64,
    /// The number of changes in that epoch.
    pub number: u64,
}

/// Keys and buckets that have changed. Those without a value were deleted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AccessUpdate {
    /// The state after the changes.
    pub version: AccessVersion,
    /// Whether it lists all keys and buckets.
    pub is_complete: bool,
    /// API keys, with the hashes of their secrets.
    pub keys: Vec<(KeyId, Option<Key>)>,
    /// Buckets.
    pub buckets: Vec<(BucketId, Option<BucketAccess>)>,
}

/// What a standby needs of a bucket to admit requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAccess {
    /// The time of its creation.
    pub created_at: WallTime,
    /// Its rate limit. The owner has the tokens.
    pub rate: Option<Rate>,
    /// Whether it has a limit of live readers.
    pub has_reader_limit: bool,
}

/// The client that a request counts for in the rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RateKey {
    /// An API key.
    Key(KeyId),
    /// The subject of a JWT, whichever token it uses.
    Token(u64),
    /// An IPv4 address, or the first 64 bits of an IPv6 address.
    Address(u128),
    /// Like `Token`, in the rate limit of users.
    User(u64),
}

/// What a request takes from the rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tokens {
    /// One token, for the request itself.
    Request,
    /// As many as are left for the further appends of a request with this many.
    Appends(usize),
    /// Like `Appends`, but all or none.
    AtomicAppends(usize),
    /// One for each further stream of a read with messages of this many, even if that is a debt.
    Reads(usize),
    /// Returns this many, for a request that will be counted again.
    Refund(usize),
}

/// The client lacks tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// The number of appends within the limit.
    pub admitted: usize,
    /// The time until it has the missing ones.
    pub wait: Duration,
}

impl Tokens {
    /// How many were taken, with this result.
    pub fn taken(self, shortage: Option<Shortage>) -> usize {
        match (self, shortage) {
            (Self::Request, None) => 1,
            (Self::Appends(_), Some(Shortage { admitted: count, .. }))
            | (Self::Appends(count) | Self::AtomicAppends(count) | Self::Reads(count), None) => {
                count.saturating_sub(1)
            }
            _ => 0,
        }
    }
}

impl Piece {
    /// The offset after its last byte.
    pub fn end(&self) -> Offset {
        Offset(self.offset.0.saturating_add(self.bytes.len() as u64))
    }

    /// Adds bytes that follow its end. `ends` are positions in `more`.
    pub fn extend(&mut self, more: Bytes, ends: impl IntoIterator<Item = u32>) {
        let start = u32::try_from(self.bytes.len()).unwrap_or(u32::MAX);
        self.ends.extend(ends.into_iter().map(|end| start.saturating_add(end)));
        if self.bytes.is_empty() {
            self.bytes = more;
        } else {
            // This copies only if the buffer is shared.
            let mut all = bytes::BytesMut::from(std::mem::take(&mut self.bytes));
            all.extend_from_slice(&more);
            self.bytes = all.freeze();
        }
    }

    /// Adds a chunk of storage to `piece`, or begins it with that.
    pub fn add_chunk(piece: &mut Option<Self>, chunk: headwater_storage::Chunk) {
        let (offset, record) = (chunk.offset, chunk.record);
        let empty = || Self { offset, record, bytes: Bytes::new(), ends: Vec::new() };
        piece.get_or_insert_with(empty).extend(chunk.bytes, chunk.ends.iter().copied());
    }
}
