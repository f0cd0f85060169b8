//! State of a stream, which only changes in one direction: created, closed, deleted. Its retention
//! boundary, snapshot offset and attributes version only increase.

use std::collections::BTreeMap;

use crate::log::{Checked, breach};

/// Whether an event has happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// Not requested.
    No,
    /// Requested, outcome unknown.
    Maybe,
    /// Confirmed by a response.
    Yes,
}

/// The snapshot that a response names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reported<'a> {
    pub offset: u64,
    pub digest: &'a str,
}

impl<'a> Reported<'a> {
    pub(crate) fn of(offset: Option<u64>, digest: Option<&'a str>) -> Option<Self> {
        Some(Self { offset: offset?, digest: digest? })
    }
}

/// A snapshot that a client published or tried to publish.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The stream that it was published on. A fork can inherit it.
    pub stream: u32,
    /// Number of its body in that stream.
    pub k: u32,
    /// Its digest, as reported by the server.
    pub digest: String,
    /// Whether its first publish also moved the retention boundary.
    pub trims: bool,
}

/// Facts that were certain when a request began. The response must not contradict them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownFacts {
    /// Time, in microseconds since the run began.
    pub at: u64,
    /// The highest tail in any response so far.
    pub floor: u64,
    /// Whether the stream was certainly deleted.
    pub gone: bool,
    /// Whether it was certainly closed.
    pub closed: bool,
    /// Its retention boundary.
    pub retained: u64,
    /// The offset of its visible snapshot.
    pub snapshot: Option<u64>,
    /// The version of its attributes.
    pub attributes: u32,
}

impl KnownFacts {
    /// Checks a response that shows that the stream exists.
    pub fn check_not_deleted(&self) -> Checked {
        if self.gone { breach!("it was deleted and exists again") } else { Ok(()) }
    }
}

/// State of one stream.
#[derive(Debug)]
pub struct StreamState {
    /// Its creation.
    pub born: Certainty,
    /// Its deletion.
    pub gone: Certainty,
    /// Its close.
    pub closed: Certainty,
    /// Its tail when it was closed.
    pub final_tail: Option<u64>,
    /// Lowest possible retention boundary.
    pub retained: u64,
    /// The highest one.
    pub retained_max: u64,
    /// Lowest possible offset of the visible snapshot.
    pub snapshot: Option<u64>,
    /// All snapshots that were published or possibly published, by offset.
    pub publishes: BTreeMap<u64, Snapshot>,
    /// Lowest possible version of the attributes; 0 means none.
    pub attributes: u32,
    /// The highest one.
    pub attributes_max: u32,
}

impl Default for StreamState {
    /// A stream whose creation is about to be requested.
    fn default() -> Self {
        Self {
            born: Certainty::Maybe,
            gone: Certainty::No,
            closed: Certainty::No,
            final_tail: None,
            retained: 0,
            retained_max: 0,
            snapshot: None,
            publishes: BTreeMap::new(),
            attributes: 0,
            attributes_max: 0,
        }
    }
}

impl StreamState {
    /// The facts that are certain at this time.
    pub fn known(&self, at: u64, floor: u64) -> KnownFacts {
        KnownFacts {
            at,
            floor,
            gone: self.gone == Certainty::Yes,
            closed: self.closed == Certainty::Yes,
            retained: self.retained,
            snapshot: self.snapshot,
            attributes: self.attributes,
        }
    }

    /// Whether workers can use it.
    pub fn lives(&self) -> bool {
        self.born == Certainty::Yes && self.gone == Certainty::No
    }

    /// Lets workers use the stream. Call it after its first or inherited state is recorded.
    pub fn confirm_creation(&mut self) {
        self.born = Certainty::Yes;
    }

    /// Records a response that the stream does not exist (404 or 410).
    pub fn missing(&mut self) -> Checked {
        match (self.born, self.gone) {
            (Certainty::Yes, Certainty::No) => breach!("it is lost: no client deleted it"),
            (Certainty::Yes, _) => {
                self.gone = Certainty::Yes;
                Ok(())
            }
            // Its creation is in progress, or never happened.
            (Certainty::No | Certainty::Maybe, _) => Ok(()),
        }
    }

