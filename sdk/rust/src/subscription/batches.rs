//! Reads one stream of a wake in pages, and cuts them into the batches of a handler.

use std::{mem, vec};

use http::Method;

use super::LinkedStream;
use super::grant::Grant;
use crate::error::{Result, TRIMMED_CODE};
use crate::message::{FRAMES, Message};
use crate::page::{Batch, Gap, OLDEST};
use crate::retry::Patience;
use crate::stream::AsyncStream;

/// A page has room for a whole batch of messages of this size.
const PAGE_BYTES_PER_MESSAGE: u64 = 4 << 10;

pub(super) struct Batches<'a> {
    grant: &'a Grant,
    linked: &'a LinkedStream,
    page_bytes: u64,
    /// What follows the last batch, unless that has ended its page.
    page: Option<Page>,
    /// The offset after the last page. `None` before the first one.
    offset: Option<String>,
    /// It is pinned to the incarnation of the first page.
    stream: Option<AsyncStream>,
    /// Frames do not say it, so it is requested when it matters.
    is_text: Option<bool>,
    is_closed: bool,
}

struct Page {
    /// The page without its messages.
    head: Batch,
    /// The messages that no batch has taken.
    messages: vec::IntoIter<Message>,
    /// The offset of the first of them.
    position: u64,
}

impl<'a> Batches<'a> {
    pub(super) fn new(grant: &'a Grant, linked: &'a LinkedStream, max_batch: usize) -> Self {
        let page_bytes = PAGE_BYTES_PER_MESSAGE.saturating_mul(max_batch as u64);
        Self {
            grant,
            linked,
            page_bytes,
            page: None,
            offset: None,
            stream: None,
            is_text: None,
            is_closed: grant.stream().is_some_and(|leased| leased.is_closed),
        }
    }

    /// Later messages come with the next wake, so that a busy stream does not delay the others.
    pub(super) fn is_at_end(&self) -> bool {
        let has_tail = self.offset.as_ref() >= Some(&self.linked.tail_offset);
        // An alarm can wake a stream without messages.
        (has_tail && self.page.is_none()) || !self.linked.has_pending
    }

    /// A batch without messages, after the last one.
    pub(super) fn empty(&self) -> Batch {
        let offset = self.offset.as_ref().unwrap_or(&self.linked.acked_offset);
        let empty = Batch::empty(offset.clone(), self.linked.incarnation.clone());
        Batch { closed: self.is_closed, ..empty }
    }

    /// The next `size` messages, or fewer at the end of a page. `None` if there are no further
    /// messages, and no gap.
    pub(super) async fn next(&mut self, size: usize) -> Result<Option<Batch>> {
        let page = match self.page.take() {
            Some(page) => page,
            None if self.is_at_end() => return Ok(None),
            None => Page::new(Box::pin(self.next_page(size)).await?),
        };
        let size = if page.may_be_inside_character(size) && Box::pin(self.is_text()).await? {
            page.character_boundary(size)
        } else {
            size
        };
        if size < page.messages.len() {
            return Ok(Some(self.page.insert(page).cut(size)));
        }
        let batch = Batch { messages: page.messages.collect(), ..page.head };
        Ok((!batch.messages.is_empty() || batch.gap.is_some()).then_some(batch))
    }

    async fn next_page(&mut self, size: usize) -> Result<Batch> {
        // A shared read has no lengths, so it cannot be cut.
        let mut page = match self.shared_first_page().await {
            Some(page) if page.messages.len() <= size => page,
            _ => self.own_page().await?,
        };
        self.is_closed |= page.closed;
        let is_first = self.offset.replace(page.offset.clone()).is_none();
        if let Some(earlier) = self.linked.discarded.clone().filter(|_| is_first) {
            let to_offset = page.gap.map_or(earlier.to_offset, |later| later.to_offset);
            page.gap = Some(Gap { from_offset: earlier.from_offset, to_offset });
        }
        Ok(page)
    }

