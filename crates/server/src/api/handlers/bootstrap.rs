//! `GET {stream}/bootstrap` (`protocol.md` §18.1): the visible snapshot and every later message, in
//! one consistent response. The snapshot comes from the cache of this node if it fits, except for
//! a first reader that accepts compression. Everything else is streamed in constant memory.

mod coding;

use std::io;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream;
use headwater_core::access::Action;
use headwater_core::ids::Boundary as Position;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::coding::Coding;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::multipart::{Boundary, PART_TAIL};
use headwater_core::wire::query::refuse_live;
use headwater_os::random;
use headwater_storage::{BlobReader, Chunk, Reader};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_body_util::BodyExt as _;

use self::coding::Compression;
use super::snapshot::blob_pieces;
use crate::api::App;
use crate::api::stream::metadata::stream_headers;
use crate::common::limits::{SMALL_BYTES, Tenant};
use crate::common::metrics::WorkerMetrics;
use crate::http::response::blocking::next;
use crate::http::response::encode::{encode, rest_of_gzip, set_coding};
use crate::http::response::encoders::Candidate;
use crate::http::response::gzip::GzipWriter;
use crate::http::response::messages::{
    FRAME_HEADER_BYTES, MessageParts, PIECE_BYTES, capacity_for, frames_len,
};
use crate::http::{Body, Failure, HandlerResult, Head, Reply, StreamRef, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;
use crate::node::engine_handle::page::OpenUpdates;
use crate::node::read_cache::CachedBody;

/// The content type of the first part when there is no snapshot.
const NO_SNAPSHOT_TYPE: &str = "application/octet-stream";

/// Enough for the boundary and a usual content type.
const PART_HEAD_BYTES_EXPECTED: usize = 128;

pub(crate) async fn get(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    for _ in 0..ATTEMPTS_MAX {
        let metadata = engine.requested_stream(&stream_ref).await?;
        refuse_live(head.uri.query())?;
        let expected_seq = match requested_producer(engine, app, head, &metadata).await? {
            // Boxed, since few requests name one.
            Some(producer) => Some(Box::pin(engine.expected_seq(metadata.id, producer)).await?),
            None => None,
        };
        if let Some(mut reply) = view(engine, app, head, &metadata).await? {
            if let Some(seq) = expected_seq {
                respond::insert(reply.headers_mut(), h::PRODUCER_EXPECTED_SEQ, seq);
            }
            return Ok(reply);
        }
    }
    Err(Failure::unsettled())
}

/// The ids of producers can name users or events, so only writers may ask for one.
async fn requested_producer<'a>(
    engine: &EngineHandle,
    app: &App,
    head: &'a Head,
    metadata: &StreamMetadata,
) -> Result<Option<&'a str>, Failure> {
    let Some(producer) = head.headers.get(h::PRODUCER_ID) else { return Ok(None) };
    let is_writer = app.permissions(engine, head).may(Action::Append, &metadata.name).await?;
    Ok(producer.to_str().ok().filter(|producer| is_writer && !producer.is_empty()))
}

/// The response. `None` if the data of `metadata` was discarded before it could be opened.
async fn view(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    metadata: &StreamMetadata,
) -> Result<Option<Reply>, Failure> {
    let framing = Framing::choose(head, metadata);
    let mut reply = respond::to_read(StatusCode::OK, Body::empty());
    let (body_len, candidate) = (framing.body_len(metadata), candidate(metadata));
    let headers = reply.headers_mut();
    app.encoders.vary_by(headers, candidate.compressible);
    headers.insert(header::CONTENT_LENGTH, body_len.into());
    set_headers(engine, headers, metadata, &framing);
    let from = updates_start(metadata).offset;
    let Some(updates) = engine.open_updates(metadata, from)? else { return Ok(None) };
    let coding = app.encoders.coding(head, &candidate);
    let has_body = head.method == Method::GET;
    let (cached, first_reader) = match engine.loaded_snapshot(&app.read_cache, metadata) {
        Some(cached) => (Some(cached), None),
        // Boxed, since most snapshots are cached.
        None => Box::pin(coding::load(engine, app, metadata, coding, has_body)).await?,
    };
    let updates_len = body_len - snapshot_len(metadata);
    let mut compression = match first_reader {
        Some(compressor) => Compression::Whole(compressor),
        None => coding::choose(app, head, coding, cached.as_deref(), updates_len).await,
    };
    if has_body {
        engine.renew(metadata).await?;
        let bootstrap = Bootstrap { engine, app, metadata, framing, updates, updates_len };
        let body = match cached {
            Some(cached) => Some(bootstrap.cached_body(cached, &mut compression).await?),
            // Boxed, since most snapshots are cached.
            None => Box::pin(bootstrap.streamed_body()).await?,
        };
        let Some(body) = body else { return Ok(None) };
        *reply.body_mut() = body;
        engine.count_read(&app.telemetry, metadata, metadata.tail.since(from));
        engine.count_usage(metadata.name.bucket_str(), snapshot_len(metadata));
    }
    match compression {
        Compression::None => {}
        Compression::Whole(compressor) => encode(&mut reply, compressor),
        Compression::Cached(..) => set_coding(reply.headers_mut(), Coding::Gzip),
    }
    Ok(Some(reply))
}

