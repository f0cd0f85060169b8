//! Deterministic mutations from a seed. Less effective than a fuzzer with coverage feedback.

use headwater_testkit::Rng;

/// Mutates inputs.
#[derive(Debug)]
pub struct Mutator(Rng);

/// Bytes with a special meaning in many formats.
const SPECIAL_BYTES: [u8; 12] =
    [0, 1, 0x7f, 0x80, 0xff, b'"', b'\r', b'\n', b' ', b'%', b',', b'-'];

/// Maximum piece that is copied or removed.
const PIECE_BYTES_MAX: usize = 64;

impl Mutator {
    /// A generator of mutations.
    pub fn new(seed: u64) -> Self {
        Self(Rng::new(seed))
    }

    /// A mutation of `input`, with pieces of `other`.
    pub fn mutate(&mut self, input: &[u8], other: &[u8]) -> Vec<u8> {
        let mut bytes = input.to_vec();
        for _ in 0..=self.0.index(4) {
            self.change(&mut bytes, other);
        }
        bytes
    }

    fn change(&mut self, bytes: &mut Vec<u8>, other: &[u8]) {
        let at = self.0.index(bytes.len() + 1);
        let len = self.0.index(PIECE_BYTES_MAX);
        let end = bytes.len().min(at + len);
        match self.0.index(8) {
            0 if at < bytes.len() => bytes[at] ^= 1 << self.0.index(8),
            1 if at < bytes.len() => bytes[at] = SPECIAL_BYTES[self.0.index(SPECIAL_BYTES.len())],
            2 if at < bytes.len() => {
                let step = u8::try_from(self.0.index(8)).expect("less than 8");
                bytes[at] = bytes[at].wrapping_add(step).wrapping_sub(4);
            }
            3 => bytes.truncate(at),
            4 => drop(bytes.drain(at..end)),
            5 => {
                let piece = bytes[at..end].to_vec();
                let to = self.0.index(bytes.len() + 1);
                bytes.splice(to..to, piece);
            }
            6 => {
                let from = self.0.index(other.len() + 1);
                let piece = other[from..other.len().min(from + len)].to_vec();
                let end = if self.0.index(2) == 0 { at } else { bytes.len().min(at + piece.len()) };
                bytes.splice(at..end, piece);
            }
            _ => bytes.insert(at, SPECIAL_BYTES[self.0.index(SPECIAL_BYTES.len())]),
        }
    }
}
