//! `{stream}/snapshot` and `{stream}/snapshot/{offset}` (`protocol.md` §16). A snapshot body is
//! streamed to storage and hashed on the way, with only one piece of it in memory.

use std::io;
use std::mem::take;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_core::command::{AsCommand, Command, PublishReceipt, TypedCommand};
use headwater_core::content::ContentType;
use headwater_core::ids::{BlobId, Incarnation};
use headwater_core::refusal::Refusal;
use headwater_core::state::Snapshot;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::snapshot::Publish;
use headwater_core::stream::usage::Metering;
use headwater_core::wire::etag::ETag;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::path::{self, Resource};
use headwater_core::wire::problem::Problem;
use headwater_core::wire::query::{OffsetToken, boundary};
use headwater_core::wire::range::ByteRange;
use headwater_engine::{Outcome, SnapshotUpload, SubmitOptions, UploadedSnapshot};
use headwater_os::random;
use headwater_storage::BlobReader;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};

use crate::common::blocking::UPLOAD;
use crate::common::limits::Tenant;
use crate::common::metrics::WorkerMetrics;
use crate::http::access::admission::with_access_of;
use crate::http::bodies::StreamedBody;
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::{blocking, read};
use crate::http::{
    Bodies, Body, Budgets, Failure, HandlerResult, Head, Reply, RequestBody, StreamRef, Telemetry,
    respond,
};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

/// The approximate size of the pieces that are written to storage, in bytes.
const PIECE_BYTES: usize = 256 * 1024;

pub(crate) async fn publish(
    owner: &OwnerHandle,
    bodies: &Bodies,
    head: &Head,
    body: &mut RequestBody,
    stream_ref: StreamRef,
    at: Option<String>,
    metering: Metering,
) -> HandlerResult {
    let fields = Fields::of(&head.headers);
    let target = boundary(at.as_deref(), head.uri.query())?;
    let content = fields.content_type()?.unwrap_or_default();
    let expected = fields.snapshot_match()?;
    check_encoding(fields)?;
    bodies.longest_snapshot().check_declared(body)?;
    let mut publish = Publish {
        name: stream_ref.name.clone(),
        target,
        evidence: None,
        discarded_until: None,
        conditions: fields.conditions(&stream_ref.name, owner.handle.salt())?,
        // A value that is no text is no digest, and matches none.
        expected: expected.map(|value| String::from_utf8_lossy(value).into_owned()),
        content,
        blob: None,
        retain: stream_ref.surface.publish_discards(),
    };
    publish.conditions.incarnation = stream_ref.incarnation;
    decide(owner, head, &mut publish, Command::Publish, metering).await?;
    if let Some(len) = body.declared_len().filter(|_| metering == Metering::Metered) {
        let metadata = owner.handle.requested_stream(&stream_ref).await?;
        owner.engine.usage.refuse_snapshot(&metadata, len, publish.retain).map_or(Ok(()), Err)?;
    }
    let tenant = owner.handle.tenant(stream_ref.name.bucket_str());
    let uploaded = store(owner, bodies, head, tenant, publish.content.clone(), body).await?;
    publish.blob = Some(uploaded.stored());
    let decided = decide(owner, head, &mut publish, TypedCommand::publish, metering).await;
    discard_unless_published(uploaded).await;
    Ok(reply(owner, &decided?))
}

/// Decides the publish with current evidence. Without a body, it checks whether the headers alone
/// are refused. The snapshot belongs to the incarnation of the stream that exists at the first
/// call.
async fn decide<C: AsCommand>(
    owner: &OwnerHandle,
    head: &Head,
    publish: &mut Publish,
    command: fn(Publish) -> C,
    metering: Metering,
) -> Result<C::Receipt, Failure> {
    for _ in 0..ATTEMPTS_MAX {
        let metadata = owner.handle.metadata(&publish.name).await?;
        publish.conditions.incarnation.get_or_insert(metadata.incarnation());
        publish.evidence = owner.evidence(&metadata, publish.target).await?;
        if publish.retain && publish.blob.is_some() {
            publish.discarded_until =
                owner.written_before(&metadata, publish.target, publish.evidence).await;
        }
        let options = SubmitOptions { recording: owner.recording(head), metering };
        let pending = owner.submit_with(&command(publish.clone()), options).await?;
        match pending.wait().await? {
            Outcome::Stale => {}
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Accepted(receipt) => return Ok(receipt),
        }
    }
    Err(Failure::unsettled())
}

