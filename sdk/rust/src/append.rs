//! Appending and closing.

use crate::error::Result;
use crate::message::{Message, encode};
use crate::producer::Producer;
use crate::session::{incarnation, next_offset};
use crate::stream::Stream;

/// Conditions and effects of an append.
#[derive(Debug, Clone, Copy, Default)]
pub struct AppendOptions<'a> {
    /// The append fails with `Conflict` unless the stream ends at this offset.
    pub expect_offset: Option<&'a str>,
    /// An idempotency key: a later append with the same key stores nothing.
    pub key: Option<&'a str>,
    /// Closes the stream in the same step.
    pub close: bool,
}

/// A stored append.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Appended {
    /// The end of the append. For a duplicate, the end of the stream.
    pub offset: String,
    /// Whether an earlier attempt, or an append with the same key, had stored the messages.
    pub duplicate: bool,
    /// Identifies the stream: see [`Stream::with_incarnation`].
    pub incarnation: Option<String>,
}

impl Stream {
    /// Stores a message, once.
    pub fn append(&self, message: impl Into<Message>) -> Result<Appended> {
        self.append_with([message], AppendOptions::default())
    }

    /// Stores messages in one step, once. Only JSON streams take more than one.
    pub fn append_with(
        &self,
        messages: impl IntoIterator<Item = impl Into<Message>>,
        options: AppendOptions<'_>,
    ) -> Result<Appended> {
        let body = encode(messages.into_iter().map(Into::into).collect(), &self.content_type)?;
        let response = self
            .request("POST")
            .body(&self.content_type, &body)
            .header("stream-expected-offset", options.expect_offset)
            .header("stream-closed", options.close.then_some("true"))
            .send_as(options.key.map(|key| Producer::new(key, 0)).as_ref())?;
        let offset = next_offset(response.headers())?;
        let incarnation = incarnation(response.headers());
        Ok(Appended { offset, incarnation, duplicate: response.status() == 204 })
    }

    /// Ends the stream for all writers and readers.
    pub fn close(&self) -> Result<()> {
        self.request("POST").header("stream-closed", "true").send().map(drop)
    }
}
