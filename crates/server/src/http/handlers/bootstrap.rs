//! `GET {stream}/bootstrap` (`protocol.md` §18.1): the visible snapshot and every later message, in
//! one consistent response. It is streamed in constant memory.

use std::io;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::multipart::{Boundary, PART_TAIL};
use headwater_core::wire::query::refuse_live;
use headwater_os::random;
use headwater_storage::{Chunk, Reader};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, header};

use super::snapshot::blob_pieces;
use crate::http::engine_handle::lookup::ATTEMPTS_MAX;
use crate::http::response::blocking::next;
use crate::http::response::encode::{Candidate, encode};
use crate::http::response::messages::{FRAME_HEADER_BYTES, MessageParts, PIECE_BYTES, frames_len};
use crate::http::stream::metadata::stream_headers;
use crate::http::{
    Answer, App, Body, Budgets, Failure, Owner, Reply, StreamRef, Telemetry, respond,
};
use crate::limits::{SMALL_BYTES, Tenant};
use crate::metrics::WorkerMetrics;

/// The content type of the first part when there is no snapshot.
const NO_SNAPSHOT_TYPE: &str = "application/octet-stream";

pub(crate) async fn get(owner: &Owner, app: &App, head: &Parts, stream_ref: StreamRef) -> Answer {
    for _ in 0..ATTEMPTS_MAX {
        let metadata = owner.handle.requested_stream(&stream_ref).await?;
        refuse_live(head.uri.query())?;
        if let Some(reply) = view(owner, app, head, metadata).await? {
            return Ok(reply);
        }
    }
    Err(Failure::unsettled())
}

/// The response. `None` if the data of `metadata` was discarded before it could be opened.
async fn view(
    owner: &Owner,
    app: &App,
    head: &Parts,
    metadata: StreamMetadata,
) -> Result<Option<Reply>, Failure> {
    let framing = Framing::choose(head, &metadata);
    let mut reply = Response::new(Body::empty());
    let headers = reply.headers_mut();
    owner.handle.set_incarnation(headers, metadata.id);
    stream_headers(headers, &metadata);
    let candidate = candidate(&metadata);
    app.encoders.vary_by(headers, candidate.compressible);
    framing.set_headers(headers, &metadata);
    if metadata.is_json() {
        respond::insert(headers, h::STREAM_RECORD_NEXT, metadata.next);
    }
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    if metadata.snapshot.is_none() {
        headers.insert(h::STREAM_SNAPSHOT_OFFSET, HeaderValue::from_static("-1"));
    }
    respond::next_offset(headers, metadata.tail);
    headers.insert(h::STREAM_UP_TO_DATE, respond::TRUE);
    if metadata.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
    let encoder_permit = app.encoders.encoder(app.encoders.coding(head, &candidate));
    if head.method == Method::GET {
        owner.handle.renew(&metadata).await?;
        let Some(body) = body(owner, &app.budgets, &app.telemetry, metadata, framing).await? else {
            return Ok(None);
        };
        *reply.body_mut() = body;
    }
    if let Some(encoder_permit) = encoder_permit {
        encode(&mut reply, encoder_permit);
    }
    Ok(Some(reply))
}

/// How the parts are separated.
enum Framing {
    Multipart(Boundary),
    Frames { snapshot_len: u32 },
}

impl Framing {
    /// Frames if the client prefers them, unless the snapshot is too long for one.
    fn choose(head: &Parts, metadata: &StreamMetadata) -> Self {
        let len = metadata.snapshot.as_ref().map_or(0, |snapshot| snapshot.len);
        match (Fields::of(&head.headers).representation(), u32::try_from(len)) {
            (Representation::Frames, Ok(snapshot_len)) => Self::Frames { snapshot_len },
            _ => Self::Multipart(Boundary::new(random::id())),
        }
    }

