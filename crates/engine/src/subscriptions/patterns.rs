//! Finds the patterns that can match a stream. The index is a tree of their literal parts, so the
//! cost of a lookup depends on the name and on the patterns whose parts are all in it.

use std::collections::{BTreeSet, HashMap};

use headwater_core::glob::Glob;

/// The most infixes of a pattern in the tree. This limits the memory for one pattern.
const INFIXES_MAX: usize = 4;

/// Where a literal part must be in the rest of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Start,
    Anywhere,
    End,
}

/// Values, each registered for a pattern.
#[derive(Debug, Default)]
pub(super) struct PatternIndex<T> {
    /// Those whose pattern has no further part.
    values: BTreeSet<T>,
    branches: Vec<Branch<T>>,
}

/// The next parts that have one place and one length.
#[derive(Debug)]
struct Branch<T> {
    place: Place,
    len: usize,
    parts: HashMap<Box<[u8]>, PatternIndex<T>>,
}

impl<T: Ord + Copy + Default> PatternIndex<T> {
    pub(super) fn insert(&mut self, pattern: &Glob, value: T) {
        let mut node = self;
        for (place, part) in parts(pattern) {
            let at = node.branch_of(place, part).unwrap_or_else(|| {
                node.branches.push(Branch { place, len: part.len(), parts: HashMap::new() });
                node.branches.len() - 1
            });
            node = node.branches[at].parts.entry(part.into()).or_default();
        }
        node.values.insert(value);
    }

    pub(super) fn remove(&mut self, pattern: &Glob, value: T) {
        self.remove_below(&parts(pattern), value);
    }

    fn remove_below(&mut self, parts: &[(Place, &[u8])], value: T) {
        let [(place, part), rest @ ..] = parts else {
            self.values.remove(&value);
            return;
        };
        let Some(at) = self.branch_of(*place, part) else { return };
        let children = &mut self.branches[at].parts;
        let Some(child) = children.get_mut(*part) else { return };
        child.remove_below(rest, value);
        if child.values.is_empty() && child.branches.is_empty() {
            children.remove(*part);
        }
        if children.is_empty() {
            self.branches.remove(at);
        }
    }

    fn branch_of(&self, place: Place, part: &[u8]) -> Option<usize> {
        self.branches.iter().position(|branch| (branch.place, branch.len) == (place, part.len()))
    }

    /// Calls `found` once for each value whose pattern matches `name`, and for few others.
    pub(super) fn candidates(&self, name: &[u8], found: &mut impl FnMut(T)) {
        self.values.iter().copied().for_each(&mut *found);
        for Branch { place, len, parts } in &self.branches {
            let Some(last) = name.len().checked_sub(*len) else { continue };
            let starts = match place {
                Place::Start => 0..=0,
                Place::Anywhere => 0..=last,
                Place::End => last..=last,
            };
            // The first occurrence of a part leaves the longest rest, so later ones add nothing.
            let mut seen = BTreeSet::new();
            for start in starts {
                let (part, rest) = name[start..].split_at(*len);
                if let Some(child) = parts.get(part)
                    && (*place != Place::Anywhere || seen.insert(part))
                {
                    child.candidates(rest, found);
                }
            }
        }
    }
}

fn parts(pattern: &Glob) -> Vec<(Place, &[u8])> {
    let mut parts = vec![(Place::Start, pattern.prefix().as_bytes())];
    let infixes = pattern.infixes().take(INFIXES_MAX);
    parts.extend(infixes.map(|infix| (Place::Anywhere, infix.as_bytes())));
    parts.push((Place::End, pattern.suffix().as_bytes()));
    parts.retain(|(_, part)| !part.is_empty());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index_of(patterns: &[Glob]) -> PatternIndex<usize> {
        let mut index = PatternIndex::default();
        for (no, pattern) in patterns.iter().enumerate() {
            index.insert(pattern, no);
        }
        index
    }

    fn candidates(index: &PatternIndex<usize>, name: &str) -> Vec<usize> {
        let mut found = Vec::new();
        index.candidates(name.as_bytes(), &mut |no| found.push(no));
        found.sort_unstable();
        found
    }

    /// All texts of up to five of the symbols that have no empty segment.
    fn texts(symbols: &[&str]) -> Vec<String> {
        let mut all = vec![String::new()];
        for _ in 0..5 {
            let longer = all.iter().flat_map(|text| symbols.iter().map(|end| text.clone() + end));
            all = longer.chain([String::new()]).collect();
        }
        all.retain(|text| !text.split('/').any(str::is_empty));
        all
    }

    #[test]
    fn each_matching_pattern_is_a_candidate_once() {
        let patterns = texts(&["a", "é", "/", "*", "**"]);
        let patterns: Vec<_> = patterns.iter().map(|text| Glob::parse(text).unwrap()).collect();
        let mut index = index_of(&patterns);
        for name in texts(&["a", "é", "/"]) {
            let mut found = candidates(&index, &name);
            found.retain(|no| patterns[*no].matches(&name));
            let matching = (0..patterns.len()).filter(|no| patterns[*no].matches(&name));
            assert_eq!(found, matching.collect::<Vec<_>>(), "{name}");
        }
        for (no, pattern) in patterns.iter().enumerate() {
            index.remove(pattern, no);
        }
        assert!(index.values.is_empty() && index.branches.is_empty());
    }

    #[test]
    fn patterns_of_other_tenants_are_no_candidates() {
        for (pattern, name) in [
            ("doc-*-tN", "doc-1-t700"),
            ("*-tN", "doc-1-t700"),
            ("doc-*-tN-*.json", "doc-1-t700-a.json"),
            ("**/N.t/**", "docs/700.t/a"),
        ] {
            let of = |tenant| Glob::parse(&pattern.replace('N', &format!("{tenant:03}"))).unwrap();
            let index = index_of(&(0..1_000).map(of).collect::<Vec<_>>());
            assert_eq!(candidates(&index, name), [700], "{pattern}");
        }
    }
}