    async fn shared_first_page(&self) -> Option<Batch> {
        let leased = self.grant.stream()?;
        if let Some(page) = leased.first_page.lock().take() {
            return Some(page);
        }
        let pending_bytes =
            position(&self.linked.tail_offset).saturating_sub(position(&self.linked.acked_offset));
        // A backlog would exceed its batch, and be read again.
        if self.offset.is_some() || pending_bytes > self.page_bytes {
            return None;
        }
        leased.requests.read(self.linked).await
    }

    async fn own_page(&mut self) -> Result<Batch> {
        let offset = self.offset.as_ref().unwrap_or(&self.linked.acked_offset).clone();
        match self.read(&offset, &offset).await {
            Err(error) if error.code() == Some(TRIMMED_CODE) => self.read(OLDEST, &offset).await,
            page => page,
        }
    }

    /// The page at `start`, with the gap between the offset `wanted` and that page.
    async fn read(&mut self, start: &str, wanted: &str) -> Result<Batch> {
        let max_bytes = self.page_bytes.to_string();
        let request = (self.stream()?.request(Method::GET))
            .query("offset", start)
            .query("max_bytes", max_bytes.as_str())
            .header("accept", FRAMES)
            .patience(Patience::Unlimited);
        let page = request.send_and(|response| {
            let gap = Gap::before(response.headers(), wanted).filter(|_| start == OLDEST);
            Ok(Batch { gap, ..Batch::of_page(&response, Some(start), false)? })
        });
        page.await
    }

    async fn is_text(&mut self) -> Result<bool> {
        if self.is_text.is_none() {
            let content_type = self.stream()?.head().await?.content_type;
            self.is_text = Some(content_type.to_ascii_lowercase().starts_with("text/"));
        }
        Ok(self.is_text == Some(true))
    }

    fn stream(&mut self) -> Result<&AsyncStream> {
        let LinkedStream { stream: name, incarnation, .. } = self.linked;
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.grant.subscription.stream(name)?.with_incarnation(incarnation.as_deref()),
        };
        Ok(self.stream.insert(stream))
    }
}

impl Page {
    fn new(mut head: Batch) -> Self {
        let messages = mem::take(&mut head.messages);
        let position = position(&head.offset).saturating_sub(length(&head, &messages));
        Self { head, messages: messages.into_iter(), position }
    }

    /// Takes the first messages, which are not all.
    fn cut(&mut self, count: usize) -> Batch {
        let messages: Vec<_> = self.messages.by_ref().take(count).collect();
        self.position += length(&self.head, &messages);
        let (record, gap) = (self.head.record, self.head.gap.take());
        self.head.record = record.map(|record| record + count as u64);
        let end = Batch::empty(format!("{:020}", self.position), self.head.incarnation.clone());
        Batch { messages, record, gap, up_to_date: false, ..end }
    }

    /// Whether the message at `index` begins with a byte that continues a character in UTF-8.
    fn may_be_inside_character(&self, index: usize) -> bool {
        let first_byte = self.messages.as_slice().get(index).and_then(|message| message.0.first());
        first_byte.is_some_and(|byte| byte >> 6 == 0b10)
    }

    /// The last message up to `limit` that begins with a whole character, or else the first one
    /// after it.
    fn character_boundary(&self, limit: usize) -> usize {
        let mut candidates = (1..=limit).rev().chain(limit..=self.messages.len());
        candidates.find(|index| !self.may_be_inside_character(*index)).unwrap_or(limit)
    }
}

/// The offset `-1` is the position 0.
fn position(offset: &str) -> u64 {
    offset.parse().unwrap_or_default()
}

/// How far messages of `page` move the offset. JSON has a separator behind each.
fn length(page: &Batch, messages: &[Message]) -> u64 {
    let separator = u64::from(page.record.is_some());
    messages.iter().map(|message| message.0.len() as u64 + separator).sum()
}
