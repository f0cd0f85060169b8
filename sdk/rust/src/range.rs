//! Reading the messages of a JSON stream that come before a record.

use std::collections::VecDeque;

use http::{HeaderMap, Method};

use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::items::Items;
use crate::message::FRAMES;
use crate::page::{Batch, Gap, RECORDS};
use crate::request::Request;
use crate::response::header;
use crate::stream::AsyncStream;

/// The server can parse this, and no stream has so many records.
const MAX_RECORD: u64 = (1 << 53) - 1;

/// Where a range begins.
#[derive(Clone, Copy)]
pub(crate) enum RangeStart {
    Record(u64),
    /// So many records before its end.
    Last(u64),
}

pub(crate) struct RangeReader {
    /// The stream has to be pinned to one incarnation.
    pub(crate) stream: AsyncStream,
    pub(crate) skips_gaps: bool,
    pub(crate) has_times: bool,
}

struct Page {
    batch: Batch,
    start: u64,
    /// The record after the page.
    end: u64,
}

/// What the stream keeps.
struct Bounds {
    oldest: u64,
    oldest_offset: u64,
    /// The empty page at the tail.
    tail: Page,
}

/// The records that remain before `end`.
struct Part {
    next: Next,
    end: u64,
}

/// How a part gets its next page.
enum Next {
    Received(Box<Page>),
    /// A gap would begin at `offset`.
    Record {
        record: u64,
        offset: String,
    },
    Last(u64),
}

impl Part {
    fn received(page: Page, end: u64) -> Self {
        Self { next: Next::Received(Box::new(page)), end }
    }
}

impl RangeReader {
    /// Yields at least one batch, as each read does.
    pub(crate) fn batches(self, start: RangeStart, before: u64) -> Items<Batch> {
        let next = match start {
            RangeStart::Record(record) => Next::Record { record, offset: String::new() },
            RangeStart::Last(count) => Next::Last(count),
        };
        let parts = VecDeque::from([Part { next, end: before.min(MAX_RECORD) }]);
        Items::unfold((self, parts), |(reader, mut parts)| async move {
            let batch = reader.next(&mut parts).await?;
            Ok(batch.map(|batch| (batch, (reader, parts))))
        })
    }

    async fn next(&self, parts: &mut VecDeque<Part>) -> Result<Option<Batch>> {
        while let Some(Part { next, end }) = parts.pop_front() {
            let page = match next {
                Next::Received(page) => *page,
                Next::Record { record, offset } if self.skips_gaps => {
                    self.kept_page(record, end, Some(&offset)).await?
                }
                Next::Record { record, .. } => self.page(record, end).await?,
                Next::Last(count) => {
                    parts.extend(self.parts_of_last(count, end).await?);
                    continue;
                }
            };
            if page.end < end && !page.batch.up_to_date {
                let next = Next::Record { record: page.end, offset: page.batch.offset.clone() };
                parts.push_front(Part { next, end });
            }
            return Ok(Some(page.batch));
        }
        Ok(None)
    }

    /// The `count` records before `end` or the tail, as far as they are kept.
    async fn parts_of_last(&self, count: u64, mut end: u64) -> Result<Vec<Part>> {
        let first = match self.kept_page(end.saturating_sub(count), end, None).await {
            Err(error) if error.has_code(&["RECORD_OUT_OF_RANGE"]) => {
                end = end.min(self.bounds().await?.tail.end);
                self.kept_page(end.saturating_sub(count), end, None).await
            }
            page => page,
        }?;
        if first.end >= end {
            return Ok(vec![Part::received(first, end)]);
        }

        // The page is full, or the stream ends before `end`. Then the range begins earlier.
        let start = end.saturating_sub(count);
        let tail = if first.batch.up_to_date { first.end } else { self.bounds().await?.tail.end };
        let real_end = end.min(tail);
        let real_start = real_end.saturating_sub(count);
        let mut parts = Vec::new();
        if real_start < start && first.start == start {
            let earlier = self.kept_page(real_start, start, None).await?;
            if !earlier.batch.messages.is_empty() {
                parts.push(Part::received(earlier, start));
            }
        }
        // After other pages, an empty one would only repeat the position.
        if parts.is_empty() || !first.batch.messages.is_empty() {
            parts.push(Part::received(first, real_end));
        }
        Ok(parts)
    }

