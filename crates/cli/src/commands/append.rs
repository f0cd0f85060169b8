//! `headwater append`: appends data as one message, line by line, in batches, or in chunks.

mod chunks;
mod joined;
mod json_lines;
mod producer;
mod resume;
mod retry;
mod signals;

use std::borrow::Cow;

use headwater_contract::{AppendResult, FrameResult};
use http::{Method, StatusCode};

use self::json_lines::{Block, Checked, check};
use self::producer::{Producer, ProducerArgs};
use self::resume::EarlierRun;
use self::signals::Job;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::multi_append::{APPENDS_MAX, AtomicAppend};
use crate::client::server_args::ServerArgs;
use crate::client::{Call, Client, Response, batch};
use crate::failure::hint::Subject;
use crate::failure::{Exit, Failure, Outcome, unless_broken_pipe};
use crate::input::{self, Buffer, charset};
use crate::interrupt;
use crate::json;
use crate::output::screen::{Field, Screen, say};

/// Append to a stream.
///
/// Without --chunks, --lines or --batch, all input is one append. On a JSON stream, the input is
/// one or more JSON values, as jq prints them. Each element of an array becomes a message, unless
/// --keep-arrays is given.
///
/// With one of these flags, the command survives a server restart: it retries a request for up to
/// --timeout, and the server stores each byte once.
///
/// With these flags, the command keeps reading for up to 10 s after Ctrl-C or SIGTERM to store a
/// job's last output, and --close then leaves the stream open. --lines and --batch keep reading
/// only from a pipe, and drop an unfinished last line. If more than 1 MiB of input is waiting when
/// the signal arrives, they drop it and stop at once. A job that outlasts the command can get
/// SIGPIPE. To avoid that, ignore the signals: `job | (trap '' INT TERM; exec headwater append …)`.
///
/// If the reader of the --json output exits, the command still stores all of its input.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

    /// Data to append. Without it, or with `-`, stdin is read. Put `--` before data that looks
    /// like a flag or a file name.
    #[arg(value_name = "DATA", allow_hyphen_values = true)]
    data: Option<String>,

    #[command(flatten)]
    pieces: Pieces,

    /// On a JSON stream, store an array as one message. Use it for lines from `read --json`, `tail`
    /// or `export`.
    #[arg(long)]
    keep_arrays: bool,

    /// Content type. Must equal the stream's, which is the default.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,

    /// Close the stream with the last append.
    #[arg(long)]
    close: bool,

    #[command(flatten)]
    producer: ProducerArgs,

    /// Stream-Seq: refuse the append unless this text is greater than the last one, compared byte
    /// by byte.
    #[arg(long = "seq", value_name = "TEXT", conflicts_with_all = ["lines", "batch"])]
    stream_seq: Option<String>,

    /// Refuse the append unless the next record of the JSON stream has this number.
    #[arg(long, value_name = "N", conflicts_with_all = ["lines", "batch"])]
    record_match: Option<u64>,

    /// Refuse the append unless the stream ends at this offset. -1 is the beginning.
    #[arg(
        long,
        value_name = "OFFSET",
        conflicts_with_all = ["lines", "batch"],
        allow_hyphen_values = true
    )]
    expected_offset: Option<String>,

    /// Print one JSON object per append.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

/// How the input is split. Without these flags, it is one append.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
struct Pieces {
    /// Append the output of a job as it arrives, without waiting for the end of a line; not for
    /// JSON streams.
    ///
    /// During an outage, the command buffers up to 64 MiB before it blocks the job, and --timeout
    /// starts only at the end of the input. If the server refuses the data permanently, the job can
    /// still finish.
    #[arg(long, conflicts_with_all = NOT_WITH_CHUNKS)]
    chunks: bool,

    /// Append each line separately, as it arrives. The line break is included, except on JSON
    /// streams, where blank lines are skipped. If a line is not valid JSON, none of a file is
    /// appended, and a pipe is appended up to that line.
    #[arg(long)]
    lines: bool,