    fn set_headers(&self, headers: &mut HeaderMap, metadata: &StreamMetadata) {
        match self {
            Self::Multipart(boundary) => {
                respond::insert(headers, header::CONTENT_TYPE, boundary.content_type());
            }
            Self::Frames { .. } => {
                respond::insert(headers, header::CONTENT_TYPE, Representation::Frames.media_type());
                respond::insert(headers, h::STREAM_SNAPSHOT_CONTENT_TYPE, snapshot_type(metadata));
            }
        }
        respond::insert(headers, header::CONTENT_LENGTH, self.body_len(metadata));
    }

    fn body_len(&self, metadata: &StreamMetadata) -> u64 {
        let first = metadata.snapshot.as_ref().map_or(metadata.first, |at| at.record);
        let (count, bytes) = (metadata.next.0 - first.0, candidate(metadata).bytes);
        match self {
            Self::Multipart(boundary) => {
                let each = boundary.part_overhead(metadata.content.as_str());
                let messages = bytes + count * (each - u64::from(metadata.is_json()));
                boundary.part_overhead(snapshot_type(metadata)) + messages + boundary.close_len()
            }
            Self::Frames { .. } => {
                FRAME_HEADER_BYTES + frames_len(bytes, count, metadata.is_json())
            }
        }
    }

    /// The bytes after each part.
    fn part_tail(&self) -> &'static [u8] {
        match self {
            Self::Multipart(_) => PART_TAIL,
            Self::Frames { .. } => b"",
        }
    }
}

fn snapshot_type(metadata: &StreamMetadata) -> &str {
    metadata.snapshot.as_ref().map_or(NO_SNAPSHOT_TYPE, |snapshot| snapshot.content.as_str())
}

/// The size and compressibility of all parts together.
fn candidate(metadata: &StreamMetadata) -> Candidate {
    match &metadata.snapshot {
        Some(snapshot) => Candidate::new(
            metadata.tail.since(snapshot.offset).saturating_add(snapshot.len),
            &[&metadata.content, &snapshot.content],
        ),
        None => Candidate::new(metadata.tail.since(metadata.retained), &[&metadata.content]),
    }
}

async fn body(
    owner: &Owner,
    budgets: &Budgets,
    telemetry: &Telemetry,
    metadata: StreamMetadata,
    framing: Framing,
) -> Result<Option<Body>, Failure> {
    let from = metadata.snapshot.as_ref().map_or(metadata.retained, |snapshot| snapshot.offset);
    // From here on, both readers hold their data: later changes do not affect this response.
    let reader = owner.engine.log.range(&metadata, from, metadata.tail).for_copying();
    let blob = match &metadata.snapshot {
        Some(snapshot) => match owner.open_blob(&metadata, snapshot).await? {
            Some(reader) => Some((reader, snapshot.len)),
            None => return Ok(None),
        },
        None => None,
    };
    // Data discarded before the reader was created is not protected by it.
    if owner.engine.lookup_by_id(metadata.id).wait().await??.retained > from {
        return Ok(None);
    }
    owner.handle.count_read(telemetry, &metadata, metadata.tail.since(from));
    owner.handle.count_usage(metadata.name.bucket_str(), blob.as_ref().map_or(0, |(_, len)| *len));
    let mut opening = BytesMut::new();
    match &framing {
        Framing::Multipart(boundary) => boundary.begin_part(&mut opening, snapshot_type(&metadata)),
        Framing::Frames { snapshot_len } => opening.put_u32(*snapshot_len),
    }
    let opening = stream::iter([Ok(opening.freeze())]);
    let tenant = owner.handle.tenant(metadata.name.bucket_str());
    let mut room = budgets.room(tenant, candidate(&metadata).bytes).await?;
    // The first piece of each part is read before the headers are sent, so that damaged data gets
    // its own status.
    let snapshot = match blob {
        Some((reader, len)) => Some(
            room.covering(blob_pieces(tenant, reader, 0, len, Arc::clone(telemetry.worker())))
                .await?,
        ),
        None => None,
    };
    let snapshot_len = metadata.snapshot.as_ref().map_or(0, |snapshot| snapshot.len);
    let first = if snapshot_len > SMALL_BYTES {
        next(tenant, reader).await
    } else {
        room.covering(next(tenant, reader)).await
    };
    let (ready, reader) = first?.unzip();
    let mut part_head = BytesMut::new();
    if let Framing::Multipart(boundary) = &framing {
        boundary.begin_part(&mut part_head, metadata.content.as_str());
    }
    let updates = updates(Updates {
        tenant,
        bytes_left: usize::try_from(framing.body_len(&metadata) - snapshot_len)
            .unwrap_or(usize::MAX),
        framing,
        part_head,
        is_json: metadata.is_json(),
        parts: ready.map(MessageParts::new),
        reader,
        inside: false,
        worker_metrics: Arc::clone(telemetry.worker()),
    });
    let snapshot = stream::iter(snapshot).flatten();
    Ok(Some(Body::bounded(
        budgets.response_memory(),
        tenant,
        room,
        opening.chain(snapshot).chain(updates),
    )))
}

