use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::joins::PATHS_MAX;
use super::*;

/// Stands for half of a surrogate pair. No searched text has it.
const HALF: char = '\u{fffd}';

const KEY: &str = "sk-live-api03-Qm7Zt2Lx9Rw4Vb8Np3HcY6sKd1Ue";

/// A character with the offsets of the bytes that it is stored in.
type Stored = (char, Vec<usize>);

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
    joined: BTreeMap<String, Vec<Stored>>,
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
            characters.push((character, (start..self.stored.len()).collect()));
        }
        self.stored.push('"');
        for path in paths {
            self.joined.entry(path.to_owned()).or_default().extend(characters.clone());
        }
    }
}

/// The offsets of all matches in `joined`, at each level of its escapes.
fn matched_offsets(mut joined: Vec<Stored>, text: &[char]) -> BTreeSet<usize> {
    let with_crlf: Vec<char> = String::from_iter(text).replace('\n', "\r\n").chars().collect();
    let mut offsets = BTreeSet::new();
    loop {
        for text in [text, &with_crlf] {
            let matches =
                joined.windows(text.len()).filter(|it| it.iter().map(|it| &it.0).eq(text));
            offsets.extend(matches.flatten().flat_map(|(_, stored)| stored.clone()));
        }
        let len = joined.len();
        let (mut rest, mut decoded) = (joined.into_iter().peekable(), Vec::new());
        while let Some((character, stored)) = rest.next() {
            let escaped = rest.peek().filter(|_| character == '\\');
            match escaped.and_then(|it| serde_json::from_str(&format!("\"\\{}\"", it.0)).ok()) {
                Some(meant) => decoded.push((meant, [stored, rest.next().unwrap().1].concat())),
                None if character == '\\' && rest.peek().is_none() => {}
                None => decoded.push((character, stored)),
            }
        }
        if decoded.len() == len {
            return offsets;
        }
        joined = decoded;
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
    let any_name = vec((character(), any::<bool>()), 0..4);
    let name = prop_oneof![4 => vec((Just('a'), any::<bool>()), 1), 1 => any_name];
    let leaf = prop_oneof![1 => Just(Json::Number), 8 => vec(written, 0..7).prop_map(Json::String)];
    leaf.prop_recursive(3, 12, 3, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Json::Array),
            vec((name.clone(), inner), 0..3).prop_map(Json::Object),
        ]
    })
}

fn search(text: &str, mode: Mode, messages: &[impl AsRef<[u8]>]) -> Matches {
    let pattern = Pattern::new(text);
    let (mut search, mut offset) = (Search::new(&pattern, mode), 0);
    for message in messages {
        search.add(offset, message.as_ref());
        offset += message.as_ref().len() as u64 + u64::from(mode == Mode::Json);
    }
    search.finish()
}

fn offsets(matches: &Matches, with_parts: bool) -> BTreeSet<usize> {
    let ranges = matches.ranges(with_parts);
    assert!(ranges.is_sorted_by(|before, after| before.end <= after.start));
    ranges.iter().cloned().flatten().map(|it| usize::try_from(it).unwrap()).collect()
}

/// The stream with `x` in place of the text and its parts. JSON messages have commas between them.
fn overwritten(text: &str, mode: Mode, messages: &[&str]) -> String {
    let mut stored = messages.join(if mode == Mode::Json { "," } else { "" }).into_bytes();
    for offset in offsets(&search(text, mode, messages), true) {
        stored[offset] = b'x';
    }
    String::from_utf8(stored).unwrap()
}

/// How much of `text` a stream with these strings has, in percent.
fn percent(text: &str, strings: &[&str]) -> usize {
    let messages: Vec<_> = strings.iter().map(|it| serde_json::to_string(it).unwrap()).collect();
    Matches::percent_covered(&Pattern::new(text), &[&search(text, Mode::Json, &messages)])
}

