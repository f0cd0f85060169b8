//! Positions in a stream, as clients send them.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, Offset, Revision, StreamId, WallTime};
use crate::invalid::{Invalid, code, shown};

/// An offset from a client, or one of the special values (`protocol.md` §3.2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OffsetToken {
    /// `-1`: the beginning of the stream.
    Start,
    /// `oldest`: the retention boundary at the time when the request is served.
    Oldest,
    /// `now`: the tail at the time when the request is served.
    Now,
    /// An offset.
    At(Offset),
    /// An offset greater than any tail can be. It is sent back unchanged.
    Beyond(Box<str>),
}

impl OffsetToken {
    /// Parses `-1`, `oldest`, `now`, 1 to 20 digits, or the form of other servers: 16 digits, `_`,
    /// 16 digits.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        match text {
            "-1" => Ok(Self::Start),
            "oldest" => Ok(Self::Oldest),
            "now" => Ok(Self::Now),
            _ => Self::position(text).ok_or_else(|| {
                let detail = format!(
                    "an offset must be -1, oldest, now, or the 20 digits of a Stream-Next-Offset, \
                     got {}",
                    shown(text)
                );
                Invalid::new(code::INVALID_OFFSET, detail)
            }),
        }
    }

    /// Parses an offset where `-1`, `oldest` and `now` are not allowed.
    pub fn parse_position(text: &str) -> Result<Self, Invalid> {
        Self::position(text).ok_or_else(|| {
            let detail = format!(
                "this offset must be the 20 digits of a Stream-Next-Offset, got {}",
                shown(text)
            );
            Invalid::new(code::INVALID_OFFSET, detail)
        })
    }

    /// Parses the offset at which a writer expects the tail: an offset, or `-1` for the beginning.
    /// An offset greater than any stream can reach becomes the largest one.
    pub fn parse_expected(text: &str) -> Result<Offset, Invalid> {
        match Self::parse(text)? {
            Self::Start => Ok(Offset::ZERO),
            Self::At(offset) => Ok(offset),
            Self::Beyond(_) => Ok(Offset(u64::MAX)),
            Self::Oldest | Self::Now => {
                let detail = format!(
                    "an expected offset must be one that the server returned, or -1, got {text}"
                );
                Err(Invalid::new(code::INVALID_OFFSET, detail))
            }
        }
    }

    /// Refuses an offset in the form of other servers, unless it is the beginning.
    pub fn check_own_form(text: &str) -> Result<(), Invalid> {
        if text.contains('_') && Self::position(text).is_some_and(|at| at != Self::At(Offset::ZERO))
        {
            let detail = format!(
                "the offset {text} is from another server, and means another message here: \
                 read from -1 again"
            );
            return Err(Invalid::new(code::INVALID_OFFSET, detail));
        }
        Ok(())
    }

    fn position(text: &str) -> Option<Self> {
        let digits = match (text.len(), text.split_once('_')) {
            (33, Some((high, low))) if high.len() == 16 && is_decimal(high) && is_decimal(low) => {
                if high.bytes().any(|b| b != b'0') {
                    return Some(Self::Beyond(text.into()));
                }
                low
            }
            (1..=20, None) if is_decimal(text) => text,
            _ => return None,
        };
        // At this point, parsing can fail only because of an overflow.
        Some(digits.parse().map_or_else(|_| Self::Beyond(text.into()), |n| Self::At(Offset(n))))
    }
}

/// The position at which a read begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadStart {
    /// `offset=`
    Offset(OffsetToken),
    /// `offset=tail-n`: the message that has the `n`th byte from the end, or the first retained
    /// message if there are fewer bytes.
    TailBytes(u64),
    /// `record=n`: an ordinal. The record does not have to exist.
    Record(u64),
    /// `record=now`
    RecordNow,
    /// `tail_records=k`: `k` records before the tail, or at the first retained record if there are
    /// fewer.
    TailRecords(u64),
    /// `since=`: the first record that was appended at this time or later.
    Since(WallTime),
}

