//! The body of the response to a raw request.

use std::fmt;
use std::io::{self, BufRead, Read};

use bytes::{Buf as _, Bytes};

use crate::runtime::block_on;
use crate::transport::Body;

/// The body of the response to a [`RawRequest`](crate::RawRequest), which arrives as it is read.
///
/// A read fails if the response breaks off, or is silent for the client's timeout.
pub struct RawBody {
    pub(super) rest: Body,
    pub(super) received: Bytes,
}

impl RawBody {
    pub(super) fn new(rest: Body) -> Self {
        Self { rest, received: Bytes::new() }
    }

    /// The rest of the body. Fails if that has more than `limit` bytes.
    pub fn read_to_vec(&mut self, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let piece = self.fill_buf()?;
            if piece.is_empty() {
                return Ok(bytes);
            }
            if (bytes.len() + piece.len()) as u64 > limit {
                return Err(io::Error::other(format!("the body has more than {limit} bytes")));
            }
            bytes.extend_from_slice(piece);
            bytes.reserve(self.rest.expected_bytes().saturating_sub(bytes.len()));
            self.received = Bytes::new();
        }
    }
}

impl BufRead for RawBody {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.received.is_empty() {
            // Frees the connection's buffer for the next piece.
            self.received = Bytes::new();
            let next = block_on(self.rest.raw_chunk()).map_err(io::Error::other)??;
            let Some(piece) = next else { break };
            self.received = piece;
        }
        Ok(&self.received)
    }

    fn consume(&mut self, amount: usize) {
        self.received.advance(amount.min(self.received.len()));
    }
}

impl Read for RawBody {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

impl fmt::Debug for RawBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawBody").finish_non_exhaustive()
    }
}
