//! How far a projection has read each stream of a bucket.

use std::collections::{HashMap, HashSet};
use std::mem;

use serde::{Deserialize, Serialize};

use crate::bucket::{Inherited, StreamEntry};
use crate::error::{HeadwaterError, Result};
use crate::page::OLDEST;
use crate::pin::is_same_stream;

pub(super) const BEGINNING: &str = "-1";
/// At least so many are remembered, and at most twice as many.
const DELETED_IDS: usize = 100_000;

/// An offset, and the stream that it belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The offset after the last processed message.
    pub offset: String,
    /// Without it, a re-created stream is detected only if it is shorter.
    pub incarnation: Option<String>,
}

/// Where to continue in the stream that has a name now.
pub(super) struct Resumption {
    pub(super) offset: String,
    pub(super) replaced: bool,
}

impl Resumption {
    /// Raises the offset to the end of what a fork has inherited.
    pub(super) fn skip_inherited(&mut self, entry: &StreamEntry) -> Result<()> {
        let fork_offset = match entry.inherited {
            Inherited::Unknown => {
                return Err(HeadwaterError::outdated_server("offsets of forks", "0.13"));
            }
            Inherited::Nothing => return Ok(()),
            Inherited::UpTo(offset) => offset,
        };
        let oldest = (self.offset == OLDEST).then_some(entry.retained_offset);
        if bytes_before(&self.offset).or(oldest).is_some_and(|position| position < fork_offset) {
            self.offset = format!("{fork_offset:020}");
        }
        Ok(())
    }
}

pub(super) struct Positions {
    by_id: HashMap<String, Position>,
    /// Streams that were read and are gone.
    deleted: HashSet<String>,
    deleted_earlier: HashSet<String>,
}

impl Positions {
    pub(super) fn new(saved: impl IntoIterator<Item = (String, Position)>, prefix: &str) -> Self {
        let by_id = saved.into_iter().filter(|(id, _)| id.starts_with(prefix)).collect();
        Self { by_id, deleted: HashSet::new(), deleted_earlier: HashSet::new() }
    }

    pub(super) fn ids(&self) -> HashSet<String> {
        self.by_id.keys().cloned().collect()
    }

    pub(super) fn advance(&mut self, id: String, position: Position) {
        self.by_id.insert(id, position);
    }

    pub(super) fn resume(&mut self, entry: &StreamEntry) -> Resumption {
        let id = &entry.stream_id;
        let replaced = match self.by_id.get_mut(id) {
            Some(known) if can_continue(known, entry) => {
                if entry.incarnation.is_some() {
                    known.incarnation.clone_from(&entry.incarnation);
                }
                return Resumption { offset: known.offset.clone(), replaced: false };
            }
            Some(_) => true,
            None => self.deleted.contains(id) || self.deleted_earlier.contains(id),
        };
        Resumption { offset: BEGINNING.to_owned(), replaced }
    }

    /// Returns whether the stream had a position.
    pub(super) fn delete(&mut self, id: &str) -> bool {
        let Some((id, _)) = self.by_id.remove_entry(id) else { return false };
        if self.deleted.len() == DELETED_IDS {
            self.deleted_earlier = mem::take(&mut self.deleted);
        }
        self.deleted.insert(id);
        true
    }
}

fn can_continue(known: &Position, entry: &StreamEntry) -> bool {
    match (&known.incarnation, &entry.incarnation) {
        // After a redaction, the application could not rebuild what the discarded messages gave.
        (Some(known), Some(present)) if entry.retained_offset > 0 => is_same_stream(known, present),
        (Some(known), Some(present)) => known == present,
        _ => bytes_before(&known.offset) <= bytes_before(&entry.offset),
    }
}

/// `None` for `now` and `oldest`.
pub(super) fn bytes_before(offset: &str) -> Option<u64> {
    if offset == BEGINNING { Some(0) } else { offset.parse().ok() }
}
