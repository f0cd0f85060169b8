//! A set of timers with at most one for each key.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;

/// The timers, in the time `T` of one clock.
#[derive(Debug)]
pub(super) struct Timers<K, T> {
    by_time: BTreeSet<(T, K)>,
    by_key: HashMap<K, T>,
}

impl<K, T> Default for Timers<K, T> {
    fn default() -> Self {
        Self { by_time: BTreeSet::new(), by_key: HashMap::new() }
    }
}

impl<K: Copy + Ord + Hash, T: Copy + Ord> Timers<K, T> {
    /// Sets the timer of `key`, and replaces the previous one.
    pub(super) fn set(&mut self, key: K, at: T) {
        match self.by_key.insert(key, at) {
            Some(before) if before == at => return,
            Some(before) => {
                self.by_time.remove(&(before, key));
            }
            None => {}
        }
        self.by_time.insert((at, key));
    }

    /// Sets the timer of `key`, unless it is set to an earlier time.
    pub(super) fn set_earlier(&mut self, key: K, at: T) {
        if self.by_key.get(&key).is_none_or(|before| at < *before) {
            self.set(key, at);
        }
    }

    /// Removes the timer of `key`.
    pub(super) fn cancel(&mut self, key: K) {
        if let Some(at) = self.by_key.remove(&key) {
            self.by_time.remove(&(at, key));
        }
    }

    /// The time of the earliest timer.
    pub(super) fn next(&self) -> Option<T> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the earliest timer if it is due.
    pub(super) fn pop(&mut self, now: T) -> Option<K> {
        let (at, key) = *self.by_time.first()?;
        if at > now {
            return None;
        }
        self.cancel(key);
        Some(key)
    }

    /// All timers, the earliest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (T, K)> {
        self.by_time.iter().copied()
    }

    pub(super) fn contains(&self, key: K) -> bool {
        self.by_key.contains_key(&key)
    }

    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::NodeTime;

    use super::*;

    #[test]
    fn a_key_has_one_timer_and_the_earliest_comes_first() {
        let mut timers = Timers::default();
        for at in [50, 10, 30, 30, 20] {
            timers.set('a', NodeTime(at));
        }
        timers.set('b', NodeTime(15));
        timers.set('c', NodeTime(5));
        timers.cancel('c');
        timers.cancel('c');
        assert_eq!((timers.len(), timers.by_time.len()), (2, 2));
        assert_eq!((timers.next(), timers.pop(NodeTime(14))), (Some(NodeTime(15)), None));
        assert_eq!(timers.pop(NodeTime(15)), Some('b'));
        assert_eq!(timers.pop(NodeTime(99)), Some('a'));
        assert_eq!((timers.pop(NodeTime(99)), timers.next(), timers.len()), (None, None, 0));
    }
}
