//! The blocking writer.

use futures_util::FutureExt as _;

use super::{Runner, Stream};
use crate::error::Result;
use crate::message::Message;
use crate::producer::Producer;
use crate::writer::AsyncWriter;

/// Stores messages in order and once. Dropping it flushes, and warns of a failure.
///
/// After a failed request, each call returns the error, and `unsent` has the remaining messages.
#[derive(Debug)]
pub struct Writer {
    inner: AsyncWriter,
    runner: Runner,
}

impl Stream {
    /// A writer that sends in the background.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// let writer = stream.writer();
    /// for reading in 0..1000 {
    ///     writer.append(json!(reading))?;
    /// }
    /// writer.flush()?;
    /// # Ok(()) }
    /// ```
    pub fn writer(&self) -> Writer {
        Writer::new(self, None)
    }

    /// A writer that fences those with the same id and a lower epoch.
    ///
    /// It fails with `PRODUCER_FENCED` if an earlier writer has used this id with the same epoch.
    pub fn writer_as(&self, producer_id: &str, epoch: u64) -> Writer {
        Writer::new(self, Some(Producer::new(producer_id, epoch)))
    }
}

impl Writer {
    fn new(Stream { inner, runner }: &Stream, producer: Option<Producer>) -> Self {
        let inner = AsyncWriter::new(inner, producer, inner.session.patience(), runner.0.clone());
        Self { inner, runner: runner.clone() }
    }

    /// Queues a message. Blocks while 4,096 messages or 1 MiB are queued.
    pub fn append(&self, message: impl Into<Message>) -> Result<()> {
        self.runner.run(self.inner.append(message.into()))
    }

    /// Waits until all queued messages are on the server's disk.
    pub fn flush(&self) -> Result<()> {
        self.runner.run(self.inner.flush())
    }

    /// The messages that the server has not acknowledged, in order. After a
    /// [`Network`](crate::HeadwaterError::Network) error or a partly refused batch, it may have
    /// stored the first ones.
    pub fn unsent(&self) -> Vec<Message> {
        self.inner.unsent()
    }

    /// After `flush`, the offset after this writer's last message.
    ///
    /// Messages of other writers can be before it, and a snapshot at it has to include them.
    /// It is `None` before the first message, and if the end of a retried append cannot be found.
    pub fn offset(&self) -> Option<String> {
        self.inner.offset()
    }

    /// Identifies the stream of the offset: see [`Stream::with_incarnation`].
    pub fn incarnation(&self) -> Option<&str> {
        self.inner.incarnation()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.runner.run(self.inner.until_idle().map(Ok)));
    }
}
