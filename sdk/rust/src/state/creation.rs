//! The update of a missing stream, by a handle that may create it.

use std::sync::Arc;

use super::command::{Command, Outcome};
use super::handle::Updated;
use super::proposal::Proposal;
use super::turn::Turn;
use super::version::VersionedState;
use crate::error::{Result, ignoring};
use crate::request::Request;

const EMPTY_OFFSET: &str = "00000000000000000000";

impl<S: VersionedState> Command<'_, S> {
    /// Creates the stream only if `decide` accepts the command on the initial state.
    pub(super) async fn create_and_run<E>(
        &mut self,
        turn: &mut Turn<'_, S>,
        creation: &Request,
        mut decide: impl FnMut(&S) -> Result<Vec<S::Event>, E>,
    ) -> Outcome<S, E> {
        turn.kept.folded = None;
        let initial = Arc::new(S::default());
        let events = match decide(&initial) {
            Ok(events) if !events.is_empty() => events,
            refusal => {
                return Ok(refusal.map(|events| Updated {
                    state: initial,
                    offset: EMPTY_OFFSET.to_owned(),
                    incarnation: None,
                    events,
                    duplicate: false,
                }));
            }
        };
        Proposal::new(&*initial, &events)?;
        ignoring(&["STREAM_EXISTS"], creation.clone().patience(turn.patience).send().await)?;
        // The decision holds unless another writer came first.
        let mut decided = Some(events);
        let decide = move |state: &S| {
            decided.take().filter(|_| *state == *initial).map_or_else(|| decide(state), Ok)
        };
        self.run(turn, decide).await
    }
}
