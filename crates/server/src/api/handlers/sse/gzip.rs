//! gzip (RFC 1952) for an SSE response that begins with a backlog. Only the backlog is compressed.
//! Later events follow in stored blocks (RFC 1951 §3.2.4), which need no encoder: an idle reader
//! keeps only a checksum, and many readers of one event do not each compress it.
//!
//! Each piece ends with a sync flush, so a client can decode an event as soon as it arrives. Not
//! each client does: Ruby's `Net::HTTP` and Apache `HttpClient` ask for gzip, and hold events back
//! until they have a whole block.

use std::io;

use bytes::{Buf as _, Bytes};
use futures_util::{Stream, StreamExt as _, stream};
use headwater_core::wire::coding::Coding;
use headwater_core::wire::headers::Fields;
use http::{HeaderValue, header};

use crate::http::response::encoders::{Candidate, EncoderPermit, accepts_gzip};
use crate::http::response::gzip::{GzipWriter, SMALL_STEP_BYTES};
use crate::http::response::rounds::STEP_BYTES;
use crate::http::{Body, Encoders, Head, Reply};

/// Events that are sent together.
pub(crate) struct Piece {
    pub(crate) text: Bytes,
    /// Whether they reach the tail of all their streams, where the backlog ends.
    pub(crate) is_up_to_date: bool,
}

/// The coding of one response.
pub(crate) struct Gzip {
    writer: GzipWriter,
    /// The permit for an encoder, until the backlog is sent.
    permit: Option<EncoderPermit>,
    /// The events that are not coded yet.
    input: Bytes,
    /// Whether the backlog ends with `input`.
    is_caught_up: bool,
}

impl Gzip {
    /// The coding for a response with this backlog. `None` if the client does not accept gzip or
    /// may hold events back, the backlog is not worth it, or no encoder is free.
    pub(crate) fn for_backlog(
        encoders: &Encoders,
        head: &Head,
        backlog: &Candidate,
    ) -> Option<Self> {
        if encoders.coding(head, backlog) == Coding::Identity
            || !accepts_gzip(head)
            || may_hold_events_back(head)
        {
            return None;
        }
        let permit = Some(encoders.permit()?);
        Some(Self { writer: GzipWriter::new(), permit, input: Bytes::new(), is_caught_up: false })
    }

    /// Makes `events` the body of `reply`.
    pub(crate) fn set_body(
        mut self,
        reply: &mut Reply,
        events: impl Stream<Item = Piece> + Send + 'static,
    ) {
        let start = stream::iter([Ok(self.writer.take())]);
        // Boxed, so that the future of each step does not have to hold them again.
        let pieces = stream::unfold(Some((Box::new(self), Box::pin(events))), |state| async move {
            let (mut gzip, mut events) = state?;
            while gzip.input.is_empty() {
                let Some(Piece { text, is_up_to_date }) = events.next().await else {
                    return Some((gzip.finish(), None));
                };
                (gzip.input, gzip.is_caught_up) = (text, is_up_to_date);
            }
            Some((gzip.step().await, Some((gzip, events))))
        });
        *reply.body_mut() = Body::Live(Box::pin(start.chain(pieces)));
        let headers = reply.headers_mut();
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    }

    /// Codes a part of the input. Returns the next bytes of the body, which may be none.
    async fn step(&mut self) -> io::Result<Bytes> {
        let step_bytes = if self.permit.is_some() { STEP_BYTES } else { SMALL_STEP_BYTES };
        let len = self.input.len().min(step_bytes);
        match &self.permit {
            // Boxed, since most readers have caught up.
            Some(permit) => {
                Box::pin(permit.write_gzip(&mut self.writer, &self.input[..len])).await?;
            }
            None => self.writer.store(&self.input[..len])?,
        }
        self.input.advance(len);
        if self.input.is_empty() {
            // An empty slice would keep the buffer of the events, and its permit.
            self.input = Bytes::new();
            self.writer.flush()?;
            if self.is_caught_up {
                self.permit = None;
            }
        }
        Ok(self.writer.take())
    }

    /// The last bytes of the body.
    fn finish(&mut self) -> io::Result<Bytes> {
        self.writer.finish()?;
        Ok(self.writer.take())
    }
}

/// Browsers and `fetch` of Node decode each piece at once, and they send `Sec-Fetch-Mode`. Another
/// client says that it does by refusing `identity`.
fn may_hold_events_back(head: &Head) -> bool {
    !head.headers.contains_key("sec-fetch-mode")
        && Fields::of(&head.headers).accepted_codings().identity
}
