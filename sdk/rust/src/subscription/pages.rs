//! The pages of one stream of a wake, from its cursor on.

use super::LinkedStream;
use super::grant::{Grant, Holding};
use crate::error::Result;
use crate::items::Items;
use crate::page::{Batch, Gap};
use crate::read::Start;
use crate::retry::Patience;

pub(super) struct Pages<'a> {
    grant: &'a Grant,
    linked: &'a LinkedStream,
    /// The offset and the incarnation of the last page.
    last: Option<(String, Option<String>)>,
    own_reader: Option<Items<Batch>>,
}

impl<'a> Pages<'a> {
    pub(super) fn new(grant: &'a Grant, linked: &'a LinkedStream) -> Self {
        Self { grant, linked, last: None, own_reader: None }
    }

    /// `None` if there are no further messages, and no gap.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>> {
        let page = match self.shared_first_page().await {
            Some(page) => Some(page),
            None => self.own_page().await?,
        };
        let Some(mut batch) = page else { return Ok(None) };
        let is_first =
            self.last.replace((batch.offset.clone(), batch.incarnation.clone())).is_none();
        if let Some(earlier) = self.linked.discarded.clone().filter(|_| is_first) {
            let to_offset = batch.gap.map_or(earlier.to_offset, |later| later.to_offset);
            batch.gap = Some(Gap { from_offset: earlier.from_offset, to_offset });
        }
        Ok((!batch.messages.is_empty() || batch.gap.is_some()).then_some(batch))
    }

    async fn shared_first_page(&self) -> Option<Batch> {
        match &self.grant.holding {
            Holding::Stream { requests, .. } if self.last.is_none() => {
                requests.read(self.linked).await
            }
            _ => None,
        }
    }

    async fn own_page(&mut self) -> Result<Option<Batch>> {
        let reader = if let Some(reader) = &mut self.own_reader {
            reader
        } else {
            let LinkedStream { stream, acked_offset, incarnation, .. } = self.linked;
            let (offset, incarnation) =
                self.last.as_ref().map_or((acked_offset, incarnation), |last| (&last.0, &last.1));
            let stream = self.grant.subscription.stream(stream)?;
            let stream = stream.with_incarnation(incarnation.as_deref());
            let start = Start::offset(offset).skip_gaps();
            self.own_reader.insert(stream.batches(start, Patience::Unlimited, |it| it.up_to_date))
        };
        reader.next().await.transpose()
    }
}