    /// Begins with the oldest kept record if `start` is discarded. With an offset in `gap_from`,
    /// the page then has a gap.
    async fn kept_page(&self, mut start: u64, end: u64, gap_from: Option<&str>) -> Result<Page> {
        let mut gap = None;
        loop {
            let trimmed = match self.page(start, end).await {
                Ok(mut page) => {
                    page.batch.gap = gap;
                    return Ok(page);
                }
                Err(error) if error.has_code(&[TRIMMED_CODE]) => error,
                Err(error) => return Err(error),
            };
            let bounds = self.bounds().await?;
            if bounds.oldest <= start {
                return Err(trimmed);
            }
            start = bounds.oldest;
            gap = gap_from.and_then(|offset| Gap::between(offset, bounds.oldest_offset));
        }
    }

    /// The first page of a range, which may be empty.
    async fn page(&self, start: u64, end: u64) -> Result<Page> {
        if start < end { self.records(start, end).await } else { self.empty_at(end).await }
    }

    /// The server can return fewer messages than it is asked for.
    async fn records(&self, start: u64, end: u64) -> Result<Page> {
        let request = (self.request().query("record", start.to_string().as_str()))
            .query("max_records", (end - start).to_string().as_str());
        let (mut page, _headers) = self.fetch(request).await?;
        if page.start != start || page.end > end {
            return Err(foreign("has other records than the requested ones"));
        }
        // A route can drop the header, and only the end of a stream gives no progress.
        page.batch.up_to_date |= page.batch.messages.is_empty();
        Ok(page)
    }

    /// The server returns no page of 0 records, so the offset comes from a neighbour.
    async fn empty_at(&self, record: u64) -> Result<Page> {
        let Bounds { oldest, oldest_offset, tail } = self.bounds().await?;
        if record.max(oldest) >= tail.end {
            return Ok(tail);
        }
        let (record, offset) = if record <= oldest {
            (oldest, format!("{oldest_offset:020}"))
        } else {
            let previous = Box::pin(self.kept_page(record - 1, record, None)).await?;
            (previous.end, previous.batch.offset)
        };
        let batch =
            Batch { record: Some(record), offset, up_to_date: false, closed: false, ..tail.batch };
        Ok(Page { batch, start: record, end: record })
    }

    async fn bounds(&self) -> Result<Bounds> {
        let (tail, headers) = self.fetch(self.request().query("tail_records", "0")).await?;
        let oldest = header(&headers, "stream-record-first");
        let oldest = oldest.ok_or_else(|| foreign("has no Stream-Record-First"))?;
        let oldest_offset = header(&headers, "stream-retained-offset").unwrap_or_default();
        Ok(Bounds { oldest, oldest_offset, tail })
    }

    fn request(&self) -> Request {
        self.stream
            .request(Method::GET)
            .query("times", self.has_times.then_some("true"))
            .header("accept", if self.has_times { RECORDS } else { FRAMES })
    }

    async fn fetch(&self, request: Request) -> Result<(Page, HeaderMap)> {
        let page = request.send_and(|response| {
            let batch = Batch::of_page(&response, None, self.has_times)?;
            let records = batch.record.zip(batch.next_record());
            let (start, end) = records.ok_or_else(|| foreign("has no Stream-Record-Next"))?;
            Ok((Page { batch, start, end }, response.into_parts().0.headers))
        });
        Box::pin(page).await
    }
}

fn foreign(mismatch: &str) -> HeadwaterError {
    let text = format!("something else has answered, and the response {mismatch}: check the URL");
    HeadwaterError::bad_connection(text)
}
