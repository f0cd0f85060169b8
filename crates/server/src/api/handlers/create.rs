//! `PUT {stream}` (`protocol.md` §5, §13): creates a stream or a fork.

use bytes::Bytes;
use headwater_core::access::Action;
use headwater_core::command::{CreateReceipt, Evidence, TypedCommand};
use headwater_core::content::Mode;
use headwater_core::ids::{Boundary, Offset, Record};
use headwater_core::position::ReadTag;
use headwater_core::refusal::Refusal;
use headwater_core::stream::create::{Create, Demands, NewStream};
use headwater_core::stream::fork::{Anchor, Cut, Fork, ForkEvidence};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::usage::Metering;
use headwater_core::values::ProducerSeq;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::path::{self, Resource};
use headwater_engine::{LoggedBytes, Outcome, SubmitOptions, wait_for_disk};
use http::{StatusCode, header};

use super::append::{HEADERS_EXPECTED, is_long, read_body, stream_seq};
use crate::api::Call;
use crate::config::Config;
use crate::http::bodies::BufferedBody;
use crate::http::request::client::absolute;
use crate::http::request::head::check_encoding;
use crate::http::response::spare_headers;
use crate::http::{Failure, HandlerResult, Head, StreamRef, respond};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

/// Reserves memory for a message of this length, from which a fork copies its first bytes.
type ReserveMessage<'a> = &'a mut (dyn FnMut(usize) -> Result<(), Refusal> + Send);

pub(crate) async fn create(
    owner: &OwnerHandle,
    call: Call<'_>,
    stream_ref: StreamRef,
    metering: Metering,
) -> HandlerResult {
    let Call { app, head, body } = call;
    let fields = Fields::of(&head.headers);
    let mut content = fields.content_type()?;
    let lifetime = fields.lifetime()?;
    let rule = fields.retention_rule()?;
    let (properties, copy_start) = (fields.properties()?, fields.copy_start()?);
    let closed = fields.closed()?;
    let fork = fields.fork(app.config.public_url.as_deref())?;
    if let Some(fork) = &fork {
        // A fork of a scope stream would keep its name from being used again after a delete.
        let is_scope_stream = app.access.auth().is_some_and(|it| it.is_scope_stream(&fork.source));
        let action = if is_scope_stream { Action::Admin } else { Action::Read };
        let allowed = app.permissions(&owner.handle, head).require(action, &fork.source).await;
        allowed.map_err(|failure| match failure {
            // If the credential may not see the source, the response is the same as for a missing
            // one.
            Failure::Refused(Refusal::StreamNotFound | Refusal::BucketNotFound) => {
                Refusal::ForkSourceNotFound.into()
            }
            other => other,
        })?;
        owner.handle.check_offset_form(&fork.source, fields.one(&h::STREAM_FORK_OFFSET)?)?;
    }
    let attributes = fields.attributes()?.map(|json| Bytes::copy_from_slice(json.as_bytes()));
    check_encoding(fields)?;
    let mut conditions = fields.conditions(&stream_ref.name, owner.handle.salt())?;
    conditions.incarnation = stream_ref.incarnation;
    let demands = Demands {
        producer: fields.producer()?.map(Into::into),
        stream_seq: stream_seq(fields)?,
        record_match: fields.record_match()?,
        // Checked with the rest of the command: a create adds no content to an existing stream.
        expected_offset: conditions.expected_offset.take(),
    };
    let bucket = stream_ref.name.bucket();
    let check_bucket = (!body.is_end()).then(|| owner.handle.same_bucket(&bucket));
    let BufferedBody { bytes, mut share } =
        app.bodies.take(body, app.bodies.longest_append()).await?;
    let (tenant, body_len) = (body.tenant(), bytes.len());
    let mut reserve_message = |len| {
        let logged = LoggedBytes { queued: 0, group: body_len.saturating_add(len) };
        app.bodies.reserve_logged(&mut share, || tenant, logged)
    };
    check_bucket.map_or(Ok(()), |check| check())?;
    if let (None, Some(fork), true) = (&content, &fork, is_long(&bytes)) {
        // A fork has the content type of its source, so the body is parsed as that type here.
        content = owner.engine.lookup(&fork.source).wait().await?.ok().map(|source| source.content);
    }
    let body = read_body(bytes, content.as_ref()).await?;
    let mut create = Create {
        name: stream_ref.name.clone(),
        content,
        body,
        settings: NewStream { lifetime, rule, attributes },
        properties,
        copy_start,
        closed,
        fork: fork.map(Fork::from),
        demands,
    };
    for _ in 0..ATTEMPTS_MAX {
        if let Some(fork) = &mut create.fork {
            fork.evidence = fork_evidence(owner, fork, &mut reserve_message).await?;
        }
        let command = TypedCommand::create(create.clone()).only_if(conditions.clone());
        let options = SubmitOptions { recording: owner.recording(head), metering };
        let pending = owner.submit_with(&command, options).await?;
        match pending.wait().await? {
            Outcome::Stale => {}
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Accepted(receipt) => {
                return reply(owner, &app.config, head, &stream_ref, receipt).await;
            }
        }
    }
    Err(Failure::unsettled())
}

