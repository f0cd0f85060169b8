//! Compression of responses (RFC 9110 §8.4): pages of catch-up reads, bootstraps and listings. They
//! are compressed in small steps while the client reads, in constant memory.

use std::io;

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, stream};
use headwater_core::wire::coding::Coding;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_body_util::BodyExt as _;

use super::body::Body;
use super::encoders::{Candidate, Compressor, EncoderPermit, Encoders};
use super::gzip::{GzipWriter, SMALL_STEP_BYTES};
use super::respond::{self, Reply};
use super::rounds::STEP_BYTES;
use super::zstd::ZstdWriter;

/// Less output than this many bytes, such as the header of gzip, is sent with the next.
const OUTPUT_BYTES_MIN: usize = 1024;

/// Compresses the body of a response and removes its `Content-Length`.
pub(crate) fn encode(reply: &mut Reply, compressor: Compressor) {
    set_coding(reply.headers_mut(), compressor.coding());
    let body = std::mem::replace(reply.body_mut(), Body::empty());
    *reply.body_mut() = compressed(body, compressor);
}

/// `body` in the coding of `compressor`.
pub(crate) fn compressed(body: Body, compressor: Compressor) -> Body {
    let encoder = match compressor {
        Compressor::Gzip(permit) => Encoder::Gzip(GzipWriter::new(), permit),
        Compressor::Zstd(permit) => Encoder::Zstd(ZstdWriter::default(), permit),
    };
    Body::pieces(encoded(body, encoder))
}

/// The response with a listing in JSON, which has at least `bytes`. It is compressed as a page
/// would be. `HEAD` tells the uncompressed length.
pub(crate) fn listing(encoders: &Encoders, head: &Parts, body: Body, bytes: usize) -> Reply {
    let mut reply = respond::json_body(StatusCode::OK, body);
    let candidate = Candidate { bytes: bytes as u64, compressible: true };
    if head.method != Method::HEAD
        && let Some(compressor) = encoders.compressor(encoders.coding(head, &candidate))
    {
        encode(&mut reply, compressor);
        reply.headers_mut().insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    }
    reply
}

/// Like [`listing`], if the text is complete.
pub(crate) fn whole_listing(encoders: &Encoders, head: &Parts, json: String) -> Reply {
    let bytes = json.len();
    listing(encoders, head, Body::Full(json.into()), bytes)
}

/// Sets `Content-Encoding` and removes `Content-Length`.
pub(crate) fn set_coding(headers: &mut HeaderMap, coding: Coding) {
    let name = match coding {
        Coding::Identity => return,
        Coding::Gzip => "gzip",
        Coding::Zstd => "zstd",
    };
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(name));
}

/// The rest of the member that `writer` has begun. Without a permit, `body` is stored as it is.
pub(crate) fn rest_of_gzip(
    body: Body,
    writer: GzipWriter,
    permit: Option<EncoderPermit>,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let encoder = match permit {
        Some(permit) => Encoder::Gzip(writer, permit),
        None => Encoder::Stored(writer),
    };
    encoded(body, encoder)
}

fn encoded(body: Body, encoder: Encoder) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let state = Encoding { input: Input { body, piece: Bytes::new() }, encoder };
    // An error cuts the body off without the end of the coding, so that the client detects it.
    stream::try_unfold(Some(Box::new(state)), |state| async {
        let Some(mut state) = state else { return Ok(None) };
        let has_more = state.feed().await?;
        Ok(Some((state.encoder.take(), has_more.then_some(state))))
    })
}

/// A body that is being compressed.
struct Encoding {
    input: Input,
    encoder: Encoder,
}

impl Encoding {
    /// Feeds the encoder until it has output, which may need much input. Returns false at the end.
    async fn feed(&mut self) -> io::Result<bool> {
        while self.encoder.output_len() < OUTPUT_BYTES_MIN {
            let has_more = match &mut self.encoder {
                Encoder::Gzip(writer, permit) => {
                    let step = self.input.next_step().await?;
                    permit.write_gzip(writer, &step).await?;
                    step.len() == STEP_BYTES
                }
                Encoder::Zstd(writer, permit) => {
                    let step = self.input.next_step().await?;
                    permit.write_zstd(writer, &step).await?;
                    step.len() == STEP_BYTES
                }
                Encoder::Stored(writer) => {
                    let part = self.input.next_part(SMALL_STEP_BYTES).await?;
                    writer.store(&part)?;
                    !part.is_empty()
                }
            };
            if !has_more {
                return self.encoder.finish().map(|()| false);
            }
        }
        Ok(true)
    }
}

/// The uncompressed body.
struct Input {
    body: Body,
    /// What is left of its current piece.
    piece: Bytes,
}

impl Input {
    /// Up to `bytes_max` bytes of one piece. Empty only at the end.
    async fn next_part(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        while self.piece.is_empty()
            && let Some(frame) = self.body.frame().await
        {
            self.piece = frame?.into_data().unwrap_or_default();
        }
        Ok(self.piece.split_to(self.piece.len().min(bytes_max)))
    }

    /// The next [`STEP_BYTES`], and fewer only at the end. Each step may wait for a round, so short
    /// pieces are joined. They are copied, which returns their memory before the next one needs it.
    async fn next_step(&mut self) -> io::Result<Bytes> {
        let mut step = BytesMut::new();
        while step.len() < STEP_BYTES {
            let part = self.next_part(STEP_BYTES - step.len()).await?;
            match part.len() {
                0 => break,
                STEP_BYTES => return Ok(part),
                _ => step.extend_from_slice(&part),
            }
        }
        Ok(step.freeze())
    }
}

