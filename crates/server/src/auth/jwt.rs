//! JWTs of external issuers (RFC 7519), verified with the keys of a JWK set (RFC 7517) from a file
//! or URL. This file checks signatures; [`claims`] decides what a signed token permits.
//!
//! Each key is only used with the algorithms of its type, so a token cannot choose a weaker one.

mod cache;
mod claims;
mod condition;
mod header;
mod rotation;
mod rules;
mod signature;
mod source;
mod watcher;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, mpsc};

use headwater_core::access::{KeyHash, is_over};
use headwater_core::ids::{StreamName, WallTime};
use jsonwebtoken::jwk::PublicKeyUse;
use jsonwebtoken::{Algorithm, DecodingKey, dangerous};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};

use self::cache::{TokenCache, TokenHash, Verified};
use self::claims::{Claims, Grant};
use self::header::Header;
use self::source::{KeySet, ListedKey};
use self::watcher::Ask;
use super::denied::BadClaim;
use super::key_name::KeyName;
use super::{Credential, Denied, INVALID, InvalidReason, TokenGaps};

pub use condition::ClaimCondition;
pub use rules::{JwtRules, ScopeClaim};
pub use source::{BadKeys, Source};
pub(crate) use watcher::Watcher;

/// The longest subject in the audit log, in bytes. The rest is cut off.
const SUBJECT_BYTES_MAX: usize = 256;
/// The most keys of a set that are used. Further ones are ignored.
const KEYS_MAX: usize = 100;

/// Verifies JWTs.
pub(crate) struct Jwt {
    rules: JwtRules,
    keys: RwLock<Vec<VerificationKey>>,
    /// Whether the newest set had no usable key.
    is_unusable: AtomicBool,
    /// The log mentions the first token whose own scopes are ignored.
    ignored_scopes: Once,
    /// Tokens that were verified with the current keys.
    checked: Mutex<TokenCache>,
    /// Requests to fetch the JWK set at once.
    asks: mpsc::Sender<Ask>,
    /// Changes with the keys.
    revoked: watch::Sender<()>,
}

/// A key of the JWK set.
struct VerificationKey {
    id: Option<String>,
    signer: Signer,
    key: DecodingKey,
    algorithms: Vec<Algorithm>,
    /// The algorithm to which the set restricts it, as the set spells it.
    algorithm_name: Option<String>,
}

impl PartialEq for VerificationKey {
    fn eq(&self, other: &Self) -> bool {
        // The algorithms follow from the key and the name.
        (&self.id, self.signer, &self.algorithm_name)
            == (&other.id, other.signer, &other.algorithm_name)
    }
}

/// The fingerprint of a key that signs tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Signer(pub(super) [u8; 32]);

/// The data of a JWT besides its scopes.
#[derive(Debug)]
pub(super) struct Issued {
    /// The end of the second in which it was issued, in wall clock time.
    pub(super) made_at: Option<WallTime>,
    /// The key that signed it.
    pub(super) signer: Signer,
    /// The hash of its subject.
    pub(super) subject: u64,
    /// The start of its subject, for the audit log and the access log.
    pub(super) subject_text: Option<Box<str>>,
    /// The streams whose last messages give it further scopes.
    pub(super) scope_streams: Box<[StreamName]>,
    pub(super) gaps: TokenGaps,
}

impl Jwt {
    fn new(
        rules: JwtRules,
        asks: mpsc::Sender<Ask>,
        revoked: watch::Sender<()>,
        token_cache_bytes: u64,
    ) -> Self {
        let checked = Mutex::new(TokenCache::new(token_cache_bytes));
        Self {
            rules,
            keys: RwLock::default(),
            is_unusable: false.into(),
            ignored_scopes: Once::new(),
            checked,
            asks,
            revoked,
        }
    }

