//! Parses `Content-Digest` (RFC 9530), a dictionary of algorithms and byte sequences (RFC 9651).

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use http::{HeaderMap, HeaderName};

use super::headers::rare;
use super::list;

/// The digests of a request's body.
pub const CONTENT_DIGEST: HeaderName = HeaderName::from_static("content-digest");

/// RFC 9651 §4.2.7 asks parsers to accept missing padding and unused bits.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// An algorithm that the server checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Algorithm {
    /// `sha-256`
    Sha256,
    /// `sha-512`
    Sha512,
}

impl Algorithm {
    /// The key in the header.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "sha-256",
            Self::Sha512 => "sha-512",
        }
    }
}

/// The digest that a client states for its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContentDigest {
    /// The algorithm.
    pub algorithm: Algorithm,
    /// The bytes as sent, of any length.
    pub value: Vec<u8>,
}

impl ContentDigest {
    /// The last digest of each known algorithm. Other, empty and malformed members are ignored.
    #[inline]
    pub fn all(headers: &HeaderMap) -> Vec<Self> {
        let Some(lines) = rare(headers, &CONTENT_DIGEST) else { return Vec::new() };
        let lines = lines.filter_map(|line| line.to_str().ok());
        let mut all: Vec<Self> = Vec::new();
        for digest in lines.flat_map(|line| list::elements(line, b',')).filter_map(Self::parse) {
            all.retain(|earlier| earlier.algorithm != digest.algorithm);
            all.push(digest);
        }
        all
    }

    fn parse(member: &str) -> Option<Self> {
        let without_parameters = list::elements(member, b';').next()?;
        let (key, value) = without_parameters.split_once('=')?;
        let algorithm = [Algorithm::Sha256, Algorithm::Sha512]
            .into_iter()
            .find(|algorithm| key.eq_ignore_ascii_case(algorithm.name()))?;
        let value = BASE64.decode(value.strip_prefix(':')?.strip_suffix(':')?).ok()?;
        (!value.is_empty()).then_some(Self { algorithm, value })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parsed(lines: &[&str]) -> Vec<(&'static str, Vec<u8>)> {
        let headers = lines.iter().map(|line| (CONTENT_DIGEST, line.parse().unwrap())).collect();
        let all = ContentDigest::all(&headers).into_iter();
        all.map(|digest| (digest.algorithm.name(), digest.value)).collect()
    }

    #[test]
    fn the_last_member_of_each_known_algorithm_counts() {
        let lines = ["sha-256=:AA==:, md5=:AQ==:", "SHA-512=:Ag:;note=\"a,b\" ,sha-256=:Aw==:"];
        assert_eq!(parsed(&lines), [("sha-512", vec![2]), ("sha-256", vec![3])]);
    }

    #[test]
    fn a_member_without_a_byte_sequence_is_ignored() {
        for line in ["", "sha-256", "sha-256=", "sha-256=:", "sha-256=AA==", "sha-256=:!:"] {
            assert_eq!(parsed(&[line]), [], "{line}");
        }
    }

    #[test]
    fn an_empty_byte_sequence_is_ignored() {
        assert_eq!(parsed(&["sha-256=::"]), []);
    }

    proptest! {
        #[test]
        fn a_digest_is_found_after_a_line_of_any_text(
            value in prop::collection::vec(any::<u8>(), 1..100),
            other in "[ -~]*",
        ) {
            let line = format!("sha-512=:{}:", BASE64.encode(&value));
            prop_assert_eq!(parsed(&[&other, &line]).pop(), Some(("sha-512", value)));
        }
    }
}
