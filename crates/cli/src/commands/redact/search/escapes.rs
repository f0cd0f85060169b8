//! Decodes one level of the escapes of JSON or of URLs in any bytes, and remembers where each
//! escape was.

use std::ops::Range;

/// Stands for half of a surrogate pair. UTF-8 lacks this byte, so it matches no text.
const HALF_PAIR: u8 = 0xff;
/// The length of an escape such as `\u00e9`.
const UNIT_BYTES: usize = 6;
/// The length of an escape such as `%2F`.
const PERCENT_BYTES: usize = 3;

/// Bytes whose escapes are replaced. A backslash or percent sign that begins no escape stays.
pub(super) struct Decoded {
    pub(super) bytes: Vec<u8>,
    /// Whether the encoded bytes end inside an escape. `bytes` ends before that escape.
    pub(super) is_cut: bool,
    escapes: Vec<Escape>,
}

struct Escape {
    encoded: Range<usize>,
    decoded: Range<usize>,
}

/// Why a backslash or percent sign begins no escape.
enum NoEscape {
    Invalid,
    /// Further bytes can complete it.
    Cut,
}

impl Decoded {
    /// `None` if `encoded` has no escape of JSON.
    pub(super) fn of_json(encoded: &[u8]) -> Option<Self> {
        Self::of(encoded, b'\\', |escape, bytes| {
            let (character, len) = unescape(escape)?;
            let mut buffer = [HALF_PAIR; 4];
            let width = character.map_or(1, |it| it.encode_utf8(&mut buffer).len());
            bytes.extend_from_slice(&buffer[..width]);
            Ok(len)
        })
    }

    /// `None` if `encoded` has no percent-encoded byte.
    pub(super) fn of_url(encoded: &[u8]) -> Option<Self> {
        Self::of(encoded, b'%', |escape, bytes| {
            bytes.push(hexadecimal(escape, 1..PERCENT_BYTES)?.to_le_bytes()[0]);
            Ok(PERCENT_BYTES)
        })
    }

    /// `decode` gets the rest from each `sign` on. It appends what the escape there means, and
    /// returns the length of that escape.
    fn of(
        encoded: &[u8],
        sign: u8,
        decode: impl Fn(&[u8], &mut Vec<u8>) -> Result<usize, NoEscape>,
    ) -> Option<Self> {
        let mut at = memchr::memchr(sign, encoded)?;
        let mut bytes = Vec::with_capacity(encoded.len());
        bytes.extend_from_slice(&encoded[..at]);
        let (mut escapes, mut is_cut) = (Vec::new(), false);
        while at < encoded.len() && !is_cut {
            let (rest, start) = (&encoded[at..], bytes.len());
            let literal_len = if rest[0] == sign {
                match decode(rest, &mut bytes) {
                    Ok(len) => {
                        escapes.push(Escape { encoded: at..at + len, decoded: start..bytes.len() });
                        at += len;
                        continue;
                    }
                    Err(NoEscape::Invalid) => 1,
                    Err(NoEscape::Cut) => {
                        is_cut = true;
                        continue;
                    }
                }
            } else {
                memchr::memchr(sign, rest).unwrap_or(rest.len())
            };
            bytes.extend_from_slice(&rest[..literal_len]);
            at += literal_len;
        }
        (is_cut || !escapes.is_empty()).then_some(Self { bytes, is_cut, escapes })
    }

    /// Where the decoded byte at `at` comes from.
    pub(super) fn encoded_position(&self, at: usize) -> usize {
        self.translate(at, |escape| (&escape.decoded, &escape.encoded))
    }

    /// What has become of the encoded byte at `at`.
    pub(super) fn decoded_position(&self, at: usize) -> usize {
        self.translate(at, |escape| (&escape.encoded, &escape.decoded)).min(self.bytes.len())
    }

    /// A position inside an escape becomes the beginning of that escape.
    fn translate(&self, at: usize, sides: fn(&Escape) -> (&Range<usize>, &Range<usize>)) -> usize {
        let count = self.escapes.partition_point(|escape| sides(escape).0.start <= at);
        match self.escapes[..count].last().map(sides) {
            None => at,
            Some((from, to)) if at < from.end => to.start,
            Some((from, to)) => to.end + (at - from.end),
        }
    }
}

/// The character of the escape with which `text` begins, and the length of that escape. Half of a
/// surrogate pair has no character.
fn unescape(text: &[u8]) -> Result<(Option<char>, usize), NoEscape> {
    let character = match text.get(1) {
        Some(b'b') => '\u{8}',
        Some(b'f') => '\u{c}',
        Some(b'n') => '\n',
        Some(b'r') => '\r',
        Some(b't') => '\t',
        Some(same @ (b'"' | b'\\' | b'/')) => char::from(*same),
        _ => return unescape_units(text),
    };
    Ok((Some(character), 2))
}

fn unescape_units(text: &[u8]) -> Result<(Option<char>, usize), NoEscape> {
    let first = code_unit(text)?;
    if !(0xd800..0xdc00).contains(&first) {
        return Ok((char::from_u32(first), UNIT_BYTES));
    }
    match code_unit(&text[UNIT_BYTES..]) {
        Ok(second @ 0xdc00..0xe000) => {
            let code = 0x1_0000 + ((first - 0xd800) << 10) + (second - 0xdc00);
            Ok((char::from_u32(code), 2 * UNIT_BYTES))
        }
        Ok(_) | Err(NoEscape::Invalid) => Ok((None, UNIT_BYTES)),
        Err(NoEscape::Cut) => Err(NoEscape::Cut),
    }
}

/// The number in the escape `\uXXXX` with which `text` begins.
fn code_unit(text: &[u8]) -> Result<u32, NoEscape> {
    let byte = |at: usize| text.get(at).copied().ok_or(NoEscape::Cut);
    if byte(0)? != b'\\' || byte(1)? != b'u' {
        return Err(NoEscape::Invalid);
    }
    hexadecimal(text, 2..UNIT_BYTES)
}

/// The number whose digits are at `places` in `text`.
fn hexadecimal(text: &[u8], mut places: Range<usize>) -> Result<u32, NoEscape> {
    places.try_fold(0, |number, at| {
        let digit = char::from(*text.get(at).ok_or(NoEscape::Cut)?).to_digit(16);
        Ok(number * 16 + digit.ok_or(NoEscape::Invalid)?)
    })
}
