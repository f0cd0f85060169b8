//! Requests one page of a stream, for the commands that print it.

use std::io::{self, BufRead, Read as _};

use headwater_client::internal::PageLength;
pub(crate) use headwater_client::internal::{PageEnd, Position, offset_number};
use http::Method;

use super::incarnation::Pin;
use super::{Client, Response, batch};
use crate::address::StreamAddress;
use crate::failure::{Exit, Failure, Outcome, hint};
use crate::json::{self, media_type};
use crate::output::screen::{print, pump};
use crate::text::printable;

/// Content type with each message behind its length.
pub(crate) const FRAMES: &str = "application/vnd.headwater.frames";
/// Content type with one JSON message per line.
pub(crate) const NDJSON: &str = "application/x-ndjson";
/// The value of `Accept` for a server that may lack frames.
pub(crate) const FRAMES_OR_PLAIN: &str = "application/vnd.headwater.frames, */*;q=0.5";

/// The page that a plain read asks for. Without a limit, it would have all of the stream.
pub(crate) const PAGE_BYTES: u64 = 8 << 20;
/// Maximum page that is kept in memory. A page exceeds the server's limit by at most one message.
pub(crate) const PAGE_BYTES_MAX: u64 = 1 << 30;

/// The length of Headwater's offsets.
pub(crate) const OFFSET_DIGITS: usize = 20;

/// The pages of one stream.
pub(crate) struct Pages<'a> {
    pub(crate) client: &'a Client,
    pub(crate) stream: &'a StreamAddress,
    pub(crate) pin: &'a Pin,
    /// Completes "cannot …".
    pub(crate) what: &'a str,
    /// Whether JSON messages are wanted as lines, and not as an array.
    pub(crate) as_lines: bool,
}

/// A page whose body is not read yet.
pub(crate) struct Page {
    pub(crate) response: Response,
    is_framed: bool,
    /// `None` if the headers do not show it, as with the offsets of other servers.
    length: Option<PageLength>,
}

/// How much of a page has arrived.
#[derive(Default)]
struct Received {
    bytes: u64,
    records: u64,
}

impl Pages<'_> {
    pub(crate) fn request(&self, query: &[(&str, &str)]) -> Result<Page, Failure> {
        // Under `/v1/stream`, `--state-offsets` changes a plain read.
        let wants_frames = !self.as_lines && self.client.bucket(self.stream).is_none();
        let has_pages = self.as_lines || query.iter().any(|(name, _)| *name == "live");
        let call = self
            .client
            .stream_call(Method::GET, self.stream, None, self.what)
            .pinned(self.pin)
            .header_if("accept", self.as_lines.then_some(NDJSON))
            .header_if("accept", wants_frames.then_some(FRAMES_OR_PLAIN));
        let call = query.iter().fold(call, |call, (name, value)| call.query(name, value));
        let response = call.query_if("max_bytes", (!has_pages).then_some(PAGE_BYTES)).send()?;
        let is_framed = wants_frames && has_frames(&response);
        // Only Headwater and Ursula identify a stream, and the offsets of both count bytes.
        let counts_bytes = is_framed || self.pin.identity().is_some();
        let start = query.iter().find(|(name, _)| *name == "offset" && counts_bytes);
        let length = PageLength::of(response.status(), response.headers(), start.map(|it| it.1));
        Ok(Page { response, is_framed, length })
    }

    /// Requests the page that follows an earlier one.
    pub(crate) fn request_at(&self, position: &Position) -> Result<Page, Failure> {
        self.request(&position.query().collect::<Vec<_>>())
    }

    /// Requests the page at a position from the command line. Only an incarnation from there shows
    /// that an offset beyond the end belongs to this stream.
    pub(crate) fn request_start(&self, name: &str, value: &str) -> Result<Page, Failure> {
        let page = self.request(&[(name, value)])?;
        if page.response.flag("stream-beyond-tail") && !self.pin.is_given() {
            let why = "the stream ends before this offset, so it has replaced the one that had it";
            return Err(Failure::new(Exit::Conflict, printable(&format!("cannot {}", self.what)))
                .causes([format!("{why} (STREAM_REPLACED)")])
                .hint(hint::REPLACED));
        }
        Ok(page)
    }

    /// The content type that `page` has as a plain read. Frames do not name it.
    pub(crate) fn content_type(&self, page: &Page) -> Result<String, Failure> {
        if !page.is_framed {
            return Ok(page.response.promised("content-type")?.to_owned());
        }
        Ok(self.read_at_tail()?.promised("content-type")?.to_owned())
    }

    /// The offset at which the stream ends now, if the server tells it. `HEAD` would not do: a
    /// cache can turn that into a read of the first page.
    pub(crate) fn tail(&self) -> Option<String> {
        let response = self.read_at_tail().ok().filter(|it| it.flag("stream-up-to-date"))?;
        response.header("stream-next-offset").map(str::to_owned)
    }

    fn read_at_tail(&self) -> Result<Response, Failure> {
        let call = self.client.stream_call(Method::GET, self.stream, None, self.what);
        call.pinned(self.pin).query("offset", "now").send()
    }
}

