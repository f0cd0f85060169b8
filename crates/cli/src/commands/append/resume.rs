//! Continues an earlier run of `--lines` or `--batch` with the same producer.
//!
//! The server drops each line whose sequence number is used, whatever its content. So the command
//! skips these lines itself, and goes on only if the stream has them.

use std::collections::VecDeque;
use std::ops::Range;

use blake3::Hash;
use headwater_contract::{Producer, member};
use http::Method;
use serde_json::Value;

use super::Appender;
use crate::client::page::FRAMES;
use crate::client::{Response, typed};
use crate::copy::stream_reader::page::frames;
use crate::failure::{Exit, Failure, Outcome};
use crate::json;

/// Of the skipped messages, this many last ones are compared.
const COMPARED_MAX: usize = 100_000;
/// They are looked for among this many records, since other writers can have appended in between.
const SEARCHED_MAX: u64 = 1_000_000;
/// The fewest records by which that search goes back at a time.
const STEP_MIN: u64 = 1_000;

/// What the producer has stored under the numbers of this run.
pub(super) enum EarlierRun {
    /// There is nothing more to skip.
    None,
    /// The server does not tell. The response to the first line will.
    Unknown,
    /// This many lines, in a stream that does not show which messages they are.
    WithoutRecords(u64),
    Stored(Stored),
}

pub(super) struct Stored {
    /// The number of its lines.
    lines: u64,
    /// How many of these the input has not had yet.
    missing: u64,
    /// The record after its last one.
    end: u64,
    /// The last messages of the skipped lines.
    hashes: VecDeque<Hash>,
}

impl EarlierRun {
    pub(super) fn find(appender: &Appender<'_>) -> Result<Self, Failure> {
        let Some(producer) = &appender.producer else { return Ok(Self::None) };
        let Appender { client, args, what, .. } = appender;
        let call = client.stream_call(Method::GET, &args.stream, Some("producers"), what);
        let call = call.pinned(&args.pin).query("prefix", &producer.id).query("limit", 1);
        let page = match appender.send_repeatable(|| call.send()?.json()) {
            Err(failure) if failure.is_transient() => return Err(failure),
            page => page.unwrap_or_default(),
        };
        let listed = typed::parse::<Vec<Producer>>(&page[member!(ProducerListing.producers)]);
        let Ok(listed) = listed else { return Ok(Self::Unknown) };
        let is_own = |it: &&Producer| it.producer_id == producer.id && it.epoch == producer.epoch;
        let Some(state) = listed.iter().find(is_own) else { return Ok(Self::None) };
        let Some(lines) = appender.used_up_to(state.seq) else { return Ok(Self::None) };
        Ok(match state.record_next {
            None => Self::WithoutRecords(lines),
            // The producer has closed the stream, which the server will say.
            Some(end) if state.record_start == Some(end) => Self::Unknown,
            Some(end) => {
                Self::Stored(Stored { lines, missing: lines, end, hashes: VecDeque::new() })
            }
        })
    }

    /// Returns those of the next `lines` that are still to be sent.
    pub(super) fn skip<'a>(
        &mut self,
        appender: &mut Appender<'_>,
        lines: &'a [&'a [u8]],
    ) -> Result<&'a [&'a [u8]], Failure> {
        let rest = match (&mut *self, lines) {
            (Self::None, _) | (_, []) => return Ok(lines),
            // The result of a batch would not show a duplicate.
            (Self::Unknown, [first, rest @ ..]) => appender.one(first, false).map(|()| rest)?,
            (Self::WithoutRecords(used), _) => {
                return Err(
                    appender.numbers_used(*used, "they can be compared only on a JSON stream")
                );
            }
            (Self::Stored(stored), _) => {
                let len = lines.len().min(usize::try_from(stored.missing).unwrap_or(usize::MAX));
                stored.add(&lines[..len]);
                if stored.missing > 0 {
                    return Ok(&[]);
                }
                stored.confirm(appender)?;
                &lines[len..]
            }
        };
        *self = Self::None;
        Ok(rest)
    }

    /// At the end of the input: fails if lines were skipped, but not compared.
    pub(super) fn check_end(&self, appender: &Appender<'_>) -> Outcome {
        match self {
            Self::Stored(stored) if stored.missing < stored.lines => {
                Err(appender.numbers_used(stored.lines, "this input has fewer lines"))
            }
            _ => Ok(()),
        }
    }
}

impl Stored {
    fn add(&mut self, lines: &[&[u8]]) {
        self.missing -= lines.len() as u64;
        for message in lines.iter().flat_map(|line| json::messages(line).unwrap_or_default()) {
            if self.hashes.len() == COMPARED_MAX {
                self.hashes.pop_front();
            }
            self.hashes.push_back(hash(message));
        }
    }

