//! Finds API keys by bucket and by expiry. Requests wait for the lock of a table of keys, so no
//! change passes over all of them.

use std::collections::BTreeSet;

use super::{KeyId, Scope, Scopes};
use crate::ids::{BucketId, WallTime};

/// The index of one table of keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyIndex {
    by_bucket: BTreeSet<(BucketId, KeyId)>,
    by_expiry: BTreeSet<(WallTime, KeyId)>,
}

impl KeyIndex {
    /// Adds a key that it does not have.
    pub fn insert(&mut self, id: KeyId, scopes: &Scopes, expires_at: Option<WallTime>) {
        self.by_bucket.extend(scopes.iter().filter_map(Scope::bucket).map(|bucket| (bucket, id)));
        self.by_expiry.extend(expires_at.map(|end| (end, id)));
    }

    /// Removes a key that was added with these values.
    pub fn remove(&mut self, id: KeyId, scopes: &Scopes, expires_at: Option<WallTime>) {
        for bucket in scopes.iter().filter_map(Scope::bucket) {
            self.by_bucket.remove(&(bucket, id));
        }
        if let Some(end) = expires_at {
            self.by_expiry.remove(&(end, id));
        }
    }

    /// The keys whose scopes name `bucket` or something in it, in ascending order.
    pub fn naming(&self, bucket: &BucketId) -> impl Iterator<Item = KeyId> {
        let all_ids = (bucket.clone(), KeyId(0))..=(bucket.clone(), KeyId(u64::MAX));
        self.by_bucket.range(all_ids).map(|(_, id)| *id)
    }

    /// The keys that are expired at `wall`, in the order of their expiry.
    pub fn expired(&self, wall: WallTime) -> impl Iterator<Item = KeyId> {
        self.by_expiry.range(..=(wall, KeyId(u64::MAX))).map(|(_, id)| *id)
    }
}
