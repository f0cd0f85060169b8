//! The parts of a response: status, headers, body, and the problem details of a failure.

pub(crate) mod blocking;
pub(crate) mod body;
pub(crate) mod encode;
pub(crate) mod encoders;
pub(crate) mod failure;
pub(crate) mod format;
pub(crate) mod gzip;
pub(super) mod headers;
pub(crate) mod messages;
pub(crate) mod page_copy;
pub(crate) mod respond;
pub(crate) mod rounds;
pub(crate) mod sendfile;
pub(crate) mod signals;
mod spare_encoders;
pub(crate) mod spare_headers;
pub(crate) mod stream_failure;
pub(crate) mod whole_read;
mod zstd;

/// The longest piece of a response that is read or encoded at a time, in bytes.
pub(crate) const PIECE_BYTES_MAX: usize = 256 * 1024;
