//! The id of a data directory is random, but its low 32 bits can mark data that began with version
//! 0.6.0 or later. A stricter default applies only to marked data, so that an upgrade changes
//! nothing. Older versions ignore the mark, and keep it.

const MARK: u128 = u32::from_le_bytes(*b"HW06") as u128;
const MARK_BITS: u128 = u32::MAX as u128;

/// The id of an empty directory.
pub fn new(random: u128) -> u128 {
    restored(MARK, random)
}

/// The id of a directory that is restored from the one with the id `source`.
pub fn restored(source: u128, random: u128) -> u128 {
    (random & !MARK_BITS) | (source & MARK_BITS)
}

/// Whether the data began with version 0.6.0 or later.
pub fn is_marked(id: u128) -> bool {
    id & MARK_BITS == MARK
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_changes_the_id_but_not_the_mark() {
        for (source, has_mark) in [(new(u128::MAX), true), (u128::MAX, false)] {
            let copy = restored(source, 1 << 100);
            assert_ne!(copy, source);
            assert_eq!([source, copy].map(is_marked), [has_mark; 2]);
        }
    }
}
