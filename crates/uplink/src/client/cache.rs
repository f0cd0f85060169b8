//! The messages that an uplink has brought last. All readers of its worker share them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use headwater_core::ids::{Incarnation, Offset, Record};

use crate::wire::Piece;

/// The most memory of a cache, in bytes. The oldest pieces are dropped first.
const CACHE_BYTES_MAX: usize = 8 << 20;

/// About how many bytes a piece takes besides its content.
const OVERHEAD_BYTES: usize = 256;

/// How long a piece is kept. Readers that are woken together need it only briefly.
const AGE_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Cache {
    /// By incarnation and *end*. Pieces may overlap.
    pieces: BTreeMap<(Incarnation, Offset), Piece>,
    /// The keys of `pieces` with the times of their arrival, the oldest first.
    order: VecDeque<((Incarnation, Offset), Duration)>,
    bytes: usize,
}

impl Cache {
    pub(super) fn insert(&mut self, stream: Incarnation, piece: Piece, now: Duration) {
        let key = (stream, piece.end());
        if self.pieces.get(&key).is_some_and(|known| known.offset <= piece.offset) {
            return;
        }
        self.bytes += size(&piece);
        match self.pieces.insert(key, piece) {
            Some(shorter) => self.bytes -= size(&shorter),
            None => self.order.push_back((key, now)),
        }
        self.expire(now);
    }

    /// Drops the pieces that are too old, or too many.
    pub(super) fn expire(&mut self, now: Duration) {
        while let Some((key, _)) =
            self.order.pop_front_if(|(_, at)| self.bytes > CACHE_BYTES_MAX || *at + AGE_MAX <= now)
        {
            self.bytes -= self.pieces.remove(&key).as_ref().map_or(0, size);
        }
    }

    /// The first bytes between two offsets.
    pub(super) fn get(&self, stream: Incarnation, from: Offset, to: Offset) -> Option<Piece> {
        let ends = (stream, Offset(from.0.checked_add(1)?))..=(stream, Offset(u64::MAX));
        slice(self.pieces.range(ends).next()?.1, from, to)
    }

    /// The ordinal of the message that starts at `offset`, if that is known.
    pub(super) fn boundary(&self, stream: Incarnation, offset: Offset) -> Option<Record> {
        let before = self.get(stream, Offset(offset.0.checked_sub(1)?), offset)?;
        (!before.ends.is_empty()).then(|| Record(before.record.0.saturating_add(1)))
    }
}

/// The part of `piece` between two offsets. `None` if it lacks the byte at `from`.
pub(super) fn slice(piece: &Piece, from: Offset, to: Offset) -> Option<Piece> {
    let position = |offset: Offset| u32::try_from(offset.0.checked_sub(piece.offset.0)?).ok();
    let (start, end) = (position(from)?, position(to.min(piece.end()))?);
    let first = piece.ends.partition_point(|at| *at <= start);
    let ends = piece.ends[first..].iter().take_while(|at| (start..=end).contains(at));
    (start < end).then(|| Piece {
        offset: from,
        record: Record(piece.record.0.saturating_add(first as u64)),
        bytes: piece.bytes.slice(start as usize..end as usize),
        ends: ends.map(|at| at - start).collect(),
    })
}

fn size(piece: &Piece) -> usize {
    OVERHEAD_BYTES + piece.bytes.len() + size_of_val(&piece.ends[..])
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::StreamId;

    use super::*;

    const STREAM: Incarnation = Incarnation::original(StreamId(7));

    /// Messages of two bytes.
    fn piece(from: u32, to: u32) -> Piece {
        Piece {
            offset: Offset(from.into()),
            record: Record((from / 2).into()),
            bytes: (from..to).map(|at| at.to_le_bytes()[0]).collect(),
            ends: (from + 1..=to).filter(|at| at % 2 == 0).map(|at| at - from).collect(),
        }
    }

    #[test]
    fn each_range_of_overlapping_pieces_is_exact_or_missing() {
        let mut cache = Cache::default();
        for (from, to) in [(3, 9), (6, 12), (4, 12), (20, 22)] {
            cache.insert(STREAM, piece(from, to), Duration::ZERO);
        }
        for (from, to) in (0..24).flat_map(|from| (from + 1..25).map(move |to| (from, to))) {
            let end = [(3..9, 9), (9..12, 12), (20..22, 22)].into_iter();
            let end = end.filter(|(range, _)| range.contains(&from)).map(|(_, end)| end).next();
            let found = cache.get(STREAM, Offset(from.into()), Offset(to.into()));
            assert_eq!(found, end.map(|end| piece(from, to.min(end))), "{from}..{to}");
        }
        let boundaries = [3, 4, 5, 12, 14].map(|at| cache.boundary(STREAM, Offset(at)));
        assert_eq!(boundaries, [None, Some(Record(2)), None, Some(Record(6)), None]);
        let redacted = Incarnation { revision: STREAM.revision.next(), ..STREAM };
        for other in [Incarnation::original(StreamId(6)), redacted] {
            assert_eq!(cache.get(other, Offset(4), Offset(6)), None);
        }
    }

    #[test]
    fn the_oldest_pieces_are_dropped_by_size_and_by_age() {
        let (mut cache, len) = (Cache::default(), 1 << 18);
        for no in 0..20 {
            cache.insert(STREAM, piece(no * len, (no + 1) * len), Duration::from_millis(no.into()));
            assert!(cache.bytes <= CACHE_BYTES_MAX);
        }
        let has = |cache: &Cache, at: u32| cache.boundary(STREAM, Offset(at.into())).is_some();
        assert!(!has(&cache, len) && has(&cache, 19 * len));
        cache.expire(AGE_MAX + Duration::from_millis(18));
        assert!(!has(&cache, 19 * len) && has(&cache, 20 * len));
        cache.expire(2 * AGE_MAX);
        assert_eq!((cache.bytes, cache.pieces.len()), (0, 0));
    }
}
