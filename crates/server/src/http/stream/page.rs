//! One page of a stream as a response: its headers, and its body in the requested format.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use headwater_core::ids::{Offset, Record};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::coding::Coding;
use headwater_core::wire::etag::{ETag, ReadIdentity};
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::{ReadQuery, wants_times};
use headwater_storage::{Chunk, Ends, Reader};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use smallvec::SmallVec;

use super::lookup::Collected;
use super::metadata::stream_headers;
use crate::http::App;
use crate::http::response::blocking::next;
use crate::http::response::body::Body;
use crate::http::response::encode::{Candidate, EncoderPermit, encode};
use crate::http::response::format::{Form, Page};
use crate::http::response::respond::{self, Failure, Reply};
use crate::http::response::sendfile::{self, SendfileBody};
use crate::limits::SMALL_BYTES;
use crate::metrics::WorkerMetrics;

/// A page of up to this many bytes is read before the response begins. Its length is then known,
/// and errors get a proper status.
pub(crate) const SMALL_PAGE_BYTES: u64 = 256 * 1024;

/// About how many headers a page has. Reserving them at once avoids repeated growth.
const HEADERS_EXPECTED: usize = 20;

/// `Cache-Control` of a page that ends before the tail. Such a page never changes. Caches may keep
/// it only briefly, since the stream may be deleted and its name used again.
const FULL: HeaderValue = HeaderValue::from_static("public, max-age=60");

/// `Cache-Control` of a long-poll response with data. A shared cache answers all clients that wait
/// at the same offset with it; browsers revalidate.
const POLLED: HeaderValue = HeaderValue::from_static("public, max-age=0, s-maxage=20");

/// The kind of a read, as far as it matters to caches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// A catch-up read from an offset.
    Page,
    /// A long-poll from an offset.
    LongPoll,
    /// A read from a position relative to the current tail or retention boundary.
    Relative,
}

impl ReadKind {
    pub(crate) fn by(query: &ReadQuery) -> Self {
        match &query.start {
            Some(start) if start.is_relative() => Self::Relative,
            _ if query.live.is_some() => Self::LongPoll,
            _ => Self::Page,
        }
    }
}

impl Page {
    /// The `Cache-Control` of the page.
    fn cache_control(self, metadata: &StreamMetadata, asked: ReadKind) -> HeaderValue {
        match asked {
            _ if self.from.0 == self.to.0 => respond::NO_STORE,
            ReadKind::Relative => respond::NO_STORE,
            ReadKind::LongPoll => POLLED,
            // A page that reaches the tail may be outdated soon. Its `ETag` makes revalidation
            // cheap.
            ReadKind::Page if self.to.0 == metadata.tail => respond::NO_CACHE,
            ReadKind::Page => FULL,
        }
    }
}

impl App {
    /// The page of at most `bytes_max` bytes from `from`. A single message may be longer.
    pub(crate) async fn page(
        &self,
        metadata: &StreamMetadata,
        from: (Offset, Record),
        bytes_max: u64,
        max_records: Option<u64>,
    ) -> Result<Page, Failure> {
        if from.0 >= metadata.tail {
            return Ok(Page { from, to: from });
        }
        // The usual case of a live reader needs no lookup: all remaining messages fit.
        let left = metadata.next.0.saturating_sub(from.1.0);
        let all_records = max_records.is_none_or(|max| left <= max);
        if all_records && metadata.tail.since(from.0) <= bytes_max {
            return Ok(Page { from, to: (metadata.tail, metadata.next) });
        }
        let messages_max = max_records.unwrap_or(u64::MAX);
        Ok(Page { from, to: self.page_end(metadata, from.0, bytes_max, messages_max).await? })
    }

    /// The `ETag` of a read from `start` to `end`. Both may be beyond the tail.
    pub(crate) fn read_tag(
        &self,
        metadata: &StreamMetadata,
        [start, end]: [Offset; 2],
        (representation, coding): (Representation, Coding),
    ) -> ETag {
        ETag::of_read(&ReadIdentity {
            salt: self.salt(),
            stream: metadata.id,
            start,
            end,
            closed: metadata.closed && end >= metadata.tail,
            placeholder: metadata.snapshot.as_ref().is_some_and(|it| it.is_placeholder()),
            representation,
            coding,
        })
    }

