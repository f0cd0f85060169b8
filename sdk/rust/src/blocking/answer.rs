//! The blocking functions for answers.

use std::panic::resume_unwind;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::sync::mpsc;
use tokio::task::{JoinError, spawn_blocking};

use super::{Bucket, Runner, Stream};
use crate::answer::{AsyncAnswer, EndReason};
use crate::cancellation::{Cancellation, cancelled};
use crate::error::{HeadwaterError, Result};
use crate::runtime::{CallersRuntime, block_on};

const MAX_QUEUED_TOKENS: usize = 16;

/// An answer that has started. It needs no thread.
///
/// Dropping it ends the answer with [`EndReason::Stopped`], and waits at most 2 seconds for that.
#[derive(Debug)]
pub struct Answer {
    inner: AsyncAnswer,
    runner: Runner,
}

impl Stream {
    /// Writes an answer to this empty stream: see [`crate::AsyncStream::write_answer`].
    ///
    /// After a stop or a cancellation, it returns [`EndReason::Stopped`] although the model is
    /// silent. For that, a thread of a pool iterates over `tokens`. [`Stream::start_answer`] needs
    /// no thread.
    pub fn write_answer<T, E>(
        &self,
        tokens: impl IntoIterator<Item = Result<T, E>> + Send + 'static,
    ) -> Result<EndReason, E>
    where
        T: Into<String> + Send + 'static,
        E: From<HeadwaterError> + Send + 'static,
    {
        self.runner.check()?;
        let caller = CallersRuntime::current();
        let tokens = stream::once(async { on_pool_thread(tokens, caller) }).flatten();
        block_on(self.inner.write_answer_until(tokens, cancelled(self.runner.0.as_ref())))?
    }

    /// Starts an answer on this empty stream, for a caller that passes each token itself.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(stream: Stream) -> Result<(), BoxError> {
    /// let answer = stream.start_answer()?;
    /// for token in ["Your order ", "is paid."] {
    ///     if !answer.write(token)? {
    ///         break;
    ///     }
    /// }
    /// answer.finish(EndReason::Complete)?;
    /// # Ok(()) }
    /// ```
    pub fn start_answer(&self) -> Result<Answer> {
        self.runner.check()?;
        let inner = block_on(async { AsyncAnswer::spawn(&self.inner, self.runner.0.clone()) })?;
        let answer = Answer { inner, runner: self.runner.clone() };
        self.runner.run(answer.inner.started())?;
        Ok(answer)
    }

    /// Ends an answer from any process. Its writer returns within about a second.
    pub fn stop_answer(&self) -> Result<()> {
        self.runner.run(self.inner.stop_answer())
    }
}

impl Bucket {
    /// Ends the answers whose writer has died: see [`crate::AsyncBucket::finish_interrupted`].
    pub fn finish_interrupted(&self, prefix: &str) -> Result<()> {
        self.runner.run(self.inner.finish_interrupted(prefix))
    }

    /// The same after another time: see [`crate::AsyncBucket::finish_interrupted_after`].
    pub fn finish_interrupted_after(&self, prefix: &str, silence: Duration) -> Result<()> {
        self.runner.run(self.inner.finish_interrupted_after(prefix, silence))
    }

    /// Lets the answers of this process finish: see [`crate::AsyncBucket::drain_answers`].
    pub fn drain_answers(&self, limit: Duration) -> Result<()> {
        self.runner.run(self.inner.drain_answers(limit).map(Ok))
    }
}

impl Answer {
    /// Queues a token. Returns false once the answer was stopped or cancelled.
    pub fn write(&self, text: impl Into<String>) -> Result<bool> {
        match self.runner.run(self.inner.write(text.into())) {
            Err(HeadwaterError::Cancelled) => Ok(false),
            result => result,
        }
    }

    /// Whether the answer was stopped or cancelled, or has failed.
    pub fn has_ended(&self) -> bool {
        self.inner.has_ended() || self.runner.check().is_err()
    }

    /// Stores the queued tokens and the end. Returns [`EndReason::Stopped`] if a stop came first.
    pub fn finish(self, reason: EndReason) -> Result<EndReason> {
        match self.runner.run(self.inner.end(reason)) {
            Err(HeadwaterError::Cancelled) => Ok(EndReason::Stopped),
            result => result,
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        drop(block_on(self.inner.stop()));
    }
}

impl Runner {
    fn check(&self) -> Result<()> {
        let is_cancelled = self.0.as_ref().is_some_and(Cancellation::is_cancelled);
        if is_cancelled { Err(HeadwaterError::Cancelled) } else { Ok(()) }
    }
}

/// The thread ends at the first error, or at the first item after the result is dropped.
fn on_pool_thread<T: Send + 'static, E: Send + 'static>(
    items: impl IntoIterator<Item = Result<T, E>> + Send + 'static,
    caller: CallersRuntime,
) -> impl futures_util::Stream<Item = Result<T, E>> {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_TOKENS);
    let thread = spawn_blocking(move || {
        caller.run(|| {
            for item in items {
                let is_last = item.is_err();
                if sender.blocking_send(item).is_err() || is_last {
                    break;
                }
            }
        });
    });
    stream::unfold((receiver, thread), |(mut receiver, thread)| async {
        if let Some(item) = receiver.recv().await {
            return Some((item, (receiver, thread)));
        }
        if let Err(Ok(panic)) = thread.await.map_err(JoinError::try_into_panic) {
            resume_unwind(panic);
        }
        None
    })
}