    /// Makes the [`Watcher`] look for a key, unless the set is fresh. Returns false if the set
    /// cannot be fetched, and the known one has no key of this name.
    pub(super) async fn refresh_keys(&self, name: KeyName) -> bool {
        let (done_sender, done) = oneshot::channel();
        let is_fresh = self.asks.send((name, done_sender)).is_ok() && done.await.unwrap_or(false);
        let has_name = |id: &str| KeyName::of(Some(id)) == name;
        is_fresh || self.keys.read().iter().any(|known| known.id.as_deref().is_some_and(has_name))
    }

    /// Whether a key is in the JWK set.
    pub(super) fn knows(&self, signer: Signer) -> bool {
        self.keys.read().iter().any(|known| known.signer == signer)
    }

    /// Whether a token has the form of a JWT.
    pub(super) fn is_one(token: &str) -> bool {
        memchr::memchr_iter(b'.', token.as_bytes()).count() == 2
    }

    /// Verifies a token, and returns its scopes and expiry.
    pub(super) fn check(&self, token: &str, wall: WallTime) -> Result<Arc<Credential>, Denied> {
        let hash = *blake3::hash(token.as_bytes()).as_bytes();
        let lately = self.checked.lock().get(&hash);
        let holder = match lately {
            Some(holder) => holder,
            None => self.check_uncached(token, hash, wall)?,
        };
        if is_over(holder.expires_at, wall) { Err(refusal(BadClaim::Expired)) } else { Ok(holder) }
    }

    fn check_uncached(
        &self,
        token: &str,
        hash: TokenHash,
        wall: WallTime,
    ) -> Result<Arc<Credential>, Denied> {
        // The lock is held to the end, so that each cached result belongs to the current keys.
        let keys = self.keys.read();
        let verified = self.decode(token, &keys, wall)?;
        let holder = Arc::clone(&verified.holder);
        self.checked.lock().insert(hash, verified, wall);
        Ok(holder)
    }

    fn decode(
        &self,
        token: &str,
        keys: &[VerificationKey],
        wall: WallTime,
    ) -> Result<Verified, Denied> {
        // No fetch can help against an algorithm, and a failing one would turn the 401 into a 503.
        let header = Header::of(token)?;
        let id = header.key_id.as_deref();
        let explain = |denied| match denied {
            BAD_SIGNATURE if self.has_valid_claims(token, wall) => {
                Denied::Invalid(InvalidReason::NewKey(KeyName::of(id)))
            }
            other => other,
        };
        let position = signing_key(token, &header, keys).map_err(explain)?;
        let known = &keys[position];
        let claims: Claims =
            dangerous::insecure_decode_claims(token).map_err(|_no_object| INVALID)?;
        let Grant { scopes, scope_streams, gaps, issued_at, ends_at } =
            claims.check(&self.rules, wall).map_err(refusal)?;
        if gaps.has_ignored_scopes {
            self.ignored_scopes.call_once(|| {
                tracing::warn!(
                    "a JWT has scopes in its claim scope or scp, which are ignored; if users \
                     cannot choose the value of that claim, name it in --jwt-scope-claim"
                );
            });
        }
        let made_at = issued_at.map(|second| WallTime(second.0.saturating_add(999)));
        let sub = claims.get("sub");
        let subject_text = sub.map(subject_text);
        let sub = sub.map_or_else(|| token.to_owned(), ToString::to_string);
        let subject = blake3::hash(sub.as_bytes());
        let subject = subject.as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes);
        let token = Some(Issued {
            made_at,
            signer: known.signer,
            subject,
            subject_text,
            scope_streams,
            gaps,
        });
        let hash = KeyHash([0; 32]);
        let expires_at = Some(ends_at);
        let holder = Credential { hash, scopes, expires_at, created_at: None, token };
        Ok(Verified::new(holder, id.is_some().then_some(position)))
    }

    /// Whether a fetch can help a token that none of `keys` has signed. Its claims are not
    /// verified, so they can only rule the fetch out.
    fn has_valid_claims(&self, token: &str, wall: WallTime) -> bool {
        let claims = dangerous::insecure_decode_claims::<Claims>(token);
        claims.is_ok_and(|claims| claims.check(&self.rules, wall).is_ok())
    }

    /// Replaces all keys with those of a new set.
    fn take(&self, set: &KeySet) {
        let known: Vec<VerificationKey> =
            set.well_formed().filter_map(known).take(KEYS_MAX).collect();
        let was_unusable = self.is_unusable.swap(known.is_empty(), Ordering::Relaxed);
        if known.is_empty() && !was_unusable {
            tracing::warn!(
                source = %self.rules.keys,
                ignored_keys = set.key_count(),
                "all JWTs are refused: the JWK set has no public key for signatures (RSA of 2048 \
                 bits or more, P-256, P-384 or Ed25519); shared secrets (HS256) are not supported"
            );
        }
        let mut keys = self.keys.write();
        if *keys == known {
            return;
        }
        let moved = |old: &VerificationKey| known.iter().position(|new| new == old);
        let moved: Vec<_> = keys.iter().map(moved).collect();
        self.checked.lock().keep_with_keys(|at| moved.get(at).copied().flatten());
        *keys = known;
        drop(keys);
        self.revoked.send_replace(());
    }
}