    /// The response to a catch-up read or a long-poll with data, or 304 if the client has it
    /// already.
    pub(crate) async fn page_reply(
        self: &Arc<Self>,
        head: &Parts,
        metadata: &StreamMetadata,
        page: Page,
        asked: ReadKind,
    ) -> Result<Reply, Failure> {
        let representation = representation(head, metadata);
        let (etag, fresh) = self.tagged(head, metadata, page, representation);
        let mut reply = match fresh {
            ConditionalResult::Known => respond::status(StatusCode::NOT_MODIFIED),
            ConditionalResult::Coded(encoder_permit) => {
                self.count_read(metadata, page.to.0.since(page.from.0));
                let form = Form::new(metadata.is_json(), representation, page);
                let len = form.len(page);
                let body = if self.uplink.is_some() {
                    Box::pin(collected_body(self, metadata, page, form)).await?
                } else {
                    let mut reader = self.reader(metadata, page.from.0, page.to.0);
                    if !form.needs_messages() {
                        reader = reader.bytes_only();
                    } else if representation == Representation::RecordNdjson
                        && wants_times(head.uri.query())?
                    {
                        reader = reader.with_times();
                    }
                    let is_direct = encoder_permit.is_none() && sendfile::allows_sendfile(head);
                    body(self, reader, page, form, is_direct).await?
                };
                let mut reply = http::Response::new(body);
                reply.headers_mut().reserve(HEADERS_EXPECTED);
                if let Some(encoder_permit) = encoder_permit {
                    encode(&mut reply, encoder_permit);
                } else if let Some(len) = len {
                    respond::insert(reply.headers_mut(), header::CONTENT_LENGTH, len);
                }
                reply
            }
        };
        let headers = reply.headers_mut();
        respond::insert(headers, header::ETAG, etag);
        page_headers(headers, metadata, page, representation);
        headers.insert(header::CACHE_CONTROL, page.cache_control(metadata, asked));
        respond::sandbox(headers);
        self.vary(headers, metadata);
        // Even without `auth`, a proxy may check credentials. A shared cache in front of that proxy
        // must not give the response to other clients.
        if head.headers.contains_key(header::AUTHORIZATION) {
            respond::keep_private(headers);
        }
        self.renew(metadata).await?;
        Ok(reply)
    }

    /// The `ETag` of a read response, which depends on the content coding, and whether the body is
    /// needed.
    fn tagged(
        &self,
        head: &Parts,
        metadata: &StreamMetadata,
        page: Page,
        representation: Representation,
    ) -> (ETag, ConditionalResult) {
        let tag =
            |coding| self.read_tag(metadata, [page.from.0, page.to.0], (representation, coding));
        let known = |etag: &ETag| Fields::of(&head.headers).if_none_match(etag);
        let candidate = Candidate::new(page.to.0.since(page.from.0), &[&metadata.content]);
        let coding = self.coding(head, &candidate);
        let etag = tag(coding);
        if known(&etag) {
            return (etag, ConditionalResult::Known);
        }
        if coding == Coding::Identity {
            return (etag, ConditionalResult::Coded(None));
        }
        if let Some(encoder_permit) = self.encoder(coding) {
            return (etag, ConditionalResult::Coded(Some(encoder_permit)));
        }
        let etag = tag(Coding::Identity);
        let fresh =
            if known(&etag) { ConditionalResult::Known } else { ConditionalResult::Coded(None) };
        (etag, fresh)
    }
}

/// The result of a conditional request.
enum ConditionalResult {
    /// The client has the current response: 304.
    Known,
    /// The client gets a body, which is compressed if a permit is given.
    Coded(Option<EncoderPermit>),
}

/// The requested format, if the stream has it.
pub(crate) fn representation(head: &Parts, metadata: &StreamMetadata) -> Representation {
    let asked = Fields::of(&head.headers).representation();
    if metadata.is_json() || asked == Representation::Frames {
        asked
    } else {
        Representation::Array
    }
}

