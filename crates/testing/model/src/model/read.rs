//! Reads (GET and HEAD): catch-up, long-poll and SSE, by offset or record.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::{
    Answer, At, Key, Model, PAGE_BYTES, Stream, media_type, offset, parse_number, parse_offset,
};
use crate::ask::{Ask, Body, Expect};

/// The beginning of an offset in the form of other servers.
const FOREIGN: &str = "0000000000000000_";

const NDJSON: &str = "application/x-ndjson";
const RECORDS: &str = "application/vnd.durable-stream-records+ndjson";
const ENVELOPE: &str = "application/vnd.durable-stream-record+json";

/// Start position in the request.
enum Start {
    Offset(At),
    LastBytes(u64),
    Record(u64),
    LastRecords(u64),
}

impl Model {
    pub(super) fn head(&mut self, key: &Key) -> Answer {
        let stream = self.stream(key)?;
        Ok(stream.head())
    }

    pub(super) fn read(&mut self, ask: &Ask, key: &Key) -> Answer {
        let now = self.now;
        let live = live_mode(ask);
        let stream = self.stream(key)?;
        let (mut start, mut max) = start(ask)?;
        let max_bytes = max_bytes(ask)?;
        let foreign = ask.param("offset").and_then(|at| at.strip_prefix(FOREIGN));
        if stream.imported && foreign.is_some_and(|at| at.parse() != Ok(0)) {
            return Err(Expect::problem(400, "INVALID_OFFSET"));
        }
        let last = ask.header("last-event-id").filter(|_| live == Some("sse"));
        let last = last.and_then(|id| parse_number(id, 20));
        if last.is_some_and(|last| last < stream.retained) {
            return Err(stream.trimmed());
        }
        if !stream.is_json()
            && (max.is_some() || !matches!(start, Start::Offset(_) | Start::LastBytes(_)))
        {
            return Err(Expect::problem(400, "RECORDS_NEED_JSON"));
        }
        if let Some(last) = last {
            (start, max) = stream.reconnect(ask, last, (start, max))?;
        }
        let from = stream.locate(&start)?;
        stream.renew(now, live.is_none());
        let max = max.unwrap_or(u64::MAX);
        let has_envelopes = stream.is_json() && ask.param("record_view") == Some("envelope");
        let is_beyond_tail = from > stream.tail();
        if live == Some("sse") {
            let events = stream.events(from, max, has_envelopes);
            return Ok(events.flag("stream-beyond-tail", is_beyond_tail));
        }
        let now =
            matches!(start, Start::Offset(At::Now) | Start::LastBytes(0) | Start::LastRecords(0));
        let accept = if has_envelopes { Some(RECORDS) } else { ask.header("accept") };
        let is_whole = live.is_none()
            && max_bytes.is_none()
            && ask.param("max_records").is_none()
            && ask.param("record_view") != Some("envelope")
            && !accept.is_some_and(|kind| [NDJSON, RECORDS].contains(&kind));
        let bytes = if is_whole { u64::MAX } else { PAGE_BYTES.min(max_bytes.unwrap_or(u64::MAX)) };
        let page = stream.page(from, (max, bytes), live.is_some(), now && live.is_none(), accept);
        Ok(page.flag("stream-beyond-tail", is_beyond_tail))
    }

    pub(super) fn download(&mut self, key: &Key) -> Answer {
        let now = self.now;
        let stream = self.stream(key)?;
        stream.renew(now, true);
        let mut expect = Expect::empty(200)
            .with("content-type", &stream.content_type)
            .with("stream-next-offset", offset(stream.tail()))
            .with("stream-up-to-date", "true")
            .flag("stream-closed", stream.closed)
            .with("etag", "\"*")
            .with_some("stream-record-start", stream.is_json().then_some(stream.first()))
            .with_some("stream-record-next", stream.is_json().then_some(stream.next()));
        expect.body = Body::Exact(stream.body(&(stream.first()..stream.next()), None));
        Ok(stream.facts(expect))
    }
}

impl Stream {
    /// The offset at which a read begins that is not refused.
    pub(super) fn start_of(&self, ask: &Ask) -> u64 {
        start(ask).and_then(|(start, _)| self.locate(&start)).expect("the read has succeeded")
    }

    /// The rest of an SSE read after the event `last`, or the 204 if there is none.
    fn reconnect(
        &self,
        ask: &Ask,
        last: u64,
        (start, max): (Start, Option<u64>),
    ) -> Result<(Start, Option<u64>), Expect> {
        let record = self.record_at(last);
        if record.is_none() && ask.param("incarnation").is_none() {
            match start {
                Start::Offset(At::Number(at)) if at == last => {}
                Start::Offset(At::Number(_)) => return Ok((Start::Offset(At::Start), max)),
                _ => return Ok((start, max)),
            }
        }
        let sent = match (start, record) {
            (Start::Record(first), Some(record)) => record.saturating_sub(first),
            _ => 0,
        };
        let left = max.map(|max| max.saturating_sub(sent));
        let is_closed = self.closed && last >= self.tail();
        if is_closed || left == Some(0) {
            let next = offset(last.min(self.tail()));
            return Err(Expect::empty(204)
                .with("stream-next-offset", next)
                .flag("stream-closed", is_closed)
                .flag("stream-beyond-tail", last > self.tail()));
        }
        Ok((Start::Offset(At::Number(last)), left))
    }

