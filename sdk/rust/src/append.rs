//! Appending and closing.

mod alone;
mod atomic;
mod queue;
mod shared;
mod spacing;

use std::sync::Arc;

use http::Method;
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub(crate) use self::atomic::{AtomicSender, Conditional};
use self::queue::{Turn, can_join};
use self::shared::Outcome;
use crate::error::{FENCED_CODE, Result};
use crate::message::{self, Message};
use crate::producer::{Producer, Slot};
use crate::retry::{Attempt, Failure, Kind, Patience};
use crate::session::AppendMode;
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
    /// One whose place is unknown.
    fn duplicate(incarnation: Option<String>) -> Self {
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
        let messages = messages.into_iter().map(Into::into).collect();
        let mut sender = self.prepare_append(messages, options, None)?;
        let is_plain = options.expect_offset.is_none() && options.key.is_none() && !options.close;
        sender.may_join = is_plain && can_join(&sender.append);
        sender.send(self.session.patience()).await
    }

    pub(crate) fn prepare_append(
        &self,
        messages: Vec<Message>,
        options: AppendOptions<'_>,
        attrs: Option<&RawValue>,
    ) -> Result<Sender> {
        message::check(&messages, &self.content_type)?;
        let content = Content {
            messages: messages.into(),
            is_batch: false,
            expect_offset: options.expect_offset.map(str::to_owned),
            close: options.close,
            attrs: attrs.map(RawValue::to_owned),
        };
        let producer = options.key.map(|key| Producer::new(key, 0));
        self.sender(content, producer)
    }

    /// Ends the stream for all writers and readers.
    pub async fn close(&self) -> Result<()> {
        self.request(Method::POST).header("stream-closed", "true").send().await.map(drop)
    }

    /// Appends checked messages as `producer`, or as one from the pool.
    pub(crate) async fn store(
        &self,
        content: Content,
        producer: Option<Producer>,
        patience: Patience,
    ) -> Result<Appended> {
        let mut sender = self.sender(content, producer)?;
        sender.send(patience).await
    }

    fn sender(&self, content: Content, producer: Option<Producer>) -> Result<Sender> {
        let is_alone = (content.has_many_numbers() && producer.is_some())
            || content.messages.is_empty()
            || content.bytes() > MAX_SHARED_BYTES;
        let (producer, slot) = if let Some(producer) = producer {
            (producer, None)
        } else {
            let (producer, slot) = self.session.settings.producers.take(&self.path)?;
            (producer, Some(slot))
        };
        Ok(Sender {
            append: Arc::new(Append { stream: self.clone(), content, producer }),
            route: if is_alone { Route::Alone } else { Route::Any },
            may_join: false,
            place_in_line: None,
            was_shared: false,
            first_attempt: None,
            _slot: slot,
        })
    }
}

#[derive(Default)]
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
    /// A batch takes a producer's number for each message, and `/-/append` one for all. So its
    /// retries stay on one route, unless `/-/append` is refused.
    fn has_many_numbers(&self) -> bool {
        self.is_batch && self.messages.len() > 1
    }

    /// With the length before each message, and with the attributes.
    fn bytes(&self) -> usize {
        let frames = self.messages.iter().map(|message| message.0.len() + size_of::<u32>());
        frames.chain(self.attrs.as_ref().map(|attrs| attrs.get().len())).sum()
    }
}

struct Append {
    stream: AsyncStream,
    content: Content,
    producer: Producer,
}

/// One attempt of an append.
#[derive(Clone)]
struct Try {
    append: Arc<Append>,
    /// `None` if this is the first one.
    first_attempt: Option<Instant>,
}

impl Try {
    /// With it, the server can tell whether it has forgotten the first attempt.
    fn retry_age_ms(&self) -> Option<u128> {
        let began = self.first_attempt.filter(|_| self.append.producer.is_temporary())?;
        Some(began.elapsed().as_millis() + 1)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Any,
    Alone,
    Shared,
}

/// Chooses the route of each attempt.
pub(crate) struct Sender {
    append: Arc<Append>,
    route: Route,
    /// Whether its first attempt may become part of another append.
    may_join: bool,
    /// A joined append gets its first turn from the request for which it was made.
    place_in_line: Option<oneshot::Receiver<Turn>>,
    /// Whether `/-/append` may have stored it with the next epoch.
    was_shared: bool,
    first_attempt: Option<Instant>,
    _slot: Option<Slot>,
}

impl Sender {
    pub(crate) async fn send(&mut self, patience: Patience) -> Result<Appended> {
        self.send_with(patience, |_| {}).await
    }

    /// Lets `before_retry` replace the append with one of the same producer.
    async fn send_with(
        &mut self,
        patience: Patience,
        mut before_retry: impl FnMut(&mut Arc<Append>),
    ) -> Result<Appended> {
        let mut retry = self.append.stream.session.retry(patience);
        let began = Instant::now();
        loop {
            match Box::pin(self.attempt()).await {
                Ok(appended) => return Ok(appended),
                Err(failure) => retry.wait(failure).await?,
            }
            self.first_attempt = Some(began);
            before_retry(&mut self.append);
        }
    }

    pub(crate) fn has_retried(&self) -> bool {
        self.first_attempt.is_some()
    }

    async fn attempt(&mut self) -> Attempt<Appended> {
        let this = Try { append: self.append.clone(), first_attempt: self.first_attempt };
        let AsyncStream { session, path, .. } = &this.append.stream;
        let mode = session.settings.append_mode();
        if mode == AppendMode::AloneWithLimit {
            let _place = session.request_limit.enter(&path.scope, session.settings.timeout).await?;
            return alone::send(&this).await;
        }
        let shared_route = shared::route(path);
        let sent_at = Instant::now();
        let may_join = self.may_join && !self.has_retried();
        let turn = match self.route {
            _ if let Some(turn) = self.place_in_line.take() => Some(queue::wait(turn).await),
            Route::Shared => {
                let outcome = shared::send(session, &shared_route, &[&this]).await.pop();
                Some(Turn::Shared(outcome.unwrap_or_else(Outcome::lost)))
            }
            Route::Any if mode == AppendMode::Shared && !session.pauses.has(&shared_route) => {
                Some(queue::enter(session, &shared_route, this.clone(), may_join).await)
            }
            Route::Any | Route::Alone => None,
        };
        let keeps_route = this.append.content.has_many_numbers();
        let _permit = match turn {
            Some(Turn::Shared(Outcome::Sent(result))) => {
                if keeps_route {
                    (self.route, self.was_shared) = (Route::Shared, true);
                }
                return result;
            }
            Some(Turn::Shared(Outcome::Forbidden(failure, token))) => {
                let settings = &session.settings;
                if !settings.credentials.has_other_than(&token, sent_at, settings.timeout).await {
                    return Err(failure);
                }
                None
            }
            Some(Turn::Joined(part)) => match part.result().await {
                // The joined append has had all retries.
                Some(result) => {
                    return result.map_err(|error| Failure { error, kind: Kind::Final });
                }
                None => None,
            },
            Some(Turn::Alone(permit)) => Some(permit),
            Some(Turn::Shared(Outcome::Refused)) | None => None,
        };
        if keeps_route {
            self.route = Route::Alone;
        }
        match alone::send(&this).await {
            // Only writers send batches, and they do not use the offset of a duplicate.
            Err(failure) if self.was_shared && failure.error.code() == Some(FENCED_CODE) => {
                Ok(Appended::duplicate(None))
            }
            result => result,
        }
    }
}
