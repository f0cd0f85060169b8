//! What tests of several crates share.

pub mod disk;
mod hook_disk;
pub mod multipart;
mod rng;
pub mod sse;
mod trace;

pub use hook_disk::{Call, with_hook};
pub use rng::Rng;
pub use trace::{Trace, hash_of};
