//! Compression of responses (RFC 9110 §8.4): pages of catch-up reads, and bootstraps. They are
//! compressed in small pieces while the client reads, in constant memory.

use std::io::{self, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, stream};
use headwater_core::content::ContentType;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::coding::{Accepted, Coding, is_compressed};
use headwater_core::wire::headers::Fields;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use http_body_util::BodyExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::body::Body;
use super::gzip::{GzipWriter, SMALL_STEP_BYTES, STEP_BYTES};
use super::respond::Reply;

/// Shorter bodies are not compressed, as it is not worth the CPU time.
const CODED_BYTES_MIN: u64 = 1024;

/// Less output than this many bytes, such as the header of gzip, is sent with the next.
const OUTPUT_BYTES_MIN: usize = 1024;

/// This level is faster than gzip and compresses better.
const ZSTD_LEVEL: i32 = 1;

/// The window of zstd, as a power of two. It determines the memory of an encoder, less than a
/// megabyte, whatever the length of the body.
const ZSTD_WINDOW_LOG: u32 = 17;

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

/// The permit to compress a body, out of a limited number of encoders.
pub(crate) struct EncoderPermit {
    encoder: Encoder,
    /// The name of the content coding in headers.
    coding: &'static str,
    permit: OwnedSemaphorePermit,
}

/// The encoders that all workers share.
#[derive(Clone)]
pub(crate) struct Encoders {
    is_on: bool,
    permits: Arc<Semaphore>,
}

impl Encoders {
    pub(crate) fn new(max: usize) -> Self {
        Self { is_on: max > 0, permits: crate::limits::permits(max) }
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

    /// Takes an encoder for the coding. `None` if none is needed or free; the body is then sent
    /// uncompressed, which every client can read.
    pub(crate) fn encoder(&self, coding: Coding) -> Option<EncoderPermit> {
        let name = coding.name()?;
        let permit = self.encoder_permit()?;
        let encoder = Encoder::new(coding).ok()?;
        Some(EncoderPermit { encoder, coding: name, permit })
    }

    /// The permit for one encoder, if one is free.
    pub(crate) fn encoder_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    /// Sets `Vary`: the request headers that select the response, whether it is compressed or not.
    pub(crate) fn vary(&self, headers: &mut HeaderMap, metadata: &StreamMetadata) {
        self.vary_by(headers, !is_compressed(&metadata.content));
    }

    /// Like [`Self::vary`], for a body of several content types.
    pub(crate) fn vary_by(&self, headers: &mut HeaderMap, compressible: bool) {
        let coded = self.is_on && compressible;
        let value = if coded { "accept, accept-encoding" } else { "accept" };
        headers.insert(header::VARY, HeaderValue::from_static(value));
    }
}

/// Whether a client accepts gzip, also if it prefers zstd.
pub(crate) fn accepts_gzip(head: &Parts) -> bool {
    // Of two qualities of a coding, the first one counts.
    let lines = head.headers.get_all(header::ACCEPT_ENCODING).iter();
    let lines = ["zstd;q=0"].into_iter().chain(lines.filter_map(|line| line.to_str().ok()));
    Accepted::read(lines).best == Coding::Gzip
}

/// Compresses the body of a response and removes its `Content-Length`.
pub(crate) fn encode(reply: &mut Reply, encoder_permit: EncoderPermit) {
    let EncoderPermit { encoder, coding, permit } = encoder_permit;
    set_coding(reply.headers_mut(), coding);
    let body = std::mem::replace(reply.body_mut(), Body::empty());
    *reply.body_mut() = Body::pieces(encoded(body, encoder, Some(permit)));
}

/// Sets `Content-Encoding` and removes `Content-Length`.
pub(crate) fn set_coding(headers: &mut HeaderMap, coding: &'static str) {
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding));
}

