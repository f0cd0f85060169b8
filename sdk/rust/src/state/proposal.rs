//! Checks events before they are stored: one that cannot be parsed or folded stops each reader.

use serde_json::value::{RawValue, to_raw_value};

use super::definition::VersionedState;
use crate::error::{HeadwaterError, Result};
use crate::message::Message;

/// The events that `decide` has returned.
#[derive(Default)]
pub(super) struct Proposal<S> {
    pub(super) messages: Vec<Message>,
    /// The state after them. `None` if the fold needs no trial.
    pub(super) next: Option<S>,
    /// The summary of that state, if its definition has one.
    pub(super) attrs: Option<Box<RawValue>>,
}

impl<S: VersionedState> Proposal<S> {
    pub(super) fn new(state: &S, messages: Vec<Message>) -> Result<Self> {
        let events = messages.iter().map(Message::parse).collect::<Result<Vec<S::Event>>>();
        let events = events.map_err(HeadwaterError::bad_argument)?;
        let mut next = (!S::INFALLIBLE_FOLD || S::ATTRS.is_some()).then(|| state.clone());
        if let Some(next) = &mut next {
            for event in events {
                next.fold(event);
            }
        }
        let attrs = S::ATTRS.zip(next.as_ref()).map(|(summarize, next)| summarize(next));
        if attrs.as_ref().is_some_and(|attrs| !attrs.is_object()) {
            return Err(HeadwaterError::bad_argument("`ATTRS` has to return a JSON object"));
        }
        let attrs = attrs.as_ref().map(to_raw_value).transpose();
        Ok(Self { messages, next, attrs: attrs.map_err(HeadwaterError::bad_argument)? })
    }
}
