//! The answer of a language model as one JSON stream: a start, tokens, and an end.

mod drain;
mod event;
mod heartbeat;
mod interrupted;
mod progress;
mod task;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use tokio::sync::watch;
use tokio::time::timeout;

use self::drain::Registration;
pub use self::event::{AnswerDecoder, AnswerEvent, EndReason};
use self::progress::Progress;
use self::task::Task;
use crate::append::Content;
use crate::cancellation::{CancelOnDrop, Cancellation};
use crate::error::{CLOSED_CODE, HeadwaterError, Result, ignoring};
use crate::message::Message;
use crate::retry::Patience;
use crate::stream::AsyncStream;
use crate::writer::AsyncWriter;

/// How long the caller of a cancelled answer waits for its end to be stored.
const STOP_WAIT: Duration = Duration::from_secs(2);

/// An answer that has started. Dropping it ends the answer with [`EndReason::Stopped`].
#[derive(Debug)]
pub struct AsyncAnswer {
    writer: Arc<AsyncWriter>,
    /// The reason with which the caller, or `drain_answers`, ends the answer.
    wish: watch::Sender<Option<EndReason>>,
    progress: watch::Receiver<Progress>,
    abandoned: CancelOnDrop,
}

impl AsyncAnswer {
    /// Begins the task that writes the answer. `cancellation` has the effect of a drop.
    pub(crate) fn spawn(stream: &AsyncStream, cancellation: Option<Cancellation>) -> Self {
        let (stream, ended) = (stream.with_incarnation(None), CancelOnDrop::default());
        let writer = AsyncWriter::new(&stream, None, Patience::Unlimited, Some(ended.0.clone()));
        // The result says what has become of the tokens.
        writer.dismiss_report();
        let (wish, abandoned) = (watch::Sender::new(None), CancelOnDrop::default());
        let (report, progress) = watch::channel(Progress::Starting);
        let answer = Self { writer: Arc::new(writer), wish, progress, abandoned };
        let task = Task {
            _registration: Registration::new(&stream, &answer),
            stream,
            writer: answer.writer.clone(),
            wish: answer.wish.clone(),
            report,
            abandoned: answer.abandoned.0.clone(),
            cancellation,
            _ended: ended,
        };
        tokio::spawn(task.run());
        answer
    }

    /// Queues a token. Returns false once the answer was stopped.
    pub async fn write(&self, text: impl Into<String>) -> Result<bool> {
        let token = Message::json(&AnswerEvent::Token { text: text.into() })?;
        let is_open = !self.has_ended() && self.wish.borrow().is_none();
        if is_open && self.writer.append(token).await.is_ok() {
            return Ok(true);
        }
        self.ended().await.map(|_| false)
    }

    /// Whether the answer was stopped or has failed.
    pub fn has_ended(&self) -> bool {
        self.progress.borrow().has_ended()
    }

    /// Waits until the answer is stopped or fails. Use it in a `select!` with the model.
    pub async fn ended(&self) -> Result<EndReason> {
        match self.wait_for(Progress::has_ended).await {
            Progress::Ended(result) => result,
            _ => Err(HeadwaterError::Cancelled),
        }
    }

    /// Stores the queued tokens and the end. Returns [`EndReason::Stopped`] if a stop came first.
    pub async fn finish(self, reason: EndReason) -> Result<EndReason> {
        self.end(reason).await
    }

    pub(crate) async fn end(&self, reason: EndReason) -> Result<EndReason> {
        wish_for(&self.wish, reason);
        self.ended().await
    }

