//! Finds the last lines or bytes of a stream that is not JSON.
//!
//! A read begins at a message, so the first page can have bytes before them. All positions count
//! from the end that the stream had when the command began.

use headwater_contract::Boundary;
use http::Method;

use crate::client::page::{OFFSET_DIGITS, Page, Pages};
use crate::commands::read::earliest_page;
use crate::failure::{Exit, Failure};

/// The search for lines goes back in steps, which double up to the limit.
const FIRST_STEP_BYTES: u64 = 256 << 10;
const STEP_BYTES_MAX: u64 = 8 << 20;

/// How much of the end is wanted.
#[derive(Debug, Clone, Copy)]
pub(super) enum Amount {
    Lines(u64),
    Bytes(u64),
}

/// The last lines or bytes before an offset.
pub(super) struct Last {
    amount: Amount,
    end: u64,
}

/// A page whose first bytes may be unwanted.
pub(super) struct Part {
    pub(super) page: Page,
    pub(super) skipped_len: usize,
}

impl From<Page> for Part {
    fn from(page: Page) -> Self {
        Self { page, skipped_len: 0 }
    }
}

impl Last {
    pub(super) fn new(amount: Amount, end: &str, what: &str) -> Result<Self, Failure> {
        let Some(end) = position_of(end) else {
            let why = "-n and -c need the offsets of Headwater, which count bytes";
            return Err(Failure::new(Exit::Usage, format!("cannot {what}: {why}")));
        };
        Ok(Self { amount, end })
    }

    /// The page with the first wanted byte, or the oldest one if that byte was discarded.
    pub(super) fn first_page(&self, pages: &Pages<'_>) -> Result<Part, Failure> {
        let start = match self.amount {
            Amount::Bytes(count) => self.end.saturating_sub(count),
            Amount::Lines(count) => start_of_lines(pages, count, self.end)?,
        };
        match page_with(pages, start) {
            Err(failure) if failure.retained_offset().is_some() => {
                earliest_page(pages).map(Part::from)
            }
            part => part,
        }
    }
}

/// The position of the last `count` lines before `end`, or 0 if the stream has no more than these.
fn start_of_lines(pages: &Pages<'_>, count: u64, end: u64) -> Result<u64, Failure> {
    let mut missing = count;
    // The last byte belongs to the last line, whether it is a line end or not.
    let mut searched_from = end.saturating_sub(1);
    let mut oldest = 0;
    let mut step = FIRST_STEP_BYTES;
    while searched_from > oldest {
        let wanted = searched_from.saturating_sub(step).max(oldest);
        let bytes = match read_back(pages, wanted, searched_from) {
            Ok(bytes) => bytes,
            Err(failure) => {
                let retained = failure.retained_offset().and_then(position_of);
                oldest = retained.filter(|retained| *retained > oldest).ok_or(failure)?;
                continue;
            }
        };
        searched_from -= bytes.len() as u64;
        for index in memchr::memrchr_iter(b'\n', &bytes) {
            missing = missing.saturating_sub(1);
            if missing == 0 {
                return Ok(searched_from + index as u64 + 1);
            }
        }
        step = STEP_BYTES_MAX.min(2 * step);
    }
    Ok(0)
}

/// The bytes from the message that has the position `start`, up to `end`.
fn read_back(pages: &Pages<'_>, start: u64, end: u64) -> Result<Vec<u8>, Failure> {
    let start = boundary(pages, start)?;
    let len = usize::try_from(end - start).unwrap_or(usize::MAX);
    let mut bytes = Vec::new();
    while bytes.len() < len {
        let mut page = page_at(pages, start + bytes.len() as u64)?;
        let body = page.receive(false)?;
        if body.is_empty() {
            return Err(page.response.protocol_error("the stream ends before its known end"));
        }
        bytes.extend_from_slice(&body[..body.len().min(len - bytes.len())]);
    }
    Ok(bytes)
}

/// The page that has the byte at `position` in its first message.
fn page_with(pages: &Pages<'_>, position: u64) -> Result<Part, Failure> {
    let start = boundary(pages, position)?;
    let skipped_len = usize::try_from(position - start).unwrap_or(usize::MAX);
    Ok(Part { page: page_at(pages, start)?, skipped_len })
}

fn page_at(pages: &Pages<'_>, boundary: u64) -> Result<Page, Failure> {
    pages.request(&[("offset", &format!("{boundary:0OFFSET_DIGITS$}"))])
}

/// The start of the message that has the byte at `position`.
fn boundary(pages: &Pages<'_>, position: u64) -> Result<u64, Failure> {
    let call = pages.client.stream_call(Method::GET, pages.stream, Some("boundary"), pages.what);
    let mut response = call.pinned(pages.pin).query("offset", position).send()?;
    let found = Some(response.parse::<Boundary>()?.offset).filter(|found| *found <= position);
    found.ok_or_else(|| response.protocol_error("the response names no start of a message"))
}

fn position_of(offset: &str) -> Option<u64> {
    offset.parse().ok().filter(|_| offset.len() == OFFSET_DIGITS)
}
