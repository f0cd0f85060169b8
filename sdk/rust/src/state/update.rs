//! Read, decide, and append unless another writer came first.

use std::time::Duration;

use tokio::time::sleep;

use super::loader::{Folded, History, State};
use crate::append::AppendOptions;
use crate::error::{CLOSED_CODE, HeadwaterError, Result};
use crate::message::Message;
use crate::retry::{Backoff, MAX_DELAY};
use crate::snapshot_info::SnapshotInfo;
use crate::stream::AsyncStream;

const MAX_ATTEMPTS: usize = 100;
const FIRST_CONFLICT_DELAY: Duration = Duration::from_millis(20);

impl AsyncStream {
    /// Loads the state and appends the events that `decide` returns for it.
    ///
    /// Superseded by the handle of [`AsyncStream::state`], which keeps the state between calls and
    /// checks the name and version of a snapshot. This method keeps working.
    ///
    /// Decides again if another writer came first, up to 100 times. Returns the state after the
    /// append. Fails with `OFFSET_TRIMMED` if messages are missing from the state.
    ///
    /// `key` is an [idempotency key](AppendOptions::key). If it is already stored, the update
    /// succeeds although `decide` fails.
    pub async fn update<S: State, E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<S, E> {
        // This future is `Send` even if `E` is not, so it cannot keep an `E` during a request.
        // Its bootstrap therefore asks for the key, before `decide` can fail.
        let folded = Folded::load(self, restore, self.session.patience(), key).await?;
        let mut update = Update { folded, key };
        update.run(&mut decide).await?.map(|()| update.folded.state)
    }

    /// For the blocking client, which does not need a future that is `Send`.
    pub(crate) async fn update_on_one_thread<S: State, E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<S, E> {
        let folded = Folded::load(self, restore, self.session.patience(), None).await?;
        let mut update = Update { folded, key };
        match update.run(&mut decide).await? {
            Err(refusal) if !update.catch_up_if_stored().await? => Err(refusal),
            _ => Ok(update.folded.state),
        }
    }
}

struct Update<'a, S> {
    folded: Folded<S>,
    key: Option<&'a str>,
}

impl<S: State> Update<'_, S> {
    /// The inner error is that of `decide`.
    async fn run<E>(
        &mut self,
        decide: &mut impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<Result<(), E>> {
        let mut backoff = Backoff::new(FIRST_CONFLICT_DELAY, MAX_DELAY);
        for _ in 0..MAX_ATTEMPTS {
            let is_stored = self.folded.may_include_key() && self.catch_up_if_stored().await?;
            let events = match decide(&self.folded.state) {
                Ok(events) if events.is_empty() => return Ok(Ok(())),
                Ok(events) => events.iter().map(Message::json).collect::<Result<Vec<_>>>()?,
                Err(_) if is_stored => return Ok(Ok(())),
                Err(refusal) => return Ok(Err(refusal)),
            };
            let expect_offset = Some(self.folded.offset.as_str());
            let options = AppendOptions { expect_offset, key: self.key, close: false };
            match self.folded.stream.append_with(events, options).await {
                // With a repeated key, the stream has other events than those just decided.
                Ok(_) => return self.folded.catch_up().await.map(Ok),
                Err(HeadwaterError::Conflict) => sleep(backoff.next_delay()).await,
                // A closed stream also refuses a stored key.
                Err(error) if error.code() == Some(CLOSED_CODE) => {
                    return self.catch_up_if_stored().await?.then_some(Ok(())).ok_or(error);
                }
                Err(error) => return Err(error),
            }
            self.folded.catch_up().await?;
        }
        Err(HeadwaterError::Conflict)
    }

    /// Returns whether the key is stored. Its append can be newer than the state.
    async fn catch_up_if_stored(&mut self) -> Result<bool> {
        let is_stored =
            self.folded.stream.find_key(self.key, self.folded.patience).await?.is_some();
        if is_stored {
            self.folded.catch_up().await?;
        }
        Ok(is_stored)
    }
}

fn restore<S: State>(_info: &SnapshotInfo, snapshot: &[u8], _history: History) -> Result<S> {
    S::restore(snapshot)
        .ok_or_else(|| HeadwaterError::snapshot_declined("`restore` does not accept the snapshot"))
}