    /// Like --lines, but sends batches: if the server refuses a line, it continues with the next
    /// one.
    #[arg(long)]
    batch: bool,
}

/// The arguments for one append or for JSON, and the user's producer: a second run would give its
/// numbers to other chunks.
const NOT_WITH_CHUNKS: [&str; 7] =
    ["stream_seq", "record_match", "expected_offset", "keep_arrays", "id", "epoch", "seq"];

impl Pieces {
    fn is_split(&self) -> bool {
        self.lines || self.batch
    }
}

/// The refusals of a producer's close that say nothing against its epoch.
const NOT_FENCED: [&str; 4] =
    ["PRODUCER_GAP", "PRODUCER_EPOCH_START", "PRODUCER_LIMIT", "STREAM_CLOSED"];

/// The most bytes of a request in which each line is an append of its own.
const SEPARATE_BYTES_MAX: usize = 1 << 20;

const EXAMPLES: &str = "\
Examples:
  headwater append demo/hello 'hello'
  date | headwater append demo/hello
  make 2>&1 | headwater append demo/build --chunks --close
  tail -f app.log | headwater append demo/log --lines
  headwater append demo/events --batch --producer-id import-7 --producer-seq 0 < events.ndjson";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let splits = args.pieces.chunks || args.pieces.is_split();
    input::check_argument(args.data.as_deref(), splits, "`--` before it")?;
    if args.pieces.chunks {
        return chunks::run(args, screen);
    }
    if args.pieces.is_split() && input::has_writer(args.data.as_deref()) {
        return Job::outlast(screen, |job| append(args, screen, Some(job)));
    }
    append(args, screen, None)
}

/// Appends the input as a whole, or by lines.
fn append(args: &Args, screen: Screen, job: Option<&Job>) -> Outcome {
    let mut appender = Appender::open(args, screen, None)?;
    let is_json = json::is_json(&appender.content_type);
    if !args.pieces.is_split() {
        let data = input::whole(args.data.as_deref())?;
        let body = input::body(&data, &appender.content_type, args.keep_arrays, &appender.what)?;
        let data = if is_json { json::without_mark(&data) } else { &data };
        appender.one(&body, args.close).map_err(|failure| {
            if each_line_fits(data, &failure) && can_split(args, data, is_json) {
                return failure.hint("--lines appends each line separately");
            }
            failure
        })?;
        return appender.finish();
    }
    append_lines(&mut appender, job)?;
    interrupt::check_at_once()?;
    appender.finish()
}

/// Appends the input with --lines or --batch, and closes the stream if that was asked for.
fn append_lines(appender: &mut Appender<'_>, job: Option<&Job>) -> Outcome {
    let (args, what) = (appender.args, appender.what.clone());
    let is_json = json::is_json(&appender.content_type);
    let reads_stdin = args.data.as_deref().is_none_or(|data| data == "-");
    if is_json && reads_stdin {
        // A file is checked as a whole before anything is sent.
        input::look_ahead(|lines| check(lines, Checked::new(&what, args.keep_arrays)))?;
    }
    let mut checked = Checked::new(&what, args.keep_arrays);
    let mut warns_of_arrays = is_json && !args.keep_arrays;
    let mut input = job.map_or_else(|| input::lines(args.data.as_deref()), Job::lines);
    let check_finished = || job.map_or(Ok(()), Job::check_finished);
    let set_stored = |bytes| job.into_iter().for_each(|job| job.set_stored(bytes));
    let mut earlier_run = EarlierRun::find(appender)?;
    let mut block_start = 0;
    while let Some(block) = input.next_block()? {
        if block_start == 0 {
            charset::check_beginning(block, &appender.content_type, &what)?;
        }
        if !block.ends_with(b"\n") {
            check_finished().inspect_err(|_| say("the unfinished last line is not stored"))?;
        }
        // Data from a pipe is sent up to the first invalid line.
        let Block { messages, wrong } = if is_json {
            checked.messages(block)
        } else {
            Block { messages: input::split_lines(block).map(Cow::from).collect(), wrong: None }
        };
        let lines: Vec<&[u8]> = messages.iter().map(AsRef::as_ref).collect();
        if warns_of_arrays && lines.iter().copied().any(json::is_array) {
            say("each element of an array becomes a message; --keep-arrays stores lines unchanged");
            warns_of_arrays = false;
        }
        let mut unsent = earlier_run.skip(appender, &lines)?;
        let mut stored = block_start;
        while !unsent.is_empty() {
            let (sent, rest) = unsent.split_at(appender.first_of(unsent)?);
            unsent = rest;
            stored += sent.iter().map(|line| line.len()).sum::<usize>();
            set_stored(stored);
        }
        // This also counts the blank lines.
        block_start += block.len();
        set_stored(block_start);
        if let Some(producer) = &mut appender.producer {
            producer.unconfirmed_since = None;
        }
        if let Some(wrong) = wrong {
            return Err(appender.progress(wrong));
        }
    }
    earlier_run.check_end(appender)?;
    if args.close {
        check_finished()?;
        appender.close()?;
    }
    Ok(())
}

