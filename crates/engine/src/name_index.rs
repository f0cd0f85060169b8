//! Finds the followers or subscriptions of a stream by its name. The cost of a lookup does not
//! depend on the number of those that do not match.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;

use headwater_core::ids::{BucketId, StreamName};

/// Values, each registered for names or for prefixes of names.
#[derive(Debug)]
pub(super) struct NameIndex<T> {
    by_name: HashMap<StreamName, BTreeSet<T>>,
    /// By the length of the prefix, then by the prefix. A prefix includes the bucket.
    by_prefix: BTreeMap<usize, HashMap<String, BTreeSet<T>>>,
}

impl<T> Default for NameIndex<T> {
    fn default() -> Self {
        Self { by_name: HashMap::new(), by_prefix: BTreeMap::new() }
    }
}

impl<T: Ord + Copy> NameIndex<T> {
    pub(super) fn insert_name(&mut self, name: &StreamName, value: T) {
        self.by_name.entry(name.clone()).or_default().insert(value);
    }

    pub(super) fn remove_name(&mut self, name: &StreamName, value: T) {
        remove(&mut self.by_name, name, value);
    }

    pub(super) fn insert_prefix(&mut self, bucket: &BucketId, prefix: &str, value: T) {
        let key = [bucket.as_str(), prefix].join("/");
        self.by_prefix.entry(key.len()).or_default().entry(key).or_default().insert(value);
    }

    pub(super) fn remove_prefix(&mut self, bucket: &BucketId, prefix: &str, value: T) {
        let key = [bucket.as_str(), prefix].join("/");
        if let Some(prefixes) = self.by_prefix.get_mut(&key.len()) {
            remove(prefixes, &key, value);
            if prefixes.is_empty() {
                self.by_prefix.remove(&key.len());
            }
        }
    }

    /// The values for `name`: a set for the name itself, and one for each of its prefixes.
    pub(super) fn matching(&self, name: &StreamName) -> impl Iterator<Item = &BTreeSet<T>> {
        let key = name.key();
        let prefixes = self.by_prefix.range(..=key.len());
        let prefixes = prefixes.filter_map(|(len, prefixes)| prefixes.get(key.get(..*len)?));
        self.by_name.get(name).into_iter().chain(prefixes)
    }
}

fn remove<K: Hash + Eq, T: Ord + Copy>(sets: &mut HashMap<K, BTreeSet<T>>, key: &K, value: T) {
    if sets.get_mut(key).is_some_and(|set| set.remove(&value) && set.is_empty()) {
        sets.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_matches_exact_and_prefix_entries_of_its_bucket() {
        let [demo, demo2] = ["demo", "demo2"].map(|id| BucketId::parse(id).unwrap());
        let name = StreamName::in_bucket(&demo, "éa").unwrap();
        let prefixes = [(&demo, ""), (&demo, "é"), (&demo, "x"), (&demo, "éab"), (&demo2, "")];
        let mut index = NameIndex::default();
        index.insert_name(&name, 9);
        for (value, (bucket, prefix)) in prefixes.into_iter().enumerate() {
            index.insert_prefix(bucket, prefix, value);
        }
        assert_eq!(index.matching(&name).flatten().copied().collect::<Vec<_>>(), [9, 0, 1]);
        index.remove_name(&name, 9);
        for (value, (bucket, prefix)) in prefixes.into_iter().enumerate() {
            index.remove_prefix(bucket, prefix, value);
        }
        assert!(index.by_name.is_empty() && index.by_prefix.is_empty());
    }
}
