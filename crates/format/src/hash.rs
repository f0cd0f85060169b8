//! A hash function for stream ids. Ids are counters of the server, so clients cannot choose
//! colliding ones. The hash is the same in each run, so simulations are reproducible.

use std::hash::{BuildHasherDefault, Hasher};

/// The hasher for maps with [`headwater_core::ids::StreamId`] as key.
pub type IdHash = BuildHasherDefault<IdHasher>;

/// Fibonacci hashing. The result is folded, so that high and low bits both depend on the whole id.
#[derive(Default)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u32(&mut self, value: u32) {
        self.write_u64(u64::from(value));
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn write_u64(&mut self, value: u64) {
        let mixed = (self.0.rotate_left(5) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 32);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::hash::BuildHasher as _;

    use super::*;

    /// Hash tables select the slot by the low bits, and distinguish the entries by the high bits.
    #[test]
    fn hashes_of_consecutive_ids_differ_in_low_and_high_bits() {
        let hashes: Vec<u64> = (0..128_u64).map(|id| IdHash::default().hash_one(id)).collect();
        let distinct =
            |part: fn(&u64) -> u64| hashes.iter().map(part).collect::<HashSet<_>>().len();
        assert!(distinct(|hash| hash % 128) > 64 && distinct(|hash| hash >> 57) > 64);
    }

    #[test]
    fn each_field_of_a_key_affects_the_hash() {
        let pairs = (0..16_u64).flat_map(|one| (0..16_u32).map(move |other| (one, other)));
        let hashes: HashSet<_> = pairs.map(|pair| IdHash::default().hash_one(pair)).collect();
        assert_eq!(hashes.len(), 256);
    }
}
