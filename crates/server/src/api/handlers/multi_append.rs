//! `POST /-/append/{bucket}` (`protocol.md` §28.1): appends to many streams in one request.

use std::collections::HashSet;

use bytes::Bytes;
use headwater_core::command::{MultiReceipt, Receipt};
use headwater_core::content::Mode;
use headwater_core::ids::{BucketId, Incarnation, Offset, RecordRange, StreamName};
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::values::ProducerSeq;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::multi::{parse_append, parse_framed_append};
use headwater_engine::{EngineError, MultiOutcome, typed_receipt};
use headwater_uplink::wire::Tokens;
use http::StatusCode;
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
use crate::http::response::stream_failure::stream_failure;
use crate::http::{Access, Body, Failure, HandlerResult, Head, Telemetry, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::append::Sent;
use crate::node::permissions::{CheckedAppends, of_append};

/// About how many bytes the result of an accepted append has.
const RESULT_BYTES: usize = 160;

/// For each append, the members of its result if it has failed before it was submitted.
type Failures = Vec<Option<Map<String, Value>>>;

pub(crate) async fn append(
    engine: &EngineHandle,
    call: Call<'_>,
    bucket: BucketId,
) -> HandlerResult {
    let Call { app, head, body } = call;
    let fields = Fields::of(&head.headers);
    check_encoding(fields)?;
    fields.refuse_of_one_stream()?;
    let lease = fields.lease(bucket.as_str())?;
    let frames = Representation::Frames.media_type();
    let is_framed = fields.content_type()?.is_some_and(|it| it.media_type() == frames);
    let check_bucket = engine.same_bucket(&bucket);
    let BufferedBody { bytes, mut share } =
        app.bodies.take(body, app.bodies.longest_append()).await?;
    let request = MultiAppend { lease, ..parse(engine, bucket.clone(), bytes, is_framed).await? };
    engine.bucket_must_exist(&bucket).await?;
    for append in &request.appends {
        let received = append.append().body.size().bytes as u64;
        app.telemetry.count_part(append.name(), Traffic { requests: 1, received, sent: 0 });
    }
    let mut failures = vec![None; request.appends.len()];
    let (mut appends, denials) = app.permissions(engine, head).appends(request).await?;
    admit(engine, app, head, &mut appends, denials, &mut failures).await?;
    wait_for_predecessors(engine, app, head, &mut appends, &mut failures).await?;
    let sent: Vec<Sent> = appends.request().appends.iter().map(Sent::of).collect();
    let tenant = body.tenant();
    let mut reserve = |logged| app.bodies.reserve_logged(&mut share, || tenant, logged);
    let outcome = appends.submit(engine, &sent, check_bucket, &mut reserve).await?;
    drop(share);
    reply(engine, &app.telemetry, outcome, &sent, failures)
}

/// The response for the `outcome` of the appends that were `sent`.
pub(super) fn reply(
    engine: &EngineHandle,
    telemetry: &Telemetry,
    outcome: MultiOutcome,
    sent: &[Sent],
    failures: Failures,
) -> HandlerResult {
    match outcome {
        MultiOutcome::Refused(index, refusal) => {
            Err(of_append(refusal.into(), index, &sent[index].name))
        }
        MultiOutcome::Results(results, error) => {
            let unapplied = error.map(|error| stream_failure(telemetry.worker(), error.into()));
            let decided = sent.iter().zip(results);
            let text = report(engine, telemetry, failures, decided, unapplied.as_ref())?;
            Ok(respond::json_body(StatusCode::OK, Body::Full(text.into())))
        }
    }
}

pub(super) async fn parse(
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

/// Records the denials, and applies the rate limits to the permitted appends.
async fn admit(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    appends: &mut CheckedAppends,
    denials: Vec<(usize, Failure)>,
    failures: &mut Failures,
) -> Result<(), Failure> {
    let App { access, telemetry, .. } = app;
    let request = appends.request();
    for (index, denial) in denials {
        if request.is_atomic {
            Box::pin(engine.count_as_denied(access, head, &request.bucket)).await?;
            return Err(denial);
        }
        failures[index] = Some(stream_failure(telemetry.worker(), denial));
    }
    if request.appends.is_empty() {
        return Box::pin(engine.count_as_denied(access, head, &request.bucket)).await;
    }
    let limited = vec![None; request.appends.len()];
    let mut rates = Rates { engine, access, telemetry, head, request, limited };
    if counts_for_client(head) {
        Box::pin(rates.count_with_scope_streams()).await?;
    } else {
        rates.count(Some(&request.bucket), |_| true).await?;
    }
    let limited = rates.limited;
    remove_failed(appends, limited, failures);
    Ok(())
}

/// Waits for the earlier batches of producers. An append that a scope stream no longer allows is
/// denied, and the others go on, unless the request is atomic.
async fn wait_for_predecessors(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    appends: &mut CheckedAppends,
    failures: &mut Failures,
) -> Result<(), Failure> {
    while let Err(failure) =
        engine.wait_for_predecessors(&app.access, head, &appends.request().appends).await
    {
        let request = appends.request();
        let removed: HashSet<_> = principal(head).iter().flat_map(|it| it.take_removed()).collect();
        if request.is_atomic || removed.is_empty() {
            return Err(failure);
        }
        let members = stream_failure(app.telemetry.worker(), failure);
        let denial = |it: &StreamAppend| removed.contains(it.name()).then(|| members.clone());
        let denied = request.appends.iter().map(denial).collect();
        remove_failed(appends, denied, failures);
    }
    Ok(())
}

/// Removes the appends that have a failure in `of_appends`, and moves those into `of_request`.
fn remove_failed(appends: &mut CheckedAppends, of_appends: Failures, of_request: &mut Failures) {
    appends.retain(|index| of_appends[index].is_none());
    let remaining = of_request.iter_mut().filter(|failure| failure.is_none());
    for (place, failure) in remaining.zip(of_appends) {
        *place = failure;
    }
}

/// Applies the rate limits to the permitted appends of a request.
struct Rates<'a> {
    engine: &'a EngineHandle,
    access: &'a Access,
    telemetry: &'a Telemetry,
    head: &'a Head,
    request: &'a MultiAppend,
    limited: Failures,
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
            self.limited[index] = Some(stream_failure(self.telemetry.worker(), limited.into()));
        }
    }

    /// The positions of the selected appends that have no failure.
    fn permitted(&self, selects: impl Fn(&StreamName) -> bool) -> impl Iterator<Item = usize> {
        (0..self.limited.len()).filter(move |index| {
            self.limited[*index].is_none() && selects(self.request.appends[*index].name())
        })
    }
}

/// The body of the response. `decided` has the appends without one of `failures`, up to an error.
fn report<'a>(
    engine: &EngineHandle,
    telemetry: &Telemetry,
    failures: Failures,
    mut decided: impl Iterator<Item = (&'a Sent, Result<Receipt, Refusal>)>,
    unapplied: Option<&Map<String, Value>>,
) -> Result<Vec<u8>, EngineError> {
    let mut out = Vec::with_capacity(failures.len() * RESULT_BYTES);
    out.extend_from_slice(b"{\"results\":[");
    for failure in failures {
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
    stream: Incarnation,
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
                stream: it.tag.incarnation(),
                next_offset: it.next_offset,
                records: it.records,
                producer: it.producer,
                is_closed: it.closed,
                is_repeated: it.repeated,
            },
            MultiReceipt::Created(it) => Self {
                status: if it.fresh { StatusCode::CREATED } else { StatusCode::OK },
                stream: Incarnation { stream: it.id, revision: it.revision },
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
