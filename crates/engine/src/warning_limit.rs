//! Bounds the rate of a warning, since clients decide how often it is due.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use headwater_core::ids::NodeTime;

/// In this many milliseconds, the log names each subject once, and at most this many subjects.
const PERIOD_MS: u64 = 60_000;
const SUBJECTS_A_PERIOD: usize = 10;

/// What the log has said in the current period. A subject is what the warning names, such as a
/// stream or a credential. One busy subject does not hide the others.
#[derive(Default)]
pub struct WarningLimit {
    /// Hashes, because a purge must leave no name in memory.
    subjects: Vec<u64>,
    period_end: NodeTime,
}

impl WarningLimit {
    /// Whether this subject gets a line.
    pub fn is_due(&mut self, subject: impl Hash, now: NodeTime) -> bool {
        if now >= self.period_end {
            self.subjects.clear();
            self.period_end = now.plus(PERIOD_MS);
        }
        let subject = BuildHasherDefault::<DefaultHasher>::new().hash_one(subject);
        let is_due = self.subjects.len() < SUBJECTS_A_PERIOD && !self.subjects.contains(&subject);
        if is_due {
            self.subjects.push(subject);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_minute_names_ten_subjects_once() {
        let mut limit = WarningLimit::default();
        let mut logged = |subjects: usize, ms: u64| {
            (0..subjects).filter(|subject| limit.is_due(subject, NodeTime(ms))).count()
        };
        assert_eq!(logged(1, 5), 1);
        assert_eq!(logged(2, 6), 1);
        assert_eq!(logged(100, 60_004), 8);
        assert_eq!(logged(100, 60_005), 10);
    }
}
