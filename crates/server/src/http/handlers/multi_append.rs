//! `POST /-/append/{bucket}` (`protocol.md` §28.1): appends to many streams in one request.

use bytes::Bytes;
use headwater_core::access::{Action, Subject};
use headwater_core::command::{MultiReceipt, Receipt};
use headwater_core::content::Mode;
use headwater_core::ids::{BucketId, Offset, RecordRange, StreamId, StreamName};
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::values::ProducerSeq;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::multi::{parse_append, parse_framed_append};
use headwater_engine::{EngineError, MultiOutcome, typed_receipt};
use headwater_uplink::wire::Tokens;
use http::StatusCode;
use http::request::Parts;
use serde_json::{Map, Value};

use super::append::is_long;
use crate::http::access::rate::above_burst;
use crate::http::bodies::BufferedBody;
use crate::http::engine_handle::append::Sent;
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::blocking;
use crate::http::response::stream_failure::{header_members, stream_failure};
use crate::http::{Access, Body, Call, EngineHandle, Failure, HandlerResult, Telemetry, respond};
use crate::metrics::busiest::Traffic;

/// About how many bytes the result of an accepted append has.
const RESULT_BYTES: usize = 160;

pub(crate) async fn append(
    engine: &EngineHandle,
    call: Call<'_>,
    bucket: BucketId,
) -> HandlerResult {
    let Call { app, head, body } = call;
    let fields = Fields::of(&head.headers);
    check_encoding(fields)?;
    fields.refuse_of_one_stream()?;
    let frames = Representation::Frames.media_type();
    let is_framed = fields.content_type()?.is_some_and(|it| it.media_type() == frames);
    let check_bucket = engine.same_bucket(&bucket);
    let BufferedBody { bytes, share } = app.bodies.take(body, app.bodies.longest_append()).await?;
    let mut request = parse(engine, bucket.clone(), bytes, is_framed).await?;
    engine.bucket_must_exist(&bucket).await?;
    for append in &request.appends {
        let received = append.append().body.size().bytes as u64;
        app.telemetry.count_part(append.name(), Traffic { requests: 1, received, sent: 0 });
    }
    let denied = admit(engine, &app.access, &app.telemetry, head, &mut request).await?;
    let sent: Vec<Sent> = request.appends.iter().map(Sent::of).collect();
    let outcome = engine.multi_append(&app.access, head, request, &sent, check_bucket).await?;
    drop(share);
    match outcome {
        MultiOutcome::Refused(index, refusal) => {
            Err(of_append(refusal.into(), index, &sent[index].name))
        }
        MultiOutcome::Results(results, error) => {
            let unapplied = error.map(|error| stream_failure(app.telemetry.worker(), error.into()));
            let decided = sent.iter().zip(results);
            let text = report(engine, &app.telemetry, denied, decided, unapplied.as_ref())?;
            Ok(respond::json_body(StatusCode::OK, Body::Full(text.into())))
        }
    }
}

async fn parse(
    engine: &EngineHandle,
    bucket: BucketId,
    body: Bytes,
    is_framed: bool,
) -> Result<MultiAppend, Failure> {
    let (salt, is_long) = (engine.salt(), is_long(&body));
    let parse = if is_framed { parse_framed_append } else { parse_append };
    if is_long {
        return Ok(blocking(move || Ok(parse(&bucket, &body, salt))).await??);
    }
    Ok(parse(&bucket, &body, salt)?)
}