async fn reply(
    owner: &OwnerHandle,
    config: &Config,
    head: &Head,
    stream_ref: &StreamRef,
    created: CreateReceipt,
) -> HandlerResult {
    let status = if created.fresh { StatusCode::CREATED } else { StatusCode::OK };
    let mut reply = respond::status(status);
    let headers = reply.headers_mut();
    *headers = spare_headers::take();
    headers.reserve(HEADERS_EXPECTED);
    respond::insert_text(headers, header::CONTENT_TYPE, created.content.as_str());
    owner.handle.set_state_tag(
        headers,
        ReadTag {
            stream: created.id,
            revision: created.revision,
            end: created.tail,
            closed: created.closed,
        },
    );
    respond::next_offset(headers, created.tail);
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    if created.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
    if let Some(ProducerSeq { epoch, seq }) = created.producer {
        respond::insert(headers, h::PRODUCER_EPOCH, epoch);
        respond::insert(headers, h::PRODUCER_SEQ, seq);
    }
    if created.content.mode() == Mode::Json {
        respond::insert(headers, h::STREAM_RECORD_START, created.records.start);
        respond::insert(headers, h::STREAM_RECORD_NEXT, created.records.next);
    }
    if created.fresh {
        let path = path::encode(stream_ref.surface, &stream_ref.name, &Resource::Stream);
        respond::insert_text(headers, header::LOCATION, &absolute(config, head, &path));
    } else {
        wait_for_disk(|| owner.engine.renew_incarnation(created.id)).await?.await?;
    }
    Ok(reply)
}

/// What storage has at the anchor of a fork, and after it. `None` if the decision needs no
/// evidence, or refuses the fork before it does.
async fn fork_evidence(
    owner: &OwnerHandle,
    fork: &Fork,
    reserve: ReserveMessage<'_>,
) -> Result<Option<ForkEvidence>, Failure> {
    let Anchor::At(anchor) = fork.anchor else { return Ok(None) };
    let Ok(metadata) = owner.engine.lookup(&fork.source).wait().await? else { return Ok(None) };
    if anchor < metadata.retained || anchor > metadata.tail {
        return Ok(None);
    }
    let found = find_fork_evidence(owner, &metadata, anchor, fork.sub_offset, reserve).await;
    owner.unless_outdated(&metadata, found).await
}

async fn find_fork_evidence(
    owner: &OwnerHandle,
    metadata: &StreamMetadata,
    anchor: Offset,
    sub_offset: u64,
    reserve: ReserveMessage<'_>,
) -> Result<Option<ForkEvidence>, Failure> {
    let record = owner.handle.boundary(metadata, anchor).await?;
    let cut = match record {
        Some(record) if sub_offset > 0 && anchor < metadata.tail => {
            Some(cut(owner, metadata, anchor, record, sub_offset, reserve).await?)
        }
        _ => None,
    };
    let anchor = Evidence { stream: metadata.id, offset: anchor, record };
    Ok(Some(ForkEvidence { anchor, revision: metadata.revision, cut }))
}

/// The position `sub_offset` after a boundary below the tail, counted in messages on JSON
/// streams and in bytes on others.
async fn cut(
    owner: &OwnerHandle,
    metadata: &StreamMetadata,
    anchor: Offset,
    record: Record,
    sub_offset: u64,
    reserve: ReserveMessage<'_>,
) -> Result<Cut, Failure> {
    if metadata.is_json() {
        let Some(target) = record.0.checked_add(sub_offset).filter(|n| *n <= metadata.next.0)
        else {
            return Ok(Cut::TooFar);
        };
        let target = Record(target);
        return Ok(Cut::Boundary(owner.handle.offset_of(metadata, target).await?, target));
    }
    let Boundary { offset: message_end, record: record_end } =
        owner.handle.page_end(metadata, anchor, 1, 1).await?;
    let len = message_end.since(anchor);
    if sub_offset > len {
        return Ok(Cut::TooFar);
    }
    if sub_offset == len {
        return Ok(Cut::Boundary(message_end, record_end));
    }
    reserve(usize::try_from(len).unwrap_or(usize::MAX))?;
    let bytes = owner.handle.collect(metadata, anchor, message_end).await?.bytes;
    let cut = usize::try_from(sub_offset).expect("a message fits into memory");
    Ok(Cut::Piece(bytes.slice(..cut)))
}