impl Page {
    pub(crate) fn end(&self) -> Result<PageEnd, Failure> {
        let offset = self.response.promised("stream-next-offset")?;
        Ok(PageEnd::new(offset.to_owned(), self.response.headers()))
    }

    /// Like [`Self::end`]. Fails if the page would keep its reader at `position` for ever.
    pub(crate) fn end_after(&self, position: &Position) -> Result<PageEnd, Failure> {
        let end = self.end()?;
        if position.offset() == Some(&end.offset) && !end.is_up_to_date {
            return Err(self.no_progress(&end));
        }
        Ok(end)
    }

    pub(crate) fn no_progress(&self, PageEnd { offset, .. }: &PageEnd) -> Failure {
        self.response
            .protocol_error(format_args!("the server returned no progress at offset {offset}"))
    }

    /// The whole page as bytes, lines or an array. `is_json` is about the stream.
    pub(crate) fn receive(&mut self, is_json: bool) -> Result<Vec<u8>, Failure> {
        let body = self.response.bytes(PAGE_BYTES_MAX)?;
        if self.is_array() {
            // The brackets replace the last separator. Any other length takes a look at the JSON.
            let fits = |len: u64| len > 0 && len + 1 == body.len() as u64;
            let is_whole = matches!(self.length, Some(PageLength::Bytes(len)) if fits(len));
            return if is_whole { Ok(body) } else { self.response.whole_json(body) };
        }
        if self.is_framed {
            return self.join_frames(&body, is_json);
        }
        let mut received = Received::default();
        received.add(&body);
        received.check(self.length).map_err(|error| self.response.on_lost()(&error))?;
        Ok(body)
    }

    /// Prints a page of bytes or lines. Other servers send a whole stream as one page, so it need
    /// not fit into memory. `first` runs before the output can block, and does not hold up the
    /// download.
    pub(crate) fn print_after(mut self, first: impl FnOnce()) -> Outcome {
        if self.is_framed {
            let bytes = self.receive(false)?;
            first();
            return print(&bytes);
        }
        let lost = self.response.on_lost();
        let mut received = Received::default();
        let mut spool = self.response.into_spool();
        first();
        pump(&mut spool, &lost, |piece| received.add(piece))?;
        received.check(self.length).map_err(|error| lost(&error))
    }

    /// Whether [`Self::receive`] returns an array, although lines may have been requested.
    pub(crate) fn is_array(&self) -> bool {
        self.response.header("content-type").is_some_and(json::is_json)
    }

    fn join_frames(&self, frames: &[u8], is_json: bool) -> Result<Vec<u8>, Failure> {
        let lost = self.response.on_lost();
        let mut joined = Vec::with_capacity(frames.len());
        let mut received = Received::default();
        joined.extend(is_json.then_some(b'['));
        each_frame(frames, &lost, |message| {
            joined.extend((is_json && received.records > 0).then_some(b','));
            joined.extend_from_slice(message);
            received.bytes += message.len() as u64 + u64::from(is_json);
            received.records += 1;
            Ok(())
        })?;
        joined.extend(is_json.then_some(b']'));
        received.check(self.length).map_err(|error| lost(&error))?;
        Ok(joined)
    }
}

impl Received {
    /// Counts a piece of bytes or lines.
    fn add(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.records += memchr::memchr_iter(b'\n', piece).count() as u64;
    }

    fn check(&self, expected: Option<PageLength>) -> io::Result<()> {
        expected.map_or(Ok(()), |length| length.check(self.bytes, self.records))
    }
}

pub(crate) fn has_frames(response: &Response) -> bool {
    response.header("content-type").map(media_type) == Some(FRAMES)
}

/// Whether `offset` is at or after `tail`. Offsets of equal length sort as text on all servers.
pub(crate) fn reaches(offset: &str, tail: &str) -> bool {
    match offset_number(offset).zip(offset_number(tail)) {
        Some((offset, tail)) => offset >= tail,
        None => offset.len() == tail.len() && offset >= tail,
    }
}

/// Calls `each` with the message of each frame. `lost` converts a read error.
pub(crate) fn each_frame(
    mut body: impl BufRead,
    lost: impl Fn(&io::Error) -> Failure,
    mut each: impl FnMut(&[u8]) -> Outcome,
) -> Outcome {
    let mut message = Vec::new();
    // Only a frame that the reader does not have in one piece needs a copy.
    while read_frame(&mut body, &mut message).map_err(|error| lost(&error))? {
        each(&message)?;
        let mut frames = body.fill_buf().map_err(|error| lost(&error))?;
        let len = frames.len();
        std::iter::from_fn(|| batch::take_frame(&mut frames)).try_for_each(&mut each)?;
        let used_len = len - frames.len();
        body.consume(used_len);
    }
    Ok(())
}

/// Reads the next frame into `message`. Returns `false` at the end of `body`.
fn read_frame(body: &mut impl BufRead, message: &mut Vec<u8>) -> io::Result<bool> {
    if body.fill_buf()?.is_empty() {
        return Ok(false);
    }
    let mut len = [0; 4];
    body.read_exact(&mut len)?;
    let mut frame = body.take(u32::from_be_bytes(len).into());
    message.clear();
    frame.read_to_end(message)?;
    if frame.limit() == 0 { Ok(true) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
