//! The blocking handle of a stream.

use std::time::Duration;

use serde_json::Value;

use super::Runner;
use crate::append::{AppendOptions, Appended};
use crate::bootstrap::AsyncBootstrap;
use crate::cancellation::Cancellation;
use crate::error::Result;
use crate::items::Items;
use crate::message::Message;
use crate::page::{Batch, Gap, ReadOptions};
use crate::read::Start;
use crate::stream::{AsyncStream, CreateOptions, Head, Link};

/// A stream. Its content type is JSON unless [`Stream::with_content_type`] sets another.
#[derive(Debug, Clone)]
pub struct Stream {
    pub(super) inner: AsyncStream,
    pub(super) runner: Runner,
}

/// The snapshot, and an iterator over the later messages as they arrive.
pub struct Bootstrap {
    /// `None` if the stream has none, or only the placeholder of a retention rule.
    pub snapshot: Option<Vec<u8>>,
    /// The offset after the last message.
    pub offset: String,
    /// Whether the stream is complete.
    pub closed: bool,
    /// Only with [`ReadOptions::skip_gaps`]: discarded messages that no snapshot stands for.
    pub gap: Option<Gap>,
    /// Identifies the stream: see [`Stream::with_incarnation`].
    pub incarnation: Option<String>,
    messages: Option<Items<Message>>,
    runner: Runner,
}

impl Iterator for Bootstrap {
    type Item = Result<Message>;

    fn next(&mut self) -> Option<Self::Item> {
        self.runner.next(&mut self.messages)
    }
}

impl Stream {
    /// Sets the type for creating and appending, such as `text/plain; charset=utf-8`.
    #[must_use]
    pub fn with_content_type(self, content_type: &str) -> Self {
        Self { inner: self.inner.with_content_type(content_type), ..self }
    }

    /// A handle whose requests fail with `STREAM_REPLACED` once another stream has the name.
    ///
    /// With `None`, it keeps this handle's incarnation, or takes that of its first response.
    #[must_use]
    pub fn with_incarnation(&self, incarnation: Option<&str>) -> Self {
        Self { inner: self.inner.with_incarnation(incarnation), runner: self.runner.clone() }
    }

    /// A clone whose operations, iterators and writers end with `cancellation`.
    #[must_use]
    pub fn with_cancellation(&self, cancellation: &Cancellation) -> Self {
        Self { inner: self.inner.clone(), runner: Runner::new(cancellation) }
    }

    /// Creates the stream, unless it exists with the same configuration.
    pub fn create(&self) -> Result<()> {
        self.runner.run(self.inner.create())
    }

    /// Like [`Stream::create`], with options.
    ///
    /// Fails with `STREAM_EXISTS` if the stream exists with another configuration.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// let options = CreateOptions { ttl_seconds: Some(3600), ..Default::default() };
    /// stream.create_with(options)?;
    /// # Ok(()) }
    /// ```
    pub fn create_with(&self, options: CreateOptions<'_>) -> Result<()> {
        self.runner.run(self.inner.create_with(options))
    }

    /// Like [`Stream::create_with`], but a new stream does not get the retention rule of its
    /// bucket. An existing stream keeps its rule.
    pub fn create_without_inherited_rule(&self, options: CreateOptions<'_>) -> Result<()> {
        self.runner.run(self.inner.create_without_inherited_rule(options))
    }

    /// Like [`Stream::create_with`], but accepts any existing stream, even a closed one, and leaves
    /// it as it is. With the rule `none`, a new stream does not get its bucket's rule.
    pub fn create_if_missing(&self, options: CreateOptions<'_>) -> Result<()> {
        self.runner.run(self.inner.create_if_missing(options))
    }

    /// The attributes, a JSON object: see [`AsyncStream::attrs`].
    pub fn attrs(&self) -> Result<Value> {
        self.runner.run(self.inner.attrs())
    }

    /// Changes some attributes, and keeps the others: see [`AsyncStream::merge_attrs`].
    pub fn merge_attrs(&self, changes: &Value) -> Result<()> {
        self.runner.run(self.inner.merge_attrs(changes))
    }

    /// Replaces all attributes by a JSON object.
    pub fn set_attrs(&self, attrs: &Value) -> Result<()> {
        self.runner.run(self.inner.set_attrs(attrs))
    }

    /// The state of the stream.
    pub fn head(&self) -> Result<Head> {
        self.runner.run(self.inner.head())
    }

    /// Stores a message, once.
    ///
    /// Fails with `STREAM_NOT_FOUND` or `STREAM_CLOSED` unless the stream exists and is open.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// let appended = stream.append(json!({ "type": "paid" }))?;
    /// println!("the message ends at {}", appended.offset);
    /// # Ok(()) }
    /// ```
    pub fn append(&self, message: impl Into<Message>) -> Result<Appended> {
        self.runner.run(self.inner.append(message.into()))
    }

