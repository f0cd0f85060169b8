//! The encoding that small objects share: magic, format version, fields, checksum.

use bytes::Bytes;
use headwater_format::codec::{self, Cursor};
use headwater_format::error::{Error, Result};

const FORMAT: u32 = 1;

/// Larger numbers are damage. So decoded numbers can be added without overflow.
pub(super) const NUMBER_MAX: u64 = 1 << 60;

/// An object that is being encoded.
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn new(magic: [u8; 8]) -> Self {
        Self([&magic[..], &FORMAT.to_le_bytes()].concat())
    }

    pub(super) fn number(&mut self, value: u64) -> &mut Self {
        codec::put_varint(&mut self.0, value);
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
pub(super) struct Reader<'a>(Cursor<'a>);

impl<'a> Reader<'a> {
    pub(super) fn number(&mut self) -> Option<u64> {
        self.0.varint().filter(|number| *number <= NUMBER_MAX)
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        self.number().filter(|flag| *flag <= 1).map(|flag| flag == 1)
    }

    pub(super) fn id(&mut self) -> Option<u128> {
        self.0.u128()
    }

    pub(super) fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?;
        self.0.take_long(len)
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
    let mut reader = Reader(Cursor::new(intact.ok_or_else(damaged)?));
    let format = reader.0.u32().ok_or_else(damaged)?;
    if format != FORMAT {
        let detail = format!("object format {format}, this program supports {FORMAT}");
        return Err(Error::format(key, detail));
    }
    fields(&mut reader).filter(|_| reader.0.is_at_end()).ok_or_else(damaged)
}
