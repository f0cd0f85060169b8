//! What outlasts an engine: the states of the pool so far, and the wakes that workers have got.
//! Each engine that serves the pool has a numbered *term*.

use std::collections::BTreeMap;

use headwater_core::ids::{Offset, StreamName};
use headwater_core::subscription::Fence;
use headwater_core::values::LeaseName;

use super::stored::Stored;
use super::{EVENTS, SPLIT_EVENTS};
use crate::oracle::{Check, violation};

/// With more wakes, the worker of the oldest one dies.
const WAKES_MAX: usize = 6;

/// A wake that a worker has got. Its lease may have ended.
#[derive(Debug, Clone)]
pub(super) struct Wake {
    pub(super) lease: LeaseName,
    pub(super) fence: Fence,
    pub(super) stream: StreamName,
    pub(super) tail: Offset,
    pub(super) is_alarm_due: bool,
    /// The term of its claim.
    pub(super) term: usize,
}

pub(crate) struct History {
    /// The state after each group. The index of one is its *version*.
    states: Vec<Stored>,
    /// The newest version that a response has shown.
    shown: usize,
    /// The version that each term has recovered.
    recovered: Vec<usize>,
    /// The newest term that has sent a response.
    pub(super) answering_term: usize,
    pub(super) wakes: Vec<Wake>,
    /// How often each of the [`EVENTS`] has occurred.
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

impl Default for History {
    fn default() -> Self {
        let (shown, recovered, answering_term, wakes, counts) = Default::default();
        Self { states: vec![Stored::default()], shown, recovered, answering_term, wakes, counts }
    }
}

impl History {
    pub(crate) fn count(&mut self, event: &'static str) {
        let is_listed = EVENTS.contains(&event) || SPLIT_EVENTS.contains(&event);
        debug_assert!(is_listed, "{event} is not listed");
        *self.counts.entry(event).or_default() += 1;
    }

    /// Begins a term with a recovered state. Returns its number and the version.
    pub(super) fn begin_term(&mut self, state: &Stored) -> Check<(usize, usize)> {
        let found = self.states.iter().rposition(|it| it == state);
        let Some(version) = found.filter(|version| *version >= self.shown) else {
            let shown = &self.states[self.shown];
            return violation!("lost: a start has {state:?}, after a response showed {shown:?}");
        };
        if version + 1 < self.states.len() {
            self.count("start: unanswered changes are lost");
        }
        self.states.truncate(version + 1);
        self.recovered.push(version);
        Ok((self.recovered.len() - 1, version))
    }

    /// Returns the version of a new state. After a successor has begun, none may become durable.
    pub(super) fn add(&mut self, term: usize, state: &Stored) -> usize {
        if term + 1 < self.recovered.len() {
            return usize::MAX;
        }
        self.states.push(state.clone());
        self.states.len() - 1
    }

    /// Records a response of `term` that depends on `version`.
    pub(super) fn show(&mut self, term: usize, version: usize) -> Check {
        if self.recovered[term + 1..].iter().any(|recovered| *recovered < version) {
            return violation!("lost: term {term} shows a change that its successor lacks");
        }
        self.shown = self.shown.max(version);
        self.answering_term = self.answering_term.max(term);
        Ok(())
    }

    pub(super) fn add_wakes(&mut self, wakes: Vec<Wake>) {
        self.wakes.extend(wakes);
        self.wakes.drain(..self.wakes.len().saturating_sub(WAKES_MAX));
    }
}
