//! Counts the live readers of each user (`--max-user-readers`).
//!
//! A user is in the table only while they have a reader, so the table has at most as many entries
//! as the node has live readers.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::num::NonZeroU32;
use std::sync::Arc;

use parking_lot::Mutex;

/// The live readers on this node, by the hash of the subject of their JWT.
#[derive(Debug)]
pub(crate) struct UserReaders {
    max: NonZeroU32,
    counts: Mutex<HashMap<u64, u32>>,
}

/// Counts a live reader for its user until it is dropped.
#[derive(Debug)]
pub(crate) struct UserReader {
    readers: Arc<UserReaders>,
    user: u64,
}

impl UserReaders {
    pub(super) fn new(max: NonZeroU32) -> Arc<Self> {
        Arc::new(Self { max, counts: Mutex::default() })
    }

    /// Counts a reader. The error is the limit that the user has reached.
    pub(crate) fn add(self: &Arc<Self>, user: u64) -> Result<UserReader, u64> {
        let mut counts = self.counts.lock();
        let count = counts.entry(user).or_default();
        if *count >= self.max.get() {
            return Err(self.max.get().into());
        }
        *count += 1;
        Ok(UserReader { readers: Arc::clone(self), user })
    }
}

impl Drop for UserReader {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.readers.counts.lock().entry(self.user) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_has_a_limit_and_leaves_the_table_with_their_last_reader() {
        let readers = UserReaders::new(NonZeroU32::new(2).unwrap());
        let mut open: Vec<_> = [1, 2, 1].map(|user| readers.add(user).unwrap()).into();
        assert_eq!(readers.add(1).unwrap_err(), 2);
        open.pop();
        assert!(readers.add(1).is_ok());
        drop(open);
        assert!(readers.counts.lock().is_empty());
    }
}
