//! Reading pages, following, and the bootstrap.

use std::io::BufReader;
use std::iter;

use ureq::BodyReader;
use ureq::http::HeaderMap;

use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::message::{FRAMES, Message, read_frame};
use crate::session::{has_placeholder, header, incarnation, next_offset, paginate};
use crate::stream::Stream;

const OLDEST: &str = "oldest";

/// How a stream is read.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOptions {
    /// Continues behind discarded messages with a [`Gap`], instead of failing with
    /// `OFFSET_TRIMMED`. A reader that starts at `oldest` always does.
    pub skip_gaps: bool,
}

/// Messages that were discarded before the reader got them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The offset before them.
    pub from_offset: String,
    /// The offset behind them.
    pub to_offset: String,
}

impl Gap {
    /// What lies between the offset `wanted` and a response that begins at the retained offset.
    fn before(headers: &HeaderMap, wanted: &str) -> Option<Self> {
        let from: u64 = wanted.parse().unwrap_or_default();
        let to: u64 = header(headers, "stream-retained-offset").filter(|&to| from < to)?;
        Some(Self { from_offset: format!("{from:020}"), to_offset: format!("{to:020}") })
    }
}

/// One page of a stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Batch {
    /// The messages, in order.
    pub messages: Vec<Message>,
    /// The offset behind them.
    pub offset: String,
    /// Whether that is the present end of the stream.
    pub up_to_date: bool,
    /// Whether no more messages will come.
    pub closed: bool,
    /// What is missing before the messages.
    pub gap: Option<Gap>,
    /// Identifies the stream: see [`Stream::with_incarnation`].
    pub incarnation: Option<String>,
}

/// The snapshot, and an iterator over the later messages as they arrive.
pub struct Bootstrap {
    /// `None` if the stream has none, or only the placeholder of a retention rule.
    pub snapshot: Option<Vec<u8>>,
    /// The offset behind the last message.
    pub offset: String,
    /// Whether the stream is complete.
    pub closed: bool,
    /// Messages that are missing, and that no snapshot stands for. State cannot be folded then.
    pub gap: Option<Gap>,
    /// Identifies the stream: see [`Stream::with_incarnation`].
    pub incarnation: Option<String>,
    body: Option<BufReader<BodyReader<'static>>>,
}

impl Iterator for Bootstrap {
    type Item = Result<Message>;

    fn next(&mut self) -> Option<Self::Item> {
        read_frame(self.body.as_mut()?).inspect_err(|_| self.body = None).transpose()
    }
}

struct Position {
    offset: String,
    cursor: Option<String>,
    waits: bool,
}

impl Stream {
    /// The messages from an offset to the present end. `-1` is the beginning, and `oldest` is
    /// the first message that retention has left.
    pub fn read(&self, offset: &str) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.read_with(offset, ReadOptions::default())
    }

    /// Like [`Stream::read`], with options.
    pub fn read_with(
        &self,
        offset: &str,
        options: ReadOptions,
    ) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.batches(offset, options, |batch| batch.up_to_date)
    }

    /// Like [`Stream::read`], then waits for messages until the stream is closed.
    ///
    /// A quiet stream yields an empty batch at least every 30 seconds.
    pub fn follow(&self, offset: &str) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.follow_with(offset, ReadOptions::default())
    }

    /// Like [`Stream::follow`], with options.
    pub fn follow_with(
        &self,
        offset: &str,
        options: ReadOptions,
    ) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.batches(offset, options, |batch| batch.closed)
    }

    /// The snapshot and all later messages.
    pub fn bootstrap(&self) -> Result<Bootstrap> {
        self.session.retry(|| self.open_bootstrap())
    }

    pub(crate) fn open_bootstrap(&self) -> Result<Bootstrap> {
        let request = self.resource("GET", "bootstrap").header("accept", FRAMES).long_transfer();
        let (head, body) = request.open()?.into_parts();
        if head.headers.get("content-type").is_none_or(|form| form != FRAMES) {
            return Err(HeadwaterError::invalid("the bootstrap does not come as frames"));
        }
        let mut body = BufReader::new(body.into_reader());
        let Message(snapshot) = read_frame(&mut body)?
            .ok_or_else(|| HeadwaterError::network("it ends before the snapshot"))?;
        // An empty snapshot at offset 0 only makes a retention rule wait.
        let covered: u64 = header(&head.headers, "stream-snapshot-offset").unwrap_or_default();
        let has_snapshot = (covered > 0 || !snapshot.is_empty()) && !has_placeholder(&head.headers);
        Ok(Bootstrap {
            snapshot: has_snapshot.then_some(snapshot),
            offset: next_offset(&head.headers)?,
            closed: head.headers.contains_key("stream-closed"),
            gap: Gap::before(&head.headers, "-1").filter(|_| !has_snapshot),
            incarnation: incarnation(&head.headers),
            body: Some(body),
        })
    }

    fn batches(
        &self,
        offset: &str,
        options: ReadOptions,
        is_last: fn(&Batch) -> bool,
    ) -> impl Iterator<Item = Result<Batch>> + use<> {
        let stream = self.with_incarnation(None);
        let skips_gaps = options.skip_gaps || offset == OLDEST;
        // The first request never waits: a repeated wait at `now` would skip messages.
        let first = Position { offset: offset.to_owned(), cursor: None, waits: false };
        paginate(first, move |position| {
            let (batch, next) = match stream.page(&position.offset, &position) {
                Err(error) if skips_gaps && error.code() == Some(TRIMMED_CODE) => {
                    stream.page(OLDEST, &Position { waits: false, ..position })
                }
                page => page,
            }?;
            let next = (!is_last(&batch)).then_some(next);
            Ok((batch, next))
        })
    }

    fn page(&self, start: &str, position: &Position) -> Result<(Batch, Position)> {
        let response = self
            .request("GET")
            .query("offset", start)
            .query("cursor", position.cursor.as_deref())
            .long_poll(position.waits)
            .header("accept", FRAMES)
            .send()?;
        let (headers, mut body) = (response.headers(), response.body().as_slice());
        let batch = Batch {
            messages: iter::from_fn(|| read_frame(&mut body).transpose()).collect::<Result<_>>()?,
            offset: next_offset(headers)?,
            up_to_date: headers.contains_key("stream-up-to-date"),
            closed: headers.contains_key("stream-closed"),
            gap: Gap::before(headers, &position.offset).filter(|_| start == OLDEST),
            incarnation: incarnation(headers),
        };
        let cursor = header(headers, "stream-cursor");
        let next = Position { offset: batch.offset.clone(), cursor, waits: batch.up_to_date };
        Ok((batch, next))
    }
}