/// Stores a body as the file of a snapshot.
async fn store(
    owner: &OwnerHandle,
    bodies: &Bodies,
    head: &Head,
    tenant: Tenant,
    content: ContentType,
    body: &mut RequestBody,
) -> Result<UploadedSnapshot, Failure> {
    let blob = BlobId(random::id());
    let engine = Arc::clone(&owner.engine);
    let mut upload = blocking(move || SnapshotUpload::begin(&engine, blob, &content)).await?;
    let mut pieces = StreamedBody::new(bodies, body, bodies.longest_snapshot());
    let mut buffer = BytesMut::with_capacity(PIECE_BYTES);
    while let Some(piece) = pieces.next().await? {
        buffer.extend_from_slice(&piece);
        if buffer.len() >= PIECE_BYTES {
            upload = write(upload, buffer.split().freeze()).await?;
        }
    }
    // The object store must not get the snapshot of a bucket that has left meanwhile.
    owner.handle.check_not_moved(head)?;
    let upload = write(upload, buffer.freeze()).await?;
    let thread = UPLOAD.thread(tenant).await;
    Ok(thread.run(move || upload.finish()).await??)
}

async fn write(mut upload: SnapshotUpload, piece: Bytes) -> Result<SnapshotUpload, Failure> {
    blocking(move || upload.write(&piece).map(|()| upload)).await
}

/// Frees the space of a refused snapshot before its response leaves.
async fn discard_unless_published(uploaded: UploadedSnapshot) {
    if !uploaded.is_published() {
        let discard = move || {
            uploaded.discard_unless_published();
            Ok(())
        };
        drop(blocking(discard).await);
    }
}

fn reply(owner: &OwnerHandle, receipt: &PublishReceipt) -> Reply {
    let mut reply = respond::status(StatusCode::NO_CONTENT);
    let headers = reply.headers_mut();
    let PublishReceipt { stream, revision, .. } = *receipt;
    owner.handle.set_incarnation(headers, Incarnation { stream, revision });
    respond::next_offset(headers, receipt.tail);
    respond::snapshot(headers, &receipt.snapshot);
    respond::insert(headers, h::STREAM_RETAINED_OFFSET, receipt.retained);
    reply
}

/// `GET {stream}/snapshot`: redirects to the visible snapshot.
pub(crate) async fn redirect(
    owner: &OwnerHandle,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    let metadata = owner.handle.requested_stream(&stream_ref).await?;
    let snapshot = metadata.visible_snapshot()?;
    let to = Resource::SnapshotAt(snapshot.offset.to_string());
    let mut reply = respond::status(StatusCode::TEMPORARY_REDIRECT);
    let headers = reply.headers_mut();
    let StreamRef { surface, name, .. } = &stream_ref;
    let path = path::reference(head.uri.path(), *surface, name, [&Resource::Snapshot, &to]);
    owner.handle.set_incarnation(headers, metadata.incarnation());
    respond::insert(headers, header::LOCATION, with_access_of(head, path));
    respond::snapshot(headers, snapshot);
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    if head.method == http::Method::GET {
        owner.handle.renew(&metadata).await?;
    }
    Ok(reply)
}

/// `GET {stream}/snapshot/{offset}`.
pub(crate) async fn get(
    owner: &OwnerHandle,
    budgets: &Budgets,
    telemetry: &Telemetry,
    head: &Head,
    stream_ref: StreamRef,
    at: String,
) -> HandlerResult {
    for _ in 0..ATTEMPTS_MAX {
        let metadata = owner.handle.requested_stream(&stream_ref).await?;
        let token = OffsetToken::parse_position(&at)?;
        if let Some(reply) =
            view(owner, budgets, telemetry, head, &metadata, metadata.snapshot_at(&token)?).await?
        {
            return Ok(reply);
        }
    }
    Err(Failure::unsettled())
}

