//! Appends in the background, in batches.

mod duplicate;

use std::sync::Arc;
use std::{mem, slice};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::append::Content;
use crate::cancellation::{Cancellation, cancelled};
use crate::error::{HeadwaterError, Result};
use crate::lease::{Lease, Unflushed, UnreportedLoss};
use crate::message::{self, JSON, Message, is_type};
use crate::producer::Producer;
use crate::retry::Patience;
use crate::stream::AsyncStream;
use crate::warning::warn;

const MAX_QUEUED_MESSAGES: usize = 4096;
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// A frame's length, and the brackets around a JSON message.
const FRAME_OVERHEAD: usize = 6;

/// Stores messages in order and once. A task sends them, even after the writer is dropped.
///
/// After a failed request, each call returns the error, and `unsent` has the remaining messages.
/// If no call is waiting when the request fails, the loss is also reported as a warning.
#[derive(Debug)]
pub struct AsyncWriter(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    stream: AsyncStream,
    patience: Patience,
    cancellation: Option<Cancellation>,
    queue: Mutex<Queue>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    /// The messages of the current request, or of the one that has failed.
    in_flight: Arc<[Message]>,
    messages: Vec<Message>,
    bytes: usize,
    /// The number of all messages so far, including the sent ones.
    count: u64,
    /// The number of messages that the server has acknowledged.
    stored: u64,
    /// The offset after the last stored message, if it is known.
    offset: Option<String>,
    /// The producer, with the number of the next message. With `None`, temporary ones are used.
    producer: Option<Producer>,
    has_started: bool,
    is_sending: bool,
    error: Option<HeadwaterError>,
    report: Report,
    /// Keeps the worker of the stream's lease from acknowledging.
    loss: Option<UnreportedLoss>,
    /// Each call that waits has a clone.
    waiting: Arc<()>,
}

/// How the application learns of an error.
#[derive(Debug, Default, PartialEq, Eq)]
enum Report {
    #[default]
    ByWaitingCall,
    AsWarning,
    Done,
}

impl AsyncStream {
    /// A writer that sends in the background.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let writer = stream.writer();
    /// for reading in 0..1000 {
    ///     writer.append(json!(reading)).await?;
    /// }
    /// writer.flush().await?;
    /// # Ok(()) }
    /// ```
    pub fn writer(&self) -> AsyncWriter {
        AsyncWriter::new(self, None, self.session.patience(), None)
    }

    /// A writer that fences those with the same id and a lower epoch.
    ///
    /// It fails with `PRODUCER_FENCED` if an earlier writer has used this id with the same epoch.
    pub fn writer_as(&self, producer_id: &str, epoch: u64) -> AsyncWriter {
        let producer = Producer::new(producer_id, epoch);
        AsyncWriter::new(self, Some(producer), self.session.patience(), None)
    }
}

impl AsyncWriter {
    pub(crate) fn new(
        stream: &AsyncStream,
        producer: Option<Producer>,
        patience: Patience,
        cancellation: Option<Cancellation>,
    ) -> Self {
        let stream = stream.with_incarnation(None);
        let queue = Mutex::new(Queue { producer, ..Queue::default() });
        Self(Arc::new(Shared { stream, patience, cancellation, queue, changed: Notify::new() }))
    }

    /// Queues a message. Waits while 4,096 messages or 1 MiB are queued.
    pub async fn append(&self, message: impl Into<Message>) -> Result<()> {
        let message = message.into();
        message::check(slice::from_ref(&message), &self.0.stream.content_type)?;
        let (length, mut message) = (message.0.len() + FRAME_OVERHEAD, Some(message));
        let was_sending = self.wait_for(|queue| {
            let fits = queue.bytes + length <= MAX_QUEUED_BYTES
                && queue.messages.len() < MAX_QUEUED_MESSAGES;
            (fits || queue.messages.is_empty()).then(|| {
                queue.messages.extend(message.take());
                queue.bytes += length;
                queue.count += 1;
                mem::replace(&mut queue.is_sending, true)
            })
        });
        if !was_sending.await? {
            let unflushed = self.0.stream.lease.as_ref().map(Lease::begin_sending);
            tokio::spawn(Sending { shared: Some(self.0.clone()), _unflushed: unflushed }.run());
        }
        Ok(())
    }

    /// Waits until all queued messages are on the server's disk.
    pub async fn flush(&self) -> Result<()> {
        self.wait_for(|queue| (!queue.is_sending).then_some(())).await
    }

    /// The messages that the server has not acknowledged, in order. After a
    /// [`Network`](crate::HeadwaterError::Network) error or a partly refused batch, it may have
    /// stored the first ones.
    pub fn unsent(&self) -> Vec<Message> {
        let queue = self.0.queue.lock();
        [&queue.in_flight[..], &queue.messages].concat()
    }

    /// After `flush`, the offset after this writer's last message.
    ///
    /// Messages of other writers can be before it, and a snapshot at it has to include them.
    /// It is `None` before the first message, and if the end of a retried append cannot be found.
    pub fn offset(&self) -> Option<String> {
        self.0.queue.lock().offset.clone()
    }

    /// Identifies the stream of the offset: see [`AsyncStream::with_incarnation`].
    pub fn incarnation(&self) -> Option<&str> {
        self.0.stream.incarnation()
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.queue.lock().count
    }

    pub(crate) fn stored(&self) -> u64 {
        self.0.queue.lock().stored
    }

    /// Turns off the report of a failure, for an owner that reports it itself.
    pub(crate) fn dismiss_report(&self) {
        self.0.queue.lock().report = Report::Done;
    }

