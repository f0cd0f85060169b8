//! Read, decide, and append unless another writer came first.

use std::thread;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::append::AppendOptions;
use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::message::Message;
use crate::session::backoff;
use crate::stream::Stream;

const MAX_ATTEMPTS: usize = 100;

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

impl Stream {
    /// Loads the state and appends the events that `decide` returns for it.
    ///
    /// Decides again if another writer came first, up to 100 times. Returns the state after the
    /// append. `key` is an [idempotency key](AppendOptions::key). Fails with `OFFSET_TRIMMED` if
    /// messages are missing from the state.
    pub fn update<S: State, E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<S, E> {
        let stream = self.with_incarnation(None);
        let (mut state, mut offset) = stream.load()?;
        for delay in backoff().take(MAX_ATTEMPTS) {
            let events = decide(&state)?.iter().map(Message::json).collect::<Result<Vec<_>>>()?;
            if events.is_empty() {
                return Ok(state);
            }
            let options = AppendOptions { expect_offset: Some(&offset), key, close: false };
            match stream.append_with(events, options) {
                Ok(_) => return Ok(stream.catch_up(state, offset)?.0),
                Err(HeadwaterError::Conflict) => thread::sleep(delay),
                Err(error) => return Err(error.into()),
            }
            (state, offset) = stream.catch_up(state, offset)?;
        }
        Err(HeadwaterError::Conflict.into())
    }

    fn load<S: State>(&self) -> Result<(S, String)> {
        match self.session.retry(|| self.fold_bootstrap())? {
            Some(loaded) => Ok(loaded),
            None => self.fold_from(S::default(), "-1".to_owned()),
        }
    }

    fn catch_up<S: State>(&self, state: S, offset: String) -> Result<(S, String)> {
        match self.fold_from(state, offset) {
            Err(error) if error.code() == Some(TRIMMED_CODE) => self.load(),
            result => result,
        }
    }

    /// `None` if the snapshot cannot be restored.
    fn fold_bootstrap<S: State>(&self) -> Result<Option<(S, String)>> {
        let mut bootstrap = self.open_bootstrap()?;
        if let Some(gap) = &bootstrap.gap {
            return Err(HeadwaterError::history_lost(&gap.to_offset));
        }
        let state = bootstrap.snapshot.as_deref().map_or_else(|| Some(S::default()), S::restore);
        let Some(mut state) = state else { return Ok(None) };
        for message in &mut bootstrap {
            state.fold(message?.parse()?);
        }
        Ok(Some((state, bootstrap.offset)))
    }

    fn fold_from<S: State>(&self, mut state: S, mut offset: String) -> Result<(S, String)> {
        for batch in self.read(&offset) {
            let batch = batch?;
            for message in batch.messages {
                state.fold(message.parse()?);
            }
            offset = batch.offset;
        }
        Ok((state, offset))
    }
}
