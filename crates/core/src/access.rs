//! Authorization rules: actions, scopes, and the API keys that have them. Secrets are created and
//! compared elsewhere. This module has only their hashes.
//!
//! ```text
//! demo:read                  bucket demo and every stream in it
//! demo/doc-*:read,append     the streams of demo whose ids begin with doc-
//! /orders/7:append           one stream of the base surface
//! *:admin                    everything
//! ```

mod hidden_tokens;
mod key_index;
mod keys;
mod scope;
mod scope_list;
mod template;

use derive_more::Display;

use crate::ids::{BucketId, StreamName, WallTime};
pub use hidden_tokens::{HIDDEN, TOKEN_PREFIXES, hide_tokens};
pub use key_index::KeyIndex;
pub use keys::{Key, KeyHash, KeyId};
pub use scope::{BadScope, SCOPE_BYTES_MAX, SCOPES_MAX, Scope, Scopes};
pub use scope_list::{NoScopeList, SCOPE_LIST_BYTES_MAX, ScopeList};
pub use template::{Overlap, ScopeStreamTemplate, ScopeTemplate};

/// An action that a request needs permission for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Display)]
#[display("{}", self.name())]
pub enum Action {
    /// Read a stream, its snapshots, its attributes and listings.
    Read,
    /// Append to a stream and close it.
    Append,
    /// Create a stream and set its attributes.
    Create,
    /// Delete a stream.
    Delete,
    /// Publish snapshots without discarding history.
    Publish,
    /// Publish and delete snapshots, and discard the history that they cover.
    Snapshot,
    /// Manage and claim subscriptions. The prefix of a scope applies to their ids.
    Subscribe,
    /// Create and delete buckets, and manage keys. Includes all other actions.
    Admin,
}

impl Action {
    /// All actions.
    pub const ALL: [Self; 8] = [
        Self::Read,
        Self::Append,
        Self::Create,
        Self::Delete,
        Self::Publish,
        Self::Snapshot,
        Self::Subscribe,
        Self::Admin,
    ];

    /// The action's name in a scope.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Append => "append",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Publish => "publish",
            Self::Snapshot => "snapshot",
            Self::Subscribe => "subscribe",
            Self::Admin => "admin",
        }
    }

    /// Whether a scope stream can grant it.
    pub fn can_be_listed(self) -> bool {
        !matches!(self, Self::Subscribe | Self::Admin)
    }

    /// Whether permission for this action includes `other`.
    fn includes(self, other: Self) -> bool {
        self == other || self == Self::Admin || (self, other) == (Self::Snapshot, Self::Publish)
    }
}

/// The object of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject<'a> {
    /// The server itself: all buckets and API keys.
    Node,
    /// A bucket as a whole.
    Bucket(&'a BucketId),
    /// A listing: the streams of a bucket whose ids begin with a prefix. With [`BucketId::base`],
    /// the streams under `/v1/stream`.
    Listing(&'a BucketId, &'a str),
    /// One stream.
    Stream(&'a StreamName),
}

impl<'a> Subject<'a> {
    /// The id of its bucket, which is empty under `/v1/stream`. `None` for the server itself.
    pub fn bucket_str(self) -> Option<&'a str> {
        match self {
            Self::Node => None,
            Self::Bucket(bucket) | Self::Listing(bucket, _) => Some(bucket.as_str()),
            Self::Stream(name) => Some(name.bucket_str()),
        }
    }

    /// The bucket, or the bucket of the stream or listing.
    pub fn bucket(self) -> Option<BucketId> {
        let bucket = match self {
            Self::Node => return None,
            Self::Bucket(bucket) | Self::Listing(bucket, _) => bucket.clone(),
            Self::Stream(name) => name.bucket(),
        };
        (!bucket.is_base()).then_some(bucket)
    }
}

/// The maximum length of a key's label, in bytes.
pub const LABEL_BYTES_MAX: usize = 100;

/// Whether a key with this `expires_at` has expired at `wall`. Both are wall-clock times.
pub fn is_over(expires_at: Option<WallTime>, wall: WallTime) -> bool {
    expires_at.is_some_and(|end| end <= wall)
}