    /// Like `flush`, but leaves an error to the report.
    pub(crate) async fn until_idle(&self) {
        loop {
            let changed = self.0.changed.notified();
            if !self.0.queue.lock().is_sending {
                return;
            }
            changed.await;
        }
    }

    /// Waits until a request has failed.
    pub(crate) async fn failure(&self) -> HeadwaterError {
        let Err(error) = self.wait_for(|_| None::<std::convert::Infallible>).await;
        error
    }

    async fn wait_for<T>(&self, mut step: impl FnMut(&mut Queue) -> Option<T>) -> Result<T> {
        let mut waiting = None;
        loop {
            let changed = self.0.changed.notified();
            {
                let mut queue = self.0.queue.lock();
                if let Some(error) = queue.error.clone() {
                    queue.report = Report::Done;
                    if let Some(loss) = queue.loss.take() {
                        loss.mark_reported();
                    }
                    return Err(error);
                }
                if let Some(result) = step(&mut queue) {
                    return Ok(result);
                }
                waiting.get_or_insert_with(|| queue.waiting.clone());
            }
            changed.await;
        }
    }
}

impl Drop for AsyncWriter {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        if queue.report == Report::ByWaitingCall {
            queue.report = Report::AsWarning;
        }
        drop(queue);
        self.0.report_loss();
    }
}

/// The task that empties the queue. If it panics or its runtime drops it, the writer fails.
struct Sending {
    shared: Option<Arc<Shared>>,
    _unflushed: Option<Unflushed>,
}

impl Sending {
    async fn run(mut self) {
        let Some(shared) = self.shared.clone() else { return };
        let result = tokio::select! {
            biased;
            () = cancelled(shared.cancellation.as_ref()) => Err(HeadwaterError::Cancelled),
            result = shared.drain() => result,
        };
        self.shared = None;
        if let Err(error) = result {
            shared.fail(error);
        }
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        if let Some(shared) = &self.shared {
            shared.fail(HeadwaterError::network("the sending task has ended"));
        }
    }
}

impl Shared {
    async fn drain(&self) -> Result<()> {
        // The retries of the first append are pinned too.
        let has_started = mem::replace(&mut self.queue.lock().has_started, true);
        let needs_tail =
            self.stream.incarnation().is_none() || self.queue.lock().producer.is_some();
        let mut known_end = if needs_tail && !has_started {
            self.stream.fetch_tail(self.patience).await?
        } else {
            self.queue.lock().offset.clone()
        };
        while let Some((messages, producer)) = self.take() {
            let count = messages.len() as u64;
            known_end = self.store(messages, producer, known_end.as_deref()).await?;
            let mut queue = self.queue.lock();
            queue.stored += count;
            queue.offset.clone_from(&known_end);
        }
        Ok(())
    }

    /// Returns the offset after the messages, if that can be found. `known_end` is where the
    /// stream ended before the append.
    async fn store(
        &self,
        messages: Arc<[Message]>,
        producer: Option<Producer>,
        known_end: Option<&str>,
    ) -> Result<Option<String>> {
        let stream = &self.stream;
        let is_json = is_type(&stream.content_type, JSON);
        // An array takes one number on each route, so that its retries can use any.
        let is_batch = producer.is_some() || !is_json;
        let content = Content { messages: messages.clone(), is_batch, ..Content::default() };
        let next_seq = producer.as_ref().map(|producer| producer.seq + messages.len() as u64);
        let appended = stream.store(content, producer, self.patience).await?;
        let end = match (appended.next_record, known_end) {
            _ if !appended.duplicate => Some(appended.offset.clone()),
            (Some(next_record), _) => duplicate::end_before_record(stream, next_record).await,
            (None, Some(start)) if !is_json => duplicate::end_if_at(stream, start, &messages).await,
            (None, _) => None,
        };
        if let Some(next_seq) = next_seq {
            duplicate::check_is_own(&appended, end.as_deref(), known_end, next_seq)
                .map_err(|error| error.about(&stream.path))?;
        }
        Ok(end)
    }

    fn take(&self) -> Option<(Arc<[Message]>, Option<Producer>)> {
        let mut queue = self.queue.lock();
        queue.in_flight = mem::take(&mut queue.messages).into();
        let messages = queue.in_flight.clone();
        let producer = queue.producer.clone();
        if let Some(next) = &mut queue.producer {
            next.seq += messages.len() as u64;
        }
        queue.bytes = 0;
        queue.is_sending = !messages.is_empty();
        drop(queue);
        self.changed.notify_waiters();
        (!messages.is_empty()).then_some((messages, producer))
    }

    fn fail(&self, error: HeadwaterError) {
        let mut queue = self.queue.lock();
        queue.is_sending = false;
        if queue.report != Report::Done {
            queue.loss = self.stream.lease.as_ref().map(|lease| lease.note_loss(error.clone()));
        }
        queue.error = Some(error);
        if queue.report == Report::ByWaitingCall && Arc::strong_count(&queue.waiting) == 1 {
            queue.report = Report::AsWarning;
        }
        drop(queue);
        self.changed.notify_waiters();
        self.report_loss();
    }

    /// Warns once, if no call is about to return the error.
    fn report_loss(&self) {
        let mut queue = self.queue.lock();
        let (lost, path) = (queue.count - queue.stored, &self.stream.path.encoded);
        if queue.report == Report::AsWarning
            && let Some(error) = queue.error.clone().filter(|it| *it != HeadwaterError::Cancelled)
        {
            queue.report = Report::Done;
            let loss = format!("{lost} queued messages may be missing in {path}");
            warn(format_args!("{loss}: {error}"));
        }
    }
}