    /// Counts the skipped lines as duplicates, if the stream has them.
    fn confirm(&mut self, appender: &mut Appender<'_>) -> Outcome {
        let Appender { client, args, what, .. } = &*appender;
        let head = appender.send_repeatable(|| client.head(&args.stream, None, &args.pin, what));
        let compared = head.and_then(|head| Ok((self.is_in_stream(appender, &head)?, head)));
        let head = match compared {
            Ok((true, head)) => head,
            Ok((false, _)) => return Err(appender.numbers_used(self.lines, "this input differs")),
            Err(failure) if failure.is_refusal() && !failure.is_conflict() => {
                let why = format!("they cannot be compared: {}", failure.reason());
                return Err(appender.numbers_used(self.lines, &why));
            }
            Err(failure) => return Err(failure),
        };
        appender.skipped = self.lines;
        if let Some(producer) = &mut appender.producer {
            producer.next_seq += self.lines;
        }
        let mut fields = head.receipt();
        fields.retain(|(name, _)| !name.starts_with("record_"));
        fields.splice(1..1, [("record_start", Value::Null), ("record_next", Value::Null)]);
        fields.push(("duplicate", true.into()));
        (0..self.lines).try_for_each(|_| appender.appended(fields.clone()))
    }

    /// Whether the last skipped message is the producer's last record, and the others precede it in
    /// their order, as far as the stream retains them.
    fn is_in_stream(&mut self, appender: &Appender<'_>, head: &Response) -> Result<bool, Failure> {
        let mut end = self.end.saturating_sub(1);
        if self.hashes.pop_back() != read_hashes(appender, end..self.end)?.pop() {
            return Ok(false);
        }
        let retained = head.number("stream-record-first").as_u64().unwrap_or(0);
        let oldest = retained.max(self.end.saturating_sub(SEARCHED_MAX));
        while end > oldest && !self.hashes.is_empty() {
            let start = end.saturating_sub(STEP_MIN.max(self.hashes.len() as u64)).max(oldest);
            for found in read_hashes(appender, start..end)?.iter().rev() {
                self.hashes.pop_back_if(|expected| expected == found);
            }
            end = start;
        }
        Ok(self.hashes.is_empty() || (retained > 0 && end <= retained))
    }
}

fn hash(message: &[u8]) -> Hash {
    blake3::hash(message.trim_ascii())
}

fn read_hashes(appender: &Appender<'_>, records: Range<u64>) -> Result<Vec<Hash>, Failure> {
    let Appender { client, args, what, .. } = appender;
    let (mut hashes, mut next) = (Vec::new(), records.start);
    while next < records.end {
        let call = client.stream_call(Method::GET, &args.stream, None, what).pinned(&args.pin);
        let call = call.query("record", next).query("max_records", records.end - next);
        let call = call.header("accept", FRAMES);
        let response = appender.send_repeatable(|| call.send())?;
        let no_progress = response.protocol_error(format_args!("record {next} is missing"));
        let start = next;
        frames(response, Response::into_reader, &mut |message| {
            hashes.push(hash(message));
            next += 1;
            Ok(())
        })?;
        if next == start {
            return Err(no_progress);
        }
    }
    Ok(hashes)
}

impl Appender<'_> {
    /// Fails if the server has dropped a line as a duplicate, although this run has sent it only
    /// once. `last_seq` is the producer's last sequence number.
    pub(super) fn check_duplicate(&self, last_seq: Option<u64>) -> Outcome {
        let is_retry = self.producer.as_ref().is_some_and(|it| it.unconfirmed_since.is_some());
        let lines = last_seq.and_then(|last| self.used_up_to(last));
        // A retry can have stored its own line, but no later one.
        if !self.args.pieces.is_split() || (is_retry && lines.is_none_or(|lines| lines == 1)) {
            return Ok(());
        }
        Err(self.progress(match lines.filter(|_| self.sent + self.skipped == 0) {
            Some(lines) => self.numbers_used(lines, "they cannot be compared with this input"),
            None => Failure::new(Exit::Conflict, format!("cannot {}", self.what))
                .causes(["another process appends with the same producer id and epoch"]),
        }))
    }

    /// How many of this run's sequence numbers are used, if any.
    fn used_up_to(&self, last_seq: u64) -> Option<u64> {
        Some(last_seq.checked_sub(self.producer.as_ref()?.next_seq)?.saturating_add(1))
    }

    /// The failure if an earlier run has stored `lines` lines that may not be those of this one.
    fn numbers_used(&self, lines: u64, why: &str) -> Failure {
        let next = self.producer.as_ref().map_or(0, |it| it.next_seq).saturating_add(lines);
        let blank = if json::is_json(&self.content_type) { " that are not blank" } else { "" };
        Failure::new(Exit::Conflict, format!("cannot {}; nothing was stored", self.what))
            .causes([format!(
                "an earlier run has stored {lines} lines with this producer's numbers, and {why}"
            )])
            .hint(format!(
                "for new input, pass --producer-seq {next} or another --producer-id; to continue \
                 the same input, pass --producer-seq {next} and omit its first {lines} lines{blank}"
            ))
    }
}
