//! The API keys of a shard.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::access::{Key, KeyId, KeyIndex};

/// The keys by their ids, with an index.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyTable {
    by_id: BTreeMap<KeyId, Arc<Key>>,
    index: KeyIndex,
}

impl KeyTable {
    /// Adds or replaces a key.
    pub(crate) fn insert(&mut self, key: Key) {
        self.remove(key.id);
        self.index.insert(key.id, &key.scopes, key.expires_at);
        self.by_id.insert(key.id, Arc::new(key));
    }

    pub(crate) fn remove(&mut self, id: KeyId) {
        if let Some(key) = self.by_id.remove(&id) {
            self.index.remove(id, &key.scopes, key.expires_at);
        }
    }

    pub(crate) fn get(&self, id: KeyId) -> Option<&Key> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &Arc<Key>> {
        self.by_id.values()
    }

    pub(crate) fn after(&self, after: Option<KeyId>) -> impl Iterator<Item = &Key> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_id.range((start, Bound::Unbounded)).map(|(_, key)| key.as_ref())
    }

    pub(crate) fn index(&self) -> &KeyIndex {
        &self.index
    }
}
