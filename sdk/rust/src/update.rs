//! Read, decide, and append unless another writer came first.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use crate::append::AppendOptions;
use crate::bootstrap::OnCut;
use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::message::Message;
use crate::retry::{Attempt, Backoff, MAX_DELAY};
use crate::stream::AsyncStream;

const MAX_ATTEMPTS: usize = 100;
const FIRST_CONFLICT_DELAY: Duration = Duration::from_millis(20);

/// The state after the events of a JSON stream. `Default` is that of an empty stream.
pub trait State: Default {
    /// One message.
    type Event: Serialize + DeserializeOwned;

    /// Applies the next event.
    fn fold(&mut self, event: Self::Event);

    /// The state in a snapshot. With `None`, the stream is read from its beginning.
    fn restore(_snapshot: &[u8]) -> Option<Self> {
        None
    }
}

impl AsyncStream {
    /// Loads the state and appends the events that `decide` returns for it.
    ///
    /// Decides again if another writer came first, up to 100 times. Returns the state after the
    /// append. `key` is an [idempotency key](AppendOptions::key). Fails with `OFFSET_TRIMMED` if
    /// messages are missing from the state.
    pub async fn update<S: State, E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<S, E> {
        let stream = self.with_incarnation(None);
        let (mut state, mut offset) = stream.load().await?;
        let mut backoff = Backoff::new(FIRST_CONFLICT_DELAY, MAX_DELAY);
        for _ in 0..MAX_ATTEMPTS {
            let events = decide(&state)?.iter().map(Message::json).collect::<Result<Vec<_>>>()?;
            if events.is_empty() {
                return Ok(state);
            }
            let options = AppendOptions { expect_offset: Some(&offset), key, close: false };
            match stream.append_with(events, options).await {
                // With a repeated key, the stream has other events than those just decided.
                Ok(_) => return Ok(stream.catch_up(state, offset).await?.0),
                Err(HeadwaterError::Conflict) => sleep(backoff.next_delay()).await,
                Err(error) => return Err(error.into()),
            }
            (state, offset) = stream.catch_up(state, offset).await?;
        }
        Err(HeadwaterError::Conflict.into())
    }

    async fn load<S: State>(&self) -> Result<(S, String)> {
        let mut retry = self.session.retry(self.session.patience());
        loop {
            match self.fold_bootstrap().await {
                Ok(Some(loaded)) => return Ok(loaded),
                Ok(None) => return self.fold_from(S::default(), "-1".to_owned()).await,
                Err(failure) => retry.wait(failure).await?,
            }
        }
    }

    async fn catch_up<S: State>(&self, state: S, offset: String) -> Result<(S, String)> {
        match self.fold_from(state, offset).await {
            Err(error) if error.code() == Some(TRIMMED_CODE) => self.load().await,
            result => result,
        }
    }

    /// `None` if the snapshot cannot be restored.
    async fn fold_bootstrap<S: State>(&self) -> Attempt<Option<(S, String)>> {
        // A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
        let mut bootstrap = self.open_bootstrap(OnCut::Fail).await?;
        if let Some(gap) = &bootstrap.gap {
            return Err(HeadwaterError::history_lost(&gap.to_offset).into());
        }
        let state = bootstrap.snapshot.as_deref().map_or_else(|| Some(S::default()), S::restore);
        let Some(mut state) = state else { return Ok(None) };
        while let Some(message) = bootstrap.next().await {
            state.fold(message?.parse()?);
        }
        Ok(Some((state, bootstrap.offset)))
    }

    async fn fold_from<S: State>(&self, mut state: S, mut offset: String) -> Result<(S, String)> {
        let mut batches = self.read(&offset);
        while let Some(batch) = batches.next().await {
            let batch = batch?;
            for message in batch.messages {
                state.fold(message.parse()?);
            }
            offset = batch.offset;
        }
        Ok((state, offset))
    }
}
