//! Random choices, from a seed (so that a seed and a case number replay a case) or from given
//! bytes.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

/// A generator.
#[derive(Debug, Clone)]
pub struct Rng<'a>(Source<'a>);

#[derive(Debug, Clone)]
enum Source<'a> {
    Seed(SplitMix64),
    /// The remaining bytes.
    Bytes(&'a [u8]),
}

impl<'a> Rng<'a> {
    /// A generator for one step of one case.
    pub fn of(seed: u64, case: u64, step: u64) -> Self {
        let mut state = seed;
        for part in [case, step] {
            state = SplitMix64::seed_from_u64(state).next_u64()
                ^ part.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        }
        Self(Source::Seed(SplitMix64::seed_from_u64(state)))
    }

    /// A generator that takes its choices from `bytes`, one byte per choice if sufficient. After
    /// the last byte, it returns 0.
    pub fn of_bytes(bytes: &'a [u8]) -> Self {
        Self(Source::Bytes(bytes))
    }

    /// The unused bytes; empty for a seed.
    pub fn rest(&self) -> &'a [u8] {
        match self.0 {
            Source::Seed(_) => &[],
            Source::Bytes(bytes) => bytes,
        }
    }

    /// A number below `end`. `end` must not be 0.
    pub fn below(&mut self, end: u64) -> u64 {
        match &mut self.0 {
            Source::Seed(generator) => generator.next_u64() % end,
            Source::Bytes(bytes) => {
                let width = if end <= 256 { 1 } else { 4 };
                let (taken, rest) = bytes.split_at(bytes.len().min(width));
                *bytes = rest;
                taken.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)) % end
            }
        }
    }

    /// True with a probability of 1/`n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// A random element.
    pub fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        let index = self.below(of.len() as u64);
        of[usize::try_from(index).expect("below a usize")]
    }
}
