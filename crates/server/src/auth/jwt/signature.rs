//! Verifies the signatures of JWTs with `ring`, which TLS uses too. It supports no shared secrets.
//!
//! The provider of `jsonwebtoken` is not used. It exists once in a process, and belongs to the
//! program that embeds the server.

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use ring::signature::{
    self as ring_signature, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};

/// The sizes of RSA keys that `ring` accepts: 2048 to 8192 bits.
const RSA_BYTES: RangeInclusive<usize> = 256..=1024;

/// Whether `key` has signed `message`. `signature` is in base64url.
pub(super) fn is_valid(
    signature: &str,
    message: &[u8],
    key: &DecodingKey,
    algorithm: Algorithm,
) -> bool {
    let Ok(signature) = URL_SAFE_NO_PAD.decode(signature) else { return false };
    if !algorithms(key).contains(&algorithm) {
        return false;
    }
    match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, e } => rsa(algorithm).is_some_and(|rules| {
            let key = RsaPublicKeyComponents { n: without_leading_zeros(n), e: &e[..] };
            key.verify(rules, message, &signature).is_ok()
        }),
        DecodingKeyKind::SecretOrDer(point) => curve(algorithm).is_some_and(|rules| {
            UnparsedPublicKey::new(rules, point).verify(message, &signature).is_ok()
        }),
    }
}

/// The algorithms that fit the type and size of a key.
pub(super) fn algorithms(key: &DecodingKey) -> Vec<Algorithm> {
    use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
    match (key.family(), key.try_get_as_bytes().map(<[u8]>::len)) {
        (AlgorithmFamily::Rsa, _) if has_rsa_size(key) => {
            vec![RS256, RS384, RS512, PS256, PS384, PS512]
        }
        // An uncompressed point of the curve.
        (AlgorithmFamily::Ec, Ok(65)) => vec![ES256],
        (AlgorithmFamily::Ec, Ok(97)) => vec![ES384],
        (AlgorithmFamily::Ed, Ok(32)) => vec![EdDSA],
        _ => Vec::new(),
    }
}

fn has_rsa_size(key: &DecodingKey) -> bool {
    matches!(key.kind(), DecodingKeyKind::RsaModulusExponent { n, .. }
        if RSA_BYTES.contains(&without_leading_zeros(n).len()))
}

/// Some providers write the modulus as a signed number, which `ring` refuses.
fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

fn rsa(algorithm: Algorithm) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        Algorithm::RS256 => &ring_signature::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::RS384 => &ring_signature::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::RS512 => &ring_signature::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::PS256 => &ring_signature::RSA_PSS_2048_8192_SHA256,
        Algorithm::PS384 => &ring_signature::RSA_PSS_2048_8192_SHA384,
        Algorithm::PS512 => &ring_signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

fn curve(algorithm: Algorithm) -> Option<&'static dyn ring_signature::VerificationAlgorithm> {
    Some(match algorithm {
        Algorithm::ES256 => &ring_signature::ECDSA_P256_SHA256_FIXED,
        Algorithm::ES384 => &ring_signature::ECDSA_P384_SHA384_FIXED,
        Algorithm::EdDSA => &ring_signature::ED25519,
        _ => return None,
    })
}
