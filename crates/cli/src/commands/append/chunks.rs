//! `append --chunks`: appends the output of a job as it arrives.
//!
//! The job must not notice the server. So its output is read from the start, even during an outage,
//! and up to its end, even after a refusal.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use http::StatusCode;

use super::{Appender, Args, signals};
use crate::client::Response;
use crate::copy::cut;
use crate::failure::{Exit, Failure, Outcome};
use crate::input::{self, Buffer, charset};
use crate::interrupt::{Ending, SIGNAL_DELAY_MAX};
use crate::output::screen::Screen;
use crate::text::unfinished_character_len;
use crate::{interrupt, json};

/// The largest chunk. Common proxies accept this size by default.
const CHUNK_BYTES_MAX: usize = 1 << 20;
/// The longest character of UTF-8. The limit for chunks is never lower.
const CHARACTER_BYTES_MAX: usize = 4;
/// The shortest time between two chunks that are not full, so that small writes share a request.
const CHUNK_INTERVAL: Duration = Duration::from_millis(10);

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let output = Arc::new(JobOutput {
        buffer: input::buffer(args.data.as_deref()),
        stored: AtomicU64::new(0),
    });
    let interrupted = Arc::clone(&output);
    interrupt::on_signal_unless_ignored(Ending::ExitCode, move || {
        let output = Arc::clone(&interrupted);
        thread::spawn(move || output.end_after_signal());
    })?;
    match append(args, screen, &output) {
        Err(failure) if output.buffer.has_writer() => Err(output.discard_after(failure, screen)),
        outcome => outcome,
    }
}

fn append(args: &Args, screen: Screen, output: &JobOutput) -> Outcome {
    let appender = Appender::open(args, screen, Some(&output.buffer)).map_err(with_hint)?;
    if json::is_json(&appender.content_type) {
        let what = format!("cannot {}: --chunks would cut its JSON messages", appender.what);
        return Err(Failure::new(Exit::Usage, what).hint("--lines appends one value per line"));
    }
    let mut sender = Sender {
        is_utf8_text: is_utf8_text(&appender.content_type),
        appender,
        output,
        pending: Vec::new(),
        len_max: CHUNK_BYTES_MAX,
        accepted_len: Cell::new(0),
        unconfirmed_len: Cell::new(None),
    };
    sender.send_all()?;
    let mut appender = sender.appender;
    if args.close {
        thread::sleep(SIGNAL_DELAY_MAX);
        interrupt::check_at_once()?;
        appender.close()?;
    }
    interrupt::check_at_once()?;
    appender.finish()
}

fn with_hint(failure: Failure) -> Failure {
    if failure.code() == Some("FORBIDDEN") {
        return failure.hint("pass --content-type if the credential may append, but not read");
    }
    failure
}

fn is_utf8_text(content_type: &str) -> bool {
    cut::is_text(content_type) && charset::of(content_type).is_none_or(|it| charset::is_utf8(&it))
}

/// The input of the command, and how much of it the server has.
struct JobOutput {
    buffer: Buffer,
    /// The number of bytes that the server has confirmed.
    stored: AtomicU64,
}

impl JobOutput {
    /// Reports `failure` at once, and lets the job finish. Returns the last error of the command.
    fn discard_after(&self, failure: Failure, screen: Screen) -> Failure {
        let Failure::Reported(report) = &failure else { return failure };
        failure.report(screen);
        self.buffer.discard_rest();
        Failure::new(report.exit, self.progress())
    }

    /// Ends the process, unless the command finishes in time.
    fn end_after_signal(&self) {
        signals::wait_for_deadline(|| self.buffer.end());
        interrupt::set_exit_note(self.progress());
        interrupt::exit_now();
    }

    fn progress(&self) -> String {
        let stored = self.stored.load(Ordering::Relaxed);
        format!("the server has confirmed {stored} of {} bytes of input", self.buffer.total())
    }
}

