//! Slots: the numbered objects of a log.

use bytes::Bytes;
use headwater_format::error::{Error, Result};

const FRAMES: &[u8; 4] = b"DATA";
const FRAMES_CONTINUED: &[u8; 4] = b"MORE";
const SEAL: &[u8; 4] = b"SEAL";
const CLEAN_SEAL: &[u8; 4] = b"STOP";

/// The name of a log in the store. It is never used twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogName {
    /// The epoch of its writer.
    pub epoch: u64,
    /// A random number.
    pub id: u128,
}

/// The content of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Slot<'a> {
    /// Frames as they are in a log file. A restore takes a batch completely or not at all.
    Frames {
        /// A batch of frames, or a part of one.
        bytes: &'a [u8],
        /// Whether this is the last slot of its batch.
        ends_batch: bool,
    },
    /// The end of the log.
    Seal {
        /// Whether the owner wrote it when no lease was valid any more.
        is_clean: bool,
    },
}

impl LogName {
    /// The prefix of all logs.
    pub const PREFIX: &str = "log/";

    /// The prefix of the slots of this log.
    pub fn prefix(self) -> String {
        format!("{}{:010}-{:032x}/", Self::PREFIX, self.epoch, self.id)
    }

    /// The key of a slot.
    pub fn key(self, slot: u64) -> String {
        format!("{}{slot:020}", self.prefix())
    }
}

impl<'a> Slot<'a> {
    /// The length of the tag that each slot begins with. Only seals have no further bytes, so a
    /// listing shows which slots are seals.
    pub const TAG_BYTES: u64 = 4;

    /// Encodes the slot.
    pub fn encode(self) -> Bytes {
        match self {
            Self::Frames { bytes, ends_batch: true } => [FRAMES, bytes].concat().into(),
            Self::Frames { bytes, ends_batch: false } => [FRAMES_CONTINUED, bytes].concat().into(),
            Self::Seal { is_clean } => Bytes::from_static(if is_clean { CLEAN_SEAL } else { SEAL }),
        }
    }

    /// Decodes the slot at `key`. Frames have checksums of their own, which are not checked here.
    ///
    /// # Errors
    /// `Corrupt` if it is no slot.
    pub fn decode(key: &str, bytes: &'a [u8]) -> Result<Self> {
        match bytes.split_first_chunk() {
            Some((FRAMES, bytes)) => Ok(Self::Frames { bytes, ends_batch: true }),
            Some((FRAMES_CONTINUED, bytes)) => Ok(Self::Frames { bytes, ends_batch: false }),
            Some((SEAL, [])) => Ok(Self::Seal { is_clean: false }),
            Some((CLEAN_SEAL, [])) => Ok(Self::Seal { is_clean: true }),
            _ => Err(Error::corrupt(key, 0, "the object is not a slot of a log")),
        }
    }
}
