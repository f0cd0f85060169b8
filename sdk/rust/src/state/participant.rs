//! One stream of a command. The command does not know the type of its state.

use std::any::Any;
use std::mem;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::definition::VersionedState;
use super::handle::{AsyncStateHandle, Loaded, Updated};
use super::loader::Folded;
use super::proposal::Proposal;
use super::turn::Turn;
use crate::append::{Appended, Conditional};
use crate::error::{MISSING_CODE, Result, ignoring};
use crate::message::Message;
use crate::retry::Patience;
use crate::stream::AsyncStream;

const EMPTY_OFFSET: &str = "00000000000000000000";

/// The state of an [`AnyHandle`].
#[derive(Clone)]
pub struct AnyState(Arc<dyn Any + Send + Sync>);

/// An [`Updated`] of an [`AnyHandle`].
pub struct AnyUpdated {
    state: AnyState,
    offset: String,
    incarnation: Option<String>,
    pub(super) events: Vec<Message>,
    pub(super) duplicate: bool,
}

impl AnyState {
    /// `S` is the state of the handle from which this one has come.
    pub(super) fn downcast<S: VersionedState>(self) -> Arc<S> {
        self.0.downcast().expect("each state is at the place of its handle")
    }
}

impl AnyUpdated {
    pub(super) fn downcast<S: VersionedState>(self) -> Result<Updated<S>> {
        let Self { state, offset, incarnation, events, duplicate } = self;
        let events = events.iter().map(Message::parse).collect::<Result<_>>()?;
        Ok(Updated { state: state.downcast(), offset, incarnation, events, duplicate })
    }
}

/// A state handle of any type.
pub(super) trait AnyHandle: Send + Sync {
    fn stream(&self) -> &AsyncStream;

    /// Waits for the handle's turn.
    fn join(&self) -> BoxFuture<'_, Result<Box<dyn Participant + '_>>>;
}

/// Holds a handle's turn and its state. Dropping a participant leaves the handle without a state.
pub(super) trait Participant: Send + Sync {
    fn patience(&self) -> Patience;

    /// Whether the command may decide on the state of an earlier call.
    fn remembers_state(&self) -> bool;

    /// Whether a missing stream has the initial state, and is created for its first events.
    fn may_create(&self) -> bool;

    /// The initial state if the stream is missing.
    fn state(&self) -> AnyState;

    /// The stream of the state, with the proposed events. `None` if it is missing.
    fn conditional(&self) -> Option<Conditional<'_>>;

    /// The state, without events.
    fn result(&self) -> AnyUpdated;

    /// Reads the state to the end of the stream. Returns whether that has changed.
    fn load(&mut self, accepts_missing: bool) -> BoxFuture<'_, Result<bool>>;

    /// Like `load`, but only for the stream of the present state.
    fn catch_up(&mut self) -> BoxFuture<'_, Result<()>>;

    fn propose(&mut self, messages: Vec<Message>) -> Result<()>;

    /// Creates a missing stream. Returns false if another writer has come first.
    fn create_if_missing(&mut self) -> BoxFuture<'_, Result<bool>>;

    /// Fails if a retention rule could discard the events.
    fn protect_from_rule(&mut self) -> BoxFuture<'_, Result<()>>;

    /// Folds the proposed events, which are stored.
    fn advance(&mut self, appended: Appended) -> BoxFuture<'_, Result<AnyUpdated>>;

    /// Leaves the state to the handle's next call, and publishes a snapshot if one is due.
    fn finish(&mut self, outcome: Result<()>) -> BoxFuture<'_, ()>;
}

struct Typed<'a, S> {
    handle: &'a AsyncStateHandle<S>,
    turn: Turn<'a, S>,
    /// `None` before the first load, and if the stream is missing.
    folded: Option<Folded<S>>,
    proposal: Proposal<S>,
}

impl<S: VersionedState> AnyHandle for AsyncStateHandle<S> {
    fn stream(&self) -> &AsyncStream {
        &self.stream
    }

    fn join(&self) -> BoxFuture<'_, Result<Box<dyn Participant + '_>>> {
        Box::pin(async move {
            let mut turn = self.turn().await?;
            let folded = turn.kept.folded.take();
            let typed = Typed { handle: self, turn, folded, proposal: Proposal::default() };
            Ok(Box::new(typed) as Box<dyn Participant>)
        })
    }
}

