//! The latest refused requests, for `/-/refusals`. Each worker has a list of its own.

use headwater_contract::RefusedRequest;

/// The most entries of a list.
const ENTRIES_MAX: usize = 100;

/// The most entries with one error code, so that a frequent error does not displace a rare one.
const ENTRIES_OF_CODE_MAX: usize = 20;

/// How long an entry stays after its last request. Its path may name a deleted stream.
const KEPT_MS: u64 = 15 * 60 * 1_000;

/// A list of refused requests, the newest first.
#[derive(Debug, Default)]
pub(crate) struct RefusalList {
    pub(crate) refusals: Vec<RefusedRequest>,
}

impl RefusalList {
    pub(crate) fn add(&mut self, mut new: RefusedRequest) {
        let list = &mut self.refusals;
        let is_repeated = |old: &RefusedRequest| {
            old.code == new.code && old.path == new.path && old.method == new.method
        };
        if let Some(at) = list.iter().position(is_repeated) {
            let old = list.remove(at);
            let count = old.count.saturating_add(new.count);
            new = if old.last_at_ms > new.last_at_ms { old } else { new };
            new.count = count;
        }
        let at = list.partition_point(|old| old.last_at_ms > new.last_at_ms);
        list.insert(at, new);
        let mut of_code = (0..list.len()).filter(|other| list[*other].code == list[at].code);
        if let Some(oldest) = of_code.nth(ENTRIES_OF_CODE_MAX) {
            list.remove(oldest);
        }
        list.truncate(ENTRIES_MAX);
    }

    /// Adds the entries of another worker or node.
    pub(crate) fn merge(&mut self, other: &Self) {
        other.refusals.iter().rev().for_each(|entry| self.add(entry.clone()));
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.refusals.retain(|entry| now_ms.saturating_sub(entry.last_at_ms) < KEPT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: &str, path: &str, at_ms: u64) -> RefusedRequest {
        RefusedRequest {
            method: "GET".into(),
            path: path.into(),
            status: 400,
            code: code.into(),
            detail: format!("at {at_ms}"),
            count: 1,
            last_at_ms: at_ms,
        }
    }

    fn summary(list: &RefusalList) -> Vec<(&str, u64, &str)> {
        list.refusals.iter().map(|it| (it.path.as_str(), it.count, it.detail.as_str())).collect()
    }

    #[test]
    fn merged_lists_count_a_repeated_request_in_its_newest_entry() {
        let [mut first, mut second] = [RefusalList::default(), RefusalList::default()];
        second.add(refused("A", "/a", 1));
        second.add(refused("A", "/b", 2));
        first.add(refused("A", "/a", 3));
        first.merge(&second);
        assert_eq!(summary(&first), [("/a", 2, "at 3"), ("/b", 1, "at 2")]);
        first.expire(2 + KEPT_MS);
        assert_eq!(summary(&first), [("/a", 2, "at 3")]);
    }

    #[test]
    fn a_frequent_code_displaces_only_its_own_entries_and_the_list_is_bounded() {
        let mut list = RefusalList::default();
        list.add(refused("RARE", "/rare", 0));
        (1..1000).for_each(|no| list.add(refused("FREQUENT", &format!("/{no}"), no)));
        assert_eq!(list.refusals.len(), ENTRIES_OF_CODE_MAX + 1);
        assert_eq!(list.refusals[0].path, "/999");
        assert_eq!(list.refusals[ENTRIES_OF_CODE_MAX].path, "/rare");
        (1000..2000).for_each(|no| list.add(refused(&no.to_string(), "/a", no)));
        assert_eq!(list.refusals.len(), ENTRIES_MAX);
    }
}