    /// Stores messages in one step, once. Only JSON streams take more than one.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// let options = AppendOptions { key: Some("payment-3"), ..Default::default() };
    /// stream.append_with([json!("paid"), json!("shipped")], options)?;
    /// # Ok(()) }
    /// ```
    pub fn append_with(
        &self,
        messages: impl IntoIterator<Item = impl Into<Message>>,
        options: AppendOptions<'_>,
    ) -> Result<Appended> {
        let messages: Vec<Message> = messages.into_iter().map(Into::into).collect();
        self.runner.run(self.inner.append_with(messages, options))
    }

    /// Ends the stream for all writers and readers.
    pub fn close(&self) -> Result<()> {
        self.runner.run(self.inner.close())
    }

    /// The messages from an offset to the end. `-1` is the beginning, and `oldest` is the first
    /// message that retention has left.
    ///
    /// It ends with the first batch that is `up_to_date`, so it includes messages that are appended
    /// meanwhile, and does not end while a writer is faster than your loop. To set a limit, call
    /// [`Stream::head`] first, and leave the loop when a batch reaches that offset.
    ///
    /// Fails with `OFFSET_TRIMMED` if messages after the offset are discarded, and with
    /// `STREAM_REPLACED` if the stream ends before the offset.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// for batch in stream.read("-1") {
    ///     for message in batch?.messages {
    ///         println!("{}", message.parse::<String>()?);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn read(&self, offset: &str) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.runner.iterate(self.inner.read(offset))
    }

    /// Like [`Stream::read`], with options.
    pub fn read_with(
        &self,
        offset: &str,
        options: ReadOptions,
    ) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.runner.iterate(self.inner.read_with(offset, options))
    }

    /// Like [`Stream::read`], from any [`Start`].
    pub fn read_from(&self, start: Start) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.runner.iterate(self.inner.read_from(start))
    }

    /// Like [`Stream::read`], then waits for messages until the stream is closed.
    ///
    /// A quiet stream yields an empty batch at least every 30 seconds.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// for batch in stream.follow("now") {
    ///     for message in batch?.messages {
    ///         println!("{}", message.parse::<String>()?);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow(&self, offset: &str) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.runner.iterate(self.inner.follow(offset))
    }

    /// Like [`Stream::follow`], with options.
    pub fn follow_with(
        &self,
        offset: &str,
        options: ReadOptions,
    ) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.runner.iterate(self.inner.follow_with(offset, options))
    }

    /// Like [`Stream::follow`], from any [`Start`].
    pub fn follow_from(&self, start: Start) -> impl Iterator<Item = Result<Batch>> + use<> {
        self.runner.iterate(self.inner.follow_from(start))
    }

    /// Publishes the state after all messages before `offset`.
    pub fn publish_snapshot(
        &self,
        offset: &str,
        snapshot: &[u8],
        content_type: &str,
    ) -> Result<()> {
        self.runner.run(self.inner.publish_snapshot(offset, snapshot, content_type))
    }

    /// Discards the messages before `offset`. The snapshot must cover them.
    pub fn retain(&self, offset: &str) -> Result<()> {
        self.runner.run(self.inner.retain(offset))
    }

    /// Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`.
    pub fn set_retention_rule(&self, rule: &str) -> Result<()> {
        self.runner.run(self.inner.set_retention_rule(rule))
    }

    /// A signed URL that reads this stream until it expires.
    pub fn link(&self, expires_in: Duration) -> Result<Link> {
        self.runner.run(self.inner.link(expires_in))
    }

    /// Deletes the stream, if it exists.
    pub fn delete(&self) -> Result<()> {
        self.runner.run(self.inner.delete())
    }

    /// Like [`Stream::delete`], but fails with `Conflict` and deletes nothing if the stream ends at
    /// another offset.
    ///
    /// A re-created stream of equal length matches too, unless this handle has an incarnation: see
    /// [`Stream::with_incarnation`].
    pub fn delete_expecting(&self, offset: &str) -> Result<()> {
        self.runner.run(self.inner.delete_expecting(offset))
    }

    /// Creates the stream at the path `to`, with this one's messages up to `offset` or to its end.
    pub fn fork(&self, to: &str, offset: Option<&str>) -> Result<Self> {
        let inner = self.runner.run(self.inner.fork(to, offset))?;
        Ok(Self { inner, runner: self.runner.clone() })
    }

    /// The snapshot and all later messages.
    ///
    /// Fails with `OFFSET_TRIMMED` if messages are discarded that no snapshot stands for.
    pub fn bootstrap(&self) -> Result<Bootstrap> {
        self.bootstrap_with(ReadOptions::default())
    }

    /// Like [`Stream::bootstrap`], with options.
    pub fn bootstrap_with(&self, options: ReadOptions) -> Result<Bootstrap> {
        let AsyncBootstrap { snapshot, offset, closed, gap, incarnation, messages, .. } =
            self.runner.run(self.inner.bootstrap_with(options))?;
        let (messages, runner) = (Some(messages), self.runner.clone());
        Ok(Bootstrap { snapshot, offset, closed, gap, incarnation, messages, runner })
    }
}
