//! `POST /-/append/{bucket}` (`protocol.md` §28.1): appends to many streams in one request.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::access::{Action, Subject};
use headwater_core::command::Receipt;
use headwater_core::content::Mode;
use headwater_core::ids::{BucketId, Offset, Record, StreamId, StreamName};
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::multi::{parse_append, parse_framed_append};
use headwater_engine::MultiOutcome;
use http::StatusCode;
use http::request::Parts;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::append::is_long;
use crate::http::App;
use crate::http::request::body::{BufferedBody, RequestBody};
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::blocking;
use crate::http::response::body::Body;
use crate::http::response::respond::{self, Answer, Failure};
use crate::http::response::stream_failure::header_members;

/// About how many bytes the result of an accepted append has.
const RESULT_BYTES: usize = 160;

/// What is kept of an append while its commit is awaited.
struct Sent {
    name: StreamName,
    messages: usize,
    bytes: usize,
}

pub(crate) async fn append(
    app: &Arc<App>,
    head: &Parts,
    body: &mut RequestBody,
    bucket: BucketId,
) -> Answer {
    let fields = Fields::of(&head.headers);
    check_encoding(fields)?;
    fields.refuse_of_one_stream()?;
    let frames = Representation::Frames.media_type();
    let is_framed = fields.content_type()?.is_some_and(|it| it.media_type() == frames);
    let check_bucket = app.same_bucket(&bucket);
    let BufferedBody { bytes, share } = app.take_body(body, app.longest_append()).await?;
    let mut request = parse(app, bucket.clone(), bytes, is_framed).await?;
    app.bucket_must_exist(&bucket).await?;
    let denied = admit(app, head, &mut request).await?;
    let sent: Vec<Sent> = request.appends.iter().map(Sent::of).collect();
    let outcome = if let Some(uplink) = &app.uplink {
        Box::pin(uplink.multi_append(request)).await?
    } else {
        if request.appends.iter().any(|it| it.append().producer.is_some()) {
            let held = app.hold_early_appends(&request.appends);
            Box::pin(app.while_valid(app.credential_watch(head), held)).await?;
        }
        check_bucket()?;
        submit(app, request, &sent).await?
    };
    drop(share);
    match outcome {
        MultiOutcome::Refused(index, refusal) => {
            Err(of_append(refusal.into(), index, &sent[index].name))
        }
        MultiOutcome::Results(results, error) => {
            let unapplied = error.map(|error| app.stream_failure(error.into()));
            let text = report(app, denied, sent.iter().zip(results), unapplied.as_ref());
            Ok(respond::json_body(StatusCode::OK, Body::Full(text.into())))
        }
    }
}

/// Submits the appends to this node's engine, and counts them when they are durable.
async fn submit(app: &App, request: MultiAppend, sent: &[Sent]) -> Result<MultiOutcome, Failure> {
    let submitted = Instant::now();
    let (outcome, durable) = app.engine.submit_multi(&request)?;
    // The log has a copy of the messages. Their memory permit is kept until the copy is written.
    drop(request);
    durable.await?;
    app.worker_metrics.ack.took(submitted.elapsed());
    match &outcome {
        MultiOutcome::Refused(_, refusal) => app.worker_metrics.refused_append(refusal),
        MultiOutcome::Results(results, _) => {
            for (sent, result) in sent.iter().zip(results) {
                app.count_append(&sent.name, result, [sent.messages, sent.bytes]);
            }
        }
    }
    Ok(outcome)
}

async fn parse(
    app: &App,
    bucket: BucketId,
    body: Bytes,
    is_framed: bool,
) -> Result<MultiAppend, Failure> {
    let (salt, is_long) = (app.salt(), is_long(&body));
    let parse = if is_framed { parse_framed_append } else { parse_append };
    if is_long {
        return Ok(blocking(move || Ok(parse(&bucket, &body, salt))).await??);
    }
    Ok(parse(&bucket, &body, salt)?)
}

/// Checks the rate limit and the permissions for each append. Removes the denied appends, and
/// returns for each position in the request its failure, if it has one.
async fn admit(
    app: &App,
    head: &Parts,
    request: &mut MultiAppend,
) -> Result<Vec<Option<Map<String, Value>>>, Failure> {
    let rate_limited = app.count_appends(head, request).await?;
    let check = |index: usize, append: &StreamAppend| {
        if let Some(limited) = rate_limited.filter(|it| index >= it.shortage.admitted) {
            return Err(limited.into());
        }
        let stream = Subject::Stream(append.name());
        app.check(head, Action::Append, stream)?;
        if append.may_create() { app.check(head, Action::Create, stream) } else { Ok(()) }
    };
    let mut denied = Vec::with_capacity(request.appends.len());
    for (index, append) in request.appends.iter().enumerate() {
        denied.push(match check(index, append) {
            Ok(()) => None,
            Err(failure) if request.is_atomic => {
                return Err(of_append(failure, index, append.name()));
            }
            Err(failure) => Some(app.stream_failure(failure)),
        });
    }
    let mut positions = denied.iter();
    request.appends.retain(|_| positions.next().is_some_and(Option::is_none));
    Ok(denied)
}