    pub(crate) async fn started(&self) -> Result<()> {
        match self.wait_for(|progress| !matches!(progress, Progress::Starting)).await {
            Progress::Ended(Err(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Ends the answer as a drop does, and waits a short time for that.
    pub(crate) async fn stop(&self) -> Result<EndReason> {
        self.abandon();
        timeout(STOP_WAIT, self.ended()).await.unwrap_or(Ok(EndReason::Stopped))
    }

    fn abandon(&self) {
        if thread::panicking() {
            wish_for(&self.wish, EndReason::Error);
        }
        self.abandoned.0.cancel();
    }

    async fn wait_for(&self, holds: fn(&Progress) -> bool) -> Progress {
        let mut progress = self.progress.clone();
        let reached = progress.wait_for(holds).await.map(|progress| progress.clone());
        reached.unwrap_or(Progress::Ended(Err(HeadwaterError::Cancelled)))
    }

    async fn relay<E: From<HeadwaterError>>(
        &self,
        tokens: impl Stream<Item = Result<impl Into<String>, E>>,
    ) -> Result<EndReason, E> {
        self.started().await?;
        let copy = async {
            let mut tokens = pin!(tokens);
            while let Some(token) = tokens.next().await {
                let text: String = token?.into();
                if self.write(text).await != Ok(true) {
                    break;
                }
            }
            Ok::<_, E>(())
        };
        let copied = tokio::select! {
            biased;
            result = self.ended() => return Ok(result?),
            copied = copy => copied,
        };
        let reason = if copied.is_ok() { EndReason::Complete } else { EndReason::Error };
        let ended = self.end(reason).await;
        copied.and(ended.map_err(E::from))
    }
}

impl Drop for AsyncAnswer {
    fn drop(&mut self) {
        self.abandon();
    }
}

impl AsyncStream {
    /// Writes an answer to this empty stream, and closes it.
    ///
    /// Fails with `Conflict` if another writer has started. If `tokens` fails, the answer ends
    /// with [`EndReason::Error`], and that error is returned. If this future is dropped, a task
    /// ends the answer with [`EndReason::Stopped`].
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let model = futures_util::stream::iter([Ok::<_, BoxError>("Your order "), Ok("is paid.")]);
    /// stream.write_answer(model).await?;
    /// # Ok(()) }
    /// ```
    pub async fn write_answer<E: From<HeadwaterError>>(
        &self,
        tokens: impl Stream<Item = Result<impl Into<String>, E>>,
    ) -> Result<EndReason, E> {
        self.write_answer_until(tokens, pending()).await
    }

    /// Like [`AsyncStream::write_answer`], until `stop` returns. It then waits at most 2 seconds
    /// for the end to be stored, as a process should before it exits.
    pub async fn write_answer_until<E: From<HeadwaterError>>(
        &self,
        tokens: impl Stream<Item = Result<impl Into<String>, E>>,
        stop: impl Future<Output = ()>,
    ) -> Result<EndReason, E> {
        let answer = AsyncAnswer::spawn(self, None);
        tokio::select! {
            biased;
            () = stop => {}
            result = answer.relay(tokens) => return result,
        }
        Ok(answer.stop().await?)
    }

    /// Starts an answer on this empty stream, for a caller that passes each token itself.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let answer = stream.start_answer().await?;
    /// for token in ["Your order ", "is paid."] {
    ///     if !answer.write(token).await? {
    ///         break;
    ///     }
    /// }
    /// answer.finish(EndReason::Complete).await?;
    /// # Ok(()) }
    /// ```
    pub async fn start_answer(&self) -> Result<AsyncAnswer> {
        let answer = AsyncAnswer::spawn(self, None);
        answer.started().await?;
        Ok(answer)
    }

    /// Ends an answer from any process. Its writer returns within about a second.
    pub async fn stop_answer(&self) -> Result<()> {
        ignoring(&[CLOSED_CODE], self.end_answer(EndReason::Stopped, self.session.patience()).await)
    }

    async fn end_answer(&self, reason: EndReason, patience: Patience) -> Result<()> {
        let messages = [Message::json(&AnswerEvent::End { reason })?].into();
        let content = Content { messages, close: true, ..Content::default() };
        self.store(content, None, patience).await.map(drop)
    }
}

/// The first wish counts.
fn wish_for(wish: &watch::Sender<Option<EndReason>>, reason: EndReason) {
    wish.send_modify(|wish| *wish = wish.or(Some(reason)));
}
