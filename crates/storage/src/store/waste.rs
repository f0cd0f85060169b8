//! The unneeded data that a survey has found, and the files that are worth a rewrite.

use std::collections::{BTreeMap, BTreeSet};

use headwater_format::log_file::FileNo;
use headwater_format::segment::SegmentNo;

use crate::location::FileRef;

/// A file is rewritten if this would free at least one part in this many.
const WASTE_DIVISOR: u64 = 5;

/// Under disk pressure, one part in this many is enough, and so are this many bytes.
const PRESSED_WASTE_DIVISOR: u64 = 100;
const PRESSED_WASTE_BYTES: u64 = 256 << 10;

/// The content of a file, in bytes of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Usage {
    pub(super) held: u64,
    pub(super) needed: u64,
}

impl Usage {
    pub(super) fn wasted(self) -> u64 {
        self.held - self.needed
    }

    /// The unneeded share, in thousandths.
    fn share(self) -> u64 {
        self.wasted() * 1000 / self.held.max(1)
    }

    /// Whether the file has no needed data, or enough unneeded data to rewrite it.
    fn is_wasteful(self, is_pressed: bool) -> bool {
        let enough = if is_pressed {
            PRESSED_WASTE_BYTES.min(self.held / PRESSED_WASTE_DIVISOR)
        } else {
            self.held / WASTE_DIVISOR
        };
        self.wasted() >= enough.max(1)
    }
}

/// The surveyed files. A segment without unneeded data takes no memory.
#[derive(Default)]
pub(super) struct Waste {
    logs: BTreeMap<FileNo, Usage>,
    segments: BTreeMap<SegmentNo, Usage>,
    /// The segments that should be rewritten, by their unneeded share.
    ranked: BTreeSet<(u64, SegmentNo)>,
    is_pressed: bool,
}

impl Waste {
    /// Whether the disk is under pressure.
    pub(super) fn is_pressed(&self) -> bool {
        self.is_pressed
    }

    pub(super) fn set_pressed(&mut self, is_pressed: bool) {
        if std::mem::replace(&mut self.is_pressed, is_pressed) != is_pressed {
            let wasteful = self.segments.iter().filter(|(_, usage)| usage.is_wasteful(is_pressed));
            self.ranked = wasteful.map(|(no, usage)| (usage.share(), *no)).collect();
        }
    }

    /// Adds a file that it does not have yet.
    pub(super) fn insert(&mut self, file: FileRef, usage: Usage) {
        if let Some(no) = file.segment.filter(|_| usage.is_wasteful(self.is_pressed)) {
            self.ranked.insert((usage.share(), no));
        }
        match file.segment {
            // Also one without bytes of streams, whose compaction needs no space.
            None => _ = self.logs.insert(file.file_no, usage),
            Some(no) if usage.wasted() > 0 => _ = self.segments.insert(no, usage),
            Some(_) => {}
        }
    }

    pub(super) fn remove(&mut self, file: FileRef) {
        let Some(no) = file.segment else {
            self.logs.remove(&file.file_no);
            return;
        };
        if let Some(usage) = self.segments.remove(&no) {
            self.ranked.remove(&(usage.share(), no));
        }
    }

    /// The log files that should be rewritten, in order.
    pub(super) fn wasteful_logs(&self) -> impl Iterator<Item = (FileNo, Usage)> {
        let logs = self.logs.iter().map(|(no, usage)| (*no, *usage));
        logs.filter(|(_, usage)| usage.is_wasteful(self.is_pressed))
    }

    /// The segments that should be rewritten, the one with the largest unneeded share first.
    pub(super) fn wasteful_segments(&self) -> impl Iterator<Item = SegmentNo> {
        self.ranked.iter().rev().map(|(_, no)| *no)
    }

    /// About how many bytes a compaction writes at most for `file`, which has `len` bytes.
    pub(super) fn output_bytes(&self, file: FileRef, len: u64) -> u64 {
        let usage = match file.segment {
            None => self.logs.get(&file.file_no),
            Some(no) => self.segments.get(&no),
        };
        match usage {
            Some(usage) if usage.needed == 0 => 0,
            Some(usage) => len.saturating_sub(usage.wasted()),
            None => len,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_wasteful_if_at_least_a_fifth_of_it_is_unneeded() {
        let is_wasteful = |held, needed| Usage { held, needed }.is_wasteful(false);
        assert!(!is_wasteful(0, 0) && !is_wasteful(4, 4) && !is_wasteful(100, 81));
        assert!(is_wasteful(4, 3) && is_wasteful(100, 80) && is_wasteful(100, 0));
    }

    #[test]
    fn under_disk_pressure_a_hundredth_or_256_kib_are_enough() {
        let is_wasteful = |held, wasted| Usage { held, needed: held - wasted }.is_wasteful(true);
        assert!(!is_wasteful(0, 0) && !is_wasteful(1_000, 9) && !is_wasteful(64 << 20, 255 << 10));
        assert!(is_wasteful(1_000, 10) && is_wasteful(64 << 20, 256 << 10));
    }
}
