//! Appending and closing.
//!
//! The application's calls wait in `order`, which makes each `round` of them an attempt. All other
//! appends are retried by a `sender`. Then `send` chooses the request of an attempt: `alone` to the
//! stream's URL, or `shared` with the appends that wait in the `bucket_queue`.

mod alone;
mod atomic;
mod bucket_queue;
mod order;
mod round;
mod send;
mod sender;
mod shared;
mod spacing;

use std::sync::Arc;

use serde_json::value::RawValue;
use tokio::time::Instant;

pub(crate) use self::atomic::{AtomicSender, Conditional};
use self::round::Call;
use self::sender::Sender;
use crate::error::Result;
use crate::message::{self, Message};
use crate::producer::{Producer, Slot};
use crate::request::Request;
use crate::retry::{Attempt, Patience};
use crate::short_wait::Retried;
use crate::stream::AsyncStream;

/// Larger appends are sent alone.
const MAX_SHARED_BYTES: usize = 256 << 10;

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
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    /// On a JSON stream, the number of its first record, unless it was sent as a batch.
    pub(crate) first_record: Option<u64>,
    /// On a JSON stream, the number of the record after its last one.
    pub(crate) next_record: Option<u64>,
    /// In a batch, the end of its first message, or that of the stream for a duplicate.
    pub(crate) first_end: Option<String>,
    /// The highest number of its producer that the stream has.
    pub(crate) producer_seq: Option<u64>,
}

impl Appended {
    /// A duplicate whose place in the stream is unknown.
    fn unplaced(incarnation: Option<String>) -> Self {
        Self {
            offset: String::new(),
            duplicate: true,
            incarnation,
            first_record: None,
            next_record: None,
            first_end: None,
            producer_seq: None,
        }
    }
}

impl AsyncStream {
    /// Stores a message, once.
    ///
    /// A client stores a stream's appends in the order in which their futures are first polled, as
    /// by `join_all`. With your own HTTP client and no token, use a [writer](Self::writer) for that.
    ///
    /// Fails with `STREAM_NOT_FOUND` or `STREAM_CLOSED` unless the stream exists and is open.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let appended = stream.append(json!({ "type": "paid" })).await?;
    /// println!("the message ends at {}", appended.offset);
    /// # Ok(()) }
    /// ```
    pub async fn append(&self, message: impl Into<Message>) -> Result<Appended> {
        self.append_with([message.into()], AppendOptions::default()).await
    }

    /// Stores messages in one step, once. Only JSON streams take more than one.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # use serde_json::json;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let options = AppendOptions { key: Some("payment-3"), ..Default::default() };
    /// stream.append_with([json!("paid"), json!("shipped")], options).await?;
    /// # Ok(()) }
    /// ```
    pub async fn append_with(
        &self,
        messages: impl IntoIterator<Item = impl Into<Message>>,
        options: AppendOptions<'_>,
    ) -> Result<Appended> {
        order::store(self.call(messages.into_iter().map(Into::into).collect(), options)?).await
    }

    /// Ends the stream for all writers and readers, after the earlier appends of this client.
    pub async fn close(&self) -> Result<()> {
        let content = Content { close: true, ..Content::default() };
        order::store(Call::new(self, content, None)).await.map(drop)
    }

    /// Appends without waiting for the application's calls, and without holding them up.
    pub(crate) async fn append_at_once(
        &self,
        message: Message,
        options: AppendOptions<'_>,
    ) -> Result<Appended> {
        self.call(vec![message], options)?.store_at_once().await
    }

    fn call(&self, messages: Vec<Message>, options: AppendOptions<'_>) -> Result<Call> {
        let key = options.key.map(|key| Producer::new(key, 0));
        Ok(Call::new(self, self.checked_content(messages, options)?, key))
    }

    fn checked_content(
        &self,
        messages: Vec<Message>,
        options: AppendOptions<'_>,
    ) -> Result<Content> {
        message::check(&messages, &self.content_type)?;
        Ok(Content {
            messages: messages.into(),
            expect_offset: options.expect_offset.map(str::to_owned),
            close: options.close,
            ..Content::default()
        })
    }

    /// Appends checked messages as `producer`, or as one from the pool.
    pub(crate) async fn store(
        &self,
        content: Content,
        producer: Option<Producer>,
        patience: Patience,
    ) -> Result<Appended> {
        Sender::new(self, content, producer)?.send(patience).await
    }
}

#[derive(Default, Clone)]
pub(crate) struct Content {
    /// A writer keeps them, to find a duplicate in the stream.
    pub(crate) messages: Arc<[Message]>,
    /// Whether several messages go to `append-batch` when they are sent alone.
    pub(crate) is_batch: bool,
    pub(crate) expect_offset: Option<String>,
    pub(crate) close: bool,
    /// The attributes that it sets. Only `/-/append` takes them.
    pub(crate) attrs: Option<Box<RawValue>>,
}

impl Content {
    /// Whether it is a batch, which alone takes a producer's number for each message.
    fn has_many_numbers(&self) -> bool {
        self.is_batch && self.messages.len() > 1
    }

    fn fits_shared_request(&self) -> bool {
        !self.messages.is_empty() && self.bytes() <= MAX_SHARED_BYTES
    }

    /// The size with the length before each message, and with the attributes.
    fn bytes(&self) -> usize {
        let frames = self.messages.iter().map(|message| message.0.len() + size_of::<u32>());
        frames.chain(self.attrs.as_ref().map(|attrs| attrs.get().len())).sum()
    }
}

struct Append {
    stream: AsyncStream,
    content: Content,
    producer: Producer,
    can_share: bool,
}

impl Append {
    /// Without a `producer`, the append gets one from the pool, and keeps it as long as the slot.
    fn new(
        stream: &AsyncStream,
        content: Content,
        producer: Option<Producer>,
    ) -> Result<(Arc<Self>, Option<Slot>)> {
        // The numbers of the caller's producer must not depend on the route.
        let keeps_numbers = content.has_many_numbers() && producer.is_some();
        let can_share = content.fits_shared_request() && !keeps_numbers;
        let (producer, slot) = if let Some(producer) = producer {
            (producer, None)
        } else {
            let (producer, slot) = stream.session.settings.producers.take(&stream.path)?;
            (producer, Some(slot))
        };
        Ok((Arc::new(Self { stream: stream.clone(), content, producer, can_share }), slot))
    }
}

/// An append as one attempt sends it.
#[derive(Clone)]
struct Outgoing {
    append: Arc<Append>,
    /// When the first attempt began. `None` if this is the first one.
    first_attempt: Option<Instant>,
    /// The caller's token, if the token function has been called for it already.
    token: Option<Arc<str>>,
    retried: Retried,
}

impl Outgoing {
    async fn authorize(&self, request: &Request) -> Attempt<Arc<str>> {
        match &self.token {
            Some(token) => Ok(token.clone()),
            None => request.authorize().await,
        }
    }

    /// With this age, the server can tell whether it has forgotten the first attempt.
    fn retry_age_ms(&self) -> Option<u128> {
        let began = self.first_attempt.filter(|_| self.append.producer.is_temporary())?;
        Some(began.elapsed().as_millis() + 1)
    }
}
