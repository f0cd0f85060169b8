use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::Range;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::beginnings::PIECES_MAX;
use super::*;

/// Stands for half of a surrogate pair. No searched text has it.
const HALF: char = '\u{fffd}';

/// A character of a string, and whether it is written as `\u` escapes.
type Written = (char, bool);

#[derive(Debug, Clone)]
enum Json {
    Number,
    String(Vec<Written>),
    Array(Vec<Json>),
    Object(Vec<(Vec<Written>, Json)>),
}

/// Writes JSON, and keeps all joined strings with the stored range of each character.
#[derive(Default)]
struct NaiveSearch {
    stored: String,
    joined: BTreeMap<String, Vec<(char, Range<usize>)>>,
}

impl NaiveSearch {
    fn write(&mut self, value: &Json, [exact, any]: [&str; 2]) {
        match value {
            Json::Number => self.stored.push_str("-2.5e3"),
            Json::String(string) => self.write_string(string, BTreeSet::from([exact, any])),
            Json::Array(elements) => {
                self.stored.push('[');
                for (index, element) in elements.iter().enumerate() {
                    self.stored.push_str(if index > 0 { " ,\n" } else { "" });
                    self.write(element, [&format!("{exact}[{index}]"), &format!("{any}[]")]);
                }
                self.stored.push(']');
            }
            Json::Object(members) => {
                self.stored.push('{');
                for (index, (name, value)) in members.iter().enumerate() {
                    self.stored.push_str(if index > 0 { "," } else { " " });
                    let own_path = format!("the name at {}", self.stored.len());
                    self.write_string(name, BTreeSet::from([&*own_path]));
                    self.stored.push(':');
                    let name: String = name.iter().map(|written| written.0).collect();
                    self.write(value, [&format!("{exact}.{name:?}"), &format!("{any}.{name:?}")]);
                }
                self.stored.push('}');
            }
        }
    }

    fn write_string(&mut self, string: &[Written], paths: BTreeSet<&str>) {
        self.stored.push('"');
        let mut characters = Vec::new();
        for &(character, is_escaped) in string {
            let start = self.stored.len();
            if character == HALF {
                self.stored.push_str("\\ud83d");
            } else if is_escaped {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    write!(self.stored, "\\u{unit:04X}").unwrap();
                }
            } else {
                let quoted = serde_json::to_string(&character).unwrap();
                self.stored.push_str(&quoted[1..quoted.len() - 1]);
            }
            characters.push((character, start..self.stored.len()));
        }
        self.stored.push('"');
        for path in paths {
            self.joined.entry(path.to_owned()).or_default().extend(characters.clone());
        }
    }

    fn matched_offsets(&self, text: &[char]) -> BTreeSet<usize> {
        let windows = self.joined.values().flat_map(|joined| joined.windows(text.len()));
        let matches = windows.filter(|window| window.iter().map(|it| &it.0).eq(text));
        matches.flatten().flat_map(|(_, stored)| stored.clone()).collect()
    }
}

/// Mostly two letters, so that matches are frequent, and overlap.
fn character() -> impl Strategy<Value = char> + Clone {
    prop_oneof![
        6 => select(vec!['a', 'b']),
        1 => select(vec!['"', '\\', '\n', 'n', ',', '{', 'é', '🙂']),
    ]
}

fn message() -> impl Strategy<Value = Json> {
    let written = (prop_oneof![30 => character(), 1 => Just(HALF)], prop::bool::weighted(0.2));
    let name =
        prop_oneof![4 => vec((Just('a'), any::<bool>()), 1), 1 => vec(written.clone(), 0..4)];
    let leaf = prop_oneof![1 => Just(Json::Number), 8 => vec(written, 0..7).prop_map(Json::String)];
    leaf.prop_recursive(3, 12, 3, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Json::Array),
            vec((name.clone(), inner), 0..3).prop_map(Json::Object),
        ]
    })
}

fn search(text: &str, is_json: bool, messages: &[impl AsRef<[u8]>]) -> Matches {
    let patterns = [Pattern::new(text)];
    let (mut search, mut offset) = (Search::new(&patterns, is_json), 0);
    for message in messages {
        search.add(offset, message.as_ref());
        offset += message.as_ref().len() as u64 + u64::from(is_json);
    }
    search.finish()
}

