//! The first piece of each recent id. In a stream of events, each id occurs only once, and a join
//! for each would take most of the search's time.

use std::ops::Range;

use hashbrown::HashTable;

/// The most memory of one generation.
const GENERATION_BYTES_MAX: usize = 512 << 10;

/// Has two generations. When the newer one is full, it replaces the older one.
#[derive(Default)]
pub(super) struct Firsts {
    newer: Generation,
    older: Generation,
}

#[derive(Default)]
struct Generation {
    pieces: HashTable<First>,
    bytes: Vec<u8>,
}

struct First {
    hash: u64,
    offset: u64,
    bytes: Range<usize>,
}

impl Firsts {
    /// The offset and the bytes of the first piece with this hash.
    pub(super) fn get(&self, hash: u64) -> Option<(u64, &[u8])> {
        [&self.newer, &self.older].into_iter().find_map(|generation| {
            let first = generation.pieces.find(hash, |first| first.hash == hash)?;
            Some((first.offset, &generation.bytes[first.bytes.clone()]))
        })
    }

    pub(super) fn insert(&mut self, hash: u64, offset: u64, piece: &[u8]) {
        let Self { newer, older } = self;
        if newer.bytes.len() + newer.pieces.len() * size_of::<First>() > GENERATION_BYTES_MAX {
            std::mem::swap(newer, older);
            newer.pieces.clear();
            newer.bytes.clear();
        }
        let bytes = newer.bytes.len()..newer.bytes.len() + piece.len();
        newer.bytes.extend_from_slice(piece);
        newer.pieces.insert_unique(hash, First { hash, offset, bytes }, |first| first.hash);
    }
}
