//! The cache of verified tokens, whose signatures need not be verified again.
//!
//! Tokens are ordered by their hashes, so the neighbours of a new token are a random sample. They
//! are removed if they have expired, or if the cache is full. With more active tokens than fit, the
//! hit rate thus falls gradually, in whatever order they are used.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_core::access::is_over;
use headwater_core::ids::WallTime;

use crate::auth::Credential;

/// The approximate memory of a token without its scopes, and of a scope without its text.
const TOKEN_BYTES: u64 = 320;
const SCOPE_BYTES: u64 = 96;

/// How many tokens are checked for expiry when one is added.
const EXPIRY_CHECKS: usize = 4;

/// The hash of a token.
pub(super) type TokenHash = [u8; 32];

pub(super) struct TokenCache {
    tokens: BTreeMap<TokenHash, Verified>,
    bytes: u64,
    bytes_max: u64,
}

/// A token whose signature is valid.
pub(super) struct Verified {
    pub(super) holder: Arc<Credential>,
    /// The position in the JWK set of the key that has signed it. `None` if it names no key.
    pub(super) named_key: Option<usize>,
    bytes: u64,
}

impl Verified {
    pub(super) fn new(holder: Credential, named_key: Option<usize>) -> Self {
        let scopes = holder.scopes.iter().map(|it| SCOPE_BYTES + it.to_string().len() as u64);
        let subject = holder.token.as_ref().and_then(|token| token.subject_text.as_deref());
        let streams = holder.token.iter().flat_map(|token| &token.scope_streams);
        let streams = streams.map(|name| SCOPE_BYTES + name.key().len() as u64);
        let bytes =
            TOKEN_BYTES + scopes.chain(streams).sum::<u64>() + subject.map_or(0, str::len) as u64;
        Self { holder: Arc::new(holder), named_key, bytes }
    }
}

impl TokenCache {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { tokens: BTreeMap::new(), bytes: 0, bytes_max }
    }

    pub(super) fn get(&self, hash: &TokenHash) -> Option<Arc<Credential>> {
        self.tokens.get(hash).map(|token| Arc::clone(&token.holder))
    }

    pub(super) fn insert(&mut self, hash: TokenHash, token: Verified, now: WallTime) {
        self.remove(&hash);
        let sample = self.neighbours(hash).take(EXPIRY_CHECKS);
        let expired = sample.filter(|(_, other)| is_over(other.holder.expires_at, now));
        for other in expired.map(|(other, _)| *other).collect::<Vec<_>>() {
            self.remove(&other);
        }
        while self.bytes + token.bytes > self.bytes_max {
            let Some((&other, _)) = self.neighbours(hash).next() else { return };
            self.remove(&other);
        }
        self.bytes += token.bytes;
        self.tokens.insert(hash, token);
    }

    /// Keeps the tokens whose key `moved` finds in a new JWK set.
    pub(super) fn keep_with_keys(&mut self, moved: impl Fn(usize) -> Option<usize>) {
        self.tokens.retain(|_, token| {
            token.named_key = token.named_key.and_then(&moved);
            token.named_key.is_some()
        });
        self.bytes = self.tokens.values().map(|token| token.bytes).sum();
    }

    fn neighbours(&self, hash: TokenHash) -> impl Iterator<Item = (&TokenHash, &Verified)> {
        self.tokens.range(hash..).chain(self.tokens.range(..hash))
    }

    fn remove(&mut self, hash: &TokenHash) {
        self.bytes -= self.tokens.remove(hash).map_or(0, |token| token.bytes);
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::access::{KeyHash, Scopes};

    use super::*;

    fn hash(user: u64) -> TokenHash {
        *blake3::hash(&user.to_le_bytes()).as_bytes()
    }

    fn token(expires_at: u64, named_key: Option<usize>) -> Verified {
        let (scopes, expires_at) = (Scopes::default(), Some(WallTime(expires_at)));
        let hash = KeyHash([0; 32]);
        Verified::new(
            Credential { hash, scopes, expires_at, created_at: None, token: None },
            named_key,
        )
    }

    /// The misses in the last of five rounds through all users, with room for 1,000.
    fn misses(users: u64) -> u64 {
        let (mut cache, mut misses) = (TokenCache::new(1_000 * TOKEN_BYTES), 0);
        for request in 0..5 * users {
            if cache.get(&hash(request % users)).is_none() {
                cache.insert(hash(request % users), token(1, None), WallTime(0));
                misses += u64::from(request >= 4 * users);
            }
            assert!(cache.tokens.len() <= 1_000);
        }
        misses
    }

    #[test]
    fn most_tokens_stay_cached_with_a_tenth_more_users_than_fit() {
        assert_eq!(misses(1_000), 0);
        assert!(misses(1_100) <= 250, "{}", misses(1_100));
    }

    #[test]
    fn expired_tokens_are_removed_before_the_cache_is_full() {
        let mut cache = TokenCache::new(u64::MAX);
        for now in 0..5_000 {
            cache.insert(hash(now), token(now + 100, None), WallTime(now));
        }
        assert!(cache.tokens.len() <= 200, "{}", cache.tokens.len());
        assert!((4_900..5_000).all(|user| cache.get(&hash(user)).is_some()));
    }

    #[test]
    fn a_new_set_of_keys_keeps_the_tokens_that_name_one_of_them() {
        let mut cache = TokenCache::new(u64::MAX);
        for (user, key) in [(0, Some(0)), (1, Some(1)), (2, None)] {
            cache.insert(hash(user), token(1, key), WallTime(0));
        }
        cache.keep_with_keys(|key| key.checked_sub(1));
        assert_eq!([0, 1, 2].map(|user| cache.get(&hash(user)).is_some()), [false, true, false]);
        assert_eq!((cache.tokens[&hash(1)].named_key, cache.bytes), (Some(0), TOKEN_BYTES));
    }
}
