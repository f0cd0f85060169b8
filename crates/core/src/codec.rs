//! The encoding of values in entries and state images: unsigned LEB128 numbers, length-prefixed
//! bytes and text, and one-byte flags. `docs/format.md` describes it.

use smallvec::SmallVec;

use crate::varint;

/// An error for stored bytes that cannot be decoded: damage, or an unknown format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Damaged {
    /// The value that was being read.
    pub what: &'static str,
}

/// Encoded bytes. Most entries are short enough to need no heap memory.
pub type Encoded = SmallVec<[u8; 64]>;

/// Appends values to a growing buffer.
#[derive(Debug, Default)]
pub struct Encoder(Encoded);

impl Encoder {
    /// Writes a [`varint`].
    #[inline]
    pub fn number(&mut self, value: u64) -> &mut Self {
        varint::encode(value, |byte| self.0.push(byte));
        self
    }

    /// Writes one byte.
    pub fn byte(&mut self, value: u8) -> &mut Self {
        self.0.push(value);
        self
    }

    /// Writes a flag as 0 or 1.
    pub fn flag(&mut self, value: bool) -> &mut Self {
        self.byte(u8::from(value))
    }

    /// Writes bytes without their length. The reader must know it.
    pub fn raw(&mut self, value: &[u8]) -> &mut Self {
        self.0.extend_from_slice(value);
        self
    }

    /// Writes the length, then the bytes.
    pub fn bytes(&mut self, value: &[u8]) -> &mut Self {
        self.number(value.len() as u64).raw(value)
    }

    /// Writes text like [`Encoder::bytes`].
    pub fn text(&mut self, value: &str) -> &mut Self {
        self.bytes(value.as_bytes())
    }

    /// Writes a flag, then the value if there is one.
    pub fn option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) -> &mut Self {
        self.flag(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
        self
    }

    /// Writes the number of items, then each item.
    pub fn list<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) -> &mut Self {
        self.number(items.len() as u64);
        for item in items {
            write(self, item);
        }
        self
    }

    /// The encoded bytes.
    pub fn finish(self) -> Encoded {
        self.0
    }
}

/// Reads values from the front of a slice. It never panics, whatever the bytes are.
#[derive(Debug, Clone)]
pub struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    /// Starts at the front of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// See [`Encoder::number`].
    #[inline]
    pub fn number(&mut self, what: &'static str) -> Result<u64, Damaged> {
        let (value, len) = varint::decode(self.0).ok_or(Damaged { what })?;
        self.0 = &self.0[len..];
        Ok(value)
    }

    /// See [`Encoder::byte`].
    pub fn byte(&mut self, what: &'static str) -> Result<u8, Damaged> {
        let (first, rest) = self.0.split_first().ok_or(Damaged { what })?;
        self.0 = rest;
        Ok(*first)
    }

    /// See [`Encoder::flag`].
    pub fn flag(&mut self, what: &'static str) -> Result<bool, Damaged> {
        match self.byte(what)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Damaged { what }),
        }
    }

    /// See [`Encoder::raw`].
    pub fn raw(&mut self, len: usize, what: &'static str) -> Result<&'a [u8], Damaged> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(Damaged { what })?;
        self.0 = rest;
        Ok(taken)
    }

    /// See [`Encoder::bytes`].
    pub fn bytes(&mut self, what: &'static str) -> Result<&'a [u8], Damaged> {
        let len = usize::try_from(self.number(what)?).map_err(|_too_long| Damaged { what })?;
        self.raw(len, what)
    }

    /// See [`Encoder::text`].
    pub fn text(&mut self, what: &'static str) -> Result<&'a str, Damaged> {
        std::str::from_utf8(self.bytes(what)?).map_err(|_not_utf8| Damaged { what })
    }

    /// See [`Encoder::option`].
    pub fn option<T>(
        &mut self,
        what: &'static str,
        read: impl FnOnce(&mut Self) -> Result<T, Damaged>,
    ) -> Result<Option<T>, Damaged> {
        Ok(if self.flag(what)? { Some(read(self)?) } else { None })
    }

    /// See [`Encoder::list`]. `each` is called once for each item. No memory is reserved for the
    /// count, so a wrong one only leads to an error at the end of the bytes.
    pub fn list(
        &mut self,
        what: &'static str,
        mut each: impl FnMut(&mut Self) -> Result<(), Damaged>,
    ) -> Result<(), Damaged> {
        for _ in 0..self.number(what)? {
            each(self)?;
        }
        Ok(())
    }

    /// Like [`Decoder::list`], and collects the items.
    pub fn collect<T, C: FromIterator<T>>(
        &mut self,
        what: &'static str,
        mut read: impl FnMut(&mut Self) -> Result<T, Damaged>,
    ) -> Result<C, Damaged> {
        (0..self.number(what)?).map(|_| read(self)).collect()
    }

    /// The number of remaining bytes.
    pub fn left(&self) -> usize {
        self.0.len()
    }

    /// Fails if bytes remain.
    pub fn end(self, what: &'static str) -> Result<(), Damaged> {
        if self.0.is_empty() { Ok(()) } else { Err(Damaged { what }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The decoder panics for no input.
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes: Vec<u8>) {
            let mut decoder = Decoder::new(&bytes);
            while decoder.bytes("b").is_ok() && !decoder.0.is_empty() {}
        }
    }
}