fn divide<'a>(content: &'a str, lens: &[usize]) -> Vec<&'a [u8]> {
    let mut rest = content.as_bytes();
    let mut messages: Vec<_> = lens.iter().filter_map(|len| rest.split_off(..*len)).collect();
    messages.push(rest);
    messages
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 600,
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
        let matches = search(&String::from_iter(&text), Mode::Json, &messages);
        let expected = naive.joined.into_values().flat_map(|it| matched_offsets(it, &text));
        prop_assert_eq!(offsets(&matches, false), expected.collect::<BTreeSet<_>>());
    }

    #[test]
    fn bytes_have_the_matches_of_the_joined_messages(
        text in vec(character(), 1..7),
        content in vec(character().prop_filter("no JSON", |it| *it != '"'), 0..600),
        lens in vec(prop_oneof![1..4_usize, 1..80_usize], 0..60),
    ) {
        let content = String::from_iter(content);
        let messages = divide(&content, &lens);
        let matches = search(&String::from_iter(&text), Mode::Text, &messages);

        let characters = content.char_indices();
        let stored = characters.map(|(at, it)| (it, (at..at + it.len_utf8()).collect()));
        prop_assert_eq!(offsets(&matches, false), matched_offsets(stored.collect(), &text));
        let mut end = 0;
        for message in messages {
            end += message.len() as u64;
            prop_assert!(!matches.ranges(false).iter().any(|it| it.start < end && end < it.end));
        }
    }

    #[test]
    fn the_parts_are_all_windows_of_the_text(
        text in "[ab]{12,60}",
        content in "[ab]{0,900}",
        lens in vec(1..30_usize, 0..60),
    ) {
        let matches = search(&text, Mode::Text, &divide(&content, &lens));
        let is_part = |it: &str| text.contains(it) && it.contains('a') && it.contains('b');
        let starts = (12..=content.len()).filter(|end| is_part(&content[end - 12..*end]));
        let mut expected: BTreeSet<_> = starts.flat_map(|end| end - 12..end).collect();
        expected.extend(offsets(&matches, false));
        prop_assert_eq!(offsets(&matches, true), expected);
    }

    #[test]
    fn a_text_that_is_not_json_causes_no_panic(
        message in r#"(["\\u{}\[\],:d83é\n]|"id"|data:){0,40}"#,
        lens in vec(1..9_usize, 0..9),
    ) {
        let in_pieces = search("d8", Mode::Binary, &divide(&message, &lens));
        for matches in [search("d8", Mode::Json, &[&message]), in_pieces] {
            prop_assert!(offsets(&matches, true).iter().all(|offset| *offset < message.len()));
        }
    }
}

