//! One update through a handle: decide, append, and decide again on a newer state.

use tokio::time::sleep;

use super::handle::{AsyncStateHandle, Loaded, Updated};
use super::loader::Folded;
use super::proposal::Proposal;
use super::stored_key::Records;
use super::turn::Turn;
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
    /// result is a [duplicate](Updated::duplicate), even if `decide` refuses. If an outage hides
    /// whether it is stored, the update fails with that outage.
    ///
    /// Updates in a tight loop can starve other writers of the stream, which then fail with
    /// [`HeadwaterError::Conflict`]. Return many events from one update instead.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # #[derive(Default, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    /// # struct Balance(i64);
    /// # impl State for Balance { type Event = i64; fn fold(&mut self, _: i64) {} }
    /// # impl VersionedState for Balance { const VERSION: u64 = 1; }
    /// # async fn run(account: AsyncStateHandle<Balance>) -> Result<(), BoxError> {
    /// let withdraw = |balance: &Balance| -> Result<_, BoxError> {
    ///     if balance.0 >= 80 { Ok(vec![-80]) } else { Err("no funds".into()) }
    /// };
    /// let updated = account.update(Some("payment-3"), withdraw).await?;
    /// println!("{} cents are left", updated.state.0);
    /// # Ok(()) }
    /// ```
    pub async fn update<E: From<HeadwaterError>>(
        &self,
        key: Option<&str>,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Result<Updated<S>, E> {
        let mut turn = self.turn().await?;
        let mut command = Command { handle: self, key, may_be_stored: false };
        let mut outcome = Box::pin(command.run(&mut turn, &mut decide)).await;
        if let Some(creation) = &self.creation
            && outcome.as_ref().is_err_and(|error| error.code() == Some("STREAM_NOT_FOUND"))
            && !command.may_be_stored
            && self.stream.incarnation().is_none()
        {
            outcome = Box::pin(command.create_and_run(&mut turn, creation, decide)).await;
        }
        let outcome = turn.record(outcome)?;
        if let Some(folded) = &mut turn.kept.folded {
            self.publish_if_due(folded).await;
        }
        outcome
    }
}

/// The inner error is that of `decide`, and leaves the state intact.
pub(super) type Outcome<S, E> = Result<Result<Updated<S>, E>>;

pub(super) struct Command<'a, S> {
    handle: &'a AsyncStateHandle<S>,
    key: Option<&'a str>,
    /// If so, the command must not go to a new stream too.
    may_be_stored: bool,
}

impl<S: VersionedState> Command<'_, S> {
    pub(super) async fn run<E>(
        &mut self,
        turn: &mut Turn<'_, S>,
        decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Outcome<S, E> {
        let Self { handle, key, .. } = *self;
        // Otherwise this caller may lack the right to read the kept state.
        let is_same_identity = !handle.stream.session.settings.credential_varies();
        let (mut folded, is_current) = match turn.kept.folded.take_if(|_| is_same_identity) {
            Some(folded) => (folded, false),
            None => (handle.take_current(turn).await?, true),
        };
        let may_be_stored = &mut self.may_be_stored;
        let attempts = Attempts { handle, folded: &mut folded, key, is_current, may_be_stored };
        let outcome = Box::pin(attempts.run(decide)).await;
        if outcome.is_ok() {
            turn.kept.folded = Some(folded);
        } else {
            handle.keep_after_error(turn, folded);
        }
        outcome
    }
}

/// The attempts of a command on a stream that exists.
struct Attempts<'a, S> {
    handle: &'a AsyncStateHandle<S>,
    folded: &'a mut Folded<CopyOnWrite<S>>,
    key: Option<&'a str>,
    /// Whether the state has been read to the end of the stream during this update.
    is_current: bool,
    may_be_stored: &'a mut bool,
}

impl<S: VersionedState> Attempts<'_, S> {
    async fn run<E>(
        mut self,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Outcome<S, E> {
        let mut backoff = conflict_backoff();
        for _ in 0..MAX_ATTEMPTS {
            match decide(&self.folded.state.0) {
                Ok(events) if !events.is_empty() => {
                    let proposal = Proposal::new(&*self.folded.state.0, &events)?;
                    if let Some(updated) = self.append(proposal).await? {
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
    async fn append(&mut self, proposal: Proposal<S>) -> Result<Option<Updated<S>>> {
        self.handle.protect_from_rule(self.folded).await;
        let Proposal { messages, events, next } = proposal;
        let options =
            AppendOptions { expect_offset: Some(&self.folded.offset), key: self.key, close: false };
        let mut sender = self.folded.stream.prepare_append(messages.clone(), options)?;
        let result = sender.send(self.folded.patience).await;
        *self.may_be_stored |= result.is_ok() || sender.has_retried();
        match result {
            Ok(appended) if appended.duplicate && self.key.is_some() => {
                let records = Records { start: appended.first_record, next: appended.next_record };
                self.duplicate(records).await.map(Some)
            }
            Ok(appended) => {
                self.advance(next, &messages, appended).await?;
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

    /// The response to a retry has the end of the stream, which can be after other events.
    async fn advance(
        &mut self,
        next: Option<S>,
        messages: &[Message],
        appended: Appended,
    ) -> Result<()> {
        // Offsets count a separator after each JSON message.
        let bytes: u64 = messages.iter().map(|message| message.0.len() as u64 + 1).sum();
        if appended.offset.parse() != Ok(self.folded.position() + bytes) {
            return self.folded.catch_up().await;
        }
        let Some(next) = next else { return self.folded.apply(messages, appended.offset) };
        self.folded.unpublished_events += messages.len() as u64;
        self.folded.state.0 = next.into();
        self.folded.offset = appended.offset;
        Ok(())
    }

    async fn find_duplicate(&mut self) -> Result<Option<Updated<S>>> {
        let found = self.folded.stream.find_key(self.key, self.folded.patience).await?;
        let Some(records) = found else { return Ok(None) };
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