/// Whether `failure` is about a limit of one append, and no line of `data` exceeds that.
fn each_line_fits(data: &[u8], failure: &Failure) -> bool {
    let mut lines = input::split_lines(data);
    match (failure.code(), failure.limit()) {
        (Some("BODY_TOO_LARGE"), Some(limit)) => lines.all(|line| line.len() as u64 <= limit),
        (Some("TOO_MANY_MESSAGES"), _) => !lines.any(json::is_array),
        _ => false,
    }
}

/// Whether the same command with --lines would accept `data`.
fn can_split(args: &Args, data: &[u8], is_json: bool) -> bool {
    let has_condition =
        args.stream_seq.is_some() || args.record_match.is_some() || args.expected_offset.is_some();
    !has_condition
        && (!is_json || Checked::new("", args.keep_arrays).messages(data).wrong.is_none())
}

/// The fields for the result of an append in an atomic request.
fn receipt(AppendResult { outcome, .. }: AppendResult, duplicate: bool) -> Vec<Field> {
    vec![
        ("next_offset", outcome.details.next_offset.into()),
        ("record_start", outcome.record_start.into()),
        ("record_next", outcome.record_next.into()),
        ("closed", outcome.details.closed.unwrap_or(false).into()),
        ("duplicate", duplicate.into()),
    ]
}

/// Sends appends one after the other and counts them.
struct Appender<'a> {
    client: Client,
    what: String,
    content_type: String,
    producer: Option<Producer>,
    /// Set when the server has refused a temporary producer. Requests are then not repeated.
    lacks_room_for_producer: bool,
    /// The limit for joined lines. It falls if the server or a proxy has a lower one.
    joined_bytes_max: usize,
    /// The input of --chunks. Requests are repeated for as long as its writer is running.
    buffer: Option<&'a Buffer>,
    /// Number of successful appends.
    sent: u64,
    /// Number of lines that an earlier run has stored.
    skipped: u64,
    /// Result fields of the last append.
    last: Vec<Field>,
    /// Set when the reader of stdout has gone.
    has_lost_reader: bool,
    args: &'a Args,
    screen: Screen,
}

impl<'a> Appender<'a> {
    /// Looks up the stream's content type, unless the command line has it.
    fn open(args: &'a Args, screen: Screen, buffer: Option<&'a Buffer>) -> Result<Self, Failure> {
        let mut appender = Self {
            client: Client::new(&args.server)?,
            what: format!("append to {}", args.stream),
            content_type: args.content_type.clone().unwrap_or_default(),
            producer: Producer::of(&args.producer),
            lacks_room_for_producer: false,
            joined_bytes_max: batch::BYTES_MAX,
            buffer,
            sent: 0,
            skipped: 0,
            last: Vec::new(),
            has_lost_reader: false,
            args,
            screen,
        };
        if args.content_type.is_none() {
            let head = || appender.client.head(&args.stream, None, &args.pin, &appender.what);
            let head = if args.pieces.chunks { appender.send_repeatable(head) } else { head() }?;
            head.promised("content-type")?.clone_into(&mut appender.content_type);
        }
        charset::check_argument(args.data.as_deref(), &appender.content_type, &appender.what)?;
        Ok(appender)
    }