/// The rest of the member that `writer` has begun. Without a permit, `body` is stored as it is.
pub(crate) fn rest_of_gzip(
    body: Body,
    writer: GzipWriter,
    permit: Option<OwnedSemaphorePermit>,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let encoder = if permit.is_some() { Encoder::Gzip(writer) } else { Encoder::Stored(writer) };
    encoded(body, encoder, permit)
}

fn encoded(
    body: Body,
    encoder: Encoder,
    permit: Option<OwnedSemaphorePermit>,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let state = Encoding { body, piece: Bytes::new(), encoder, turn_bytes: 0, _permit: permit };
    // An error cuts the body off without the end of the coding, so that the client detects it.
    stream::try_unfold(Some(Box::new(state)), |state| async {
        let Some(mut state) = state else { return Ok(None) };
        let has_more = state.step().await?;
        Ok(Some((state.encoder.take(), has_more.then_some(state))))
    })
}

/// A body that is being compressed.
struct Encoding {
    body: Body,
    /// Uncompressed input that is left of the current piece.
    piece: Bytes,
    encoder: Encoder,
    /// The bytes that were compressed since the worker has served its other connections.
    turn_bytes: usize,
    /// Held as long as the encoder exists.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Encoding {
    /// Feeds the encoder until it has output, which may need much input. Returns false at the end.
    async fn step(&mut self) -> io::Result<bool> {
        loop {
            while !self.piece.is_empty() {
                let part = self.piece.split_to(self.piece.len().min(self.encoder.step_bytes()));
                self.encoder.write(&part)?;
                if self.encoder.has_compressed() {
                    self.turn_bytes += part.len();
                }
                if self.turn_bytes >= STEP_BYTES {
                    self.turn_bytes = 0;
                    tokio::task::yield_now().await;
                }
                if self.encoder.output_len() >= OUTPUT_BYTES_MIN {
                    return Ok(true);
                }
            }
            let Some(frame) = self.body.frame().await else {
                return self.encoder.finish().map(|()| false);
            };
            self.piece = frame?.into_data().unwrap_or_default();
        }
    }
}

/// An encoder that writes to memory.
enum Encoder {
    Gzip(GzipWriter),
    /// gzip without compression.
    Stored(GzipWriter),
    Zstd(zstd::stream::write::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    fn new(coding: Coding) -> io::Result<Self> {
        match coding {
            Coding::Gzip => Ok(Self::Gzip(GzipWriter::new())),
            Coding::Zstd => {
                let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
                encoder.window_log(ZSTD_WINDOW_LOG)?;
                Ok(Self::Zstd(encoder))
            }
            Coding::Identity => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// The most bytes of one write.
    fn step_bytes(&self) -> usize {
        match self {
            Self::Stored(_) => SMALL_STEP_BYTES,
            Self::Gzip(_) | Self::Zstd(_) => STEP_BYTES,
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Gzip(writer) => writer.compress(bytes),
            Self::Stored(writer) => writer.store(bytes),
            Self::Zstd(encoder) => encoder.write_all(bytes),
        }
    }

    /// Whether the last write has compressed its input, and not only copied it.
    fn has_compressed(&self) -> bool {
        match self {
            Self::Gzip(writer) | Self::Stored(writer) => writer.has_encoder(),
            Self::Zstd(_) => true,
        }
    }

    /// Ends the coding. The remaining output can be taken afterwards.
    fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Gzip(writer) | Self::Stored(writer) => writer.finish(),
            Self::Zstd(encoder) => encoder.do_finish(),
        }
    }

    fn output_len(&self) -> usize {
        match self {
            Self::Gzip(writer) | Self::Stored(writer) => writer.output_len(),
            Self::Zstd(encoder) => encoder.get_ref().len(),
        }
    }

    /// The output that was not taken yet.
    fn take(&mut self) -> Bytes {
        match self {
            Self::Gzip(writer) | Self::Stored(writer) => writer.take(),
            Self::Zstd(encoder) => std::mem::take(encoder.get_mut()).into(),
        }
    }
}
