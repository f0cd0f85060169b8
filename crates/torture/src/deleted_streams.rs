//! Permanently deleted streams. Only their names are kept, and a limited number of them, so that
//! rounds of a long run do not get slower.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use headwater_plain_http::Request;

use crate::client::Client;
use crate::rng::Rng;
use crate::stream_state::Certainty;
use crate::world::{Stream, StreamName, World};

/// Maximum number of names kept. Above it, random ones are replaced.
const DELETED_STREAMS_MAX: usize = 2000;

/// Number of names checked in each audit.
const DELETED_CHECKED_MAX: u64 = 40;

/// Number of restarts after which a deleted stream is still checked completely.
const RESTARTS_SEEN: u32 = 2;

/// Names of deleted streams that are not created again.
#[derive(Debug, Default)]
pub struct DeletedStreams {
    names: Vec<DeletedStream>,
    deleted_total: u64,
}

#[derive(Debug)]
struct DeletedStream {
    no: u32,
    place: StreamName,
}

impl DeletedStreams {
    /// Adds a name by reservoir sampling: all names so far are kept with the same probability.
    fn put(&mut self, stream: DeletedStream, rng: &mut Rng) {
        self.deleted_total += 1;
        if self.names.len() < DELETED_STREAMS_MAX {
            return self.names.push(stream);
        }
        let at = usize::try_from(rng.below(self.deleted_total)).unwrap_or(usize::MAX);
        if let Some(place) = self.names.get_mut(at) {
            *place = stream;
        }
    }

    /// Checks for some names that the streams still do not exist.
    pub fn audit(&self, world: &World, client: &mut Client, rng: &mut Rng) {
        let count = self.names.len() as u64;
        for _ in 0..count.min(DELETED_CHECKED_MAX) {
            let Some(stream) = rng.pick(&self.names) else { return };
            let answer = client.call(&Request::new("HEAD", stream.place.path(rng)));
            let status = answer.as_ref().map(|answer| answer.status);
            if !matches!(status, Ok(404 | 410)) {
                let DeletedStream { no, place } = stream;
                world.breach(format!("s{no} {place}: it was deleted long ago: {answer:?}"));
            }
        }
    }

    /// Removes streams from `world` that were deleted some restarts ago and that no fork needs.
    /// Called after an audit, while no worker runs.
    pub fn forget_deleted(&mut self, world: &World, rng: &mut Rng) {
        let held = world.held();
        let is_old = |stream: &Stream| {
            let seen = stream.round.load(Ordering::SeqCst) + RESTARTS_SEEN < world.round();
            seen && stream.ends().1 == Certainty::Yes && !held.contains(&stream.no)
        };
        for stream in world.take_out(is_old) {
            // A reused name belongs to the later stream.
            if !stream.superseded.load(Ordering::SeqCst) {
                self.put(DeletedStream { no: stream.no, place: stream.place.clone() }, rng);
            }
        }
    }
}

impl World {
    /// Returns the streams whose data forks still need, deleted or not. Unknown outcomes count as
    /// existing forks.
    pub fn held(&self) -> BTreeSet<u32> {
        let mut held = BTreeSet::new();
        // A fork is younger than its source.
        for stream in self.streams().iter().rev() {
            let needs_source = match stream.ends() {
                (Certainty::No, _) => false,
                (_, Certainty::Yes) => held.contains(&stream.no),
                _ => true,
            };
            held.extend(stream.source.as_ref().filter(|_| needs_source).map(|source| source.no));
        }
        held
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::world::{Form, Origin};

    fn stream(world: &World, source: Option<&Arc<Stream>>, gone: Certainty) -> Arc<Stream> {
        let fork = source.map(|source| Origin { source: Arc::clone(source), base: 0, piece: None });
        let stream = world.enrol(|no| StreamName::Base(format!("s{no}")), Form::Text, fork);
        stream.settle_ends(Certainty::Yes, gone);
        stream
    }

    #[test]
    fn a_live_fork_holds_its_ancestors_through_deleted_forks() {
        let world = World::new(1);
        let first = stream(&world, None, Certainty::Yes);
        let second = stream(&world, Some(&first), Certainty::Yes);
        let third = stream(&world, Some(&second), Certainty::Maybe);
        let lone = stream(&world, None, Certainty::Yes);
        let _dead_fork = stream(&world, Some(&lone), Certainty::Yes);
        assert_eq!(world.held(), BTreeSet::from([first.no, second.no]));
        third.settle_ends(Certainty::Yes, Certainty::Yes);
        assert!(world.held().is_empty());
    }

    #[test]
    fn a_deleted_stream_is_forgotten_after_some_restarts_unless_a_fork_needs_it() {
        let world = World::new(1);
        let (mut deleted, mut rng) = (DeletedStreams::default(), Rng::of(1, &[]));
        let source = stream(&world, None, Certainty::Yes);
        let living = stream(&world, Some(&source), Certainty::No);
        let _gone = stream(&world, None, Certainty::Yes);
        world.round.store(RESTARTS_SEEN, Ordering::SeqCst);
        deleted.forget_deleted(&world, &mut rng);
        assert_eq!((world.streams().len(), deleted.names.len()), (3, 0));
        world.round.store(RESTARTS_SEEN + 1, Ordering::SeqCst);
        deleted.forget_deleted(&world, &mut rng);
        let left: Vec<u32> = world.streams().iter().map(|stream| stream.no).collect();
        assert_eq!((left, deleted.names.len()), (vec![source.no, living.no], 1));
        let next = stream(&world, None, Certainty::No);
        assert_eq!(next.no, 3, "numbers are not used again");
    }

    #[test]
    fn deleted_names_are_kept_as_a_bounded_uniform_sample() {
        let (mut deleted, mut rng) = (DeletedStreams::default(), Rng::of(1, &[]));
        let many = 3 * u32::try_from(DELETED_STREAMS_MAX).unwrap();
        for no in 0..many {
            deleted.put(DeletedStream { no, place: StreamName::Base(String::new()) }, &mut rng);
        }
        assert_eq!(deleted.names.len(), DELETED_STREAMS_MAX);
        let late = deleted.names.iter().filter(|stream| stream.no >= many / 2).count();
        assert!((DELETED_STREAMS_MAX / 3..DELETED_STREAMS_MAX * 2 / 3).contains(&late), "{late}");
    }
}
