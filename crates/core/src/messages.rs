//! Constructors and operations for the [`Messages`] of an append.

use bytes::{Bytes, BytesMut};
use smallvec::smallvec;

use crate::json::Messages;

impl Messages {
    /// A single message with exactly these bytes.
    ///
    /// # Panics
    /// If it has 4 GiB or more. The limit on body sizes prevents that.
    pub fn one(bytes: Bytes) -> Self {
        let len = u32::try_from(bytes.len()).expect("bodies are smaller than 4 GiB");
        Self { bytes, lens: smallvec![len] }
    }

    /// Messages with exactly these bytes, each of them shorter than 4 GiB.
    pub fn of(messages: &[&[u8]]) -> Self {
        let len =
            |message: &&[u8]| u32::try_from(message.len()).expect("a frame has a 32-bit length");
        Self { bytes: messages.concat().into(), lens: messages.iter().map(len).collect() }
    }

    /// The number of messages.
    pub fn count(&self) -> u64 {
        self.lens.len() as u64
    }

    /// Whether there are no messages.
    pub fn is_empty(&self) -> bool {
        self.lens.is_empty()
    }

    /// These messages, then `others`.
    #[must_use]
    pub fn followed_by(self, others: &Self) -> Self {
        if others.is_empty() {
            return self;
        }
        let mut bytes = BytesMut::with_capacity(self.bytes.len() + others.bytes.len());
        bytes.extend_from_slice(&self.bytes);
        bytes.extend_from_slice(&others.bytes);
        let mut lens = self.lens;
        lens.extend_from_slice(&others.lens);
        Self { bytes: bytes.freeze(), lens }
    }
}
