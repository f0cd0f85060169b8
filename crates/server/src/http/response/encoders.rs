//! Decides whether a response is compressed, and limits the memory and the time of encoders.

use std::io;
use std::sync::Arc;

use headwater_core::content::ContentType;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::coding::{Accepted, Coding, is_compressed};
use headwater_core::wire::headers::Fields;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::gzip::{GzipEncoders, GzipWriter, looks_random};
use super::rounds::{Rounds, STEP_BYTES};
use super::spare_encoders::SpareEncoders;
use super::zstd::{ZstdEncoders, ZstdWriter};
use crate::common::limits::permits;

/// Shorter bodies are not compressed, as it is not worth the CPU time.
const CODED_BYTES_MIN: u64 = 1024;

/// All workers together keep at most `--max-encoders` divided by this number as spare encoders.
const SPARE_DIVISOR: usize = 2;

/// A response body that may be compressed.
pub(crate) struct Candidate {
    /// The approximate length of the uncompressed body, in bytes.
    pub(crate) bytes: u64,
    /// Whether its data compresses well.
    pub(crate) compressible: bool,
}

impl Candidate {
    pub(crate) fn new(bytes: u64, contents: &[&ContentType]) -> Self {
        Self { bytes, compressible: !contents.iter().any(|content| is_compressed(content)) }
    }
}

/// The encoders of one worker. All workers share the limits.
pub(crate) struct Encoders {
    is_on: bool,
    permits: Arc<Semaphore>,
    spare_places: Arc<Semaphore>,
    own: Arc<OfWorker>,
}

struct OfWorker {
    rounds: Arc<Rounds>,
    gzip: GzipEncoders,
    zstd: ZstdEncoders,
}

/// The permit to use one encoder at a time.
pub(crate) struct EncoderPermit {
    worker: Arc<OfWorker>,
    _permit: OwnedSemaphorePermit,
}

/// A content coding, with the permit to compress a body in it.
pub(crate) enum Compressor {
    Gzip(EncoderPermit),
    Zstd(EncoderPermit),
}

impl Compressor {
    pub(crate) fn coding(&self) -> Coding {
        match self {
            Self::Gzip(_) => Coding::Gzip,
            Self::Zstd(_) => Coding::Zstd,
        }
    }
}

impl Encoders {
    pub(crate) fn new(max: usize) -> Self {
        Self::within(max > 0, permits(max), permits(max.div_ceil(SPARE_DIVISOR)))
    }

    /// The encoders for another worker.
    pub(crate) fn for_worker(&self) -> Self {
        Self::within(self.is_on, Arc::clone(&self.permits), Arc::clone(&self.spare_places))
    }

    fn within(is_on: bool, permits: Arc<Semaphore>, spare_places: Arc<Semaphore>) -> Self {
        let own = OfWorker {
            rounds: Arc::default(),
            gzip: SpareEncoders::new(&spare_places),
            zstd: SpareEncoders::new(&spare_places),
        };
        Self { is_on, permits, spare_places, own: Arc::new(own) }
    }

    /// The content coding that the client prefers for this body. It is only used if an encoder is
    /// free.
    pub(crate) fn coding(&self, head: &Parts, body: &Candidate) -> Coding {
        if !self.is_on || !body.compressible || body.bytes == 0 {
            return Coding::Identity;
        }
        let accepted = Fields::of(&head.headers).accepted_codings();
        // A client that refuses `identity` gets small bodies compressed too.
        if body.bytes < CODED_BYTES_MIN && accepted.identity {
            return Coding::Identity;
        }
        accepted.best
    }

    /// `None` if the coding needs no encoder or none is free; the body is then sent uncompressed,
    /// which every client can read.
    pub(crate) fn compressor(&self, coding: Coding) -> Option<Compressor> {
        match coding {
            Coding::Identity => None,
            Coding::Gzip => self.permit().map(Compressor::Gzip),
            Coding::Zstd => self.permit().map(Compressor::Zstd),
        }
    }

    /// The permit for one encoder, if one is free.
    pub(crate) fn permit(&self) -> Option<EncoderPermit> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        Some(EncoderPermit { worker: Arc::clone(&self.own), _permit: permit })
    }

    /// Frees the spare encoders of this worker.
    pub(crate) fn free_unused(&self) {
        self.own.gzip.clear();
        self.own.zstd.clear();
    }

    #[cfg(test)]
    pub(super) fn spare_count(&self) -> usize {
        self.own.gzip.len() + self.own.zstd.len()
    }

    /// Sets `Vary`: the request headers that select the response, whether it is compressed or not.
    pub(crate) fn vary(&self, headers: &mut HeaderMap, metadata: &StreamMetadata) {
        self.vary_by(headers, !is_compressed(&metadata.content));
    }

    /// Like [`Self::vary`], for a body of several content types.
    pub(crate) fn vary_by(&self, headers: &mut HeaderMap, compressible: bool) {
        const PLAIN: HeaderValue = HeaderValue::from_static("accept");
        const CODED: HeaderValue = HeaderValue::from_static("accept, accept-encoding");
        headers.insert(header::VARY, if self.is_on && compressible { CODED } else { PLAIN });
    }
}

impl EncoderPermit {
    /// Compresses a step of input in a round of the worker, or stores it if it would not shrink.
    pub(crate) async fn write_gzip(&self, writer: &mut GzipWriter, step: &[u8]) -> io::Result<()> {
        if looks_random(step) {
            return writer.store(step);
        }
        self.worker.rounds.wait(step.len()).await;
        writer.compress(step, &self.worker.gzip)
    }

    /// Compresses a step of input in a round of the worker.
    pub(super) async fn write_zstd(&self, writer: &mut ZstdWriter, step: &[u8]) -> io::Result<()> {
        // The encoder collects its input, so a short last step can compress much more.
        let bytes = if writer.has_begun() { STEP_BYTES } else { step.len() };
        self.worker.rounds.wait(bytes).await;
        writer.compress(step, &self.worker.zstd)
    }
}

/// Whether a client accepts gzip, even if it prefers zstd.
pub(crate) fn accepts_gzip(head: &Parts) -> bool {
    // Of two qualities of a coding, the first one counts.
    let lines = head.headers.get_all(header::ACCEPT_ENCODING).iter();
    let lines = ["zstd;q=0"].into_iter().chain(lines.filter_map(|line| line.to_str().ok()));
    Accepted::read(lines).best == Coding::Gzip
}
