//! API keys in the form that clients use: `hw_{id}_{secret}`. The server stores only a hash. A fast
//! hash is safe, since 256 random bits cannot be guessed.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_core::access::{Key, KeyHash, KeyId, Scopes};
use headwater_core::ids::WallTime;
use headwater_core::state::Now;
use headwater_os::random;

/// The BLAKE3 context, which separates these hashes from those for other purposes.
const CONTEXT: &str = "headwater 2026 api key";

/// The id of the root key, which is not stored.
pub const ROOT: KeyId = KeyId(0);

const PREFIX: &str = "hw_";

const SECRET_BYTES: usize = 32;

/// A new API key with its secret, which is shown once.
#[derive(Clone)]
pub struct Token {
    /// The public part.
    pub id: KeyId,
    text: String,
}

impl Token {
    /// Generates a key.
    pub fn random() -> Self {
        Self::with_id(|random| random)
    }

    /// Generates a key whose id is derived from a random one.
    pub fn with_id(derive: impl Fn(KeyId) -> KeyId) -> Self {
        let id = loop {
            let id = derive(KeyId(random::number()));
            if id != ROOT {
                break id;
            }
        };
        let secret = [random::id().to_le_bytes(), random::id().to_le_bytes()].concat();
        Self { id, text: format!("{PREFIX}{id}_{}", URL_SAFE_NO_PAD.encode(secret)) }
    }

    /// A key that another cluster has generated. `None` unless it has exactly that form.
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self::id_of(text)?;
        let secret = URL_SAFE_NO_PAD.decode(text.strip_prefix(&format!("{PREFIX}{id}_"))?).ok()?;
        (secret.len() == SECRET_BYTES).then(|| Self { id, text: text.to_owned() })
    }

    /// The key as the server stores it. `lives` is its lifetime from now.
    pub fn key(&self, label: &str, scopes: &Scopes, lives: Option<Duration>, now: Now) -> Key {
        let ms = |lives: Duration| u64::try_from(lives.as_millis()).unwrap_or(u64::MAX);
        Key {
            id: self.id,
            hash: hash(&self.text),
            label: label.to_owned(),
            deleted_buckets: Vec::new(),
            scopes: scopes.clone(),
            created_at: now.node,
            expires_at: lives.map(|lives| WallTime(now.wall.0.saturating_add(ms(lives)))),
        }
    }

    /// The full text with the secret.
    pub fn reveal(&self) -> &str {
        &self.text
    }

    /// The id in the text of a key, if it has the right form.
    pub fn id_of(text: &str) -> Option<KeyId> {
        let (id, _secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
        KeyId::parse(id).filter(|id| *id != ROOT)
    }
}

/// Secrets are not printed.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.id)
    }
}

/// The hash that is stored for a key.
pub fn hash(token: &str) -> KeyHash {
    KeyHash(blake3::derive_key(CONTEXT, token.as_bytes()))
}

/// Compares in constant time.
pub fn equal(one: &KeyHash, other: &KeyHash) -> bool {
    // `blake3::Hash` compares in constant time.
    blake3::Hash::from_bytes(one.0) == blake3::Hash::from_bytes(other.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_contains_its_key_id_and_is_unique() {
        let (one, other) = (Token::random(), Token::random());
        assert_eq!(Token::id_of(one.reveal()), Some(one.id));
        assert_ne!(one.reveal(), other.reveal());
        assert_eq!(one.reveal().len(), 63);
        assert!(equal(&hash(one.reveal()), &hash(one.reveal())));
        assert!(!equal(&hash(one.reveal()), &hash(other.reveal())));
    }

    #[test]
    fn a_malformed_token_has_no_key_id() {
        for text in ["", "hw_", "hw_1_x", "hw_0000000000000000_x", "HW_0000000000000001_x", "a.b.c"]
        {
            assert_eq!(Token::id_of(text), None, "{text}");
        }
    }

    #[test]
    fn a_token_is_not_printed() {
        let token = Token::random();
        assert!(!format!("{token:?}").contains(&token.reveal()[20..]));
    }
}
