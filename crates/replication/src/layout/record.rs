//! The encoding that small objects share: magic, format, features, fields, checksum.

use bytes::Bytes;
use headwater_core::ids::StreamId;
use headwater_format::codec::{self, Cursor};
use headwater_format::error::{Error, Result};

/// The format of objects without [`Features`]. Earlier ones are read too.
const FORMAT: u32 = 3;
/// The newest format that can be read.
const FORMAT_MAX: u32 = 5;
/// The format of objects whose only feature is a split.
const FORMAT_WITH_SPLITS: u32 = 4;
/// The first format that has a flag for each feature.
const FORMAT_WITH_FLAGS: u32 = 5;

const SPLIT_FLAG: u64 = 1;
const SEGMENT_LISTS_FLAG: u64 = 2;
const POOLS_FLAG: u64 = 4;
const ALARMS_FLAG: u64 = 8;
const REDACTIONS_FLAG: u64 = 16;

/// Larger numbers are damage. So decoded numbers can be added without overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 60;

/// What a reader of an object has to know. No feature implies another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a stored flag")]
pub(super) struct Features {
    pub(super) split: bool,
    pub(super) segment_lists: bool,
    pub(super) pools: bool,
    pub(super) alarms: bool,
    pub(super) redactions: bool,
}

impl Features {
    pub(super) const NONE: Self =
        Self { split: false, segment_lists: false, pools: false, alarms: false, redactions: false };
    pub(super) const SPLIT: Self = Self { split: true, ..Self::NONE };
    pub(super) const SEGMENT_LISTS: Self = Self { segment_lists: true, ..Self::NONE };

    fn flags(self) -> u64 {
        let Self { split, segment_lists, pools, alarms, redactions } = self;
        u64::from(split) * SPLIT_FLAG
            + u64::from(segment_lists) * SEGMENT_LISTS_FLAG
            + u64::from(pools) * POOLS_FLAG
            + u64::from(alarms) * ALARMS_FLAG
            + u64::from(redactions) * REDACTIONS_FLAG
    }

    /// `None` if a flag is unknown.
    fn of_flags(flags: u64) -> Option<Self> {
        let known = Self {
            split: flags & SPLIT_FLAG != 0,
            segment_lists: flags & SEGMENT_LISTS_FLAG != 0,
            pools: flags & POOLS_FLAG != 0,
            alarms: flags & ALARMS_FLAG != 0,
            redactions: flags & REDACTIONS_FLAG != 0,
        };
        (known.flags() == flags).then_some(known)
    }
}

/// An object that is being encoded.
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn new(magic: [u8; 8]) -> Self {
        Self::with_features(magic, Features::NONE)
    }

    /// Uses the oldest format that has `features`, so that the most releases can read the object.
    pub(super) fn with_features(magic: [u8; 8], features: Features) -> Self {
        let format = match features {
            Features::NONE => FORMAT,
            Features::SPLIT => FORMAT_WITH_SPLITS,
            _ => FORMAT_WITH_FLAGS,
        };
        let mut out = Self([&magic[..], &format.to_le_bytes()].concat());
        if format == FORMAT_WITH_FLAGS {
            out.number(features.flags());
        }
        out
    }

    pub(super) fn number(&mut self, value: u64) -> &mut Self {
        codec::put_varint(&mut self.0, value.min(NUMBER_MAX));
        self
    }

    pub(super) fn id(&mut self, value: u128) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
        self
    }

    pub(super) fn stream(&mut self, value: StreamId) -> &mut Self {
        self.0.extend_from_slice(&value.0.to_le_bytes());
        self
    }

    pub(super) fn bytes(&mut self, value: &[u8]) -> &mut Self {
        self.number(value.len() as u64).0.extend_from_slice(value);
        self
    }

    pub(super) fn finish(mut self) -> Bytes {
        codec::put_crc(&mut self.0);
        self.0.into()
    }
}

/// The fields of an object with a valid checksum.
pub(super) struct Reader<'a> {
    cursor: Cursor<'a>,
    pub(super) format: u32,
    pub(super) features: Features,
}

impl<'a> Reader<'a> {
    pub(super) fn number(&mut self) -> Option<u64> {
        self.cursor.varint().filter(|number| *number <= NUMBER_MAX)
    }

    pub(super) fn number_u32(&mut self) -> Option<u32> {
        u32::try_from(self.number()?).ok()
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        self.number().filter(|flag| *flag <= 1).map(|flag| flag == 1)
    }

    pub(super) fn id(&mut self) -> Option<u128> {
        self.cursor.u128()
    }

    pub(super) fn stream(&mut self) -> Option<StreamId> {
        self.cursor.u64().map(StreamId)
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?;
        self.cursor.take_long(len)
    }

    pub(super) fn text(&mut self) -> Option<String> {
        str::from_utf8(self.bytes()?).ok().map(str::to_owned)
    }

    pub(super) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| item(self)).collect()
    }
}

/// Decodes the object `key`.
///
/// # Errors
/// `Corrupt` if it is damaged, `Format` for an unknown format or feature.
pub(super) fn decode<'a, T>(
    key: &str,
    bytes: &'a [u8],
    magic: [u8; 8],
    fields: impl FnOnce(&mut Reader<'a>) -> Option<T>,
) -> Result<T> {
    let damaged = || Error::corrupt(key, 0, "the object is damaged");
    let intact = codec::check_crc(bytes).and_then(|bytes| bytes.strip_prefix(&magic));
    let mut cursor = Cursor::new(intact.ok_or_else(damaged)?);
    let format = cursor.u32().ok_or_else(damaged)?;
    if !(1..=FORMAT_MAX).contains(&format) {
        let detail = format!("object format {format}, this program supports up to {FORMAT_MAX}");
        return Err(Error::format(key, detail));
    }
    let flags = match format {
        FORMAT_WITH_FLAGS.. => cursor.varint().ok_or_else(damaged)?,
        FORMAT_WITH_SPLITS => SPLIT_FLAG,
        _ => 0,
    };
    let features = Features::of_flags(flags).ok_or_else(|| {
        Error::format(key, format!("object features {flags:#b}, which need a newer program"))
    })?;
    let mut reader = Reader { cursor, format, features };
    fields(&mut reader).filter(|_| reader.cursor.is_at_end()).ok_or_else(damaged)
}

#[cfg(test)]
mod tests {
    use headwater_format::error::Kind;

    use super::*;

    const MAGIC: [u8; 8] = *b"HWATRTST";

    fn read(object: Writer) -> Result<(u32, Features)> {
        decode("", &object.finish(), MAGIC, |fields| Some((fields.format, fields.features)))
    }

    #[test]
    fn each_set_of_features_is_written_in_the_oldest_format_that_has_it() {
        for (flags, format) in [(0, 3), (1, 4), (2, 5), (3, 5), (4, 5), (7, 5), (16, 5), (31, 5)] {
            let features = Features::of_flags(flags).unwrap();
            assert_eq!(read(Writer::with_features(MAGIC, features)).unwrap(), (format, features));
        }
    }

    #[test]
    fn an_unknown_feature_is_not_damage() {
        let mut object = Writer::with_features(MAGIC, Features::SEGMENT_LISTS);
        object.0[12] |= 64;
        assert_eq!(read(object).unwrap_err().kind, Kind::Format);
    }
}