    /// Sends one append, and closes the stream if `close` is set.
    fn one(&mut self, data: &[u8], close: bool) -> Outcome {
        let args = self.args;
        let sent = self.send_lines(|appender| {
            appender
                .call(None)
                .header_if("stream-seq", args.stream_seq.as_deref())
                .header_if("stream-record-match", args.record_match)
                .header_if("stream-expected-offset", args.expected_offset.as_deref())
                .header_if("stream-closed", close.then_some("true"))
                .send_bytes(data)
        });
        let response = sent.map_err(|failure| self.progress(failure))?;
        let duplicate = self.is_duplicate(&response);
        if duplicate {
            self.check_duplicate(response.number("producer-seq").as_u64())?;
        }
        self.count(1);
        let mut fields = response.receipt();
        if close {
            let closed = self.close_if_open(response).map_err(|failure| self.progress(failure))?;
            fields.retain(|(name, _)| *name != "closed");
            fields.push(("closed", closed.flag("stream-closed").into()));
        }
        fields.push(("duplicate", duplicate.into()));
        self.appended(fields)
    }

    /// Appends as many of `lines` as one request takes, and returns their number.
    fn first_of(&mut self, lines: &[&[u8]]) -> Result<usize, Failure> {
        if let Some(count) = self.join(lines)? {
            return Ok(count);
        }
        let is_batch = self.args.pieces.batch;
        // The first response names the incarnation, with which the later lines can be joined.
        let is_first = self.sent == 0 && self.args.pin.incarnation().is_none();
        let count_max = match (is_batch, is_first) {
            (true, _) => batch::FRAMES_MAX,
            (false, true) => 1,
            (false, false) => APPENDS_MAX,
        };
        let lines = batch::first(lines, count_max, SEPARATE_BYTES_MAX);
        if is_batch { self.batch(lines) } else { self.each(lines) }.map(|()| lines.len())
    }

    /// Appends each line separately, up to the first one that is refused. Lines share a request if
    /// the server accepts all of them.
    fn each(&mut self, mut lines: &[&[u8]]) -> Outcome {
        // The first response names the incarnation, and shows that the server is Headwater.
        if let (None, [first, rest @ ..]) = (self.args.pin.incarnation(), lines) {
            self.one(first, false)?;
            lines = rest;
        }
        let sent = self.send_lines(|appender| {
            if lines.len() > 1 { appender.send_atomic(lines, 1) } else { Ok(None) }
        });
        let results = match sent {
            Ok(Some(results)) => results,
            Err(failure) if !failure.is_refusal() => return Err(self.progress(failure)),
            Ok(None) | Err(_) => return lines.iter().try_for_each(|line| self.one(line, false)),
        };
        let is_own = self.has_users_producer();
        let is_duplicate = |result: &AppendResult| is_own && result.duplicate == Some(true);
        if results.iter().any(is_duplicate) {
            self.check_duplicate(None)?;
        }
        self.count(results.len() as u64);
        results.into_iter().try_for_each(|result| {
            let duplicate = is_duplicate(&result);
            self.appended(receipt(result, duplicate))
        })
    }