    /// Converts the start position to an offset.
    fn locate(&self, start: &Start) -> Result<u64, Expect> {
        match *start {
            Start::Offset(At::Start) if self.is_trimmed() => Err(self.trimmed()),
            Start::Offset(At::Start) => Ok(0),
            Start::Offset(At::Oldest) => Ok(self.retained),
            Start::Offset(At::Now) => Ok(self.tail()),
            Start::Offset(At::Number(at)) if at < self.retained => Err(self.trimmed()),
            Start::Offset(At::Number(at)) if at < self.tail() && self.record_at(at).is_none() => {
                Err(Expect::problem(400, "OFFSET_NOT_A_BOUNDARY"))
            }
            Start::Offset(At::Number(at)) => Ok(at),
            Start::LastBytes(count) => {
                let byte = self.tail().saturating_sub(count).max(self.retained);
                Ok(self.boundaries().into_iter().rfind(|start| *start <= byte).unwrap_or(0))
            }
            Start::Record(n) if n < self.first() => Err(self.trimmed()),
            Start::Record(n) if n > self.next() => {
                Err(Expect::problem(400, "RECORD_OUT_OF_RANGE")
                    .with("stream-record-next", self.next()))
            }
            Start::Record(n) => Ok(self.offset_of(n)),
            Start::LastRecords(k) => {
                Ok(self.offset_of(self.next().saturating_sub(k).max(self.first())))
            }
        }
    }

    /// The response for discarded history.
    pub(super) fn trimmed(&self) -> Expect {
        let snapshot = self.snapshot.as_ref();
        Expect::problem(410, "OFFSET_TRIMMED")
            .with("stream-retained-offset", offset(self.retained))
            .with("stream-next-offset", offset(self.tail()))
            .with_some("stream-snapshot-offset", snapshot.map(|it| offset(it.offset)))
            .flag("stream-snapshot-placeholder", snapshot.is_some_and(|it| it.is_placeholder))
            .with_some("stream-record-first", self.is_json().then_some(self.first()))
            .with_some("stream-record-next", self.is_json().then_some(self.next()))
            .with("link", "bootstrap")
    }

    pub(super) fn name_snapshot(&self, expect: Expect) -> Expect {
        let snapshot = self.snapshot.as_ref();
        expect
            .with_some("stream-snapshot-offset", snapshot.map(|it| offset(it.offset)))
            .flag("stream-snapshot-placeholder", snapshot.is_some_and(|it| it.is_placeholder))
            .with_some("stream-snapshot-digest", snapshot.map(|it| &it.digest))
    }

    /// The records of a page that begins at `from`, and has at most `max` records and `bytes`.
    fn page_records(&self, from: u64, (max, bytes): (u64, u64)) -> std::ops::Range<u64> {
        let start = self.record_at(from).unwrap_or(self.next());
        let mut end = start;
        let fits = |end| self.offset_of(end) - from <= bytes;
        while end < self.next() && end - start < max && (end == start || fits(end + 1)) {
            end += 1;
        }
        start..end
    }

    fn slice(&self, records: &std::ops::Range<u64>) -> &[Vec<u8>] {
        let index = |n| usize::try_from(n).expect("a record in memory");
        &self.messages[index(records.start)..index(records.end)]
    }

    fn page(
        &self,
        from: u64,
        limits: (u64, u64),
        live: bool,
        now: bool,
        accept: Option<&str>,
    ) -> Expect {
        let records = self.page_records(from, limits);
        let end = from.max(self.offset_of(records.end));
        let up_to_date = end >= self.tail();
        let nothing = live && end == from;
        let kind = accept.filter(|kind| self.is_json() && [NDJSON, RECORDS].contains(kind));
        let mut expect = Expect::empty(if nothing { 204 } else { 200 })
            .with_some("content-type", (!nothing).then_some(kind.unwrap_or(&self.content_type)))
            .with("stream-next-offset", offset(if nothing { self.tail() } else { end }))
            .flag("stream-up-to-date", up_to_date)
            .flag("stream-closed", up_to_date && self.closed)
            .with_some("stream-cursor", (live && !(nothing && self.closed)).then_some("*"))
            .with_some("etag", (!nothing && !now).then_some("\"*"))
            .with_some("stream-record-start", self.is_json().then_some(records.start))
            .with_some("stream-record-next", self.is_json().then_some(records.end));
        if !nothing {
            expect.body = Body::Exact(self.body(&records, kind));
        }
        self.facts(expect)
    }

