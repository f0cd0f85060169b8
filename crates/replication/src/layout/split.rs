//! The two objects that only a store with a split has.

use bytes::Bytes;
use headwater_format::error::Result;

use super::record::{self, Features, Writer};

const OPEN_MAGIC: [u8; 8] = *b"HWATRSPL";
const AUDITED_MAGIC: [u8; 8] = *b"HWATRAUD";

/// Shows operators the open split of a cluster. No data rests on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenSplit {
    /// The URL of the source.
    pub source: String,
    /// The URL of the target.
    pub target: String,
    /// The name of the phase.
    pub phase: String,
}

/// Written by the target of a split when an audit has found all objects. It is never deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Audited {
    /// The id of the target.
    pub store_id: u128,
}

impl OpenSplit {
    /// Its key.
    pub const KEY: &str = "split/open";

    /// Encodes the object.
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::with_features(OPEN_MAGIC, Features::SPLIT);
        out.bytes(self.source.as_bytes()).bytes(self.target.as_bytes());
        out.bytes(self.phase.as_bytes());
        out.finish()
    }

    /// Decodes the object.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        record::decode(Self::KEY, bytes, OPEN_MAGIC, |fields| {
            Some(Self { source: fields.text()?, target: fields.text()?, phase: fields.text()? })
        })
    }
}

impl Audited {
    /// Its key.
    pub const KEY: &str = "split/audited";

    /// Encodes the object. Its reader compares the bytes.
    pub fn encode(self) -> Bytes {
        let mut out = Writer::with_features(AUDITED_MAGIC, Features::SPLIT);
        out.id(self.store_id);
        out.finish()
    }
}
