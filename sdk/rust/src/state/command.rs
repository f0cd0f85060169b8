//! One update through a handle: decide, append, and decide again on a newer state.

use tokio::time::sleep;

use super::handle::{AsyncStateHandle, Loaded, Updated};
use super::loader::Folded;
use super::stored_key::Records;
use super::update::{MAX_ATTEMPTS, conflict_backoff};
use super::version::{CopyOnWrite, VersionedState};
use crate::append::{AppendOptions, Appended};
use crate::error::{CLOSED_CODE, HeadwaterError, REPLACED_CODE, Result};
use crate::message::Message;

impl<S: VersionedState> AsyncStateHandle<S> {
    /// Appends the events that `decide` returns for the state, and returns the new state.
    ///
    /// `decide` refuses with an error or without events. It runs again if its state was outdated,
    /// up to 100 times. If the [idempotency key](crate::AppendOptions::key) is already stored, the
    /// result is a [duplicate](Updated::duplicate), even if `decide` refuses.
    pub async fn update<E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<Updated<S>, E> {
        let mut kept = self.kept.lock().await;
        let is_current = kept.is_none();
        let mut folded = match kept.take() {
            Some(folded) => folded,
            None => self.load_anew().await?,
        };
        let command = Command { handle: self, folded: &mut folded, key, is_current };
        let outcome = Box::pin(command.run(decide)).await?;
        self.publish_if_due(kept.insert(folded)).await;
        outcome
    }
}

struct Command<'a, S> {
    handle: &'a AsyncStateHandle<S>,
    folded: &'a mut Folded<CopyOnWrite<S>>,
    key: Option<&'a str>,
    /// Whether the state has been read to the end of the stream during this update.
    is_current: bool,
}

impl<S: VersionedState> Command<'_, S> {
    /// The inner error is that of `decide`, and leaves the state intact.
    async fn run<E>(
        mut self,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<Result<Updated<S>, E>> {
        let mut backoff = conflict_backoff();
        for _ in 0..MAX_ATTEMPTS {
            match decide(&self.folded.state.0) {
                Ok(events) if !events.is_empty() => {
                    let messages = events.iter().map(Message::json).collect::<Result<Vec<_>>>()?;
                    if let Some(updated) = self.append(&messages).await? {
                        return Ok(Ok(updated));
                    }
                    if self.is_current {
                        sleep(backoff.next_delay()).await;
                    }
                    self.refresh().await?;
                }
                refusal => {
                    if self.is_current || !self.refresh().await? {
                        return Ok(match self.find_duplicate().await? {
                            Some(duplicate) => Ok(duplicate),
                            None => refusal.map(|events| self.result(events)),
                        });
                    }
                }
            }
        }
        Err(HeadwaterError::Conflict)
    }

    /// Returns whether the stream has changed.
    async fn refresh(&mut self) -> Result<bool> {
        let Loaded { offset, incarnation, .. } = Loaded::of(self.folded);
        self.handle.refresh(self.folded).await?;
        self.is_current = true;
        Ok(offset != self.folded.offset
            || incarnation.as_deref() != self.folded.stream.incarnation())
    }

    /// `None` if the state is outdated, and nothing is stored.
    async fn append(&mut self, messages: &[Message]) -> Result<Option<Updated<S>>> {
        self.handle.protect_from_rule(self.folded).await;
        let next = self.state_after(messages)?;
        let events = messages.iter().map(Message::parse).collect::<Result<Vec<S::Event>>>()?;
        let options =
            AppendOptions { expect_offset: Some(&self.folded.offset), key: self.key, close: false };
        let mut sender = self.folded.stream.prepare_append(messages.to_vec(), options)?;
        match sender.send(self.folded.stream.session.patience()).await {
            Ok(appended) if appended.duplicate && self.key.is_some() => {
                let records = Records { start: appended.first_record, next: appended.next_record };
                self.duplicate(records).await.map(Some)
            }
            Ok(appended) => {
                self.advance(next, messages, appended).await?;
                Ok(Some(self.result(events)))
            }
            Err(HeadwaterError::Conflict) => Ok(None),
            // After a retry, the previous stream may have stored the events.
            Err(error) if error.code() == Some(REPLACED_CODE) && !sender.has_retried() => Ok(None),
            // A closed stream refuses an append before it looks at the offset and the key.
            Err(error) if error.code() == Some(CLOSED_CODE) => {
                if !self.is_current && !sender.has_retried() {
                    return Ok(None);
                }
                self.find_duplicate().await?.map(Some).ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Runs before the append: an event that cannot be parsed or folded would stop each reader.
    fn state_after(&self, messages: &[Message]) -> Result<S> {
        let mut state = S::clone(&self.folded.state.0);
        for message in messages {
            state.fold(message.parse()?);
        }
        Ok(state)
    }

    /// The response to a retry has the end of the stream, which can be behind other events.
    async fn advance(&mut self, next: S, messages: &[Message], appended: Appended) -> Result<()> {
        // Offsets count a separator behind each JSON message.
        let bytes: u64 = messages.iter().map(|message| message.0.len() as u64 + 1).sum();
        if appended.offset.parse() != Ok(self.folded.position() + bytes) {
            return self.folded.catch_up().await;
        }
        self.folded.state.0 = next.into();
        self.folded.offset = appended.offset;
        Ok(())
    }

    async fn find_duplicate(&mut self) -> Result<Option<Updated<S>>> {
        let Some(records) = self.folded.stream.find_key(self.key).await? else { return Ok(None) };
        self.duplicate(records).await.map(Some)
    }

    async fn duplicate(&mut self, records: Records) -> Result<Updated<S>> {
        self.folded.catch_up().await?;
        let events = self.folded.stream.read_events(records).await?;
        Ok(Updated { duplicate: true, ..self.result(events) })
    }

    fn result(&self, events: Vec<S::Event>) -> Updated<S> {
        let Loaded { state, offset, incarnation } = Loaded::of(self.folded);
        Updated { state, offset, incarnation, events, duplicate: false }
    }
}
