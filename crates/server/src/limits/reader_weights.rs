//! What a live reader counts in the limit for all of them. Each counts the same, unless `--memory`
//! has lowered that limit: an SSE reader takes a fraction of the memory of a long-poll.

use std::sync::{Arc, Weak};

use http::Version;
use http::request::Parts;

const KIB: u64 = 1 << 10;

/// A little more than the memory of one idle SSE reader, in bytes.
const PLAIN_SSE_BYTES: u64 = 3 * KIB;
const TLS_SSE_BYTES: u64 = 10 * KIB;
const HTTP2_SSE_BYTES: u64 = 6 * KIB;

/// The same for a reader with its HTTP/2 connection.
const HTTP2_CONNECTION_BYTES: u64 = 40 * KIB;

/// The same for a waiting request with its connection.
pub(crate) const WAITING_REQUEST_BYTES: u64 = 20 * KIB;

/// Marks the live read that counts for its HTTP/2 connection too, as long as a clone exists.
#[derive(Debug, Clone)]
pub(crate) struct FirstReader {
    _alive: Arc<()>,
}

/// The [`FirstReader`] of an HTTP/2 connection.
#[derive(Default)]
pub(crate) struct FirstReaderSlot(Weak<()>);

impl FirstReaderSlot {
    /// A mark for a new live read, unless another one of the connection has it.
    pub(crate) fn take(&mut self) -> Option<FirstReader> {
        if self.0.strong_count() > 0 {
            return None;
        }
        let alive = Arc::new(());
        self.0 = Arc::downgrade(&alive);
        Some(FirstReader { _alive: alive })
    }
}

/// The kind of a live reader, as far as it decides about its memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    /// A long-poll, or any live read that a standby holds or proxies.
    WaitingRequest,
    PlainSse,
    TlsSse,
    Http2Sse,
    /// A [`FirstReader`].
    Http2Connection,
}

impl ReaderKind {
    pub(crate) fn of_sse(head: &Parts, has_tls: bool) -> Self {
        match (head.version, has_tls) {
            (Version::HTTP_2, _) => Self::Http2Sse,
            (_, true) => Self::TlsSse,
            (_, false) => Self::PlainSse,
        }
    }
}

/// The units of the budget for live readers.
#[derive(Debug, Clone, Copy)]
pub(super) enum ReaderWeights {
    /// Each reader is one unit.
    Equal { readers_max: u64 },
    /// A unit is a byte. At most `readers_max` readers fit, however small they are.
    Bytes { bytes_max: u64, readers_max: u64 },
}

impl ReaderWeights {
    /// The units of all readers together.
    pub(super) fn total(self) -> u64 {
        match self {
            Self::Equal { readers_max } => readers_max,
            Self::Bytes { bytes_max, .. } => bytes_max,
        }
    }

    /// The units of one reader.
    pub(super) fn of(self, kind: ReaderKind) -> u64 {
        let Self::Bytes { bytes_max, readers_max } = self else { return 1 };
        let bytes = match kind {
            ReaderKind::WaitingRequest => WAITING_REQUEST_BYTES,
            ReaderKind::Http2Connection => HTTP2_CONNECTION_BYTES,
            ReaderKind::PlainSse => PLAIN_SSE_BYTES,
            ReaderKind::TlsSse => TLS_SSE_BYTES,
            ReaderKind::Http2Sse => HTTP2_SSE_BYTES,
        };
        bytes.max(bytes_max / readers_max.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::ReaderKind::{Http2Connection, Http2Sse, PlainSse, TlsSse, WaitingRequest};
    use super::*;

    fn most(weights: ReaderWeights) -> [u64; 5] {
        let kinds = [Http2Connection, WaitingRequest, TlsSse, Http2Sse, PlainSse];
        kinds.map(|kind| weights.total() / weights.of(kind))
    }

    #[test]
    fn each_kind_gets_what_its_memory_and_the_connections_allow() {
        assert_eq!(most(ReaderWeights::Equal { readers_max: 100 }), [100; 5]);
        let bytes_max = 56 << 20;
        let weights = ReaderWeights::Bytes { bytes_max, readers_max: 12_288 };
        assert_eq!(most(weights), [1_433, 2_867, 5_734, 9_557, 12_289]);
    }

    #[test]
    fn one_reader_at_a_time_counts_for_its_connection() {
        let mut slot = FirstReaderSlot::default();
        let first = slot.take().unwrap();
        assert!(slot.take().is_none());
        drop(first);
        assert!(slot.take().is_some());
    }
}
