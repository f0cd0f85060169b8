//! gzip (RFC 1952) for an SSE response that begins with a backlog. Only the backlog is compressed.
//! Later events follow in stored blocks (RFC 1951 §3.2.4), which need no encoder: an idle reader
//! keeps only a checksum, and many readers of one event do not each compress it.
//!
//! Each piece ends with a sync flush, so a client can decode an event as soon as it arrives.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes};
use flate2::{Compress, Compression, Crc, FlushCompress};
use futures_util::{Stream, StreamExt as _, stream};
use headwater_core::wire::coding::{Accepted, Coding};
use http::request::Parts;
use http::{HeaderValue, header};
use tokio::sync::OwnedSemaphorePermit;

use crate::http::response::encode::{Candidate, GZIP_LEVEL, STEP_BYTES};
use crate::http::{Body, Encoders, Reply};
use crate::limits::SMALL_BYTES;

/// Deflate, without a name, a time or an operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// An empty stored block. Go's decoder keeps its output until it reads one, or has 32 KiB.
const SYNC_FLUSH: [u8; 5] = [0, 0, 0, 0xff, 0xff];

/// An empty stored block that is marked as the last one.
const LAST_BLOCK: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// Events that are sent together.
pub(crate) struct Piece {
    pub(crate) text: Bytes,
    /// Whether they reach the tail of all their streams, where the backlog ends.
    pub(crate) is_up_to_date: bool,
}

/// The coding of one response.
pub(crate) struct Gzip {
    /// The encoder, until the backlog is sent.
    encoder: Option<Box<(Compress, OwnedSemaphorePermit)>>,
    /// The events that are not coded yet.
    input: Bytes,
    /// Whether the backlog ends with `input`.
    is_caught_up: bool,
    crc: Crc,
}

impl Gzip {
    /// The coding for a response with this backlog. `None` if the client does not accept gzip, the
    /// backlog is not worth it, or no encoder is free.
    pub(crate) fn for_backlog(
        encoders: &Encoders,
        head: &Parts,
        backlog: &Candidate,
    ) -> Option<Self> {
        // Of two qualities of a coding, the first one counts.
        let lines = head.headers.get_all(header::ACCEPT_ENCODING).iter();
        let lines = ["zstd;q=0"].into_iter().chain(lines.filter_map(|line| line.to_str().ok()));
        if encoders.coding(head, backlog) == Coding::Identity
            || Accepted::read(lines).best != Coding::Gzip
        {
            return None;
        }
        let permit = encoders.encoder_permit()?;
        let encoder = Box::new((Compress::new(Compression::new(GZIP_LEVEL), false), permit));
        Some(Self {
            encoder: Some(encoder),
            input: Bytes::new(),
            is_caught_up: false,
            crc: Crc::new(),
        })
    }

    /// Makes `events` the body of `reply`.
    pub(crate) fn set_body(
        self,
        reply: &mut Reply,
        events: impl Stream<Item = Piece> + Send + 'static,
    ) {
        // Boxed, so that the future of each step does not have to hold them again.
        let pieces = stream::unfold(Some((Box::new(self), Box::pin(events))), |state| async move {
            let (mut gzip, mut events) = state?;
            loop {
                if gzip.encoder.is_some() {
                    tokio::task::yield_now().await;
                }
                if let Some(piece) = gzip.take() {
                    return Some((piece, Some((gzip, events))));
                }
                let Some(piece) = events.next().await else {
                    return Some((Ok(gzip.finish()), None));
                };
                gzip.give(piece);
            }
        });
        let start = stream::iter([Ok(Bytes::from_static(&HEADER))]);
        *reply.body_mut() = Body::Live(Box::pin(start.chain(pieces)));
        let headers = reply.headers_mut();
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    }

    /// Takes the next events, when [`Self::take`] has returned all earlier ones.
    fn give(&mut self, Piece { text, is_up_to_date }: Piece) {
        self.crc.update(&text);
        (self.input, self.is_caught_up) = (text, is_up_to_date);
    }

    /// The next piece of the body. `None` if all events are coded.
    fn take(&mut self) -> Option<io::Result<Bytes>> {
        if self.input.is_empty() {
            return None;
        }
        let (len, piece) = if let Some(encoder) = &mut self.encoder {
            let len = self.input.len().min(STEP_BYTES);
            (len, deflated(&mut encoder.0, &self.input[..len]))
        } else {
            // The copy is too small to count as response memory.
            let len = u16::try_from(SMALL_BYTES.min(self.input.len() as u64)).unwrap_or(u16::MAX);
            let data = &self.input[..len.into()];
            let blocks = [&[0][..], &len.to_le_bytes(), &(!len).to_le_bytes(), data, &SYNC_FLUSH];
            (len.into(), Ok(blocks.concat().into()))
        };
        self.input.advance(len);
        if self.input.is_empty() {
            // An empty slice would keep the buffer of the events, and its permit.
            self.input = Bytes::new();
            self.encoder.take_if(|_| self.is_caught_up);
        }
        Some(piece)
    }

    /// The last bytes of the body.
    fn finish(&self) -> Bytes {
        let mut out = LAST_BLOCK.to_vec();
        out.put_u32_le(self.crc.sum());
        out.put_u32_le(self.crc.amount());
        out.into()
    }
}

/// Compresses `input` into whole blocks.
fn deflated(encoder: &mut Compress, input: &[u8]) -> io::Result<Bytes> {
    // More than deflate needs for any input, so that one call does all.
    let mut out = Vec::with_capacity(2 * input.len() + 256);
    let before = encoder.total_in();
    encoder.compress_vec(input, &mut out, FlushCompress::Sync)?;
    if encoder.total_in() - before < input.len() as u64 || out.len() == out.capacity() {
        return Err(io::Error::other("the encoder has not flushed its input"));
    }
    Ok(Bytes::copy_from_slice(&out))
}
