//! Sizes and durations with units, such as `64MiB` and `30s`. Units are case-sensitive.

use std::fmt;

/// The names of some units with their factors, the largest first.
#[derive(Debug, Clone, Copy)]
pub struct Units(&'static [(&'static str, u64)]);

/// Sizes, in bytes.
pub const SIZES: Units =
    Units(&[("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("", 1)]);

/// The error message for a size that cannot be parsed.
pub const SIZE_EXPECTED: &str =
    "expected a whole number of bytes, or of KiB, MiB, GiB or TiB, like 64MiB";

/// Durations, in milliseconds.
pub const DURATIONS: Units =
    Units(&[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)]);

/// Numbers without a unit.
pub const COUNTS: Units = Units(&[("", 1)]);

impl Units {
    /// Parses digits followed by one of the units. An overflow gives `None` too.
    pub fn parse(self, text: &str) -> Option<u64> {
        let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
        let (_, factor) = self.0.iter().find(|(name, _)| *name == unit)?;
        number.parse::<u64>().ok()?.checked_mul(*factor)
    }

    /// Writes the value as a whole number of the largest possible unit. 0 gets the smallest unit.
    pub fn write(self, value: u64, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |(_, factor): &&(&str, u64)| value >= *factor && value.is_multiple_of(*factor);
        let (unit, factor) = self.0.iter().find(fits).or(self.0.last()).unwrap_or(&("", 1));
        write!(f, "{}{unit}", value / factor)
    }
}