    /// Sends one append for every `count` lines. Returns `None` if the server lacks the route.
    fn send_atomic(
        &self,
        lines: &[&[u8]],
        count: usize,
    ) -> Result<Option<Vec<AppendResult>>, Failure> {
        let Args { stream, pin, .. } = self.args;
        let request = AtomicAppend::new(&self.client, stream, pin, &self.content_type);
        let Some(mut request) = request else { return Ok(None) };
        let is_json = json::is_json(&self.content_type);
        for (lines, index) in lines.chunks(count).zip(0..) {
            let mut messages = Vec::with_capacity(lines.len());
            for &line in lines {
                if is_json && json::is_array(line) {
                    let Ok(elements) = json::messages(line) else { return Ok(None) };
                    messages.extend(elements);
                } else {
                    messages.push(line);
                }
            }
            request.push(&messages).producer = self.producer.as_ref().map(|it| it.stamp(index));
        }
        request.send(&self.what)
    }

    /// Sends many appends in one request. If one is refused, the server still processes the later
    /// ones. The first refusal is returned after all results are counted.
    fn batch(&mut self, lines: &[&[u8]]) -> Outcome {
        let sent = self.send_lines(|appender| appender.send_batch(lines));
        let results = sent.map_err(|failure| self.progress(failure))?;
        let Some((index, failure)) = self.count_results(&results)? else { return Ok(()) };
        // The server has refused the later lines only for the gap in the producer's numbers.
        let later = lines.get(index + 1..).unwrap_or_default();
        if self.producer.take_if(|producer| producer.is_temporary).is_some() && !later.is_empty() {
            let results = self.send_batch(later).map_err(|failure| self.progress(failure))?;
            self.count_results(&results)?;
        }
        Err(self.progress(failure))
    }

    /// Returns the status and the members of each result.
    fn send_batch(&self, lines: &[&[u8]]) -> Result<Vec<(StatusCode, FrameResult)>, Failure> {
        let mut response = self.call(Some("append-batch")).send_bytes(&batch::frames(lines))?;
        let with_status = |result| Some((batch::status(&result)?, result));
        let results: Vec<FrameResult> = response.parse()?;
        let results: Option<Vec<_>> = results.into_iter().map(with_status).collect();
        let why = "the response to a batch is not a list of results";
        let results = results.ok_or_else(|| response.protocol_error(why))?;
        let is_temporary = self.producer.as_ref().is_some_and(|producer| producer.is_temporary);
        if let Some((status, first)) = results.first().filter(|(status, _)| !status.is_success()) {
            let failure = self.refused(*status, first);
            if is_temporary && retry::refuses_producer(&failure) {
                return Err(failure);
            }
        }
        Ok(results)
    }

    /// Counts the appends of a batch. Returns the first refusal, with its index.
    fn count_results(
        &mut self,
        results: &[(StatusCode, FrameResult)],
    ) -> Result<Option<(usize, Failure)>, Failure> {
        let mut refused = None;
        for (index, (status, result)) in results.iter().enumerate() {
            if status.is_success() {
                self.count(1);
                let offset = Some(result.stream_next_offset.as_str()).filter(|it| !it.is_empty());
                self.appended(vec![
                    ("next_offset", offset.into()),
                    ("record_start", result.stream_record_start.into()),
                    ("record_next", result.stream_record_next.into()),
                    ("closed", false.into()),
                    ("duplicate", false.into()),
                ])?;
            } else if refused.is_none() {
                refused = Some((index, self.refused(*status, result)));
            }
        }
        Ok(refused)
    }

    fn count(&mut self, appends: u64) {
        self.sent += appends;
        if let Some(producer) = &mut self.producer {
            producer.next_seq = producer.next_seq.saturating_add(appends);
        }
    }

    /// Closes the stream after the last line.
    fn close(&mut self) -> Outcome {
        // A repeated close changes nothing, so it needs no temporary producer.
        self.producer.take_if(|producer| producer.is_temporary);
        let closed = self.send_repeatable(|| self.send_close());
        let response = closed.map_err(|failure| self.progress(failure))?;
        self.appended(response.receipt())
    }

