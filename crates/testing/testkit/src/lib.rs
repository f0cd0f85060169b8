//! What tests of several crates share.

pub mod disk;
mod rng;
mod trace;

pub use rng::Rng;
pub use trace::{Trace, hash_of};
