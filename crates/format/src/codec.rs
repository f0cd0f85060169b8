//! Encodes and decodes plain values: little-endian numbers, varints and checksums. Decoding returns
//! `None` for malformed input and never panics.

use headwater_core::varint;

/// The number of payload bytes per checksum. Each chunk can be verified on its own.
pub const CHUNK_BYTES: usize = 64 * 1024;

/// Appends `value` as a [`varint`].
pub fn put_varint(out: &mut Vec<u8>, value: u64) {
    varint::encode(value, |byte| out.push(byte));
}

/// The checksums of a payload, one per [`CHUNK_BYTES`].
pub fn chunk_crcs(payload: &[u8]) -> impl Iterator<Item = u32> {
    payload.chunks(CHUNK_BYTES).map(crc32c::crc32c)
}

/// The number of checksums that [`chunk_crcs`] returns.
pub fn chunk_count(payload_len: u64) -> u64 {
    payload_len.div_ceil(CHUNK_BYTES as u64)
}

/// Reads values from untrusted bytes.
#[derive(Clone, Copy)]
pub struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    /// Begins at the first byte.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// The number of bytes read.
    pub fn position(&self) -> usize {
        self.at
    }

    /// The remaining bytes.
    pub fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    /// Whether all bytes were read.
    pub fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    /// The next `len` bytes.
    pub fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let end = self.at.checked_add(len)?;
        let taken = self.bytes.get(self.at..end)?;
        self.at = end;
        Some(taken)
    }

    /// Like `take`, for a length that was read from the input.
    pub fn take_long(&mut self, len: u64) -> Option<&'a [u8]> {
        self.take(usize::try_from(len).ok()?)
    }

    /// The next `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    /// The next byte.
    pub fn u8(&mut self) -> Option<u8> {
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    /// The next two bytes, little-endian.
    pub fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    /// The next four bytes, little-endian.
    pub fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    /// The next eight bytes, little-endian.
    pub fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// The next 16 bytes, little-endian.
    pub fn u128(&mut self) -> Option<u128> {
        self.array().map(u128::from_le_bytes)
    }

    /// The next varint.
    #[inline]
    pub fn varint(&mut self) -> Option<u64> {
        let (value, len) = varint::decode(self.bytes.get(self.at..)?)?;
        self.at += len;
        Some(value)
    }

    /// A varint that fits 32 bits.
    pub fn varint_u32(&mut self) -> Option<u32> {
        u32::try_from(self.varint()?).ok()
    }
}

/// Parses a number in a file name: exactly `len` decimal digits.
pub fn digits(text: &str, len: usize) -> Option<u64> {
    let exact = text.len() == len && text.bytes().all(|b| b.is_ascii_digit());
    exact.then(|| text.parse().ok())?
}

/// Appends the checksum of all bytes in `out`.
pub fn put_crc(out: &mut Vec<u8>) {
    let crc = crc32c::crc32c(out);
    out.extend_from_slice(&crc.to_le_bytes());
}

/// Checks the checksum that [`put_crc`] appended, and returns the bytes before it.
pub fn check_crc(bytes: &[u8]) -> Option<&[u8]> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    (crc32c::crc32c(body) == u32::from_le_bytes(*crc)).then_some(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checksum_detects_a_change_in_the_preceding_bytes() {
        let mut out = b"bytes".to_vec();
        put_crc(&mut out);
        assert_eq!(check_crc(&out), Some(&b"bytes"[..]));
        out[2] ^= 1;
        assert_eq!(check_crc(&out), None);
        assert_eq!(check_crc(b"abc"), None);
    }
}
