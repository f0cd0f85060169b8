//! A proxy can end a response early without an error, so a page is compared with its headers.

use std::io;

use http::{HeaderMap, StatusCode};

use super::OLDEST;
use crate::response::{OFFSET_DIGITS, header};

/// The offsets of the official servers have this prefix before their number.
const FIRST_GENERATION: &str = "0000000000000000_";

/// How much a page has.
#[derive(Debug, Clone, Copy)]
pub enum PageLength {
    /// As offsets count them, with a separator behind each JSON message.
    Bytes(u64),
    /// The messages of a JSON stream.
    Records(u64),
}

impl PageLength {
    /// `None` if the headers do not show it. `start` is the requested offset, if the offsets of the
    /// server count bytes.
    pub fn of(status: StatusCode, headers: &HeaderMap, start: Option<&str>) -> Option<Self> {
        if status != StatusCode::OK {
            return None;
        }
        let number = |name| header::<u64>(headers, name);
        let bytes = || {
            let start = if start? == OLDEST { 0 } else { offset_number(start?)? };
            let start = start.max(number("stream-retained-offset").unwrap_or(0));
            let is_own = headers.get("stream-next-offset")?.len() == OFFSET_DIGITS;
            number("stream-next-offset").filter(|_| is_own)?.checked_sub(start)
        };
        let records = || number("stream-record-next")?.checked_sub(number("stream-record-start")?);
        bytes().map(Self::Bytes).or_else(|| records().map(Self::Records))
    }

    /// Fails if the page is longer than the `bytes` or `records` that have arrived.
    pub fn check(self, bytes: u64, records: u64) -> io::Result<()> {
        let why = match self {
            Self::Bytes(all) if bytes < all => {
                format!("it has {bytes} of the {all} bytes between its offsets")
            }
            Self::Records(all) if records < all => format!("it has {records} of its {all} records"),
            _ => return Ok(()),
        };
        Err(io::Error::new(io::ErrorKind::UnexpectedEof, why))
    }
}

/// The number in an offset. It need not count bytes.
pub fn offset_number(offset: &str) -> Option<u64> {
    if offset == "-1" {
        return Some(0);
    }
    offset.strip_prefix(FIRST_GENERATION).unwrap_or(offset).parse().ok()
}