/// The parts after the snapshot.
struct Updates {
    tenant: Tenant,
    /// At most this many bytes are still to be sent.
    bytes_left: usize,
    framing: Framing,
    /// The bytes before each message of a multipart response.
    part_head: BytesMut,
    is_json: bool,
    /// Data that was read, but not sent yet.
    parts: Option<MessageParts>,
    /// `None` when everything was read.
    reader: Option<Reader>,
    /// Whether the message of the current part continues in the next chunk.
    inside: bool,
    worker_metrics: Arc<WorkerMetrics>,
}

fn updates(state: Updates) -> impl futures_util::Stream<Item = io::Result<Bytes>> + Send {
    // The first piece also ends the part of the snapshot.
    let opening = Bytes::from_static(state.framing.part_tail());
    stream::unfold(Some((state, opening)), |state| async move {
        let (mut state, opening) = state?;
        // The last message of a piece ends beyond `PIECE_BYTES`. A small one needs no copy.
        let mut out = BytesMut::with_capacity(state.bytes_left.min(PIECE_BYTES + PIECE_BYTES / 16));
        out.extend_from_slice(&opening);
        loop {
            state.add(&mut out);
            if out.len() >= PIECE_BYTES {
                state.bytes_left = state.bytes_left.saturating_sub(out.len());
                return Some((Ok(out.freeze()), Some((state, Bytes::new()))));
            }
            match state.next().await {
                Ok(Some(chunk)) => state.parts = Some(MessageParts::new(chunk)),
                Ok(None) => {
                    if let Framing::Multipart(boundary) = &state.framing {
                        boundary.close(&mut out);
                    }
                    return Some((Ok(out.freeze()), None));
                }
                // Cut off before its end, so that the client detects the error.
                Err(failure) => return Some((Err(failure.broke_off(&state.worker_metrics)), None)),
            }
        }
    })
}

impl Updates {
    async fn next(&mut self) -> Result<Option<Chunk>, Failure> {
        // Most chunks are in memory, and the reader need not move for these.
        if let Some(chunk) = self.reader.as_mut().map(Reader::next_now).transpose()?.flatten() {
            return Ok(Some(chunk));
        }
        let Some(reader) = self.reader.take() else { return Ok(None) };
        let (chunk, reader) = next(self.tenant, reader).await?.unzip();
        self.reader = reader;
        Ok(chunk)
    }

    /// Appends the data that was read to `out`, until the piece is long enough.
    fn add(&mut self, out: &mut BytesMut) {
        let Some(parts) = &mut self.parts else { return };
        parts.fill(out, |out, part| {
            match &self.framing {
                _ if self.inside => {}
                Framing::Multipart(_) => out.extend_from_slice(&self.part_head),
                Framing::Frames { .. } => part.begin_frame(out, self.is_json),
            }
            self.inside = !part.is_last;
            out.extend_from_slice(part.content(self.is_json));
            if part.is_last && matches!(self.framing, Framing::Multipart(_)) {
                out.extend_from_slice(PART_TAIL);
            }
        });
    }
}
