//! Compares the body of a request with its `Content-Digest` (`protocol.md` §2.4).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use headwater_core::wire::content_digest::{Algorithm, ContentDigest};
use http::{HeaderMap, StatusCode};
use ring::digest::{Context, Digest, SHA256, SHA512};

use crate::http::response::respond::Failure;

/// Each digest that the client has stated, with the hash of the bytes that have arrived.
pub(super) struct DigestCheck(Vec<(ContentDigest, Context)>);

impl DigestCheck {
    /// `None` if the request has no digest of a known algorithm.
    #[inline]
    pub(super) fn of(headers: &HeaderMap) -> Option<Box<Self>> {
        let stated = ContentDigest::all(headers);
        (!stated.is_empty()).then(|| Box::new(Self::new(stated)))
    }

    fn new(stated: Vec<ContentDigest>) -> Self {
        let with_hash = |digest: ContentDigest| {
            let hash = Context::new(match digest.algorithm {
                Algorithm::Sha256 => &SHA256,
                Algorithm::Sha512 => &SHA512,
            });
            (digest, hash)
        };
        Self(stated.into_iter().map(with_hash).collect())
    }

    pub(super) fn update(&mut self, piece: &[u8]) {
        for (_, hash) in &mut self.0 {
            hash.update(piece);
        }
    }

    /// Fails unless the bytes so far have each of the stated digests.
    pub(super) fn finish(self) -> Result<(), Failure> {
        for (stated, hash) in self.0 {
            let actual = hash.finish();
            if actual.as_ref() != stated.value && !is_hexadecimal_of(&stated.value, &actual) {
                let detail = format!(
                    "The body that arrived has {}=:{}:, which differs from Content-Digest. \
                     Nothing was changed.",
                    stated.algorithm.name(),
                    STANDARD.encode(actual),
                );
                let title = "The body does not match its digest";
                let status = StatusCode::BAD_REQUEST;
                return Err(Failure::problem(status, "DIGEST_MISMATCH", title, detail));
            }
        }
        Ok(())
    }
}

/// Whether a client has sent the right digest as `sha256sum` prints it, in place of base64 or
/// encoded in base64. The body is then intact.
fn is_hexadecimal_of(stated: &[u8], actual: &Digest) -> bool {
    let digits = actual.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    let text: Vec<u8> = digits.map(|digit| b"0123456789abcdef"[usize::from(digit)]).collect();
    text.eq_ignore_ascii_case(stated.trim_ascii_end())
        || text.eq_ignore_ascii_case(STANDARD.encode(stated).as_bytes())
}
