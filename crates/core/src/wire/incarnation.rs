//! The identity of a stream, as opposed to its name (`protocol.md` §7.1).

use std::borrow::Cow;

use derive_more::Display;

use crate::ids::StreamId;
use crate::invalid::{Invalid, code};
use crate::wire::query::repeated;

/// The query parameter that restricts a request to one incarnation.
pub const PARAMETER: &str = "incarnation";

/// The value of `Stream-Incarnation`. Clients treat its text as opaque.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{}-{}", Hex::of(*salt).as_str(), Hex::of(stream.0).as_str())]
pub struct Incarnation {
    /// A number that is unique to the data directory.
    pub salt: u64,
    /// The stream in that directory.
    pub stream: StreamId,
}

/// The parameter `incarnation` of a query. Any text is valid except the empty one, which a client
/// sends if it has lost the value.
pub(crate) fn parameter(query: &str) -> Result<Option<Cow<'_, str>>, Invalid> {
    let mut values = repeated(Some(query), PARAMETER);
    let value = values.next().transpose()?;
    if values.next().is_some() || value.as_deref() == Some("") {
        let detail = "the parameter incarnation must be the Stream-Incarnation of one response";
        return Err(Invalid::new(code::INVALID_QUERY, detail));
    }
    Ok(value)
}

/// The stream that `text` names in the data directory with this `salt`. Any other text except the
/// empty one gives an id that no stream has.
pub fn parse(text: &str, salt: u64) -> Result<StreamId, Invalid> {
    if text.is_empty() {
        let detail = "an incarnation must be that of an earlier response, not empty";
        return Err(Invalid::new(code::INVALID_REQUEST, detail));
    }
    let id = text.split_once('-').and_then(|(_, id)| u64::from_str_radix(id, 16).ok());
    let stream = id.map(StreamId).filter(|&stream| Incarnation { salt, stream }.matches(text));
    Ok(stream.unwrap_or(StreamId(u64::MAX)))
}

impl Incarnation {
    /// Whether `text` is exactly the text of this incarnation.
    pub fn matches(self, text: &str) -> bool {
        let is = |digits: &str, number| Hex::of(number).digits() == digits.as_bytes();
        text.split_once('-').is_some_and(|(salt, id)| is(salt, self.salt) && is(id, self.stream.0))
    }

    /// Passes its text to `put` in parts, at a fraction of the cost of formatting.
    pub fn write(self, mut put: impl FnMut(&[u8])) {
        put(Hex::of(self.salt).digits());
        put(b"-");
        put(Hex::of(self.stream.0).digits());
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

    pub(super) fn as_str(&self) -> &str {
        str::from_utf8(self.digits()).unwrap_or_default()
    }
}
