//! The time of simulations.

/// Start time of every simulation: midnight of 2030-01-01 UTC.
pub(crate) const EPOCH_MS: u64 = 1_893_456_000_000;
