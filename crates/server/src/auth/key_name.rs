//! The name by which a JWT refers to its signing key.

/// A hash of the `kid` with which a token names its key. Tokens without `kid` share one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyName(u64);

impl KeyName {
    pub(super) fn of(id: Option<&str>) -> Self {
        let hash = blake3::hash(id.unwrap_or_default().as_bytes());
        Self(hash.as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes))
    }
}
