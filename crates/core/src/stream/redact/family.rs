//! Finds the streams that share redacted bytes: the sources that store them, and all forks that
//! have inherited them.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::decision::Undecided;
use crate::ids::{Masks, Offset, StreamId};
use crate::refusal::RedactionRefusal;
use crate::state::{Stream, View};

/// The most streams that one redaction looks at.
const STREAMS_MAX: usize = 1_000;

/// A stream that stores some of the ranges, or has inherited some.
pub(super) struct Member<'a> {
    pub(super) stream: &'a Stream,
    /// The ranges that are its own messages.
    pub(super) stored: Masks,
    /// The ranges that its clients can read.
    pub(super) readable: Masks,
}

/// The offsets at which a stream has the same bytes as the requested one.
struct Shared<'a> {
    stream: &'a Stream,
    offsets: Vec<Range<Offset>>,
}

/// The streams that share `ranges` of `requested`, in the order of their ids.
pub(super) fn of<'a>(
    requested: &Stream,
    ranges: &Masks,
    view: &View<'a>,
) -> Result<impl Iterator<Item = Member<'a>>, Undecided> {
    let has_ranges = |(_, offsets): &(StreamId, Range<Offset>)| ranges.overlaps(offsets.clone());
    let mut open: Vec<_> = stored_parts(requested).filter(has_ranges).collect();
    let mut found = BTreeMap::new();
    while let Some((id, offsets)) = open.pop() {
        let Some(stream) = view.shard(id.shard())?.stream(id) else { continue };
        let cut = |it: Range<Offset>| it.start.max(offsets.start)..it.end.min(offsets.end);
        let forks = stream.forks().map(|(fork, inherited)| (fork, cut(inherited)));
        open.extend(forks.filter(has_ranges).take(STREAMS_MAX));
        found.entry(id).or_insert(Shared { stream, offsets: Vec::new() }).offsets.push(offsets);
        if found.len() > STREAMS_MAX {
            return Err(RedactionRefusal::StreamLimit { limit: STREAMS_MAX }.into());
        }
    }
    Ok(found.into_values().map(|shared| shared.member(ranges)))
}

/// The stream and each source in its lineage, with the offsets of the stream that they store.
fn stored_parts(stream: &Stream) -> impl Iterator<Item = (StreamId, Range<Offset>)> {
    let own = (stream.id, stream.tail, stream.lineage());
    let parts = std::iter::successors(Some(own), |(_, _, source)| {
        source.map(|source| (source.stream, source.end, source.parent.as_ref()))
    });
    parts.map(|(id, end, source)| (id, source.map_or(Offset::ZERO, |source| source.end)..end))
}

impl<'a> Shared<'a> {
    fn member(self, ranges: &Masks) -> Member<'a> {
        let Self { stream, offsets } = self;
        let from = |first: Offset| {
            offsets.iter().flat_map(|it| ranges.within(it.start.max(first)..it.end)).collect()
        };
        let stored = from(stream.own_discarded().start);
        let readable =
            if stream.is_soft_deleted() { Masks::default() } else { from(stream.retained()) };
        Member { stream, stored, readable }
    }
}
