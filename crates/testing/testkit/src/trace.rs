//! The trace of a simulation: a hash that must be the same for the same seed, and optional lines of
//! text.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

/// A running hash of all events. Clones share the trace.
#[derive(Debug, Clone, Default)]
pub struct Trace(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    hash: u64,
    lines: Option<Vec<String>>,
}

impl Trace {
    /// A trace that also keeps its lines.
    pub fn with_lines() -> Self {
        Self(Arc::new(Mutex::new(Inner { hash: 0, lines: Some(Vec::new()) })))
    }

    /// Records an event as numbers.
    pub fn numbers(&self, numbers: &[u64]) {
        let mut inner = self.0.lock();
        inner.hash = numbers.iter().fold(inner.hash, |hash, number| mix(hash ^ mix(*number)));
    }

    /// Records an event as text.
    pub fn line(&self, text: fmt::Arguments<'_>) {
        let text = text.to_string();
        self.numbers(&[hash_of(text.as_bytes())]);
        if let Some(lines) = &mut self.0.lock().lines {
            lines.push(text);
        }
    }

    /// Adds a line that is not hashed. The text is only built if lines are kept.
    pub fn comment(&self, text: fmt::Arguments<'_>) {
        if let Some(lines) = &mut self.0.lock().lines {
            lines.push(text.to_string());
        }
    }

    /// Records an event of the disk. The text is only built if lines are kept.
    pub fn disk(&self, kind: &str, path: &str, numbers: &[u64]) {
        self.numbers(&[hash_of(kind.as_bytes()), hash_of(path.as_bytes())]);
        self.numbers(numbers);
        self.comment(format_args!("    disk {kind} {path} {numbers:?}"));
    }

    /// The hash so far.
    pub fn hash(&self) -> u64 {
        self.0.lock().hash
    }

    /// The lines, if they are kept.
    pub fn lines(&self) -> Vec<String> {
        self.0.lock().lines.clone().unwrap_or_default()
    }
}

/// A hash of bytes; fast, not cryptographic.
pub fn hash_of(bytes: &[u8]) -> u64 {
    let mut hash = bytes.len() as u64;
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash = mix(hash ^ u64::from_le_bytes(word)).wrapping_add(hash.rotate_left(23));
    }
    hash
}

/// Spreads the bits of `x`.
fn mix(x: u64) -> u64 {
    let x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}
