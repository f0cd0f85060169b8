//! The objects below `split/`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use headwater_format::error::Result;

use super::member::Member;
use super::record::{self, Features, Reader, Writer};

const OPEN_MAGIC: [u8; 8] = *b"HWATRSPL";
const AUDITED_MAGIC: [u8; 8] = *b"HWATRAUD";
const SETTINGS_MAGIC: [u8; 8] = *b"HWATRSET";
const WEAKER_ACCESS_MAGIC: [u8; 8] = *b"HWATRWKR";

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

/// Values by the name of their setting.
pub type SettingValues = BTreeMap<String, BTreeSet<String>>;

/// The settings of a [`Member`] that a split compares. They have an object of their own, because
/// the format of a member has no room for further fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSettings {
    /// That of the member. With another one, the object is left from an earlier process.
    pub token_hash: [u8; 32],
    /// They contain no secret.
    pub values: SettingValues,
}

/// In the target of a split: the operator allows nodes that protect the buckets less.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WeakerAccess;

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

impl NodeSettings {
    /// The key for the member at `member_key`.
    pub fn key(member_key: &str) -> String {
        format!("split/settings-{}", member_key.trim_start_matches(Member::PREFIX))
    }

    /// Encodes the object.
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::with_features(SETTINGS_MAGIC, Features::SPLIT);
        out.bytes(&self.token_hash).number(self.values.len() as u64);
        for (name, values) in &self.values {
            out.bytes(name.as_bytes()).number(values.len() as u64);
            for value in values {
                out.bytes(value.as_bytes());
            }
        }
        out.finish()
    }

    /// Decodes the object at `key`.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        record::decode(key, bytes, SETTINGS_MAGIC, |fields| {
            let token_hash = fields.bytes()?.try_into().ok()?;
            let settings = fields.list(|setting| {
                Some((setting.text()?, setting.list(Reader::text)?.into_iter().collect()))
            })?;
            Some(Self { token_hash, values: settings.into_iter().collect() })
        })
    }
}

impl WeakerAccess {
    /// Its key.
    pub const KEY: &str = "split/weaker-access";

    /// Encodes the object. Its reader compares the bytes.
    pub fn encode() -> Bytes {
        Writer::with_features(WEAKER_ACCESS_MAGIC, Features::SPLIT).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_a_node_keep_their_bytes() {
        let values = [("auth".to_owned(), ["true".to_owned()].into())].into();
        let settings = NodeSettings { token_hash: [7; 32], values };
        let bytes = settings.encode();
        let fields = [&b"HWATRSET\x04\0\0\0\x20"[..], &[7; 32], b"\x01\x04auth\x01\x04true"];
        assert_eq!(bytes[..bytes.len() - 4], fields.concat());
        assert_eq!(NodeSettings::decode("", &bytes).unwrap(), settings);
        assert!((0..bytes.len()).all(|len| NodeSettings::decode("", &bytes[..len]).is_err()));
    }
}
