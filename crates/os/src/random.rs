//! Random numbers from the operating system.

use std::hash::{BuildHasher as _, RandomState};

/// Random bytes.
///
/// # Panics
///
/// If the operating system has no random numbers, without which ids are not safe.
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system gives random bytes");
    bytes
}

/// 64 random bits.
pub fn number() -> u64 {
    u64::from_le_bytes(bytes())
}

/// 64 bits that spread times or choices, without a system call. They must not serve as a secret.
pub fn jitter() -> u64 {
    // Each new state has another key.
    RandomState::new().hash_one(0_u8)
}

/// 128 random bits.
pub fn id() -> u128 {
    u128::from_le_bytes(bytes())
}
