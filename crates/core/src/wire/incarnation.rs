//! The identity of a stream, as opposed to its name (`protocol.md` §7.1).

use std::fmt;

use crate::ids::{Incarnation, Revision, StreamId};
use crate::invalid::{Invalid, code};

/// The query parameter that restricts a request to one incarnation.
pub const PARAMETER: &str = "incarnation";

/// The value of `Stream-Incarnation`: the salt, a hyphen and the id, and after a redaction a dot
/// and the revision. Clients treat this text as opaque.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IncarnationText {
    /// A number that is unique to the data directory.
    pub salt: u64,
    /// The stream in that directory.
    pub incarnation: Incarnation,
}

/// The incarnation that `text` names in the data directory with this `salt`. Any other text except
/// the empty one gives an id that no stream has.
pub fn parse(text: &str, salt: u64) -> Result<Incarnation, Invalid> {
    if text.is_empty() {
        let detail = "an incarnation must be that of an earlier response, not empty";
        return Err(Invalid::new(code::INVALID_REQUEST, detail));
    }
    let named = text.split_once('-').and_then(|(_, rest)| Incarnation::from_hex(rest));
    let named = named.filter(|&incarnation| IncarnationText { salt, incarnation }.matches(text));
    Ok(named.unwrap_or(Incarnation::original(StreamId(u64::MAX))))
}

impl IncarnationText {
    /// Whether `text` is exactly this text.
    pub fn matches(self, text: &str) -> bool {
        let mut rest = Some(text.as_bytes());
        self.write(|part| rest = rest.and_then(|rest| rest.strip_prefix(part)));
        rest.is_some_and(<[u8]>::is_empty)
    }

    /// Passes the text to `put` in parts, at a fraction of the cost of formatting.
    #[inline]
    pub fn write(self, mut put: impl FnMut(&[u8])) {
        let Incarnation { stream, revision } = self.incarnation;
        put(Hex::of(self.salt).digits());
        put(b"-");
        put(Hex::of(stream.0).digits());
        if revision != Revision::ORIGINAL {
            put(b".");
            put(Hex::of(revision.number().into()).digits());
        }
    }
}

impl fmt::Display for IncarnationText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut result = Ok(());
        self.write(|part| {
            result = result.and_then(|()| f.write_str(str::from_utf8(part).unwrap_or_default()));
        });
        result
    }
}

/// The text of `{number:x}`.
pub(super) struct Hex {
    padded: [[u8; 2]; 8],
    zeros: usize,
}

/// The two hexadecimal digits of each byte.
static PAIRS: [[u8; 2]; 256] = {
    let (digits, mut pairs, mut byte) = (b"0123456789abcdef", [[0; 2]; 256], 0);
    while byte < pairs.len() {
        pairs[byte] = [digits[byte / 16], digits[byte % 16]];
        byte += 1;
    }
    pairs
};

impl Hex {
    pub(super) fn of(number: u64) -> Self {
        let padded = number.to_be_bytes().map(|byte| PAIRS[usize::from(byte)]);
        Self { padded, zeros: (number | 1).leading_zeros() as usize / 4 }
    }

    pub(super) fn digits(&self) -> &[u8] {
        &self.padded.as_flattened()[self.zeros..]
    }
}
