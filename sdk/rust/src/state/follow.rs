//! Yields each new state of a stream.

use super::definition::VersionedState;
use super::handle::{AsyncStateHandle, Loaded};
use super::loader::Folded;
use crate::error::{Result, TRIMMED_CODE};
use crate::items::Items;
use crate::page::Batch;

impl<S: VersionedState> AsyncStateHandle<S> {
    /// The present state, then the state after each batch of events, until the stream is closed.
    ///
    /// It continues from the snapshot after a trim, and fails if the stream is deleted or replaced.
    /// After a redaction, it yields the state of the redacted events.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const STATE_NAME: &str = "b"; const VERSION: u64 = 1; }
    /// # async fn run(account: AsyncStateHandle<Balance>) -> Result<(), BoxError> {
    /// let mut states = account.follow();
    /// while let Some(loaded) = states.next().await {
    ///     println!("{} cents", loaded?.state.0);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow(&self) -> Items<Loaded<S>> {
        let handle = self.clone();
        Items::unfold(None, move |follower: Option<Follower<S>>| {
            let handle = handle.clone();
            async move {
                let follower = match follower {
                    None => Some(Follower::start(&handle).await?),
                    Some(follower) => follower.next(&handle).await?,
                };
                let Some(mut follower) = follower else { return Ok(None) };
                if follower.is_up_to_date {
                    follower.publish_if_due(&handle).await;
                }
                Ok(Some((Loaded::of(&follower.folded), Some(follower))))
            }
        })
    }
}

/// A follower has its own state, so that it never delays an update.
struct Follower<S> {
    folded: Folded<S>,
    batches: Items<Batch>,
    is_up_to_date: bool,
}

impl<S: VersionedState> Follower<S> {
    async fn start(handle: &AsyncStateHandle<S>) -> Result<Self> {
        let patience = handle.stream.session.settings.live_patience;
        handle.load_anew(patience).await.map(Self::new)
    }

    fn new(folded: Folded<S>) -> Self {
        Self { batches: folded.stream.follow(&folded.offset), folded, is_up_to_date: true }
    }

    /// A publish can load the state again, which may then have further events.
    async fn publish_if_due(&mut self, handle: &AsyncStateHandle<S>) {
        let before = self.folded.position();
        handle.publish_if_due(&mut self.folded).await;
        if self.folded.position() != before {
            self.batches = self.folded.stream.follow(&self.folded.offset);
        }
    }

    /// Like `advance`, but it loads a redacted stream again.
    async fn next(self, handle: &AsyncStateHandle<S>) -> Result<Option<Self>> {
        let (followed, patience) = (self.folded.stream.clone(), self.folded.patience);
        match self.advance().await {
            Err(error) if error.is_redacted() => {
                Ok(Some(Self::new(handle.load_redacted(&followed, patience).await?)))
            }
            result => result,
        }
    }

    /// Waits for the next state. `None` at the end of a closed stream.
    async fn advance(mut self) -> Result<Option<Self>> {
        while let Some(batch) = self.batches.next().await {
            match batch {
                Ok(batch) if batch.messages.is_empty() => {}
                Ok(batch) => {
                    self.is_up_to_date = batch.up_to_date;
                    self.folded.apply(&batch.messages, batch.offset)?;
                    return Ok(Some(self));
                }
                Err(error) if error.code() == Some(TRIMMED_CODE) => {
                    self.folded.reload().await?;
                    return Ok(Some(Self::new(self.folded)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}
