//! Patterns of stream names, for subscriptions (`protocol.md` §25.2).

use crate::ids::InvalidName;

/// The maximum length of a pattern, in bytes. It limits the time that one match takes.
pub const PATTERN_BYTES_MAX: usize = 256;

/// A pattern. The segment `**` matches any number of segments, and `*` any text within a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob(Box<str>);

impl Glob {
    /// Parses a pattern. Slashes at its ends are ignored.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        let text = text.trim_matches('/');
        let rule = if !(1..=PATTERN_BYTES_MAX).contains(&text.len()) {
            "a pattern must have 1 to 256 bytes"
        } else if text.contains("//") || text.contains('\0') {
            "a pattern must not contain NUL or an empty segment"
        } else {
            return Ok(Self(text.into()));
        };
        Err(InvalidName { rule })
    }

    /// The pattern as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The text with which all matching names begin.
    pub fn prefix(&self) -> &str {
        let (literal, rest) = self.0.split_at(self.0.find('*').unwrap_or(self.0.len()));
        // `a/**` also matches `a`.
        let may_end = rest.split('/').all(|segment| segment == "**");
        if may_end { literal.trim_end_matches('/') } else { literal }
    }

    /// The texts between the wildcards. All matching names have them in this order after
    /// [`Self::prefix`].
    pub fn infixes(&self) -> impl Iterator<Item = &str> {
        let before_last = self.0.rsplit_once('*').map_or("", |(before, _)| before);
        let texts = before_last.split('*').skip(1).map(|text| text.trim_matches('/'));
        texts.filter(|text| !text.is_empty())
    }

    /// The text after the last wildcard, with which all matching names end.
    pub fn suffix(&self) -> &str {
        // `**/a` also matches `a`.
        self.0.rsplit_once('*').map_or("", |(_, after)| after.trim_start_matches('/'))
    }

    /// Whether the pattern matches a stream id, or a path without its leading slash.
    pub fn matches(&self, name: &str) -> bool {
        // This rejects most other names at a small part of the cost.
        let ends = self.0.bytes().rev().take_while(|byte| !matches!(byte, b'*' | b'/'));
        if ends.zip(name.bytes().rev()).any(|(one, other)| one != other) {
            return false;
        }
        let segment = |pattern: &str, text: &str| {
            wildcard_match(pattern.bytes(), text.bytes(), b'*', |one, other| one == other)
        };
        // In a bucket, neither has a slash.
        if !self.0.bytes().chain(name.bytes()).any(|byte| byte == b'/') {
            return segment(&self.0, name);
        }
        wildcard_match(self.0.split('/'), name.split('/'), "**", segment)
    }
}

/// Matches items against a pattern in which `wildcard` stands for any number of items. After a
/// mismatch only the last wildcard takes one more item, so the time is at most quadratic.
fn wildcard_match<T: PartialEq + Copy>(
    mut pattern: impl Iterator<Item = T> + Clone,
    mut items: impl Iterator<Item = T> + Clone,
    wildcard: T,
    fits: impl Fn(T, T) -> bool,
) -> bool {
    let mut after_wildcard = None;
    loop {
        let expected = pattern.next();
        if expected == Some(wildcard) {
            if pattern.clone().next().is_none() {
                return true;
            }
            after_wildcard = Some((pattern.clone(), items.clone()));
            continue;
        }
        match (expected, items.next(), &mut after_wildcard) {
            (expected, None, _) => return expected.is_none(),
            (Some(expected), Some(item), _) if fits(expected, item) => {}
            (_, Some(_), None) => return false,
            (_, Some(_), Some((rest_of_pattern, rest))) => {
                rest.next();
                (pattern, items) = (rest_of_pattern.clone(), rest.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_star_matches_within_a_segment_and_two_stars_match_any_segments() {
        for (pattern, matching, others) in [
            ("events/*", "events/a events/é", "events events/a/b eventsx/a"),
            ("/events/**/", "events events/a events/a/b", "eventsx x/events"),
            ("**/log", "log a/log a/log/log", "log/a a/blog"),
            ("order-*", "order- order-7", "order order-7/a"),
            ("a/b", "a/b", "a a/b/c a/bc"),
        ] {
            let glob = Glob::parse(pattern).unwrap();
            assert!(matching.split(' ').all(|name| glob.matches(name)), "{pattern}");
            assert!(!others.split(' ').any(|name| glob.matches(name)), "{pattern}");
        }
    }

    /// Tries every length for every wildcard.
    fn search<T: PartialEq>(pattern: &[T], items: &[T], any: &T, fits: fn(&T, &T) -> bool) -> bool {
        match pattern {
            [] => items.is_empty(),
            [first, rest @ ..] if first == any => {
                (0..=items.len()).any(|taken| search(rest, &items[taken..], any, fits))
            }
            [first, rest @ ..] => {
                items.first().is_some_and(|item| fits(first, item))
                    && search(rest, &items[1..], any, fits)
            }
        }
    }

    proptest! {
        #[test]
        fn a_match_agrees_with_a_full_search_and_has_the_prefix(
            pattern in r"(\*\*|[ab*]{1,3})(/(\*\*|[ab*]{1,2})){0,3}",
            names in prop::collection::vec("[ab]{1,3}(/[ab]{1,2}){0,4}", 50),
        ) {
            let glob = Glob::parse(&pattern).unwrap();
            for name in &names {
                let [one, other] = [&pattern, name].map(|text| text.split('/').collect::<Vec<_>>());
                let expected = search(&one, &other, &"**", |pattern, text| {
                    search(pattern.as_bytes(), text.as_bytes(), &b'*', u8::eq)
                });
                prop_assert_eq!(glob.matches(name), expected, "{}", name);
                prop_assert!(!expected || name.starts_with(glob.prefix()));
            }
        }
    }
}
