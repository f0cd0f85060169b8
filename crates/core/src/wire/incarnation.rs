//! The identity of a stream, as opposed to its name (`protocol.md` §7.1).

use std::fmt;

use crate::ids::StreamId;

/// The value of `Stream-Incarnation`. Clients treat its text as opaque.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incarnation {
    /// A number that is unique to the data directory.
    pub salt: u64,
    /// The stream in that directory.
    pub stream: StreamId,
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}", self.salt, self.stream.0)
    }
}
