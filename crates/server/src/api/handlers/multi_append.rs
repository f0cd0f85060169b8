//! `POST /-/append/{bucket}` (`protocol.md` §28.1): appends to many streams in one request.

use std::collections::HashSet;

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
use crate::api::{App, Call};
use crate::common::limits::RateLimited;
use crate::common::metrics::busiest::Traffic;
use crate::http::access::admission::principal;
use crate::http::access::rate::{above_burst, counts_for_client};
use crate::http::bodies::BufferedBody;
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::blocking;
use crate::http::response::stream_failure::{header_members, stream_failure};
use crate::http::{Access, Body, Failure, HandlerResult, Telemetry, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::append::Sent;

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
    if let Some(read) = app.scope_streams.read_for(engine, head, permissions(&request)) {
        read.await?;
    }
    let closes = request.appends.iter().filter(|append| append.append().close);
    let closed: Vec<_> = closes.map(StreamAppend::name).collect();
    app.prepare_close(engine, head, &closed).await?;
    let mut denied = admit(engine, &app.access, &app.telemetry, head, &mut request).await?;
    wait_for_predecessors(engine, app, head, &mut request, &mut denied).await?;
    let sent: Vec<Sent> = request.appends.iter().map(Sent::of).collect();
    let outcome = engine.multi_append(request, &sent, check_bucket).await?;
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

/// The permissions that [`admit`] checks, except for those of a close.
fn permissions(request: &MultiAppend) -> impl Iterator<Item = (Action, Subject<'_>)> {
    request.appends.iter().flat_map(|append| {
        let actions = [Some(Action::Append), append.may_create().then_some(Action::Create)];
        actions.into_iter().flatten().map(|action| (action, Subject::Stream(append.name())))
    })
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
    if denied.iter().all(Option::is_some) {
        Box::pin(engine.count_as_denied(access, head, bucket)).await?;
    } else {
        let mut rates = Rates { engine, access, telemetry, head, request, denied: &mut denied };
        if counts_for_client(head) {
            Box::pin(rates.count_with_scope_streams()).await?;
        } else {
            rates.count(Some(bucket), |_| true).await?;
        }
    }
    let mut positions = denied.iter();
    request.appends.retain(|_| positions.next().is_some_and(Option::is_none));
    Ok(denied)
}

/// Waits for the earlier batches of producers. An append that a scope stream no longer allows is
/// denied, and the others go on, unless the request is atomic.
async fn wait_for_predecessors(
    engine: &EngineHandle,
    app: &App,
    head: &Parts,
    request: &mut MultiAppend,
    denied: &mut [Option<Map<String, Value>>],
) -> Result<(), Failure> {
    while let Err(failure) = engine.wait_for_predecessors(&app.access, head, &request.appends).await
    {
        let removed: HashSet<_> = principal(head).iter().flat_map(|it| it.take_removed()).collect();
        if request.is_atomic || removed.is_empty() {
            return Err(failure);
        }
        let members = stream_failure(app.telemetry.worker(), failure);
        let permitted = denied.iter_mut().filter(|failure| failure.is_none());
        for (result, append) in permitted.zip(&request.appends) {
            *result = removed.contains(append.name()).then(|| members.clone());
        }
        request.appends.retain(|append| !removed.contains(append.name()));
    }
    Ok(())
}

/// Applies the rate limits to the permitted appends of a request.
struct Rates<'a> {
    engine: &'a EngineHandle,
    access: &'a Access,
    telemetry: &'a Telemetry,
    head: &'a Parts,
    request: &'a MultiAppend,
    /// The failure of each append, if it has one.
    denied: &'a mut [Option<Map<String, Value>>],
}

impl Rates<'_> {
    /// The request has counted for its client so far. Only its appends to scope streams do that.
    async fn count_with_scope_streams(&mut self) -> Result<(), Failure> {
        let Self { engine, access, head, request, .. } = *self;
        let is_ordinary =
            |name: &StreamName| access.auth().is_none_or(|it| !it.is_scope_stream(name));
        let manages = self.permitted(|name| !is_ordinary(name)).next().is_some();
        if manages {
            self.count(None, |name| !is_ordinary(name)).await?;
        }
        if self.permitted(is_ordinary).next().is_none() {
            return Ok(());
        }
        match engine.count_for_bucket(access, head, &request.bucket, manages).await? {
            None => self.count(Some(&request.bucket), is_ordinary).await,
            Some(limited) if !manages || request.is_atomic => Err(limited.into()),
            Some(limited) => {
                self.refuse(0, limited, is_ordinary);
                Ok(())
            }
        }
    }

    /// Takes the tokens for the appends to the streams that `selects` accepts. Without a bucket,
    /// they count for the client.
    async fn count(
        &mut self,
        bucket: Option<&BucketId>,
        selects: impl Fn(&StreamName) -> bool + Copy,
    ) -> Result<(), Failure> {
        let Self { engine, access, head, request, .. } = *self;
        let count = self.permitted(selects).count();
        // If not all appends fit into the rate limit, an atomic request counts as one.
        let tokens = if request.is_atomic { Tokens::AtomicAppends } else { Tokens::Appends };
        let Some(limited) = engine.take_tokens(access, head, bucket, tokens(count)).await? else {
            return Ok(());
        };
        let admitted = limited.shortage.admitted;
        if request.is_atomic && count as u64 > u64::from(limited.rate.burst.get()) {
            return Err(above_burst(limited));
        }
        if request.is_atomic
            && let Some(index) = self.permitted(selects).nth(admitted)
        {
            return Err(of_append(limited.into(), index, request.appends[index].name()));
        }
        self.refuse(admitted, limited, selects);
        Ok(())
    }

    /// Refuses the selected appends behind the first `admitted` ones.
    fn refuse(
        &mut self,
        admitted: usize,
        limited: RateLimited,
        selects: impl Fn(&StreamName) -> bool,
    ) {
        for index in self.permitted(selects).skip(admitted).collect::<Vec<_>>() {
            self.denied[index] = Some(stream_failure(self.telemetry.worker(), limited.into()));
        }
    }

    /// The positions of the selected appends that have no failure.
    fn permitted(&self, selects: impl Fn(&StreamName) -> bool) -> impl Iterator<Item = usize> {
        (0..self.denied.len()).filter(move |index| {
            self.denied[*index].is_none() && selects(self.request.appends[*index].name())
        })
    }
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
                let accepted = Accepted::of(&typed_receipt(receipt)?, sent);
                if accepted.status == StatusCode::CREATED {
                    telemetry.report_reserved_segment(&sent.name);
                }
                accepted.write(engine, &mut out);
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
