//! The kinds of requests to a store.

use std::fmt;

/// The most that one `get` returns. Longer objects must be read in ranges.
pub(crate) const READ_BYTES_MAX: u64 = 1 << 30;
const PAGE_BYTES_MAX: u64 = 8 << 20;
/// The longest response that is neither an object nor a listing.
pub(crate) const SMALL_RESPONSE_BYTES_MAX: u64 = 256 << 10;

/// A request, with the length of its body or range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Put(usize),
    Create(usize),
    Get,
    RangedGet(u64),
    Delete,
    List,
    /// Any request to a service that issues credentials.
    Credentials,
}

impl Request {
    pub(crate) fn response_bytes_max(self) -> u64 {
        match self {
            Self::Get => READ_BYTES_MAX,
            Self::RangedGet(len) => len.min(READ_BYTES_MAX),
            Self::List => PAGE_BYTES_MAX,
            _ => SMALL_RESPONSE_BYTES_MAX,
        }
    }

    /// The start of an error message.
    pub(crate) fn at(self, host: &str) -> String {
        match self {
            Self::Credentials => format!("{self} at {host}"),
            _ => format!("object store at {host}: {self}"),
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put(len) => write!(f, "PUT of {len} bytes"),
            Self::Create(len) => write!(f, "conditional PUT of {len} bytes"),
            Self::Get => f.write_str("GET"),
            Self::RangedGet(_) => f.write_str("ranged GET"),
            Self::Delete => f.write_str("DELETE"),
            Self::List => f.write_str("LIST"),
            Self::Credentials => f.write_str("credentials service"),
        }
    }
}
