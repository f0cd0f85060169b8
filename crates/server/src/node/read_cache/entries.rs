//! The entries of the cache, in the order of their eviction. An eviction takes the least recently
//! used entry without readers, of the bucket that has the most. It looks at only a few entries.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;

use hashlink::LinkedHashSet;
use smallvec::SmallVec;

use crate::common::limits::Tenant;

/// An eviction looks at this many of the largest buckets, and then at the one that needs room.
const BUCKETS_EXAMINED_MAX: usize = 4;

/// An eviction looks at this many entries of a bucket.
const ENTRIES_EXAMINED_MAX: usize = 16;

pub(super) struct Entries<K, V> {
    by_key: HashMap<K, Entry<V>>,
    buckets: HashMap<Tenant, Bucket<K>>,
    /// The bytes of each bucket, and the bits of its tenant.
    by_bytes: BTreeSet<(u64, u64)>,
}

struct Entry<V> {
    tenant: Tenant,
    bytes: u64,
    value: V,
}

/// A bucket with at least one entry.
struct Bucket<K> {
    bytes: u64,
    /// The least recently used one is first.
    keys: LinkedHashSet<K>,
}

impl<K: Copy + Eq + Hash, V> Entries<K, V> {
    pub(super) fn new() -> Self {
        Self { by_key: HashMap::new(), buckets: HashMap::new(), by_bytes: BTreeSet::new() }
    }

    pub(super) fn contains(&self, key: K) -> bool {
        self.by_key.contains_key(&key)
    }

    /// The value of `key`, which becomes the most recently used one.
    pub(super) fn touch(&mut self, key: K) -> Option<&mut V> {
        let entry = self.by_key.get_mut(&key)?;
        self.buckets.get_mut(&entry.tenant)?.keys.to_back(&key);
        Some(&mut entry.value)
    }

    /// `key` must be new.
    pub(super) fn insert(&mut self, key: K, tenant: Tenant, bytes: u64, value: V) {
        self.by_key.insert(key, Entry { tenant, bytes, value });
        self.change_bucket(tenant, |bucket| {
            bucket.bytes += bytes;
            bucket.keys.insert(key);
        });
    }

    pub(super) fn remove(&mut self, key: K) -> Option<V> {
        let Entry { tenant, bytes, value } = self.by_key.remove(&key)?;
        self.change_bucket(tenant, |bucket| {
            bucket.bytes -= bytes;
            bucket.keys.remove(&key);
        });
        Some(value)
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&V) -> bool) {
        let unwanted = self.by_key.iter().filter(|(_, entry)| !keeps(&entry.value));
        for key in unwanted.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.remove(key);
        }
    }

    /// Removes an idle entry for `needy`. A bucket never evicts an entry of one that has less.
    pub(super) fn evict(&mut self, needy: Tenant, is_idle: impl Fn(&V) -> bool) -> Option<V> {
        let own_bytes = self.buckets.get(&needy).map_or(0, |bucket| bucket.bytes);
        let largest = self.by_bytes.range((own_bytes, 0)..).rev().take(BUCKETS_EXAMINED_MAX);
        let mut tenants: SmallVec<[Tenant; BUCKETS_EXAMINED_MAX + 1]> =
            largest.map(|(_, bits)| Tenant::from_bits(*bits)).collect();
        if !tenants.contains(&needy) {
            tenants.push(needy);
        }
        let key = tenants.into_iter().find_map(|tenant| self.oldest_idle(tenant, &is_idle))?;
        self.remove(key)
    }

    /// An entry that is in use moves to the back, so that the next eviction looks at others.
    fn oldest_idle(&mut self, tenant: Tenant, is_idle: impl Fn(&V) -> bool) -> Option<K> {
        let keys = &mut self.buckets.get_mut(&tenant)?.keys;
        for _ in 0..keys.len().min(ENTRIES_EXAMINED_MAX) {
            let key = *keys.front()?;
            if is_idle(&self.by_key.get(&key)?.value) {
                return Some(key);
            }
            keys.to_back(&key);
        }
        None
    }

    fn change_bucket(&mut self, tenant: Tenant, change: impl FnOnce(&mut Bucket<K>)) {
        let empty = || Bucket { bytes: 0, keys: LinkedHashSet::new() };
        let bucket = self.buckets.entry(tenant).or_insert_with(empty);
        self.by_bytes.remove(&(bucket.bytes, tenant.to_bits()));
        change(bucket);
        if bucket.keys.is_empty() {
            self.buckets.remove(&tenant);
        } else {
            self.by_bytes.insert((bucket.bytes, tenant.to_bits()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn tenant(number: u64) -> Tenant {
        Tenant::from_bits(number)
    }

    /// Entries of one byte, whose value is their key.
    fn entries(tenant_of: impl Fn(u64) -> u64, count: u64) -> Entries<u64, u64> {
        let mut entries = Entries::new();
        for key in 0..count {
            entries.insert(key, tenant(tenant_of(key)), 1, key);
        }
        entries
    }

    #[test]
    fn the_least_recently_used_idle_entry_goes_first() {
        let mut entries = entries(|_| 1, 4);
        entries.touch(0);
        let evicted = std::iter::from_fn(|| entries.evict(tenant(1), |key| *key != 1));
        assert_eq!(evicted.collect::<Vec<_>>(), [2, 3, 0]);
        entries.retain(|_| false);
        assert!(entries.buckets.is_empty() && entries.by_bytes.is_empty());
    }

    #[test]
    fn a_bucket_evicts_from_the_largest_one_and_never_from_a_smaller_one() {
        let mut entries = entries(|key| if key < 4 { 1 } else { 2 }, 6);
        assert_eq!(entries.evict(tenant(2), |_| true), Some(0));
        assert_eq!(entries.evict(tenant(1), |key| *key >= 4), None);
        assert_eq!(entries.evict(tenant(3), |key| *key >= 4), Some(4));
    }

    #[test]
    fn an_eviction_looks_at_few_entries_even_if_most_are_in_use() {
        for buckets in [1, 10, 1000] {
            let mut entries = entries(|key| 1 + key % buckets, 10_000);
            let examined = Cell::new(0);
            let is_idle = |key: &u64| {
                examined.set(examined.get() + 1);
                *key == 9000
            };
            let evicted = (0..1000).find_map(|_| {
                let evicted = entries.evict(tenant(1), is_idle);
                assert!(examined.take() <= (BUCKETS_EXAMINED_MAX + 1) * ENTRIES_EXAMINED_MAX);
                evicted
            });
            assert_eq!(evicted, Some(9000), "{buckets} buckets");
        }
    }
}