    /// Records a response that the stream is closed at `tail`.
    pub fn closed_at(&mut self, tail: u64, floor_now: u64) -> Checked {
        if self.closed == Certainty::No {
            return breach!("it is closed, and no client requested that");
        }
        if tail < floor_now {
            return breach!("it is closed at {tail}, below {floor_now}, which was its tail");
        }
        if let Some(is) = self.final_tail.filter(|is| *is != tail) {
            return breach!("it was closed at {is} and is now closed at {tail}");
        }
        self.closed = Certainty::Yes;
        self.final_tail = Some(tail);
        Ok(())
    }

    /// Records a response without the closed flag.
    pub fn open(&self, known: &KnownFacts) -> Checked {
        if known.closed { breach!("it was closed and is open again") } else { Ok(()) }
    }

    /// Records the retention boundary in a response.
    pub fn retained_at(&mut self, known: &KnownFacts, retained: u64) -> Checked {
        if retained < known.retained {
            return breach!("its boundary went back from {} to {retained}", known.retained);
        }
        if retained > self.retained_max {
            let max = self.retained_max;
            return breach!("its boundary is {retained}, and no client requested more than {max}");
        }
        self.retained = self.retained.max(retained);
        Ok(())
    }

    /// Records the visible snapshot in a response, and the retention boundary if the response has
    /// both.
    pub(crate) fn snapshot_is(
        &mut self,
        known: &KnownFacts,
        visible: Option<Reported<'_>>,
        retained: Option<u64>,
    ) -> Checked<Option<Snapshot>> {
        let Some(Reported { offset, digest }) = visible else {
            return match known.snapshot {
                Some(was) => breach!("its snapshot at {was} is gone"),
                None => Ok(None),
            };
        };
        if let Some(was) = known.snapshot.filter(|was| offset < *was) {
            return breach!("its snapshot went back from {was} to {offset}");
        }
        let Some(snapshot) = self.publishes.get(&offset).filter(|is| is.digest == digest) else {
            return breach!(
                "no client published the snapshot at {offset} with the digest {digest}"
            );
        };
        if let Some(retained) = retained.filter(|retained| snapshot.trims && *retained < offset) {
            return breach!(
                "its snapshot at {offset} was to move the boundary as well, which is {retained}"
            );
        }
        self.snapshot = self.snapshot.max(Some(offset));
        Ok(Some(snapshot.clone()))
    }

    /// Records the version of the attributes in a response.
    pub fn attributes_are(&mut self, known: &KnownFacts, version: u32) -> Checked {
        if version < known.attributes || version > self.attributes_max {
            let (min, max) = (known.attributes, self.attributes_max);
            return breach!("its attributes are version {version}, not {min} to {max}");
        }
        self.attributes = self.attributes.max(version);
        Ok(())
    }

    /// Initializes a fork at `base` with the state that it can have inherited. `known` has the
    /// facts about the source that were certain before the request.
    pub fn inherit(&mut self, base: u64, known: &KnownFacts, source: &Self) {
        self.retained = known.retained;
        self.retained_max = source.retained_max.min(base);
        self.publishes = source.publishes.clone();
        self.publishes.retain(|offset, _| *offset <= base);
        let newest = source.publishes.last_key_value().map(|(offset, _)| *offset);
        self.snapshot = known.snapshot.filter(|is| *is <= base && newest == Some(*is));
    }

    /// The visible snapshot, if it is certain.
    pub fn visible(&self) -> Option<(u64, &Snapshot)> {
        let (offset, newest) = self.publishes.last_key_value()?;
        (self.snapshot == Some(*offset)).then_some((*offset, newest))
    }

