//! The matches that have begun, by the path of their strings.

use hashbrown::HashTable;

use super::pattern::Beginning;

/// The most pieces of begun matches that a search keeps. A stream can have any number of paths, for
/// example with ids as the names of members. Only a path whose last string ends with the beginning
/// of the text needs memory.
pub(super) const PIECES_MAX: usize = 50_000;

/// The beginning at each path that has one. A path is given by its hash.
#[derive(Default)]
pub(super) struct Beginnings {
    by_path: HashTable<(u64, Beginning)>,
    piece_count: usize,
    has_forgotten: bool,
}

impl Beginnings {
    /// Lets `advance` change the beginning at `path`.
    pub(super) fn update(&mut self, path: u64, advance: impl FnOnce(&mut Beginning)) {
        if let Ok(mut entry) = self.by_path.find_entry(path, |entry| entry.0 == path) {
            let (_, beginning) = entry.get_mut();
            self.piece_count -= beginning.piece_count();
            advance(beginning);
            self.piece_count += beginning.piece_count();
            if beginning.piece_count() == 0 {
                entry.remove();
            }
        } else {
            let mut beginning = Beginning::default();
            advance(&mut beginning);
            if beginning.piece_count() > 0 {
                self.piece_count += beginning.piece_count();
                self.by_path.insert_unique(path, (path, beginning), |entry| entry.0);
            }
        }
        if self.piece_count > PIECES_MAX {
            self.forget_older_half();
        }
    }

    pub(super) fn has_forgotten(&self) -> bool {
        self.has_forgotten
    }

    #[cold]
    fn forget_older_half(&mut self) {
        let mut ends: Vec<u64> = self.by_path.iter().map(|entry| entry.1.end_offset()).collect();
        let middle = ends.len() / 2;
        let (_, &mut oldest_kept, _) = ends.select_nth_unstable(middle);
        self.by_path.retain(|entry| entry.1.end_offset() >= oldest_kept);
        self.piece_count = self.by_path.iter().map(|entry| entry.1.piece_count()).sum();
        self.has_forgotten = true;
    }
}
