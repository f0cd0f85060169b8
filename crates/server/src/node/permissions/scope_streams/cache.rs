//! The parsed messages of scope streams, malformed ones too.
//!
//! The cache has two generations. A list that is used moves to the new one, and the old one is
//! dropped when the new one is full or a period has passed. So an absent user takes no memory.

use std::collections::HashMap;
use std::time::Duration;

use headwater_core::ids::StreamName;
use tokio::time::Instant;

use crate::auth::{Granted, ListVersion};

/// A list leaves the cache between one and two periods after its last use.
const PERIOD: Duration = Duration::from_secs(30);

/// The approximate memory of an entry without its name and its scopes.
const ENTRY_BYTES: u64 = 320;

pub(super) struct ListCache {
    new: Generation,
    old: Generation,
    /// The limit of both generations together.
    bytes_max: u64,
    period_ends_at: Instant,
}

#[derive(Default)]
pub(super) struct Generation {
    lists: HashMap<StreamName, (ListVersion, Granted)>,
    bytes: u64,
}

impl ListCache {
    pub(super) fn new(bytes_max: u64, now: Instant) -> Self {
        let (new, old) = Default::default();
        Self { new, old, bytes_max, period_ends_at: now + PERIOD }
    }

    pub(super) fn get(&mut self, name: &StreamName, version: ListVersion) -> Option<Granted> {
        if let Some((cached, granted)) = self.new.lists.get(name) {
            return (*cached == version).then(|| granted.clone());
        }
        let (_, granted) = self.old.remove(name).filter(|(cached, _)| *cached == version)?;
        self.insert(name, version, granted.clone());
        Some(granted)
    }

    pub(super) fn insert(&mut self, name: &StreamName, version: ListVersion, granted: Granted) {
        self.old.remove(name);
        self.new.remove(name);
        let bytes = entry_bytes(name, &granted);
        if self.new.bytes + bytes > self.bytes_max / 2 {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.bytes += bytes;
        self.new.lists.insert(name.clone(), (version, granted));
    }

    /// Removes the lists that were not used in a whole period, if one has ended.
    pub(super) fn take_unused(&mut self, now: Instant) -> Option<Generation> {
        if now < self.period_ends_at {
            return None;
        }
        self.period_ends_at = now + PERIOD;
        Some(std::mem::replace(&mut self.old, std::mem::take(&mut self.new)))
    }
}

impl Generation {
    fn remove(&mut self, name: &StreamName) -> Option<(ListVersion, Granted)> {
        let (version, granted) = self.lists.remove(name)?;
        self.bytes -= entry_bytes(name, &granted);
        Some((version, granted))
    }
}

fn entry_bytes(name: &StreamName, granted: &Granted) -> u64 {
    let scopes = granted.as_ref().map_or(0, |list| list.heap_bytes());
    ENTRY_BYTES + (name.key().len() + scopes) as u64
}

#[cfg(test)]
mod tests {
    use headwater_core::access::NoScopeList;
    use headwater_core::ids::{Incarnation, Offset, StreamId};

    use super::*;

    const MALFORMED: Granted = Err(NoScopeList::Malformed);

    fn name(user: u64) -> StreamName {
        StreamName::from_stored(&format!("demo/scopes.{user}")).unwrap()
    }

    fn version(tail: u64) -> ListVersion {
        let incarnation = Incarnation::original(StreamId(1));
        ListVersion { salt: 1, incarnation, tail: Offset(tail), is_empty: false }
    }

    #[test]
    fn a_list_is_found_only_for_its_own_message() {
        let mut cache = ListCache::new(u64::MAX, Instant::now());
        cache.insert(&name(0), version(1), MALFORMED);
        assert_eq!(cache.get(&name(0), version(1)), Some(MALFORMED));
        assert_eq!(cache.get(&name(1), version(1)), None);
        for other in [
            version(2),
            ListVersion { salt: 2, ..version(1) },
            ListVersion { incarnation: Incarnation::original(StreamId(2)), ..version(1) },
            ListVersion { is_empty: true, ..version(1) },
        ] {
            assert_eq!(cache.get(&name(0), other), None, "{other:?}");
        }
    }

    #[test]
    fn the_cache_keeps_its_limit_and_the_list_of_a_busy_user() {
        let bytes_max = 100 * ENTRY_BYTES;
        let mut cache = ListCache::new(bytes_max, Instant::now());
        for user in 0..1_000 {
            cache.insert(&name(user), version(1), MALFORMED);
            assert!(cache.get(&name(0), version(1)).is_some(), "{user}");
            assert!(cache.new.bytes + cache.old.bytes <= bytes_max);
        }
    }

    #[test]
    fn the_list_of_an_absent_user_leaves_the_cache() {
        let start = Instant::now();
        let mut cache = ListCache::new(u64::MAX, start);
        for user in [0, 1] {
            cache.insert(&name(user), version(1), MALFORMED);
        }
        for period in 1..=2 {
            cache.take_unused(start + period * PERIOD);
            assert!(cache.get(&name(0), version(1)).is_some());
        }
        assert!(cache.old.lists.is_empty());
        assert_eq!(cache.new.bytes, entry_bytes(&name(0), &MALFORMED));
    }
}