/// An encoder that writes to memory.
enum Encoder {
    Gzip(GzipWriter, EncoderPermit),
    Zstd(ZstdWriter, EncoderPermit),
    /// gzip without compression.
    Stored(GzipWriter),
}

impl Encoder {
    /// Ends the coding. The remaining output can be taken afterwards.
    fn finish(&mut self) -> io::Result<()> {
        match self {
            Self::Gzip(writer, _) | Self::Stored(writer) => writer.finish(),
            Self::Zstd(writer, _) => writer.finish(),
        }
    }

    fn output_len(&self) -> usize {
        match self {
            Self::Gzip(writer, _) | Self::Stored(writer) => writer.output_len(),
            Self::Zstd(writer, _) => writer.output_len(),
        }
    }

    /// The output that was not taken yet.
    fn take(&mut self) -> Bytes {
        match self {
            Self::Gzip(writer, _) | Self::Stored(writer) => writer.take(),
            Self::Zstd(writer, _) => writer.take(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::StreamExt as _;
    use headwater_core::wire::coding::Coding;
    use headwater_testkit::Rng;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixStream;

    use super::*;
    use crate::http::response::encoders::Encoders;

    const CODINGS: [Coding; 2] = [Coding::Gzip, Coding::Zstd];

    /// With few letters, an encoder has many matches to choose from.
    fn text(seed: u64, len: usize) -> Bytes {
        Rng::new(seed).bytes(len).into_iter().map(|byte| b'a' + byte % 3).collect()
    }

    fn compressed(encoders: &Encoders, coding: Coding, body: Body) -> Body {
        let mut reply = Reply::new(body);
        encode(&mut reply, encoders.compressor(coding).unwrap());
        reply.into_body()
    }

    async fn output(encoders: &Encoders, coding: Coding, body: Body) -> Bytes {
        compressed(encoders, coding, body).collect().await.unwrap().to_bytes()
    }

    fn decoded(coding: Coding, output: &[u8]) -> Vec<u8> {
        if coding == Coding::Zstd {
            return zstd::decode_all(output).unwrap();
        }
        let mut decoded = Vec::new();
        flate2::read::GzDecoder::new(output).read_to_end(&mut decoded).unwrap();
        decoded
    }

    #[tokio::test]
    async fn a_reused_encoder_writes_the_same_bytes_as_a_new_one() {
        for coding in CODINGS {
            let encoders = Encoders::new(2);
            let long = [5 * STEP_BYTES + 1, 2 * STEP_BYTES, STEP_BYTES - 1];
            for len in long.into_iter().chain((0..60).rev().map(|step| 37 * step)) {
                let input = text(len as u64, len);
                let reused = output(&encoders, coding, Body::Full(input.clone())).await;
                let new = output(&Encoders::new(1), coding, Body::Full(input.clone())).await;
                assert!(reused == new && decoded(coding, &new) == input, "{coding:?} {len}");
                assert_eq!(encoders.spare_count(), 1);
            }
            encoders.free_unused();
            assert_eq!(encoders.spare_count(), 0);
        }
    }

    #[tokio::test]
    async fn the_encoder_of_a_response_that_broke_off_is_not_reused() {
        for coding in CODINGS {
            let encoders = Encoders::new(1);
            let pieces = [Ok(text(1, STEP_BYTES)), Err(io::Error::other("damaged"))];
            let body = compressed(&encoders, coding, Body::pieces(stream::iter(pieces)));
            assert!(body.collect().await.is_err());
            assert_eq!(encoders.spare_count(), 0);
        }
    }

    #[tokio::test]
    async fn the_output_does_not_depend_on_the_pieces_of_the_body() {
        let (encoders, input) = (Encoders::new(1), text(1, 2 * STEP_BYTES + 500));
        for coding in CODINGS {
            let whole = output(&encoders, coding, Body::Full(input.clone())).await;
            for len in [30, STEP_BYTES, STEP_BYTES + 1] {
                let pieces = input.chunks(len).map(Bytes::copy_from_slice).collect();
                assert!(output(&encoders, coding, Body::several(pieces)).await == whole, "{len}");
            }
        }
    }

    #[tokio::test]
    async fn input_on_a_socket_waits_for_few_steps_beside_many_responses() {
        const RESPONSES: usize = 64;
        let (encoders, steps) = (Encoders::new(RESPONSES), Arc::new(AtomicUsize::new(0)));
        let step = Bytes::from(vec![b'x'; STEP_BYTES]);
        for coding in CODINGS.into_iter().cycle().take(RESPONSES) {
            let steps = Arc::clone(&steps);
            let endless = stream::repeat(step.clone()).inspect(move |_| {
                steps.fetch_add(1, Ordering::Relaxed);
            });
            tokio::spawn(compressed(&encoders, coding, Body::pieces(endless.map(Ok))).collect());
        }
        while steps.load(Ordering::Relaxed) < 2 * RESPONSES {
            tokio::task::yield_now().await;
        }
        let (mut client, mut server) = UnixStream::pair().unwrap();
        client.writable().await.unwrap();
        let before = steps.load(Ordering::Relaxed);
        client.write_all(b"x").await.unwrap();
        server.read_u8().await.unwrap();
        let waited = steps.load(Ordering::Relaxed) - before;
        assert!(waited <= 2, "{waited} steps");
    }
}
