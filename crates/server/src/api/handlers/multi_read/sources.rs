//! The streams of a multi-stream read. Most of them only wait, so a delivery looks at the *active*
//! ones alone. Its cost then does not grow with the number of streams.

use std::ops::Range;
use std::slice;

use super::source::Source;

/// The streams of a response, in the order of the request.
pub(super) struct Sources {
    all: Vec<Source>,
    /// Has the index of each source that may have changed since the last [`Self::settle`].
    active: Range<usize>,
}

impl Sources {
    pub(super) fn new(all: Vec<Source>) -> Self {
        Self { active: 0..all.len(), all }
    }

    pub(super) fn iter(&self) -> slice::Iter<'_, Source> {
        self.all.iter()
    }

    pub(super) fn active(&self) -> &[Source] {
        &self.all[self.active.clone()]
    }

    /// The active sources, each with its index.
    pub(super) fn active_mut(&mut self) -> impl Iterator<Item = (usize, &mut Source)> {
        self.active.clone().zip(&mut self.all[self.active.clone()])
    }

    /// One source, which becomes active.
    pub(super) fn activate(&mut self, index: usize) -> &mut Source {
        self.active = if self.active.is_empty() {
            index..index + 1
        } else {
            self.active.start.min(index)..self.active.end.max(index + 1)
        };
        &mut self.all[index]
    }

    /// All sources, which become active.
    pub(super) fn activate_all(&mut self) -> &mut [Source] {
        self.active = 0..self.all.len();
        &mut self.all
    }

    pub(super) fn has_due(&self) -> bool {
        self.active().iter().any(|source| source.is_due)
    }

    /// Makes all sources inactive, unless one is due. The caller has registered the active ones.
    pub(super) fn settle(&mut self) {
        if !self.has_due() {
            debug_assert!(self.iter().all(|source| !source.is_due), "a due source is active");
            self.active = 0..0;
        }
    }

    /// Removes the sources that have ended. This changes the indexes of the others.
    pub(super) fn remove_ended(&mut self) {
        self.all.retain(|source| !source.has_ended());
        self.all.shrink_to_fit();
        self.activate_all();
    }
}
