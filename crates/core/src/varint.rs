//! Unsigned LEB128 numbers: seven bits in each byte, the lowest first. The top bit of a byte means
//! that another one follows.

/// The maximum length of a varint in bytes.
pub const LEN_MAX: u64 = 10;

/// Passes the bytes of `value` to `put`.
#[inline]
pub fn encode(mut value: u64, mut put: impl FnMut(u8)) {
    while value >= 0x80 {
        put(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    put(value.to_le_bytes()[0]);
}

/// The number of bytes that [`encode`] makes of `value`.
#[inline]
pub fn len(value: u64) -> u64 {
    u64::from((value | 1).ilog2() / 7 + 1)
}

/// The number at the front of `bytes`, and its length. `None` if it is cut off or beyond 64 bits.
#[inline]
pub fn decode(bytes: &[u8]) -> Option<(u64, usize)> {
    match *bytes.first()? {
        first @ 0..0x80 => Some((u64::from(first), 1)),
        _ => decode_long(bytes),
    }
}

fn decode_long(bytes: &[u8]) -> Option<(u64, usize)> {
    let mut value = 0;
    for (at, (byte, shift)) in bytes.iter().zip((0..64).step_by(7)).enumerate() {
        let bits = u64::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return None;
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return Some((value, at + 1));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn numbers_of_every_length_round_trip(bits: u64, shift in 0..64) {
            let (value, mut bytes) = (bits >> shift, Vec::new());
            encode(value, |byte| bytes.push(byte));
            prop_assert_eq!(bytes.len() as u64, len(value));
            prop_assert_eq!(decode(&bytes), Some((value, bytes.len())));
            prop_assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
        }

        #[test]
        fn arbitrary_bytes_are_refused_or_decoded_within_the_maximum_length(bytes: [u8; 12]) {
            prop_assert!(decode(&bytes).is_none_or(|(_, len)| len as u64 <= LEN_MAX));
        }
    }

    #[test]
    fn a_number_beyond_64_bits_is_refused() {
        assert_eq!(decode(&[0xff; 12]), None);
        assert_eq!(decode(&[0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x02]), None);
    }
}