    /// Resolves unknown outcomes by the observed state, when no request is in flight.
    pub fn settle(&mut self, there: bool, closed: bool) {
        let decided = |fact: Certainty, is: bool| match fact {
            Certainty::Maybe if is => Certainty::Yes,
            Certainty::Maybe => Certainty::No,
            fact => fact,
        };
        if self.born == Certainty::Maybe {
            self.born = decided(self.born, there);
            self.gone = if there { self.gone } else { Certainty::Yes };
        }
        self.gone = decided(self.gone, !there);
        self.closed = decided(self.closed, closed);
        if !there {
            return;
        }
        self.retained_max = self.retained;
        self.attributes_max = self.attributes;
        let visible = self.snapshot;
        self.publishes.retain(|offset, _| Some(*offset) <= visible);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn broken<T: std::fmt::Debug>(checked: Checked<T>, says: &str) {
        let breach = checked.expect_err(says);
        assert!(breach.0.contains(says), "{breach}");
    }

    fn born() -> StreamState {
        StreamState { born: Certainty::Yes, ..StreamState::default() }
    }

    fn snapshot(digest: &str, trims: bool) -> Snapshot {
        Snapshot { stream: 1, k: 1, digest: digest.into(), trims }
    }

    #[test]
    fn a_deleted_stream_that_reappears_is_found() {
        let mut life = StreamState { gone: Certainty::Maybe, ..born() };
        let before = life.known(0, 0);
        life.missing().unwrap();
        // That response was already in flight.
        before.check_not_deleted().unwrap();
        let after = life.known(0, 0);
        broken(after.check_not_deleted(), "exists again");
    }

    #[test]
    fn a_lost_stream_is_found() {
        broken(born().missing(), "lost");
        StreamState::default().missing().unwrap();
    }

    #[test]
    fn a_delete_without_an_answer_may_have_happened_or_not() {
        for there in [true, false] {
            let mut life = StreamState { gone: Certainty::Maybe, ..born() };
            life.settle(there, false);
            assert_eq!(life.gone == Certainty::Yes, !there);
        }
    }

    #[test]
    fn a_close_is_permanent_and_has_one_offset() {
        broken(born().closed_at(10, 10), "no client requested");
        let mut life = StreamState { closed: Certainty::Maybe, ..born() };
        broken(life.closed_at(10, 20), "below 20");
        life.closed_at(20, 20).unwrap();
        broken(life.closed_at(30, 20), "was closed at 20");
        broken(life.open(&life.known(0, 0)), "open again");
    }

    #[test]
    fn the_retention_boundary_neither_decreases_nor_exceeds_the_requested_one() {
        let mut life = StreamState { retained_max: 50, ..born() };
        let known = life.known(0, 0);
        broken(life.retained_at(&known, 60), "no client requested");
        life.retained_at(&known, 50).unwrap();
        let known = life.known(0, 0);
        broken(life.retained_at(&known, 40), "went back");
    }

    #[test]
    fn the_snapshot_never_goes_back_and_is_one_that_was_published() {
        let mut life = born();
        life.publishes.insert(10, snapshot("a", false));
        life.publishes.insert(20, snapshot("b", true));
        let known = life.known(0, 0);
        broken(
            life.snapshot_is(&known, Some(Reported { offset: 20, digest: "a" }), None),
            "no client published",
        );
        broken(
            life.snapshot_is(&known, Some(Reported { offset: 20, digest: "b" }), Some(10)),
            "move the boundary as well",
        );
        life.snapshot_is(&known, Some(Reported { offset: 20, digest: "b" }), Some(20)).unwrap();
        let known = life.known(0, 0);
        broken(
            life.snapshot_is(&known, Some(Reported { offset: 10, digest: "a" }), None),
            "went back",
        );
        broken(life.snapshot_is(&known, None, None), "is gone");
    }

    #[test]
    fn attributes_are_a_version_between_the_acknowledged_and_the_newest() {
        let mut life = StreamState { attributes: 2, attributes_max: 4, ..born() };
        let known = life.known(0, 0);
        broken(life.attributes_are(&known, 1), "version 1");
        broken(life.attributes_are(&known, 5), "version 5");
        life.attributes_are(&known, 3).unwrap();
    }
}
