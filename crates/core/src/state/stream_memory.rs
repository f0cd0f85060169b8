//! An amount of memory, with the parts that decide the limit of keys.

use std::ops::{Add, Sub};

/// The memory of a stream or of many, in bytes. Sums and differences wrap around, which is exact,
/// since only what was added is subtracted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StreamMemory {
    /// All of it.
    pub total: u64,
    /// The part of `total` that would remain without temporary producers.
    pub without_temporary: u64,
    /// The part of `without_temporary` that keys beyond the first 10,000 of each stream take.
    pub extra_keys: u64,
}

impl StreamMemory {
    fn combine(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            total: operation(self.total, other.total),
            without_temporary: operation(self.without_temporary, other.without_temporary),
            extra_keys: operation(self.extra_keys, other.extra_keys),
        }
    }
}

impl Add for StreamMemory {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::wrapping_add)
    }
}

impl Sub for StreamMemory {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, u64::wrapping_sub)
    }
}
