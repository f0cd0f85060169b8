//! Each manifest version must name all segments in the store. A large store has very many, and few
//! of them change from one version to the next, so uploading all their names each time would be
//! wasteful.
//!
//! The names are therefore kept in *segment lists*: immutable objects that many versions share. The
//! *body* of a version refers to these lists, and names only the last segments itself. This module
//! divides the segments among lists so that most lists of the previous version can be kept.
//!
//! ```text
//! before   │ list 1 │ list 2 │ list 3 │ body
//! now      │ list 1 │ list 4 │ list 3 │ list 5 │ body      a segment of list 2 is gone
//! ```
//! A list that would be less than half full is joined with the next one. So the number of lists
//! depends on the segments that exist, not on all that have ever existed.

use std::sync::Arc;

use headwater_format::manifest::Manifest;
use headwater_format::segment::Segment;

use crate::file_set::{FileId, FileSet};
use crate::full_body::{FullBody, NamedList};
use crate::layout::{Body, ListName, ListRef, SegmentList, StoredFile};

/// The place of each segment in the next body.
pub(crate) struct ListPlan<'a> {
    file_set: &'a FileSet,
    kept: Vec<NamedList>,
    new: Vec<&'a [Segment]>,
    in_body: &'a [Segment],
}

impl<'a> ListPlan<'a> {
    pub(crate) fn without_lists(file_set: &'a FileSet) -> Self {
        Self { file_set, kept: Vec::new(), new: Vec::new(), in_body: &file_set.manifest.segments }
    }

    /// Keeps the unchanged ones of the lists `before`. A new list has at most `segments_max`.
    pub(crate) fn new(file_set: &'a FileSet, before: &[NamedList], segments_max: usize) -> Self {
        let mut plan = Self::without_lists(file_set);
        for list in before {
            let start = plan.in_body.partition_point(|segment| segment.no < list.reference.first);
            let (changed, rest) = plan.in_body.split_at(start);
            let is_too_short = (1..segments_max / 2).contains(&changed.len());
            if !is_too_short && let Some(later) = rest.strip_prefix(&list.content.segments[..]) {
                plan.add_evenly(changed, segments_max);
                plan.kept.push(list.clone());
                plan.in_body = later;
            }
        }
        let full_lists = plan.in_body.chunks_exact(segments_max);
        plan.in_body = full_lists.remainder();
        plan.new.extend(full_lists);
        plan
    }

    /// The files that are in no kept list.
    pub(crate) fn unlisted(&self) -> impl Iterator<Item = FileId> {
        let segments = self.new.iter().copied().flatten().chain(self.in_body);
        let others = self.file_set.others.keys().copied();
        others.chain(segments.map(|segment| FileId::Segment(segment.no)))
    }

    /// Returns the body and its new lists. `files` are those of [`Self::unlisted`], in any order.
    pub(crate) fn finish(
        self,
        mut files: Vec<StoredFile>,
        mut next_name: impl FnMut() -> ListName,
    ) -> (FullBody, Vec<NamedList>) {
        files.sort_unstable_by_key(|file| FileId::of(file.name));
        let mut rest = files.into_iter();
        let mut files: Vec<_> = rest.by_ref().take(self.file_set.others.len()).collect();
        let mut new = Vec::new();
        for segments in self.new {
            let files = rest.by_ref().take(segments.len()).collect();
            let content = Arc::new(SegmentList { segments: segments.to_vec(), files });
            let reference = ListRef::new(next_name(), &content, &content.encode());
            new.push(NamedList { reference, content });
        }
        files.extend(rest);

        let mut lists = self.kept;
        lists.extend_from_slice(&new);
        lists.sort_unstable_by_key(|list| list.reference.first);
        let whole = &self.file_set.manifest;
        let manifest = Manifest {
            segments: self.in_body.to_vec(),
            shards: whole.shards.clone(),
            files: whole.files.clone(),
            deletions: whole.deletions.clone(),
            ..*whole
        };
        let references = lists.iter().map(|list| list.reference).collect();
        let body = Body { manifest, last_lsn: self.file_set.last_lsn, files, lists: references };
        (FullBody { body, lists }, new)
    }

    fn add_evenly(&mut self, mut segments: &'a [Segment], segments_max: usize) {
        for lists in (1..=segments.len().div_ceil(segments_max)).rev() {
            let (list, rest) = segments.split_at(segments.len() / lists);
            self.new.push(list);
            segments = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::{Lsn, StreamId};
    use headwater_testkit::Rng;

    use super::*;
    use crate::layout::FileName;

    const SEGMENTS_MAX: usize = 8;

    fn add_segment(manifest: &mut Manifest, random: &mut Rng) {
        manifest.last_segment += 1;
        let no = manifest.last_segment;
        let streams = [StreamId(random.number()), StreamId(u64::MAX)];
        manifest.segments.push(Segment { no, level: u32::MAX, files: [1, no], streams, len: 9 });
    }

    fn file(id: FileId) -> StoredFile {
        StoredFile::with_objects(FileName::new(&id.path(), 3).unwrap(), 9, &[7, 5])
    }

    #[test]
    fn a_change_rewrites_few_lists_and_the_lists_have_each_segment() {
        let mut random = Rng::new(1);
        let mut manifest = Manifest::new(1);
        (0..200).for_each(|_| add_segment(&mut manifest, &mut random));
        let mut lists = Vec::new();
        let mut names = (0..).map(|number| ListName { epoch: 3, number });
        while !manifest.segments.is_empty() {
            let at = random.index(manifest.segments.len());
            match random.below(6) {
                0 => add_segment(&mut manifest, &mut random),
                1 => manifest.segments[at].level -= 1,
                _ => drop(manifest.segments.remove(at)),
            }
            let file_set = FileSet::new(&manifest, &[], Lsn::ZERO);
            let plan = ListPlan::new(&file_set, &lists, SEGMENTS_MAX);
            let files = plan.unlisted().map(file).collect();
            let (full, new) = plan.finish(files, || names.next().unwrap());

            assert!(lists.is_empty() || new.len() <= 2);
            assert!(full.body.files.len() < SEGMENTS_MAX);
            assert_eq!(full.manifest(), manifest);
            let ids = full.files().filter_map(|file| FileId::of(file.name));
            assert!(ids.eq(file_set.files().map(|(id, _)| id)));
            assert_eq!(Body::decode("", &full.body.encode()).unwrap(), full.body);
            for NamedList { reference, content } in new {
                assert!((SEGMENTS_MAX / 2..=SEGMENTS_MAX).contains(&content.segments.len()));
                assert_eq!(reference.decode(&content.encode()).unwrap(), *content);
            }
            lists = full.lists;
        }
    }
}
