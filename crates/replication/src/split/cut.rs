//! A split starts a new cluster from a copy of this owner's objects. The owner keeps writing during
//! the copy, so it has to know which objects make up its whole state at one moment. A listing of
//! the store cannot tell that, because it may lack the newest objects.
//!
//! A [`Cut`] is that set of objects, taken from the owner's own records in memory: the files of the
//! newest manifest version, the log up to its current end, and the snapshot files (blobs) in use.
//! They are all that a node needs to take over. A split copies in rounds, and each round takes a
//! new cut and copies only what the earlier rounds have not.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::ids::{BlobId, Lsn};

use crate::full_body::FullBody;
use crate::inventory::StoredBlob;
use crate::layout::{FileName, ListName, PART_BYTES, StoredFile, TailLog};
use crate::owner::Owner;

/// The most parts in one [`Piece`]. A segment has about as many.
const PIECE_PARTS_MAX: u8 = 32;

/// The newest manifest version of an owner, with the end of its log and the blobs in use.
pub struct Cut {
    pub(super) full: Arc<FullBody>,
    /// It has an end.
    pub(super) log: TailLog,
    /// A group that the log has.
    pub(super) last_lsn: Lsn,
    blobs: Vec<StoredBlob>,
    log_bytes: u64,
}

/// Objects that count as copied only together. A set of all single objects would take much memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Piece {
    first: Object,
    /// More than 1 only for consecutive parts of a file.
    count: u8,
}

/// What one thread copies at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    /// A slot of the owner's own log.
    Slot(u64),
    List(ListName),
    Part(FileName, u64),
    /// All parts of a blob whose length is unknown.
    Blob(BlobId),
}

impl Cut {
    /// `None` before the first manifest version after the claim.
    pub fn of(owner: &Owner) -> Option<Self> {
        // First, so that the log has all frames that its files need.
        let (version, full, log) = owner.uploader.published()?;
        // A blob enters the inventory before its first frame, and leaves it after its last one.
        let ((last_lsn, end), blobs) =
            owner.disk.with_blobs(|inventory| (inventory.end.lsn, log.slots().end));
        let slots = log.contents();
        let log_bytes = slots.iter().map(|(_, slot)| slot.bytes.end - slot.bytes.start).sum();
        let log = TailLog { end: Some(end), ..*version.tail.last()? };
        Some(Self { full, log, last_lsn, blobs, log_bytes })
    }

    /// About how many objects it has.
    pub fn object_count(&self) -> u64 {
        self.pieces_without(&BTreeSet::new()).map(Piece::count).sum::<usize>() as u64
    }

    /// The bytes of its objects, without those of blobs.
    pub fn bytes_without_blobs(&self) -> u64 {
        let files = self.full.files();
        let parts = files.flat_map(|file| parts(file.len).map(|part| file.object_len(part)));
        parts.chain(self.full.body.lists.iter().map(|list| list.len)).sum::<u64>() + self.log_bytes
    }

    /// The pieces that are not `copied`. They must be copied from the last to the first: a copied
    /// segment list then stands for its files, so that the fence does not visit all segments.
    pub(super) fn pieces_without(&self, copied: &BTreeSet<Piece>) -> impl Iterator<Item = Piece> {
        let slots = (self.log.first..self.log.end.unwrap_or(0)).map(Object::Slot).map(Piece::of);
        let lists = self.full.lists.iter().flat_map(|list| {
            let piece = Piece::of(Object::List(list.reference.name));
            let files = if copied.contains(&piece) { &[][..] } else { &list.content.files };
            [piece].into_iter().chain(files.iter().flat_map(Piece::of_file))
        });
        let files = self.full.body.files.iter().flat_map(Piece::of_file);
        let blobs = self.blobs.iter().flat_map(|(id, lens)| {
            let known = Piece::of_parts(FileName::Blob(*id), lens.len() as u64);
            known.chain(lens.is_empty().then_some(Piece::of(Object::Blob(*id))))
        });
        slots.chain(lists).chain(files).chain(blobs).filter(|piece| !copied.contains(piece))
    }
}

impl Piece {
    fn of(object: Object) -> Self {
        Self { first: object, count: 1 }
    }

    fn of_file(file: &StoredFile) -> impl Iterator<Item = Self> {
        Self::of_parts(file.name, parts(file.len).end)
    }

    fn of_parts(name: FileName, parts: u64) -> impl Iterator<Item = Self> {
        (0..parts).step_by(PIECE_PARTS_MAX.into()).map(move |first| Self {
            first: Object::Part(name, first),
            count: u8::try_from(parts - first).unwrap_or(u8::MAX).min(PIECE_PARTS_MAX),
        })
    }

    pub(super) fn count(self) -> usize {
        self.count.into()
    }

    pub(super) fn objects(self) -> impl Iterator<Item = Object> {
        (0..u64::from(self.count)).map(move |later| match self.first {
            Object::Part(name, first) => Object::Part(name, first + later),
            single => single,
        })
    }
}

/// The numbers of the parts of a file with this length.
pub(super) fn parts(len: u64) -> std::ops::Range<u64> {
    0..len.div_ceil(PART_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pieces_of_a_file_have_each_part_once() {
        let name = FileName::Segment(1, 1);
        for (parts, pieces) in [(0, 0), (1, 1), (17, 1), (32, 1), (33, 2), (300, 10)] {
            assert_eq!(Piece::of_parts(name, parts).count(), pieces);
            let objects = Piece::of_parts(name, parts).flat_map(Piece::objects);
            assert!(objects.eq((0..parts).map(|part| Object::Part(name, part))));
        }
    }
}
