//! The API keys that requests are checked against.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_core::access::{Key, KeyId, KeyIndex};

use super::Credential;

/// The credentials by the ids of their keys, with an index.
#[derive(Default)]
pub(super) struct ApiKeys {
    by_id: HashMap<KeyId, Arc<Credential>>,
    index: KeyIndex,
}

impl ApiKeys {
    /// Adds a key that it does not have.
    pub(super) fn insert(&mut self, key: Key) {
        self.index.insert(key.id, &key.scopes, key.expires_at);
        self.by_id.insert(key.id, Arc::new(Credential::of(key)));
    }

    /// Returns whether it had the key.
    pub(super) fn remove(&mut self, id: KeyId) -> bool {
        let Some(credential) = self.by_id.remove(&id) else { return false };
        self.index.remove(id, &credential.scopes, credential.expires_at);
        true
    }

    pub(super) fn get(&self, id: KeyId) -> Option<&Arc<Credential>> {
        self.by_id.get(&id)
    }

    pub(super) fn index(&self) -> &KeyIndex {
        &self.index
    }
}
