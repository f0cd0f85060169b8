//! What a live reader counts in the limit for all of them. Each counts the same, unless `--memory`
//! has lowered that limit: an SSE reader takes a fraction of the memory of a long-poll.

use http::Version;

const KIB: u64 = 1 << 10;

/// A little more than the memory of one idle SSE reader, in bytes.
const PLAIN_SSE_BYTES: u64 = 3 * KIB;
const TLS_SSE_BYTES: u64 = 10 * KIB;
const HTTP2_SSE_BYTES: u64 = 6 * KIB;

/// The kind of a live reader, as far as it decides about its memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    /// A long-poll, or any live read that a standby holds or proxies.
    WaitingRequest,
    PlainSse,
    TlsSse,
    Http2Sse,
}

impl ReaderKind {
    pub(crate) fn of_sse(version: Version, has_tls: bool) -> Self {
        match (version, has_tls) {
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
    /// A unit is a byte. At most `requests_max` waiting requests or `readers_max` readers fit.
    Bytes { bytes_max: u64, requests_max: u64, readers_max: u64 },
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
        let Self::Bytes { bytes_max, requests_max, readers_max } = self else { return 1 };
        let weight_for = |count: u64| (bytes_max / count.max(1)).max(1);
        let bytes = match kind {
            ReaderKind::WaitingRequest => return weight_for(requests_max),
            ReaderKind::PlainSse => PLAIN_SSE_BYTES,
            ReaderKind::TlsSse => TLS_SSE_BYTES,
            ReaderKind::Http2Sse => HTTP2_SSE_BYTES,
        };
        bytes.max(weight_for(readers_max))
    }
}

#[cfg(test)]
mod tests {
    use super::ReaderKind::{Http2Sse, PlainSse, TlsSse, WaitingRequest};
    use super::*;

    fn most(weights: ReaderWeights) -> [u64; 4] {
        [WaitingRequest, TlsSse, Http2Sse, PlainSse].map(|kind| weights.total() / weights.of(kind))
    }

    #[test]
    fn each_kind_gets_what_its_memory_and_the_connections_allow() {
        assert_eq!(most(ReaderWeights::Equal { readers_max: 100 }), [100; 4]);
        let bytes_max = 56 << 20;
        let weights = ReaderWeights::Bytes { bytes_max, requests_max: 2_151, readers_max: 12_288 };
        assert_eq!(most(weights), [2_151, 5_734, 9_557, 12_289]);
    }
}