    fn send_close(&self) -> Result<Response, Failure> {
        // With the producer's headers, so that a fenced one cannot close it.
        match self.call(None).header("stream-closed", "true").send_bytes(b"") {
            Ok(response) => self.close_if_open(response),
            // The producer is not fenced, and a close has no messages whose order would matter.
            Err(failure) if failure.code().is_some_and(|code| NOT_FENCED.contains(&code)) => {
                self.client.close(&self.args.stream, &self.args.pin)
            }
            refused => refused,
        }
    }

    /// The server takes a close for a duplicate if an earlier run has used its sequence number, and
    /// leaves the stream open. The close is then sent again with the producer's next number.
    fn close_if_open(&self, response: Response) -> Result<Response, Failure> {
        if response.flag("stream-closed") || !self.is_duplicate(&response) {
            return Ok(response);
        }
        let next_seq = response.number("producer-seq").as_u64().map(|last| last + 1);
        let call = self.call_numbered(None, next_seq);
        let response = call.header("stream-closed", "true").send_bytes(b"")?;
        if !response.flag("stream-closed") {
            let reason = "another process appends with the same producer id and epoch";
            let message = format!("cannot close {}: {reason}", self.args.stream);
            return Err(Failure::new(Exit::Failed, message));
        }
        Ok(response)
    }

    /// Prints the summary, unless --json has printed each append.
    fn finish(self) -> Outcome {
        if self.args.json || self.last.is_empty() {
            return Ok(());
        }
        let mut fields: Vec<Field> = vec![("appends", self.sent.into())];
        if self.args.pieces.is_split() && self.has_users_producer() {
            fields.push(("duplicates", self.skipped.into()));
        }
        fields.extend(self.last);
        self.screen.record(&fields, false)
    }

    fn call(&self, resource: Option<&str>) -> Call<'_> {
        self.call_numbered(resource, self.producer.as_ref().map(|producer| producer.next_seq))
    }

    fn call_numbered(&self, resource: Option<&str>, seq: Option<u64>) -> Call<'_> {
        let call = self.client.stream_call(Method::POST, &self.args.stream, resource, &self.what);
        let call = call.pinned(&self.args.pin).header("content-type", &self.content_type);
        match (&self.producer, seq) {
            (Some(producer), Some(seq)) => producer.number(call, seq),
            _ => call,
        }
    }

    fn has_users_producer(&self) -> bool {
        self.producer.as_ref().is_some_and(|producer| !producer.is_temporary)
    }

    /// With producer numbers, the server answers 200 for a new append and 204 for a duplicate.
    fn is_duplicate(&self, response: &Response) -> bool {
        self.has_users_producer() && response.status() == StatusCode::NO_CONTENT
    }

    fn appended(&mut self, fields: Vec<Field>) -> Outcome {
        if !self.args.json {
            self.last = fields;
        } else if !self.has_lost_reader {
            let printed = self.screen.record(&fields, true);
            self.has_lost_reader = matches!(printed, Err(Failure::BrokenPipe));
            unless_broken_pipe(printed)?;
        }
        Ok(())
    }

    fn refused(&self, status: StatusCode, result: &FrameResult) -> Failure {
        let what = format!("cannot {}", self.what);
        let stream = &self.args.stream;
        let subject = Subject::stream(stream, self.client.bucket(stream));
        Failure::refused(&what, status, &batch::problem(result), &subject)
    }

    /// Prints the number of successful appends, so that the user can resend the rest. Sets the
    /// hints that name flags of this command.
    fn progress(&self, failure: Failure) -> Failure {
        if self.args.pieces.is_split() && self.sent > 0 {
            say(format_args!("{} appends to {} succeeded", self.sent, self.args.stream));
        }
        match failure.code() {
            Some("CONTENT_TYPE_MISMATCH") if self.args.content_type.is_some() => {
                failure.hint("omit --content-type to use the stream's content type")
            }
            Some("RECORDS_NEED_JSON") => {
                failure.hint("only JSON streams have records; --expected-offset works on all")
            }
            _ => failure,
        }
    }
}