/// Sets the headers of a page.
pub(crate) fn page_headers(
    headers: &mut HeaderMap,
    metadata: &StreamMetadata,
    page: Page,
    representation: Representation,
) {
    let content = match representation {
        Representation::Array => metadata.content.as_str(),
        other => other.media_type(),
    };
    respond::insert(headers, header::CONTENT_TYPE, content);
    respond::next_offset(headers, page.to.0);
    let at_tail = page.to.0 == metadata.tail;
    if at_tail {
        headers.insert(h::STREAM_UP_TO_DATE, respond::TRUE);
        if metadata.closed {
            headers.insert(h::STREAM_CLOSED, respond::TRUE);
        }
    }
    stream_headers(headers, metadata);
    if metadata.is_json() {
        respond::insert(headers, h::STREAM_RECORD_START, page.from.1);
        respond::insert(headers, h::STREAM_RECORD_NEXT, page.to.1);
    }
}

/// The body of a page. `allows_sendfile` permits sending it directly from files.
async fn body(
    app: &App,
    mut reader: Reader,
    page: Page,
    mut form: Form,
    allows_sendfile: bool,
) -> Result<Body, Failure> {
    let len = page.to.0.since(page.from.0);
    if len == 0 {
        return Ok(Body::Full(form.empty()));
    }
    if allows_sendfile
        && !form.needs_messages()
        && let Some(first) = reader.next_file_range()
    {
        let page = SendfileBody::new(
            form,
            first,
            reader,
            (app.response_memory.clone(), Arc::clone(&app.worker_metrics)),
        );
        return Ok(Body::Sendfile(Box::new(page)));
    }
    let mut room = app.room(len).await?;
    // The first chunk is read before the headers are sent, so that damaged data gets its own
    // status.
    let Some((first, mut reader)) = room.covering(next(reader)).await? else {
        return Ok(Body::Full(form.empty()));
    };
    form.give(first);
    if len > SMALL_PAGE_BYTES {
        return Ok(Body::bounded(
            &app.response_memory,
            room,
            pieces(form, reader, Arc::clone(&app.worker_metrics)),
        ));
    }
    let mut all: SmallVec<[Bytes; 1]> = std::iter::from_fn(|| form.take()).collect();
    while let Some((chunk, rest)) = next(reader).await? {
        form.give(chunk);
        all.extend(std::iter::from_fn(|| form.take()));
        reader = rest;
    }
    // A small slice would keep the whole buffer in memory that it was read or written with.
    if all.iter().any(|piece| piece.len() as u64 <= SMALL_BYTES) {
        all = SmallVec::from([Bytes::from(all.concat())]);
    }
    if let Some(last) = all.last_mut() {
        // The last piece holds the memory permit, as it leaves last.
        *last = room.hold(mem::take(last));
    }
    let content = [form.begin()].into_iter().chain(all).chain([form.finish()]);
    Ok(Body::several(content.collect()))
}

/// The body of a page on a standby, which gets all its messages first.
async fn collected_body(
    app: &App,
    metadata: &StreamMetadata,
    Page { from: (offset, record), to: (end, _) }: Page,
    mut form: Form,
) -> Result<Body, Failure> {
    if offset == end {
        return Ok(Body::Full(form.empty()));
    }
    let room = app.room_for_event(end.since(offset)).await?;
    let Collected { bytes, ends } = app.collect(metadata, offset, end).await?;
    let (ends, times) = (Ends::Many(ends), Vec::new());
    form.give(Chunk { offset, record, bytes, ends, continues: 0, times });
    let mut all = vec![form.begin()];
    all.extend(std::iter::from_fn(|| form.take()));
    all.push(form.finish());
    Ok(Body::Full(room.fit(all.concat().into())))
}

/// Streams a long page piece by piece. `form` has its first chunk.
fn pieces(
    form: Form,
    reader: Reader,
    worker_metrics: Arc<WorkerMetrics>,
) -> impl futures_util::Stream<Item = std::io::Result<Bytes>> + Send {
    let begin = stream::iter([Ok(form.begin())]);
    let rest = stream::unfold(Some((form, reader, worker_metrics)), |state| async {
        let (mut form, mut reader, worker_metrics) = state?;
        loop {
            if let Some(piece) = form.take() {
                return Some((Ok(piece), Some((form, reader, worker_metrics))));
            }
            match next(reader).await {
                Ok(Some((chunk, rest))) => {
                    form.give(chunk);
                    reader = rest;
                }
                Ok(None) => return Some((Ok(form.finish()), None)),
                Err(failure) => return Some((Err(failure.broke_off(&worker_metrics)), None)),
            }
        }
    });
    begin.chain(rest)
}
