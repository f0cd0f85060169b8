//! Conditional appends to streams of one bucket, of which the server stores all or none.

use std::sync::Arc;

use serde_json::value::RawValue;
use tokio::time::Instant;

use super::send::place_in_limit;
use super::sender::Sender;
use super::shared::{self, Grouping};
use super::{AppendOptions, Appended, Content, Outgoing};
use crate::error::Result;
use crate::message::Message;
use crate::producer::Producer;
use crate::retry::{Attempt, Patience};
use crate::short_wait::Retried;
use crate::stream::AsyncStream;

/// Messages for a stream that has to end at an offset.
pub(crate) struct Conditional<'a> {
    pub(crate) stream: &'a AsyncStream,
    pub(crate) offset: &'a str,
    pub(crate) messages: &'a [Message],
    pub(crate) attrs: Option<&'a RawValue>,
}

/// Without a key, each append has a temporary producer, so the server recognises a retry as a
/// whole. With a key, only the first one has a producer: a later call would have new temporary
/// ones, and store their messages again.
pub(crate) struct AtomicSender {
    first: Sender,
    others: Vec<Sender>,
    grouping: Grouping,
}

impl AtomicSender {
    pub(crate) fn new(
        first: &Conditional<'_>,
        others: &[Conditional<'_>],
        key: Option<&str>,
    ) -> Result<Self> {
        let prepare = |append: &Conditional<'_>| {
            let options = AppendOptions { expect_offset: Some(append.offset), key, close: false };
            let content = append.stream.checked_content(append.messages.to_vec(), options)?;
            let content = Content { attrs: append.attrs.map(RawValue::to_owned), ..content };
            Sender::new(append.stream, content, key.map(|key| Producer::new(key, 0)))
        };
        Ok(Self {
            first: prepare(first)?,
            others: others.iter().map(prepare).collect::<Result<_>>()?,
            grouping: if key.is_some() { Grouping::AtomicWithKey } else { Grouping::Atomic },
        })
    }

    /// Returns a result for each append. A single one is an ordinary append.
    pub(crate) async fn send(&mut self, patience: Patience) -> Result<Vec<Appended>> {
        if self.others.is_empty() {
            return self.first.send(patience).await.map(|appended| vec![appended]);
        }
        let mut retry = self.first.append.stream.session.retry(patience);
        let began = Instant::now();
        let retried = Retried::since(began, patience);
        loop {
            match Box::pin(self.attempt(retried)).await {
                Ok(results) => return Ok(results),
                Err(failure) => retry.wait(failure).await?,
            }
            self.first.first_attempt = Some(began);
        }
    }

    pub(crate) fn has_retried(&self) -> bool {
        self.first.first_attempt.is_some()
    }

    async fn attempt(&self, retried: Retried) -> Attempt<Vec<Appended>> {
        let _place = place_in_limit(&self.first.append.stream).await?;
        let first_attempt = self.first.first_attempt;
        let outgoing = |sender: &Sender| Outgoing {
            append: Arc::clone(&sender.append),
            first_attempt,
            token: None,
            retried,
        };
        let group: Vec<_> = [&self.first].into_iter().chain(&self.others).map(outgoing).collect();
        let (results, _token) = shared::exchange(&group, self.grouping).await?;
        results.into_iter().zip(&group).map(|(result, this)| result.of(&this.append)).collect()
    }
}