fn offsets(matches: &Matches) -> BTreeSet<usize> {
    assert!(matches.ranges().is_sorted_by(|before, after| before.end <= after.start));
    matches.ranges().iter().cloned().flatten().map(|it| usize::try_from(it).unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 1500,
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn json_has_the_matches_of_its_joined_strings(
        text in vec(character(), 1..6),
        values in vec(message(), 1..20),
    ) {
        let (mut naive, mut messages) = (NaiveSearch::default(), Vec::new());
        for value in &values {
            let start = naive.stored.len();
            naive.write(value, ["", ""]);
            messages.push(naive.stored[start..].to_owned());
            naive.stored.push(',');
        }
        let matches = search(&text.iter().collect::<String>(), true, &messages);
        prop_assert_eq!(offsets(&matches), naive.matched_offsets(&text));
    }

    #[test]
    fn bytes_have_the_matches_of_the_joined_messages(
        text in vec(character(), 1..7),
        content in vec(character(), 0..200),
        lens in vec(prop_oneof![1..4_usize, 1..80_usize], 0..60),
    ) {
        let [text, content] = [text, content].map(|it| it.iter().collect::<String>());
        let mut rest = content.as_bytes();
        let mut messages: Vec<_> = lens.iter().filter_map(|len| rest.split_off(..*len)).collect();
        messages.push(rest);
        let matches = search(&text, false, &messages);

        let starts = content.char_indices().filter(|(at, _)| content[*at..].starts_with(&text));
        let expected: BTreeSet<_> = starts.flat_map(|(at, _)| at..at + text.len()).collect();
        prop_assert_eq!(offsets(&matches), expected);
        let mut end = 0;
        for message in messages {
            end += message.len() as u64;
            prop_assert!(!matches.ranges().iter().any(|it| it.start < end && end < it.end));
        }
    }

    #[test]
    fn a_text_that_is_not_json_causes_no_panic(message in r#"["\\u{}\[\],:d83é]{0,30}"#) {
        let matches = search("d8", true, &[&message]);
        prop_assert!(offsets(&matches).iter().all(|offset| *offset < message.len()));
    }
}

#[test]
fn a_match_outside_of_one_string_has_an_offset_and_no_range() {
    for (text, message, outside) in [
        ("4111", r#"{"a":"b","card":94111}"#, Some(19)),
        ("4111", r#"[4111,"b"]"#, Some(3)),
        (r#""a":"b""#, r#"{"a":"b"}"#, Some(3)),
        // These are parts of escapes, and not of the decoded strings.
        ("4111", r#""\u4111""#, None),
        ("nab", r#""\nab""#, None),
    ] {
        let matches = search(text, true, &["0", message]);
        assert_eq!((matches.outside(), matches.ranges().len()), (outside, 0), "{message}");
    }
}

#[test]
fn ranges_beyond_the_limit_are_reported_and_not_kept() {
    let at_limit = search("ab", true, &vec![r#"["abab"]"#; RANGES_MAX]);
    assert_eq!((at_limit.ranges().len(), at_limit.has_too_many()), (RANGES_MAX, false));
    for count in [RANGES_MAX + 1, 5 * RANGES_MAX] {
        let beyond = search("ab", true, &vec![r#""ab""#; count]);
        assert!(beyond.has_too_many() && beyond.ranges().is_empty() && !beyond.is_empty());
    }
}

#[test]
fn many_paths_displace_only_the_oldest_beginnings() {
    let patterns = [Pattern::new("secret")];
    let (mut search, mut offset) = (Search::new(&patterns, true), 0);
    let mut add = |search: &mut Search<'_>, name: &str, token: &str| {
        let message = format!(r#"{{"{name}":"{token}"}}"#);
        search.add(offset, message.as_bytes());
        offset += message.len() as u64 + 1;
    };
    add(&mut search, "old", "sec");
    for id in 0..2 * PIECES_MAX {
        add(&mut search, &format!("plain-{id}"), "nothing begun");
    }
    assert!(!search.has_forgotten());
    for id in 0..2 * PIECES_MAX {
        add(&mut search, &format!("begun-{id}"), "yes");
        if id == 2 * PIECES_MAX - PIECES_MAX / 2 {
            add(&mut search, "recent", "sec");
        }
    }
    add(&mut search, "old", "ret");
    add(&mut search, "recent", "ret");
    assert!(search.has_forgotten());
    assert_eq!(search.finish().ranges().len(), 2);
}