/// The response. `None` if the snapshot was replaced before its body was opened; another one may
/// have the same offset.
async fn view(
    owner: &OwnerHandle,
    budgets: &Budgets,
    telemetry: &Telemetry,
    head: &Head,
    metadata: &StreamMetadata,
    snapshot: &Snapshot,
) -> Result<Option<Reply>, Failure> {
    let digest = snapshot.digest.to_string();
    let etag = ETag::of_digest(&digest);
    let fields = Fields::of(&head.headers);
    let mut reply = Response::new(Body::empty());
    let headers = reply.headers_mut();
    owner.handle.set_incarnation(headers, metadata.incarnation());
    let incarnation = headers.get(h::STREAM_INCARNATION).and_then(|value| value.to_str().ok());
    if !is_expected(head, &digest, &etag, incarnation) {
        return Err(Refusal::SnapshotPrecondition(metadata.snapshot.clone()).into());
    }
    respond::insert(headers, header::CONTENT_TYPE, snapshot.content.as_str());
    respond::insert(headers, header::ETAG, &etag);
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    // An empty snapshot of the application can replace a placeholder, and have the same `ETag`.
    let cache = if snapshot.is_placeholder() { respond::NO_STORE } else { respond::NO_CACHE };
    headers.insert(header::CACHE_CONTROL, cache);
    respond::sandbox(headers);
    respond::snapshot(headers, snapshot);
    respond::next_offset(headers, snapshot.offset);
    respond::insert(headers, h::STREAM_UP_TO_DATE, metadata.tail == snapshot.offset);
    if fields.if_none_match(&etag) {
        *reply.status_mut() = StatusCode::NOT_MODIFIED;
        owner.handle.renew(metadata).await?;
        return Ok(Some(reply));
    }
    // `Range` applies to GET only (RFC 9110 §14.2).
    let range = if head.method == http::Method::GET {
        fields.range(snapshot.len, &etag)
    } else {
        ByteRange::Full
    };
    if let Some(range) = range.content_range(snapshot.len) {
        respond::insert(headers, header::CONTENT_RANGE, range);
    }
    let (status, start, end) = match range {
        ByteRange::Full => (StatusCode::OK, 0, snapshot.len),
        ByteRange::Part { start, end } => (StatusCode::PARTIAL_CONTENT, start, end),
        ByteRange::Unsatisfiable => return Err(unsatisfiable(take(headers), snapshot.len)),
    };
    respond::insert(headers, header::CONTENT_LENGTH, end - start);
    *reply.status_mut() = status;
    if head.method == http::Method::GET {
        let Some(reader) = owner.handle.open_blob(metadata, snapshot).await? else {
            return Ok(None);
        };
        let tenant = owner.handle.tenant(metadata.name.bucket_str());
        let mut room = budgets.room(tenant, end - start).await?;
        let pieces = blob_pieces(tenant, reader, start, end, Arc::clone(telemetry.worker()));
        let pieces = room.covering(pieces).await?;
        *reply.body_mut() = Body::bounded(budgets.response_memory(), tenant, room, pieces);
        owner.handle.renew(metadata).await?;
        owner.handle.count_usage(metadata.name.bucket_str(), end - start);
    }
    Ok(Some(reply))
}

/// Whether `If-Match` is missing or empty, or names the snapshot by its tag (RFC 9110 §13.1.1) or
/// by its digest, which is the tag without quotes. A tag that a compressing proxy has made weak
/// counts too, since it still has the digest of the bytes. A tag of the stream itself, which begins
/// with its `incarnation`, says nothing about the snapshot.
fn is_expected(head: &Head, digest: &str, etag: &ETag, incarnation: Option<&str>) -> bool {
    let is_of_stream =
        |line: &str| incarnation.is_some_and(|id| line.contains(&format!("\"{id}-")));
    let admits = |line: &str| {
        line.is_empty() || line == digest || etag.is_named_by(line) || is_of_stream(line)
    };
    h::rare(&head.headers, &header::IF_MATCH)
        .is_none_or(|mut lines| lines.any(|line| line.to_str().is_ok_and(admits)))
}

fn unsatisfiable(mut headers: HeaderMap, len: u64) -> Failure {
    let (status, detail) =
        (StatusCode::RANGE_NOT_SATISFIABLE, format!("The snapshot has {len} bytes."));
    let problem = Problem::new(status, "RANGE_NOT_SATISFIABLE", "Range not satisfiable", detail);
    headers.remove(header::ETAG);
    Failure::Problem(Box::new(problem), headers)
}

/// `DELETE {stream}/snapshot/{offset}`: always refused. The visible snapshot is needed, and no
/// other exists.
pub(crate) async fn delete(
    owner: &OwnerHandle,
    stream_ref: StreamRef,
    at: String,
) -> HandlerResult {
    let metadata = owner.handle.requested_stream(&stream_ref).await?;
    let token = OffsetToken::parse_position(&at)?;
    Err(metadata.snapshot_delete(&token).into())
}

/// Streams the bytes of a blob from `start` to `end`. The first piece is read at once, so that
/// damaged data gets its own status.
pub(crate) async fn blob_pieces(
    tenant: Tenant,
    reader: BlobReader,
    start: u64,
    end: u64,
    worker_metrics: Arc<WorkerMetrics>,
) -> Result<impl futures_util::Stream<Item = io::Result<Bytes>> + Send, Failure> {
    let pieces = stream::try_unfold((reader, start), move |(reader, at)| async move {
        if at >= end {
            return Ok::<_, Failure>(None);
        }
        let max = usize::try_from(end - at).unwrap_or(usize::MAX).min(PIECE_BYTES);
        let (bytes, reader) = read(tenant, reader, move |reader| reader.read(at, max)).await?;
        let next = at + bytes.len() as u64;
        Ok(Some((bytes, (reader, next))))
    });
    let mut pieces = Box::pin(pieces);
    let first = pieces.try_next().await?;
    // Cut off, so that the client detects the error.
    let rest = pieces.map_err(move |failure| failure.broke_off(&worker_metrics));
    Ok(stream::iter(first.map(Ok)).chain(rest))
}
