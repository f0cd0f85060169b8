//! Checks events before they are stored: one that cannot be parsed or folded stops each reader.

use super::version::VersionedState;
use crate::error::Result;
use crate::message::Message;

/// The events that `decide` has returned.
pub(super) struct Proposal<S: VersionedState> {
    pub(super) messages: Vec<Message>,
    /// As a reader gets them.
    pub(super) events: Vec<S::Event>,
    /// The state after them. `None` if the fold needs no trial.
    pub(super) next: Option<S>,
}

impl<S: VersionedState> Proposal<S> {
    pub(super) fn new(state: &S, events: &[S::Event]) -> Result<Self> {
        let messages = events.iter().map(Message::json).collect::<Result<Vec<_>>>()?;
        let events = messages.iter().map(Message::parse).collect::<Result<_>>()?;
        let mut next = (!S::INFALLIBLE_FOLD).then(|| state.clone());
        if let Some(next) = &mut next {
            for message in &messages {
                next.fold(message.parse()?);
            }
        }
        Ok(Self { messages, events, next })
    }
}