/// Sends one chunk after the other.
struct Sender<'a> {
    appender: Appender<'a>,
    output: &'a JobOutput,
    is_utf8_text: bool,
    /// The bytes that were taken from the buffer, and are not stored yet.
    pending: Vec<u8>,
    /// The limit for a chunk. It falls if the server or a proxy has a lower one.
    len_max: usize,
    /// The longest chunk that was accepted since the last failure.
    accepted_len: Cell<usize>,
    /// The length of the present chunk in its last attempt that may have been stored.
    unconfirmed_len: Cell<Option<usize>>,
}

impl Sender<'_> {
    fn send_all(&mut self) -> Outcome {
        loop {
            let room = self.len_max.saturating_sub(self.pending.len());
            let needs_input = self.chunk_len(false) == 0;
            let has_ended = needs_input && self.output.buffer.take(&mut self.pending, room)? == 0;
            if has_ended && self.pending.is_empty() {
                return Ok(());
            }
            if self.appender.sent == 0 {
                let Appender { content_type, what, .. } = &self.appender;
                charset::check_beginning(&self.pending, content_type, what)?;
            }
            let begun = Instant::now();
            let is_full = self.pending.len() >= self.len_max;
            self.send_chunk(has_ended)?;
            if !is_full {
                thread::sleep(CHUNK_INTERVAL.saturating_sub(begun.elapsed()));
            }
        }
    }

    /// Stores the beginning of the pending bytes, unless that is only a part of a character.
    fn send_chunk(&mut self, has_ended: bool) -> Outcome {
        loop {
            let len = self.chunk_len(has_ended);
            if len == 0 {
                return Ok(());
            }
            match self.send(len) {
                Ok(response) => return self.confirm(len, &response),
                Err(failure) => self.len_max = lower_limit(len, failure)?,
            }
        }
    }

    /// An unfinished character waits for its rest, or for the end of the input.
    fn chunk_len(&self, has_ended: bool) -> usize {
        let len = self.pending.len().min(self.len_max);
        if self.is_utf8_text && !has_ended {
            return len - unfinished_character_len(&self.pending[..len]);
        }
        len
    }

    fn send(&mut self, len: usize) -> Result<Response, Failure> {
        let chunk = &self.pending[..len];
        // The server may have room again, and only a producer outlasts an outage.
        self.appender.lacks_room_for_producer = false;
        let sent = self.appender.send_lines(|appender| {
            let call = appender.call(None);
            let is_known_to_fit = len <= self.accepted_len.get();
            let sent =
                if is_known_to_fit { call.send_at_once(chunk) } else { call.send_bytes(chunk) };
            sent.inspect_err(|failure| {
                self.accepted_len.set(0);
                if !failure.is_refusal() {
                    self.unconfirmed_len.set(Some(len));
                }
            })
        });
        sent.map_err(|failure| self.appender.progress(failure))
    }

    fn confirm(&mut self, sent_len: usize, response: &Response) -> Outcome {
        // A repetition confirms an earlier attempt, which may have had a higher limit.
        let is_repetition = response.status() == StatusCode::NO_CONTENT;
        let len = self.unconfirmed_len.take().filter(|_| is_repetition).unwrap_or(sent_len);
        self.pending.drain(..len);
        self.output.stored.fetch_add(len as u64, Ordering::Relaxed);
        self.accepted_len.set(self.accepted_len.get().max(sent_len));
        self.appender.count(1);
        if let Some(producer) = &mut self.appender.producer {
            producer.unconfirmed_since = None;
        }
        let mut fields = response.receipt();
        fields.push(("duplicate", false.into()));
        self.appender.appended(fields)
    }
}

/// The next limit, if `failure` says that a chunk of `len` bytes is too large.
fn lower_limit(len: usize, failure: Failure) -> Result<usize, Failure> {
    if failure.status() != Some(StatusCode::PAYLOAD_TOO_LARGE) || len <= CHARACTER_BYTES_MAX {
        return Err(failure);
    }
    // A proxy does not name its limit.
    let named = failure.limit().and_then(|limit| usize::try_from(limit).ok());
    Ok(named.filter(|limit| *limit < len).unwrap_or(len / 2).max(CHARACTER_BYTES_MAX))
}
