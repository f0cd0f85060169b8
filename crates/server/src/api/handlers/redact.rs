//! `POST {stream}/redactions` (`protocol.md` §31): overwrites ranges of messages.

use std::ops::Range;
use std::sync::Arc;

use headwater_contract::{self as contract, NewRedaction, RedactedRange, RedactedStream};
use headwater_core::ids::{BlobId, Incarnation, Offset, StreamName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::state::Digest;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::path;
use headwater_engine::{LoggedBytes, Outcome, Redaction, wait_for_disk};
use headwater_os::random;

use crate::api::{App, Call};
use crate::common::blocking;
use crate::common::limits::Tenant;
use crate::http::bodies::SizeLimit;
use crate::http::request::head::check_encoding;
use crate::http::{Failure, HandlerResult, Reply, StreamRef};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::{ATTEMPTS_MAX, look_up};

/// The size limit of a body. It has room for the most ranges, with indentation.
const BODY_MAX: SizeLimit = SizeLimit::fixed(2 << 20);

/// A valid body, for error messages.
const EXAMPLE: &str = r#"{"ranges":[{"offset":27,"length":8}]}"#;

/// A parsed body.
struct Request {
    ranges: Vec<Range<Offset>>,
    keep_snapshots: Vec<Digest>,
}

pub(crate) async fn redact(
    owner: &OwnerHandle,
    Call { app, head, body }: Call<'_>,
    mut stream_ref: StreamRef,
) -> HandlerResult {
    // The offsets must not reach another stream that gets the name while the body arrives.
    let stream = owner.handle.requested_or_redacted(&stream_ref).await?.incarnation();
    stream_ref.incarnation = Some(stream);
    check_encoding(Fields::of(&head.headers))?;
    let request = parse(&app.bodies.take(body, BODY_MAX).await?.bytes)?;
    let mut redaction = check(owner, app, body.tenant(), &stream_ref, request).await?;
    for _ in 0..ATTEMPTS_MAX {
        let submit = || owner.engine.submit_redaction(&redaction, owner.recording(head));
        match wait_for_disk(submit).await?.wait().await? {
            Outcome::Stale => redaction = prepare(owner, redaction).await?,
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Accepted(streams) => return Ok(reply(owner, stream, &streams)),
        }
    }
    Err(Failure::unsettled())
}

/// The errors quote nothing of the body, since a client may have put the secret there.
fn parse(body: &[u8]) -> Result<Request, Invalid> {
    let invalid = |detail: String| Invalid::new(code::INVALID_REDACTION, detail);
    let NewRedaction { ranges, keep_snapshots } =
        serde_json::from_slice(body).map_err(|error| {
            let (line, column) = (error.line(), error.column());
            invalid(format!(
                "expected a body such as {EXAMPLE}, which may also have keep_snapshots; this one \
             differs at line {line}, column {column}"
            ))
        })?;
    let range =
        |RedactedRange { offset, length }| Offset(offset)..Offset(offset.saturating_add(length));
    let digests: Option<_> = keep_snapshots.iter().map(|text| Digest::parse(text)).collect();
    let expected = "each item of keep_snapshots must be a Stream-Snapshot-Digest";
    let keep_snapshots = digests.ok_or_else(|| invalid(expected.into()))?;
    Ok(Request { ranges: ranges.into_iter().map(range).collect(), keep_snapshots })
}

/// Checks the ranges against the messages of the stream. The message in memory counts like a body.
async fn check(
    owner: &OwnerHandle,
    app: &Arc<App>,
    tenant: Tenant,
    stream_ref: &StreamRef,
    request: Request,
) -> Result<Redaction, Failure> {
    let request = Arc::new(request);
    for _ in 0..ATTEMPTS_MAX {
        let metadata = owner.handle.requested_or_redacted(stream_ref).await?;
        let (app, request) = (Arc::clone(app), Arc::clone(&request));
        let checked = look_up(&owner.engine, &metadata, move |engine, metadata| {
            let mut share = None;
            let mut reserve = |len| {
                app.bodies.reserve_logged(
                    &mut share,
                    || tenant,
                    LoggedBytes { queued: 0, group: len },
                )
            };
            let Request { ranges, keep_snapshots } = &*request;
            engine.check_redaction(metadata, ranges, keep_snapshots, &mut reserve).map(Some)
        });
        if let Some(checked) = owner.unless_outdated(&metadata, checked.await).await? {
            return Ok(checked?);
        }
    }
    Err(Failure::unsettled())
}

async fn prepare(owner: &OwnerHandle, mut redaction: Redaction) -> Result<Redaction, Failure> {
    let engine = Arc::clone(&owner.engine);
    let prepare = move || {
        let prepared = engine.prepare_redaction(&mut redaction, BlobId(random::id()));
        prepared.map(|()| redaction)
    };
    Ok(blocking::upload(prepare).await??)
}

/// The response for the streams that can read a range. The `requested` one is among them.
fn reply(
    owner: &OwnerHandle,
    requested: Incarnation,
    streams: &[(StreamName, Incarnation)],
) -> Reply {
    let present = streams.iter().map(|(_, it)| *it).find(|it| requested.leads_to(*it));
    let entry = |(name, incarnation): &(StreamName, Incarnation)| RedactedStream {
        path: path::of_stream(name),
        incarnation: owner.handle.incarnation(*incarnation).to_string(),
    };
    let mut streams: Vec<_> = streams.iter().map(entry).collect();
    streams.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    owner.handle.json_about(present.unwrap_or(requested), &contract::Redaction { streams })
}