#[test]
fn a_match_outside_of_one_string_has_an_offset_and_no_range() {
    for (text, message, outside) in [
        ("4111", r#"{"a":"b","card":94111}"#, Some(19)),
        ("4111", r#"[4111,"b"]"#, Some(3)),
        (r#""a":"b""#, r#"{"a":"b"}"#, Some(3)),
        ("-1.5e+7, true", r#"{"a":[-1.5e+7, true]}"#, Some(8)),
        ("null,false]}", r#"{"a":[null,false]}"#, Some(8)),
        // These are parts of escapes, and not of the decoded strings.
        ("4111", r#""\u4111""#, None),
        ("nab", r#""\nab""#, None),
    ] {
        let matches = search(text, Mode::Json, &["0", message]);
        assert_eq!((matches.outside(), matches.ranges(true).len()), (outside, 0), "{message}");
    }
}

#[test]
fn line_breaks_match_both_lf_and_crlf() {
    for text in ["abc\nde", "abc\r\nde"] {
        assert_eq!(overwritten(text, Mode::Text, &["abc\nde abc\r\nde"]), "xxxxxx xxxxxxx");
    }
}

#[test]
fn an_escape_of_any_level_can_be_divided_between_messages() {
    let tokens = [r#""{\"a\":\"p\\\\u00""#, r#""2B\\""#, r#""/\ud83d""#, r#""\ude42\"}""#];
    let expected = r#""{\"a\":\"xxxxxxxx","xxxx","xxxxxxx","xxxxxx\"}""#;
    assert_eq!(overwritten("p+/🙂", Mode::Json, &tokens), expected);
}

#[test]
fn tokens_that_alternate_are_joined_by_their_id() {
    for (name, one, other) in
        [("id", "1", "2"), ("id", "\"a\"", "\"b\""), ("toolCallId", "\"a\"", "\"b\"")]
    {
        let call = |id, token| format!(r#"{{"c":{{"delta":"{token}","{name}":{id}}}}}"#);
        let calls = |first, second| [call(one, first), call(other, "-"), call(one, second)];
        let tokens = calls("hunt", "er2");
        let after = overwritten("hunter2", Mode::Json, &tokens.each_ref().map(String::as_str));
        assert_eq!(after, calls("xxxx", "xxx").join(","));
    }
}

#[test]
fn tokens_that_alternate_are_joined_by_the_indexes_around_them() {
    for pattern in [
        r#"{"choices":[{"index":N,"delta":{"content":"<>"}}]}"#,
        r#"{"choices":[{"delta":{"content":"<>"},"index":N}]}"#,
        r#"{"index":0,"delta":{"tool_calls":[{"index":N,"function":{"arguments":"<>"}}]}}"#,
        r#"{"index":N,"delta":{"tool_calls":[{"index":0,"function":{"arguments":"<>"}}]}}"#,
    ] {
        let chunk = |index, token| pattern.replace('N', index).replace("<>", token);
        let chunks = |first, second| [chunk("0", first), chunk("1", "-"), chunk("0", second)];
        let tokens = chunks("hunt", "er2");
        let after = overwritten("hunter2", Mode::Json, &tokens.each_ref().map(String::as_str));
        assert_eq!(after, chunks("xxxx", "xxx").join(","));
    }
}

#[test]
fn tokens_are_joined_in_the_lines_of_other_streams() {
    for pattern in [
        "{\"t\":\"<>\"}\n",
        "{\"t\":\"<>\"}",
        "event: delta\r\ndata: {\"choices\":[{\"delta\":{\"content\":\"<>\"}}]}\r\n\r\n",
        "data: <>\n\n",
        "0:\"<>\"\n",
        "{\n  \"role\": \"model\",\n  \"text\": \"<>\"\n}\n",
    ] {
        let lines = |tokens: [&str; 2]| tokens.map(|token| pattern.replace("<>", token));
        let [first, second] = lines(["hunt", "er2"]);
        for at in 0..first.len() {
            let after =
                overwritten("hunter2", Mode::Binary, &[&first[..at], &first[at..], &second]);
            assert_eq!(after, lines(["xxxx", "xxx"]).concat());
        }
    }
}

#[test]
fn a_match_in_a_long_message_has_one_range() {
    let content = format!("{KEY} ").repeat(100);
    let matches = search(KEY, Mode::Text, &[content]);
    assert_eq!((matches.ranges(true).len(), matches.parts().len()), (100, 0));
}

#[test]
fn a_part_has_whole_characters_and_escapes() {
    assert_eq!(overwritten("ä-0123456789-ö", Mode::Text, &["Ť-0123456789-ü"]), "Ťxxxxxxxxxxxxü");
    assert_eq!(overwritten("n0123456789ab-", Mode::Text, &[r"a\n0123456789ab"]), "axxxxxxxxxxxxxx");
}

#[test]
fn a_percent_encoded_text_is_found_and_so_is_one_that_only_looks_encoded() {
    let url = "?key=a%2Fb%2bc%C3%A4d&n=5%";
    for cut in 0..url.len() {
        let (first, second) = url.split_at(cut);
        let masked = overwritten("a/b+cäd", Mode::Text, &[first, second]);
        assert_eq!(masked, "?key=xxxxxxxxxxxxxxxx&n=5%", "{cut}");
    }
    assert_eq!(
        overwritten("a/b+cd", Mode::Json, &[r#""a\/b%""#, r#""2Bcd""#]),
        r#""xxxxx","xxxx""#
    );
    assert_eq!(overwritten("100%41%", Mode::Json, &[r#""100%41%""#]), r#""xxxxxxx""#);
}

#[test]
fn a_part_is_listed_once_with_its_whole_length_and_a_whole_copy_is_none() {
    let part = KEY[..30].chars().map(|it| format!(r#"{{"id":"0","t":"{it}"}}"#));
    let messages: Vec<_> = part.chain([format!(r#"["{KEY}"]"#)]).collect();
    assert_eq!(search(KEY, Mode::Json, &messages).parts().collect::<Vec<_>>(), [(15, 30)]);
}

#[test]
fn what_keys_have_in_common_covers_less_than_half_and_a_changed_copy_more() {
    assert_eq!(percent(KEY, &["Keys begin with sk-live-api03-, or with sk-live-api03-Z"]), 33);
    assert_eq!(percent(KEY, &[&KEY[..15], "…", &KEY[30..]]), 64);
    assert_eq!(percent("sk-live-4f9a27c1", &["sk-live", "-4f9a2"]), 81);
    let indented = "key: |\n                AbCdEf0123456789";
    assert_eq!(percent(indented, &[&" ".repeat(40)]), 0);
}

#[test]
fn content_is_binary_if_the_joined_messages_are_no_plain_text() {
    for (messages, is_binary) in [
        (&[&b"gr\xc3"[..], b"\xbcn \xf0\x9f", b"\x99", b"\x82\t\x1b[0m\r\n"][..], false),
        (&[b"gr\xc3", b"n"], true),
        (&[b"\xbc"], true),
        (&[b"a", b"\x01"], true),
    ] {
        assert_eq!(search(KEY, Mode::Binary, messages).is_binary, is_binary, "{messages:?}");
        assert!(!search(KEY, Mode::Text, messages).is_binary);
    }
}

#[test]
fn ranges_beyond_the_limit_are_reported_and_not_kept() {
    let at_limit = search("ab", Mode::Json, &vec![r#"["abab"]"#; RANGES_MAX]);
    assert_eq!((at_limit.ranges(false).len(), at_limit.has_too_many(false)), (RANGES_MAX, false));
    for count in [RANGES_MAX + 1, 5 * RANGES_MAX] {
        let beyond = search("ab", Mode::Json, &vec![r#""ab""#; count]);
        assert!(beyond.has_too_many(false) && beyond.ranges(false).is_empty() && beyond.has_text());
    }
    let mut messages = vec![r#""sk-live-api03-.""#.to_owned(); RANGES_MAX];
    messages.push(format!("\"{KEY}\""));
    let with_parts = search(KEY, Mode::Json, &messages);
    assert!(with_parts.has_too_many(true) && !with_parts.has_too_many(false));
    assert_eq!(with_parts.ranges(true).len(), 1);
}

#[test]
fn only_many_paths_with_the_beginning_of_the_text_make_a_search_incomplete() {
    let around = |message: fn(usize) -> String| {
        let mut messages = vec![r#"{"old":"sec"}"#.to_owned()];
        messages.extend((0..PATHS_MAX).map(message));
        messages.push(r#"{"old":"ret"}"#.to_owned());
        let matches = search("secret", Mode::Json, &messages);
        (matches.ranges(false).len(), matches.has_dropped_beginning)
    };
    assert_eq!(around(|id| format!(r#"{{"{id}":"nothing begun"}}"#)), (2, false));
    assert_eq!(around(|id| format!(r#"{{"id":{id},"answer":"yes"}}"#)), (2, false));
    assert_eq!(around(|id| format!(r#"{{"{id}":"yes"}}"#)), (0, true));
}