    fn body(&self, records: &std::ops::Range<u64>, kind: Option<&str>) -> Vec<u8> {
        let messages = self.slice(records);
        if !self.is_json() {
            return messages.concat();
        }
        let text = |message: &Vec<u8>| message[..message.len() - 1].to_vec();
        let texts: Vec<Vec<u8>> = messages.iter().map(text).collect();
        if kind.is_none() {
            return [&b"["[..], &texts.join(&b','), b"]"].concat();
        }
        let line = |(text, n): (Vec<u8>, u64)| {
            let space = |byte: u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte };
            let text: Vec<u8> = text.into_iter().map(space).collect();
            if kind == Some(RECORDS) {
                let head = format!("{{\"record\":{n},\"value\":");
                [head.as_bytes(), &text, b"}\n"].concat()
            } else {
                [&text[..], b"\n"].concat()
            }
        };
        texts.into_iter().zip(records.start..).map(line).collect::<Vec<_>>().concat()
    }

    /// The data of the events of `record_view=envelope`, each followed by NUL.
    fn envelopes(&self, records: &std::ops::Range<u64>) -> Vec<u8> {
        let envelope = |(message, record): (&Vec<u8>, u64)| {
            let head = format!("{{\"record\":{record},\"value\":");
            [head.as_bytes(), &lines(&message[..message.len() - 1]), b"}\0"].concat()
        };
        self.slice(records).iter().zip(records.start..).flat_map(envelope).collect()
    }

    /// Expected SSE events from `from` to the current tail. The model ignores later events.
    fn events(&self, from: u64, max: u64, has_envelopes: bool) -> Expect {
        let start = self.record_at(from).unwrap_or(self.next());
        let records = start..self.next().min(start.saturating_add(max));
        let end = from.max(self.offset_of(records.end));
        let kind = media_type(&self.content_type);
        let base64 = !kind.starts_with("text/") && !self.is_json();
        let data = match self.body(&records, None) {
            _ if records.is_empty() => Vec::new(),
            _ if has_envelopes => self.envelopes(&records),
            body if base64 => STANDARD.encode(body).into_bytes(),
            body => lines(&body),
        };
        let mut control = json!({ "streamNextOffset": offset(end) });
        if end >= self.tail() {
            control["upToDate"] = true.into();
            if self.closed {
                control["streamClosed"] = true.into();
            }
        }
        if self.is_json() {
            control["streamFirstRecord"] = self.first().into();
            control["streamNextRecord"] = records.end.into();
        }
        let mut expect = Expect::empty(200)
            .with("content-type", "text/event-stream")
            .with_some("stream-sse-data-encoding", base64.then_some("base64"))
            .with_some("stream-data-content-type", has_envelopes.then_some(ENVELOPE));
        expect.body = Body::Events(data, control);
        self.facts(expect)
    }
}

/// Normalizes line ends as SSE does.
fn lines(text: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(text);
    text.replace("\r\n", "\n").replace('\r', "\n").into_bytes()
}

fn live_mode(ask: &Ask) -> Option<&str> {
    ask.param("live").filter(|live| *live != "false")
}

fn max_bytes(ask: &Ask) -> Result<Option<u64>, Expect> {
    let positive = |text| parse_number(text, 20).filter(|bytes| *bytes > 0);
    let parsed = |text| positive(text).ok_or_else(|| Expect::problem(400, "INVALID_QUERY"));
    ask.param("max_bytes").map(parsed).transpose()
}

fn start(ask: &Ask) -> Result<(Start, Option<u64>), Expect> {
    let invalid = || Expect::problem(400, "INVALID_QUERY");
    let number = |text: &str| parse_number(text, 20).ok_or_else(invalid);
    let max = ask.param("max_records").map(number).transpose()?;
    let (at, record, last) = (ask.param("offset"), ask.param("record"), ask.param("tail_records"));
    let start = match (at, record, last) {
        (at, None, None) => {
            if max.is_some() || (at.is_none() && live_mode(ask).is_some()) {
                return Err(invalid());
            }
            let at = at.map(|at| at.trim_start_matches(FOREIGN));
            match at.and_then(|at| parse_number(at.strip_prefix("tail-")?, 20)) {
                Some(count) => Start::LastBytes(count),
                None => Start::Offset(at.map_or(Ok(At::Start), parse_offset)?),
            }
        }
        (None, Some("now"), None) => Start::Offset(At::Now),
        (None, Some(n), None) => Start::Record(number(n)?),
        (None, None, Some(k)) => Start::LastRecords(number(k)?),
        _ => return Err(invalid()),
    };
    let is_record = record.is_some() || last.is_some();
    if live_mode(ask).is_some_and(|live| !["sse", "long-poll"].contains(&live)) {
        return Err(invalid());
    }
    // `record=now` also requires a JSON stream.
    match start {
        Start::Offset(At::Now) if is_record => Ok((Start::LastRecords(0), max)),
        start => Ok((start, max)),
    }
}