const BAD_SIGNATURE: Denied = Denied::Invalid(InvalidReason::Signature);

fn refusal(claim: BadClaim) -> Denied {
    Denied::Invalid(InvalidReason::Claim(claim))
}

/// The position of the key that has signed a token.
fn signing_key(token: &str, header: &Header, keys: &[VerificationKey]) -> Result<usize, Denied> {
    // No extension is supported (RFC 7515 §4.1.11).
    if header.has_extensions {
        return Err(INVALID);
    }
    let (message, signature) = token.rsplit_once('.').ok_or(INVALID)?;
    let has_signed = |position: &usize| {
        signature::is_valid(signature, message.as_bytes(), &keys[*position].key, header.algorithm)
    };
    candidates(header, keys)?.into_iter().find(has_signed).ok_or(BAD_SIGNATURE)
}

fn subject_text(claim: &serde_json::Value) -> Box<str> {
    let text = claim.as_str().map_or_else(|| claim.to_string(), str::to_owned);
    text[..text.floor_char_boundary(SUBJECT_BYTES_MAX)].into()
}

/// The positions of the keys that the token names, of which a set can have several (RFC 7517 §4.5).
/// If it names none, that of the only key that fits.
fn candidates(header: &Header, keys: &[VerificationKey]) -> Result<Vec<usize>, Denied> {
    let suits = |position: &usize| keys[*position].algorithms.contains(&header.algorithm);
    let mut positions: Vec<usize> = (0..keys.len()).filter(suits).collect();
    if header.key_id.is_some() {
        positions.retain(|position| keys[*position].id == header.key_id);
        return Ok(positions);
    }
    // A key for `Ed25519` does not compete with one for `EdDSA`.
    let has_same_spelling = |position: &usize| {
        keys[*position].algorithm_name.as_ref().is_none_or(|name| *name == header.algorithm_name)
    };
    if positions.iter().any(has_same_spelling) {
        positions.retain(has_same_spelling);
    }
    positions.dedup_by_key(|position| keys[*position].signer);
    if positions.len() > 1 { Err(INVALID) } else { Ok(positions) }
}

/// Converts a key of the set. `None` if it cannot verify signatures.
fn known(ListedKey { jwk, algorithm_name }: ListedKey) -> Option<VerificationKey> {
    let common = &jwk.common;
    if common.public_key_use.as_ref().is_some_and(|is_for| *is_for != PublicKeyUse::Signature) {
        return None;
    }
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    let mut algorithms = signature::algorithms(&key);
    if let Some(name) = &algorithm_name {
        algorithms.retain(|own| header::algorithm(name) == Some(*own));
    }
    let id = common.key_id.clone();
    let signer = Signer(*blake3::hash(&serde_json::to_vec(&jwk.algorithm).ok()?).as_bytes());
    let is_usable = !algorithms.is_empty();
    is_usable.then_some(VerificationKey { id, signer, key, algorithms, algorithm_name })
}