fn set_headers(
    engine: &EngineHandle,
    headers: &mut HeaderMap,
    metadata: &StreamMetadata,
    framing: &Framing,
) {
    engine.set_incarnation(headers, metadata.incarnation());
    stream_headers(headers, metadata);
    framing.set_headers(headers, metadata);
    if metadata.is_json() {
        respond::insert_number(headers, h::STREAM_RECORD_NEXT, metadata.next.0);
    }
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    if metadata.snapshot.is_none() {
        headers.insert(h::STREAM_SNAPSHOT_OFFSET, HeaderValue::from_static("-1"));
        match metadata.rule.as_deref() {
            Some((rule, _)) => respond::insert(headers, h::STREAM_RETENTION, rule),
            None => respond::insert(headers, h::STREAM_RETENTION, "none"),
        }
    }
    respond::next_offset(headers, metadata.tail);
    headers.insert(h::STREAM_UP_TO_DATE, respond::TRUE);
    if metadata.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
}

/// How the parts are separated.
enum Framing {
    Multipart(Boundary),
    Frames { snapshot_len: u32 },
}

impl Framing {
    /// Frames if the client prefers them, unless the snapshot is too long for one.
    fn choose(head: &Head, metadata: &StreamMetadata) -> Self {
        let len = snapshot_len(metadata);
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
                respond::content_type(headers, Representation::Frames.media_type());
                respond::insert_text(
                    headers,
                    h::STREAM_SNAPSHOT_CONTENT_TYPE,
                    snapshot_type(metadata),
                );
            }
        }
    }

    fn body_len(&self, metadata: &StreamMetadata) -> u64 {
        let first = updates_start(metadata).record;
        let (count, bytes) = (metadata.next.0 - first.0, data_len(metadata));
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

    /// The bytes before the snapshot.
    fn opening(&self, metadata: &StreamMetadata) -> Bytes {
        let mut opening = BytesMut::with_capacity(PART_HEAD_BYTES_EXPECTED);
        match self {
            Self::Multipart(boundary) => boundary.begin_part(&mut opening, snapshot_type(metadata)),
            Self::Frames { snapshot_len } => opening.put_u32(*snapshot_len),
        }
        opening.freeze()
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

fn snapshot_len(metadata: &StreamMetadata) -> u64 {
    metadata.snapshot.as_ref().map_or(0, |snapshot| snapshot.len)
}

/// The first message that the snapshot does not cover.
fn updates_start(metadata: &StreamMetadata) -> Position {
    let first = Position { offset: metadata.retained, record: metadata.first };
    metadata.snapshot.as_ref().map_or(first, |snapshot| snapshot.boundary())
}

/// The stored length of the snapshot and the later messages.
fn data_len(metadata: &StreamMetadata) -> u64 {
    metadata.tail.since(updates_start(metadata).offset).saturating_add(snapshot_len(metadata))
}

/// The size and compressibility of all parts together.
fn candidate(metadata: &StreamMetadata) -> Candidate {
    match &metadata.snapshot {
        Some(it) => Candidate::new(data_len(metadata), &[&metadata.content, &it.content]),
        None => Candidate::new(data_len(metadata), &[&metadata.content]),
    }
}

/// What the body of a response is made of, besides its snapshot.
struct Bootstrap<'a> {
    engine: &'a EngineHandle,
    app: &'a App,
    metadata: &'a StreamMetadata,
    framing: Framing,
    updates: OpenUpdates,
    /// The length of the body without the snapshot.
    updates_len: u64,
}

impl Bootstrap<'_> {
    /// The body with a snapshot from the cache. It is in gzip for [`Compression::Cached`].
    async fn cached_body(
        self,
        cached: Arc<CachedBody>,
        compression: &mut Compression,
    ) -> Result<Body, Failure> {
        let Self { engine, app, metadata, .. } = self;
        let tenant = engine.tenant(metadata.name.bucket_str());
        let opening = self.framing.opening(metadata);
        let messages_len = metadata.tail.since(updates_start(metadata).offset);
        let mut room = app.budgets.room(tenant, messages_len).await?;
        let updates = room.covering(Box::pin(self.update_pieces())).await?;
        let updates = Body::bounded(app.budgets.response_memory(), tenant, room, updates);
        let Compression::Cached(blocks, encoder_permit) = compression else {
            let pieces = cached.body.pieces.clone();
            let start = stream::iter([Ok(opening)]).chain(engine.until_erased(cached, pieces));
            return Ok(Body::pieces(start.chain(updates.into_data_stream())));
        };
        let mut writer = GzipWriter::new();
        let opening = writer.store(&opening).and_then(|()| writer.take_before(blocks));
        let snapshot = engine.until_erased(cached, blocks.pieces.clone());
        let rest = rest_of_gzip(updates, writer, encoder_permit.take());
        Ok(Body::pieces(stream::iter([opening]).chain(snapshot).chain(rest)))
    }

    /// The body without a snapshot, or with one from its file. `None` if that was replaced.
    async fn streamed_body(self) -> Result<Option<Body>, Failure> {
        let Self { engine, app, metadata, .. } = self;
        let tenant = engine.tenant(metadata.name.bucket_str());
        let file = app.budgets.file(tenant)?;
        let reader = match &metadata.snapshot {
            Some(snapshot) => engine.open_blob(metadata, snapshot).await?,
            None => Some(BlobReader::empty()),
        };
        let Some(reader) = reader else { return Ok(None) };
        let opening = stream::iter([Ok(self.framing.opening(metadata))]);
        let mut room = app.budgets.room(tenant, data_len(metadata)).await?;
        // The first piece of each part is read before the headers are sent, so that damaged data
        // gets its own status.
        let len = snapshot_len(metadata);
        let worker_metrics = Arc::clone(app.telemetry.worker());
        let snapshot = room.covering(blob_pieces(tenant, reader, 0, len, worker_metrics)).await?;
        let updates = if len > SMALL_BYTES {
            self.update_pieces().await?
        } else {
            room.covering(Box::pin(self.update_pieces())).await?
        };
        let pieces = opening.chain(snapshot).chain(updates);
        let mut body = Body::bounded(app.budgets.response_memory(), tenant, room, pieces);
        body.hold(file);
        Ok(Some(body))
    }

    /// Everything after the snapshot. The first chunk is read at once.
    async fn update_pieces(
        self,
    ) -> Result<impl futures_util::Stream<Item = io::Result<Bytes>> + Send + use<>, Failure> {
        let Self { engine, app, metadata, framing, updates: open, updates_len } = self;
        let (ready, reader) = engine.first_updates(metadata, updates_start(metadata), open).await?;
        let mut part_head = BytesMut::with_capacity(PART_HEAD_BYTES_EXPECTED);
        if let Framing::Multipart(boundary) = &framing {
            boundary.begin_part(&mut part_head, metadata.content.as_str());
        }
        Ok(updates(Updates {
            tenant: engine.tenant(metadata.name.bucket_str()),
            bytes_left: usize::try_from(updates_len).unwrap_or(usize::MAX),
            framing,
            part_head,
            is_json: metadata.is_json(),
            parts: ready.map(MessageParts::new),
            reader,
            inside: false,
            worker_metrics: Arc::clone(app.telemetry.worker()),
        }))
    }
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
        let mut out = BytesMut::with_capacity(capacity_for(state.bytes_left));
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
