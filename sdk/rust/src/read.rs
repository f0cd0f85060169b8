//! Reading pages, following, and the bootstrap.

use std::io::BufReader;
use std::iter;

use ureq::BodyReader;

use crate::error::{HeadwaterError, Result};
use crate::message::{FRAMES, Message, read_frame};
use crate::session::{header, next_offset, paginate};
use crate::stream::Stream;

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
}

/// The snapshot, and an iterator over the later messages as they arrive.
pub struct Bootstrap {
    /// `None` if the stream has none.
    pub snapshot: Option<Vec<u8>>,
    /// The offset behind the last message.
    pub offset: String,
    /// Whether the stream is complete.
    pub closed: bool,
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
    /// The messages from an offset to the present end. `-1` is the beginning.
    pub fn read(&self, offset: &str) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.batches(offset, |batch| batch.up_to_date)
    }

    /// Like [`Stream::read`], then waits for messages until the stream is closed.
    ///
    /// A quiet stream yields an empty batch at least every 30 seconds.
    pub fn follow(&self, offset: &str) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.batches(offset, |batch| batch.closed)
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
        let has_snapshot = head.headers.get("stream-snapshot-offset").is_some_and(|at| at != "-1");
        Ok(Bootstrap {
            snapshot: has_snapshot.then_some(snapshot),
            offset: next_offset(&head.headers)?,
            closed: head.headers.contains_key("stream-closed"),
            body: Some(body),
        })
    }

    fn batches(
        &self,
        offset: &str,
        is_last: fn(&Batch) -> bool,
    ) -> impl Iterator<Item = Result<Batch>> + use<> {
        let stream = self.clone();
        // The first request never waits: a repeated wait at `now` would skip messages.
        let first = Position { offset: offset.to_owned(), cursor: None, waits: false };
        paginate(first, move |position| {
            let (batch, next) = stream.page(&position)?;
            let next = (!is_last(&batch)).then_some(next);
            Ok((batch, next))
        })
    }

    fn page(&self, position: &Position) -> Result<(Batch, Position)> {
        let response = self
            .request("GET")
            .query("offset", position.offset.as_str())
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
        };
        let cursor = header(headers, "stream-cursor");
        let next = Position { offset: batch.offset.clone(), cursor, waits: batch.up_to_date };
        Ok((batch, next))
    }
}
