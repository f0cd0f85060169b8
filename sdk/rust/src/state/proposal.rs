//! Checks events before they are stored: one that cannot be parsed or folded stops each reader.

use super::definition::VersionedState;
use crate::error::{HeadwaterError, Result};
use crate::message::Message;

/// The events that `decide` has returned.
#[derive(Default)]
pub(super) struct Proposal<S> {
    pub(super) messages: Vec<Message>,
    /// The state after them. `None` if the fold needs no trial.
    pub(super) next: Option<S>,
}

impl<S: VersionedState> Proposal<S> {
    pub(super) fn new(state: &S, messages: Vec<Message>) -> Result<Self> {
        let events = messages.iter().map(Message::parse).collect::<Result<Vec<S::Event>>>();
        let events = events.map_err(HeadwaterError::bad_argument)?;
        let mut next = (!S::INFALLIBLE_FOLD).then(|| state.clone());
        if let Some(next) = &mut next {
            for event in events {
                next.fold(event);
            }
        }
        Ok(Self { messages, next })
    }
}