/// The failure of an atomic request by its append at `index`.
fn of_append(failure: Failure, index: usize, name: &StreamName) -> Failure {
    let (mut problem, headers) = failure.into_problem(None);
    problem.extra.extend([("index", index.into()), ("stream", name.local().into())]);
    problem.extra.extend(header_members(&headers));
    Failure::Problem(problem, headers)
}

/// The body of the response. `decided` has the appends that were not `denied`, up to an error.
fn report<'a>(
    app: &App,
    denied: Vec<Option<Map<String, Value>>>,
    mut decided: impl Iterator<Item = (&'a Sent, Result<Receipt, Refusal>)>,
    unapplied: Option<&Map<String, Value>>,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(denied.len() * RESULT_BYTES);
    out.extend_from_slice(b"{\"results\":[");
    for failure in denied {
        let failure = failure.or_else(|| match decided.next() {
            Some((sent, Ok(receipt))) => {
                Accepted::of(&receipt, sent).write(app, &mut out);
                None
            }
            Some((_, Err(refusal))) => Some(app.stream_failure(refusal.into())),
            None => unapplied.cloned(),
        });
        if let Some(members) = failure {
            out.extend_from_slice(Value::Object(members).to_string().as_bytes());
        }
        out.push(b',');
    }
    out.pop();
    out.extend_from_slice(b"]}");
    out
}

impl Sent {
    fn of(append: &StreamAppend) -> Self {
        let body = &append.append().body;
        Self { name: append.name().clone(), messages: body.count(), bytes: body.stored_bytes() }
    }
}

/// The result of an accepted append, whether it has created its stream or not.
struct Accepted {
    /// The status of the same request on one stream.
    status: StatusCode,
    stream: StreamId,
    next_offset: Offset,
    records: Option<(Record, Record)>,
    producer: Option<(u64, u64)>,
    is_closed: bool,
    is_repeated: bool,
}

impl Accepted {
    fn of(receipt: &Receipt, sent: &Sent) -> Self {
        match receipt {
            Receipt::Appended(it) => Self {
                status: super::append::status(it, sent.messages > 0),
                stream: it.tag.stream,
                next_offset: it.next_offset,
                records: it.records,
                producer: it.producer,
                is_closed: it.closed,
                is_repeated: it.repeated,
            },
            Receipt::Created(it) => Self {
                status: if it.fresh { StatusCode::CREATED } else { StatusCode::OK },
                stream: it.id,
                next_offset: it.tail,
                records: (it.content.mode() == Mode::Json).then_some(it.records),
                producer: it.producer,
                is_closed: it.closed,
                is_repeated: false,
            },
            _ => unreachable!("an append returns the receipt of an append or a create"),
        }
    }

    fn write(&self, app: &App, out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"status\":");
        out.extend_from_slice(self.status.as_str().as_bytes());
        out.extend_from_slice(b",\"next_offset\":\"");
        out.extend_from_slice(&self.next_offset.digits());
        out.extend_from_slice(b"\",\"incarnation\":\"");
        app.incarnation(self.stream).write(|text| out.extend_from_slice(text));
        out.push(b'"');
        if let Some((start, next)) = self.records {
            write_number(out, ",\"record_start\":", start.0);
            write_number(out, ",\"record_next\":", next.0);
        }
        if let Some((epoch, seq)) = self.producer {
            write_number(out, ",\"producer_epoch\":", epoch);
            write_number(out, ",\"producer_seq\":", seq);
            if self.is_repeated {
                out.extend_from_slice(b",\"duplicate\":true");
            }
        }
        if self.is_closed {
            out.extend_from_slice(b",\"closed\":true");
        }
        out.push(b'}');
    }
}

/// Writes `before` and a number, at a fraction of the cost of formatting.
fn write_number(out: &mut Vec<u8>, before: &str, number: u64) {
    out.extend_from_slice(before.as_bytes());
    serde_json::to_writer(out, &number).expect("a buffer in memory takes any text");
}
