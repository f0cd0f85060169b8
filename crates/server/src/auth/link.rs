//! Signed links: `?token=hwl_{key id}_{made}-{end}_{name}_{signature}`.
//!
//! A link permits reading the stream of one name until `end`, in Unix seconds. The owner of an API
//! key signs it, or asks the server to. It permits no more than its key, and ends with it.
//! `made` is its creation time in Unix milliseconds; it is not valid for buckets created later.
//! Older links have only `{end}`.

use std::borrow::Cow;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_core::access::{KeyHash, KeyId};
use headwater_core::ids::{StreamName, WallTime};
use headwater_core::wire::path::{self, Resource, Target};
use headwater_core::wire::query;
use headwater_engine::clock;

use super::token::{Token, hash};

/// The BLAKE3 context, which separates signing keys from the hashes of API keys.
const CONTEXT: &str = "headwater 2026 signed link";

const PREFIX: &str = "hwl_";

/// The query parameter with the token of a link.
pub(crate) const PARAMETER: &str = "token";

/// A parsed link whose signature is not verified yet.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) key: KeyId,
    pub(super) made_at: Option<WallTime>,
    pub(super) ends_at: WallTime,
    pub(super) name: StreamName,
    signature: [u8; 32],
    /// Both times as they are in the link.
    times: String,
}

impl Link {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(PREFIX)?.splitn(3, '_');
        let (key, times, rest) = (parts.next()?, parts.next()?, parts.next()?);
        // Name and signature may contain underscores, but the length of the signature is fixed.
        let (name, signature) = rest.split_at_checked(rest.len().checked_sub(44)?)?;
        let signature = URL_SAFE_NO_PAD.decode(signature.strip_prefix('_')?).ok()?;
        let name = String::from_utf8(URL_SAFE_NO_PAD.decode(name).ok()?).ok()?;
        let number = |text: &str| {
            let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
            digits.then(|| text.parse::<u64>().ok()).flatten()
        };
        let (made_at, end) = match times.split_once('-') {
            Some((made_at, end)) => (Some(WallTime(number(made_at)?)), end),
            None => (None, times),
        };
        Some(Self {
            key: KeyId::parse(key)?,
            made_at,
            ends_at: WallTime(number(end)?.checked_mul(1_000)?),
            name: StreamName::from_stored(&name)?,
            signature: signature.try_into().ok()?,
            times: times.to_owned(),
        })
    }

    /// Whether the signature fits the key with this hash.
    pub(super) fn is_signed_by(&self, hash: &KeyHash) -> bool {
        let expected = signature(hash, &self.times, &self.name);
        // `blake3::Hash` compares in constant time.
        expected == blake3::Hash::from_bytes(self.signature)
    }
}

fn signature(hash: &KeyHash, times: &str, name: &StreamName) -> blake3::Hash {
    let key = blake3::derive_key(CONTEXT, &hash.0);
    blake3::keyed_hash(&key, format!("{times}\n{}", name.key()).as_bytes())
}

/// Signs a link to `name` that expires at `end_seconds` in Unix time. `None` if `token` is not an
/// API key.
pub fn sign(token: &str, name: &StreamName, end_seconds: u64) -> Option<String> {
    let now = clock::wall_time().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    sign_times(token, name, &format!("{now}-{end_seconds}"))
}

fn sign_times(token: &str, name: &StreamName, times: &str) -> Option<String> {
    Some(sign_with(Token::id_of(token)?, &hash(token), name, times))
}

pub(super) fn sign_with(id: KeyId, hash: &KeyHash, name: &StreamName, times: &str) -> String {
    let signature = signature(hash, times, name);
    let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
    let (name, signature) = (encode(name.key().as_bytes()), encode(signature.as_bytes()));
    format!("{PREFIX}{id}_{times}_{name}_{signature}")
}

/// Like [`sign`], for the stream in the path of a URL. Also `None` if the path names no stream.
pub fn sign_path(token: &str, path: &str, end_seconds: u64) -> Option<String> {
    match path::parse(path).ok()? {
        Target::Stream { name, resource: Resource::Stream, .. } => sign(token, &name, end_seconds),
        _ => None,
    }
}

/// The stream that the token of a link names. Its signature is not verified.
pub fn linked_stream(token: &str) -> Option<StreamName> {
    Link::parse(token).map(|link| link.name)
}

/// The token of a link in a query.
pub(crate) fn of_query(query: Option<&str>) -> Option<Cow<'_, str>> {
    query::first(query, PARAMETER)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name() -> StreamName {
        StreamName::from_stored("demo/a_b").unwrap()
    }

    #[test]
    fn a_link_verifies_only_with_its_own_key() {
        let (token, other) = (Token::random(), Token::random());
        let text = sign(token.reveal(), &name(), 1_900_000_000).unwrap();
        let link = || Link::parse(&text).unwrap();
        assert_eq!((link().key, link().ends_at), (token.id, WallTime(1_900_000_000_000)));
        assert!(link().is_signed_by(&hash(token.reveal())) && link().name == name());
        assert!(!link().is_signed_by(&hash(other.reveal())));
        assert!(link().made_at > Some(WallTime(1_700_000_000_000)));
    }

    /// As commit 9068ca9 signed it.
    #[test]
    fn a_link_without_a_creation_time_is_valid() {
        let token = Token::random();
        let text = sign_times(token.reveal(), &name(), "1900000000").unwrap();
        let link = Link::parse(&text).unwrap();
        assert_eq!((link.made_at, link.ends_at), (None, WallTime(1_900_000_000_000)));
        assert!(link.is_signed_by(&hash(token.reveal())) && link.name == name());
    }

    #[test]
    fn a_modified_or_truncated_link_fails_verification() {
        let token = Token::random();
        let text = sign(token.reveal(), &name(), 1_900_000_000).unwrap();
        for at in 0..text.len() {
            for byte in [b'A', b'0', b'_', b'9', b'a'] {
                let mut bad = text.clone().into_bytes();
                if bad[at] == byte {
                    continue;
                }
                bad[at] = byte;
                let link = Link::parse(std::str::from_utf8(&bad).unwrap());
                let link = link.filter(|link| link.key == token.id);
                assert!(!link.is_some_and(|it| it.is_signed_by(&hash(token.reveal()))), "{at}");
            }
        }
        for end in 0..text.len() {
            let link = Link::parse(&text[..end]).filter(|link| link.key == token.id);
            assert!(!link.is_some_and(|it| it.is_signed_by(&hash(token.reveal()))));
        }
    }

    #[test]
    fn a_link_is_found_in_a_query() {
        for query in ["offset=-1&token=x&live=sse", "%74oken=%78", "token=x&token=y"] {
            assert_eq!(of_query(Some(query)).as_deref(), Some("x"), "{query}");
        }
        assert_eq!(of_query(Some("offset=-1&tokens=x")), None);
        assert_eq!(of_query(None), None);
    }

    #[test]
    fn only_an_api_key_signs() {
        assert_eq!(sign("secret", &name(), 1), None);
    }
}