/// Checks the permissions of each append, and the rate limit of the permitted ones. Removes the
/// others, and returns for each position in the request its failure, if it has one.
async fn admit(
    engine: &EngineHandle,
    access: &Access,
    telemetry: &Telemetry,
    head: &Parts,
    request: &mut MultiAppend,
) -> Result<Vec<Option<Map<String, Value>>>, Failure> {
    let check = |append: &StreamAppend| {
        let stream = Subject::Stream(append.name());
        access.check(head, Action::Append, stream)?;
        if append.may_create() {
            access.check(head, Action::Create, stream)
        } else if append.append().close {
            access.check_close(head, append.name())
        } else {
            Ok(())
        }
    };
    let MultiAppend { bucket, appends, is_atomic, .. } = &*request;
    let mut denied = Vec::with_capacity(appends.len());
    for (index, append) in appends.iter().enumerate() {
        denied.push(match check(append) {
            Ok(()) => None,
            Err(failure) if *is_atomic => {
                Box::pin(engine.count_as_denied(access, head, bucket)).await?;
                return Err(of_append(failure, index, append.name()));
            }
            Err(failure) => Some(stream_failure(telemetry.worker(), failure)),
        });
    }
    let permitted = denied.iter().filter(|failure| failure.is_none()).count();
    // If not all appends fit into the rate limit, an atomic request counts as one.
    let tokens = if *is_atomic { Tokens::AtomicAppends } else { Tokens::Appends };
    if permitted == 0 {
        Box::pin(engine.count_as_denied(access, head, bucket)).await?;
    } else if let Some(limited) =
        engine.take_tokens(access, head, bucket, tokens(permitted)).await?
    {
        let admitted = limited.shortage.admitted;
        if *is_atomic && permitted as u64 > u64::from(limited.rate.burst.get()) {
            return Err(above_burst(limited));
        }
        if *is_atomic && let Some(append) = appends.get(admitted) {
            return Err(of_append(limited.into(), admitted, append.name()));
        }
        for failure in denied.iter_mut().filter(|failure| failure.is_none()).skip(admitted) {
            *failure = Some(stream_failure(telemetry.worker(), limited.into()));
        }
    }
    let mut positions = denied.iter();
    request.appends.retain(|_| positions.next().is_some_and(Option::is_none));
    Ok(denied)
}

/// The failure of an atomic request by its append at `index`.
fn of_append(failure: Failure, index: usize, name: &StreamName) -> Failure {
    let (mut problem, headers) = failure.into_problem();
    problem.extra.extend([("index", index.into()), ("stream", name.local().into())]);
    problem.extra.extend(header_members(&headers));
    Failure::Problem(problem, headers)
}

/// The body of the response. `decided` has the appends that were not `denied`, up to an error.
fn report<'a>(
    engine: &EngineHandle,
    telemetry: &Telemetry,
    denied: Vec<Option<Map<String, Value>>>,
    mut decided: impl Iterator<Item = (&'a Sent, Result<Receipt, Refusal>)>,
    unapplied: Option<&Map<String, Value>>,
) -> Result<Vec<u8>, EngineError> {
    let mut out = Vec::with_capacity(denied.len() * RESULT_BYTES);
    out.extend_from_slice(b"{\"results\":[");
    for failure in denied {
        let failure = match failure.is_none().then(|| decided.next()) {
            None => failure,
            Some(Some((sent, Ok(receipt)))) => {
                Accepted::of(&typed_receipt(receipt)?, sent).write(engine, &mut out);
                None
            }
            Some(Some((_, Err(refusal)))) => {
                Some(stream_failure(telemetry.worker(), refusal.into()))
            }
            Some(None) => unapplied.cloned(),
        };
        if let Some(members) = failure {
            out.extend_from_slice(Value::Object(members).to_string().as_bytes());
        }
        out.push(b',');
    }
    out.pop();
    out.extend_from_slice(b"]}");
    Ok(out)
}

/// The result of an accepted append, whether it has created its stream or not.
struct Accepted {
    /// The status of the same request on one stream.
    status: StatusCode,
    stream: StreamId,
    next_offset: Offset,
    records: Option<RecordRange>,
    producer: Option<ProducerSeq>,
    is_closed: bool,
    is_repeated: bool,
}

impl Accepted {
    fn of(receipt: &MultiReceipt, sent: &Sent) -> Self {
        match receipt {
            MultiReceipt::Appended(it) => Self {
                status: super::append::status(it, sent.size.messages > 0),
                stream: it.tag.stream,
                next_offset: it.next_offset,
                records: it.records,
                producer: it.producer,
                is_closed: it.closed,
                is_repeated: it.repeated,
            },
            MultiReceipt::Created(it) => Self {
                status: if it.fresh { StatusCode::CREATED } else { StatusCode::OK },
                stream: it.id,
                next_offset: it.tail,
                records: (it.content.mode() == Mode::Json).then_some(it.records),
                producer: it.producer,
                is_closed: it.closed,
                is_repeated: false,
            },
        }
    }

    fn write(&self, engine: &EngineHandle, out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"status\":");
        out.extend_from_slice(self.status.as_str().as_bytes());
        out.extend_from_slice(b",\"next_offset\":\"");
        out.extend_from_slice(&self.next_offset.digits());
        out.extend_from_slice(b"\",\"incarnation\":\"");
        engine.incarnation(self.stream).write(|text| out.extend_from_slice(text));
        out.push(b'"');
        if let Some(RecordRange { start, next }) = self.records {
            write_number(out, ",\"record_start\":", start.0);
            write_number(out, ",\"record_next\":", next.0);
        }
        if let Some(ProducerSeq { epoch, seq }) = self.producer {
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