impl ReadStart {
    /// Parses the parameter `offset` of a read: `tail-` and a number, or an [`OffsetToken`].
    pub fn parse_offset(text: &str) -> Result<Self, Invalid> {
        if let Some(count) = text.strip_prefix("tail-").filter(|count| is_decimal(count)) {
            // No stream has more bytes than the largest number.
            return Ok(Self::TailBytes(count.parse().unwrap_or(u64::MAX)));
        }
        OffsetToken::parse(text).map(Self::Offset).map_err(|invalid| {
            let detail = format!(
                "an offset must be -1, oldest, now, tail-N for the last N bytes, or the 20 digits \
                 of a Stream-Next-Offset, got {}",
                shown(text)
            );
            Invalid::new(invalid.code, detail)
        })
    }

    /// Whether it is a value of `offset`, which streams of all types take.
    pub fn is_offset(&self) -> bool {
        matches!(self, Self::Offset(_) | Self::TailBytes(_))
    }

    /// Whether the position depends on the tail or the retention boundary at the time of the read.
    pub fn is_relative(&self) -> bool {
        use OffsetToken::{Now, Oldest};
        matches!(
            self,
            Self::Offset(Oldest | Now)
                | Self::TailBytes(_)
                | Self::RecordNow
                | Self::TailRecords(_)
                | Self::Since(_)
        )
    }
}

/// The id of a server-sent event (`protocol.md` §11.3).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventId {
    /// The offset after the event.
    pub offset: OffsetToken,
    /// The record before which `max_records` ends a read that has begun at a relative position.
    pub end_record: Option<u64>,
}

impl EventId {
    /// Parses an offset, or its 20 digits, `:` and a record.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let (offset, end_record) = Self::split(text);
        Ok(Self { offset: OffsetToken::parse_position(offset)?, end_record })
    }

    /// Whether the server can have sent `text` as an id to a read with the parameter `offset`. It
    /// pads its own offsets with zeros to 20 digits, and repeats `offset` while that is beyond the
    /// tail.
    pub fn has_server_form(text: &str, offset: Option<&str>) -> bool {
        let (position, _end_record) = Self::split(text);
        let is_padded = position.len() == 20 && position.starts_with('0');
        let is_repeated = position.len() >= 20 && offset == Some(position);
        (is_padded || is_repeated) && Self::parse(text).is_ok()
    }

    /// Separates the record from an id. Any other text is returned unchanged.
    pub(crate) fn split(text: &str) -> (&str, Option<u64>) {
        let parts = text.split_once(':').filter(|(at, end)| at.len() == 20 && is_decimal(end));
        parts.and_then(|(at, end)| Some((at, Some(end.parse().ok()?)))).unwrap_or((text, None))
    }
}

/// The parts of a read's tag that a write can check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadTag {
    /// The incarnation that was read.
    pub stream: StreamId,
    /// Its revision.
    pub revision: Revision,
    /// The end of the answer, exclusive.
    pub end: Offset,
    /// Whether the answer said that the stream is closed.
    pub closed: bool,
}

impl ReadTag {
    /// Parses the text between the quotes of a read's tag, as the server writes it. `None` for
    /// other tags, and for tags with another salt: they are from another data directory.
    pub fn parse(text: &str, salt: u64) -> Option<Self> {
        let number = |part: &str| u64::from_str_radix(part, 16).ok();
        // The letters after the last number are the format, two flags and the content coding.
        let numbers = text.trim_end_matches(['n', 'r', 'l', 'o', 's', 'p', 'g', 'z']);
        let closed = text[numbers.len()..].contains('s');
        let mut parts = numbers.split('-');
        let own = number(parts.next()?)?;
        let Incarnation { stream, revision } = Incarnation::from_hex(parts.next()?)?;
        let (_start, end) = (number(parts.next()?)?, number(parts.next()?)?);
        let read = Self { stream, revision, end: Offset(end), closed };
        (own == salt && parts.next().is_none()).then_some(read)
    }

    /// The stream at the revision that was read.
    #[inline]
    pub fn incarnation(self) -> Incarnation {
        Incarnation { stream: self.stream, revision: self.revision }
    }
}

/// Whether `text` has only decimal digits.
pub(crate) fn is_decimal(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}
