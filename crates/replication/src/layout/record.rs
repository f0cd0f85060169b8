//! The encoding that small objects share: magic, format version, fields, checksum.

use bytes::Bytes;
use headwater_format::codec::{self, Cursor};
use headwater_format::error::{Error, Result};

/// The format that is written. Earlier ones are read too.
const FORMAT: u32 = 3;
/// The newest format that can be read.
const FORMAT_MAX: u32 = 4;
/// The format of the objects that only a split causes. A later format does not imply a split.
pub(super) const FORMAT_WITH_SPLITS: u32 = 4;

/// Larger numbers are damage. So decoded numbers can be added without overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 60;

/// An object that is being encoded.
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn new(magic: [u8; 8]) -> Self {
        Self::with_format(magic, FORMAT)
    }

    pub(super) fn with_format(magic: [u8; 8], format: u32) -> Self {
        Self([&magic[..], &format.to_le_bytes()].concat())
    }

    pub(super) fn number(&mut self, value: u64) -> &mut Self {
        codec::put_varint(&mut self.0, value.min(NUMBER_MAX));
        self
    }

    pub(super) fn id(&mut self, value: u128) -> &mut Self {
        self.0.extend_from_slice(&value.to_le_bytes());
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
}

impl<'a> Reader<'a> {
    pub(super) fn number(&mut self) -> Option<u64> {
        self.cursor.varint().filter(|number| *number <= NUMBER_MAX)
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        self.number().filter(|flag| *flag <= 1).map(|flag| flag == 1)
    }

    pub(super) fn id(&mut self) -> Option<u128> {
        self.cursor.u128()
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
/// `Corrupt` if it is damaged, `Format` for another format version.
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
    let mut reader = Reader { cursor, format };
    fields(&mut reader).filter(|_| reader.cursor.is_at_end()).ok_or_else(damaged)
}