impl<S: VersionedState> Typed<'_, S> {
    fn loaded(&self) -> Loaded<S> {
        let initial =
            || Loaded { state: Arc::default(), offset: EMPTY_OFFSET.to_owned(), incarnation: None };
        self.folded.as_ref().map_or_else(initial, Loaded::of)
    }

    /// The offset and the incarnation.
    fn place(&self) -> Option<(String, Option<String>)> {
        let Loaded { offset, incarnation, .. } = Loaded::of(self.folded.as_ref()?);
        Some((offset, incarnation))
    }

    /// Takes the result of a read behind the state, which a redaction makes fail.
    async fn reload_if_redacted(&mut self, result: Result<()>) -> Result<()> {
        match (result, &mut self.folded) {
            (Err(error), Some(folded)) if error.is_redacted() => {
                *folded = self.handle.load_redacted(&folded.stream, folded.patience).await?;
                Ok(())
            }
            (result, _) => result,
        }
    }

    async fn refresh(&mut self) -> Result<()> {
        match &mut self.folded {
            Some(folded) => self.handle.refresh(folded).await?,
            None => self.folded = Some(self.handle.load_anew(self.turn.patience).await?),
        }
        Ok(())
    }
}

impl<S: VersionedState> Participant for Typed<'_, S> {
    fn patience(&self) -> Patience {
        self.turn.patience
    }

    fn remembers_state(&self) -> bool {
        // Otherwise this caller may lack the right to read the kept state.
        self.folded.is_some() && !self.handle.stream.session.settings.credential_varies()
    }

    fn may_create(&self) -> bool {
        self.handle.creation.is_some() && self.handle.stream.incarnation().is_none()
    }

    fn state(&self) -> AnyState {
        AnyState(self.loaded().state)
    }

    fn conditional(&self) -> Option<Conditional<'_>> {
        let Folded { stream, offset, .. } = self.folded.as_ref()?;
        let Proposal { messages, attrs, .. } = &self.proposal;
        Some(Conditional { stream, offset, messages, attrs: attrs.as_deref() })
    }

    fn result(&self) -> AnyUpdated {
        let Loaded { state, offset, incarnation } = self.loaded();
        let state = AnyState(state);
        AnyUpdated { state, offset, incarnation, events: Vec::new(), duplicate: false }
    }

    fn load(&mut self, accepts_missing: bool) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let before = self.place();
            let accepts_missing = accepts_missing && self.may_create();
            match self.refresh().await {
                Err(error) if accepts_missing && error.code() == Some(MISSING_CODE) => {
                    self.folded = None;
                }
                result => result?,
            }
            Ok(self.place() != before)
        })
    }

    fn catch_up(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let Some(folded) = &mut self.folded else { return Ok(()) };
            let result = folded.catch_up().await;
            self.reload_if_redacted(result).await
        })
    }

    fn propose(&mut self, messages: Vec<Message>) -> Result<()> {
        self.proposal = Proposal::new(&*self.loaded().state, messages)?;
        Ok(())
    }

    fn create_if_missing(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let creation = self.handle.creation.as_deref().filter(|_| self.folded.is_none());
            let Some(creation) = creation else { return Ok(true) };
            let request = creation.clone().patience(self.turn.patience);
            ignoring(&["STREAM_EXISTS"], request.send().await)?;
            self.refresh().await?;
            Ok(*self.loaded().state == S::default())
        })
    }

    fn protect_from_rule(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let Some(folded) = &mut self.folded else { return Ok(()) };
            folded.protect_from_rule(self.turn.patience).await
        })
    }

    fn advance(&mut self, appended: Appended) -> BoxFuture<'_, Result<AnyUpdated>> {
        Box::pin(async move {
            let Proposal { messages, next, .. } = mem::take(&mut self.proposal);
            if let Some(folded) = &mut self.folded {
                let result = folded.advance(next, &messages, appended).await;
                self.reload_if_redacted(result).await?;
            }
            Ok(AnyUpdated { events: messages, ..self.result() })
        })
    }

    fn finish(&mut self, outcome: Result<()>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let has_failed = self.turn.record(outcome).is_err();
            let Some(folded) = self.folded.take() else { return };
            if has_failed {
                self.handle.keep_after_error(&mut self.turn, folded);
            } else {
                self.handle.publish_if_due(self.turn.kept.folded.insert(folded)).await;
            }
        })
    }
}

impl<S: VersionedState> Folded<S> {
    /// The response to a retry has the end of the stream, which can be after other events.
    async fn advance(
        &mut self,
        next: Option<S>,
        messages: &[Message],
        appended: Appended,
    ) -> Result<()> {
        // Offsets count a separator after each JSON message.
        let bytes: u64 = messages.iter().map(|message| message.0.len() as u64 + 1).sum();
        if appended.offset.parse() != Ok(self.position() + bytes) {
            return self.catch_up().await;
        }
        let Some(next) = next else { return self.apply(messages, appended.offset) };
        self.unpublished_events += messages.len() as u64;
        self.state = next.into();
        self.offset = appended.offset;
        Ok(())
    }
}
