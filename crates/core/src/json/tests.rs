use proptest::prelude::*;
use serde_json::Value;

use super::scan::plain_len;
use super::*;

/// The messages of a body, as texts.
fn messages(body: &[u8]) -> Result<Vec<String>, JsonError> {
    assert_eq!(count(body), split(body).map(|messages| messages.lens.len()));
    let Messages { bytes, lens } = split(body)?;
    let mut rest = &bytes[..];
    let mut texts = Vec::new();
    for len in lens {
        let (message, behind) = rest.split_at(len as usize);
        assert_eq!(message.last(), Some(&SEPARATOR));
        texts.push(String::from_utf8(message[..message.len() - 1].to_vec()).expect("UTF-8"));
        rest = behind;
    }
    assert!(rest.is_empty(), "the lengths add up to the bytes");
    Ok(texts)
}

#[test]
fn exactly_one_array_level_is_flattened() {
    for (body, expected) in [
        ("[]", &[][..]),
        (" [\t\r\n] ", &[]),
        ("1", &["1"]),
        ("null", &["null"]),
        ("\"x\"", &["\"x\""]),
        ("{}", &["{}"]),
        ("[1,2]", &["1", "2"]),
        ("[[1,2],[3,4]]", &["[1,2]", "[3,4]"]),
        ("[[[1,2,3]]]", &["[[1,2,3]]"]),
        ("[[]]", &["[]"]),
        ("[[],{}]", &["[]", "{}"]),
        ("[true,false,null]", &["true", "false", "null"]),
    ] {
        assert_eq!(messages(body.as_bytes()).expect(body), expected, "{body}");
    }
}

#[test]
fn a_message_is_kept_verbatim_without_surrounding_whitespace() {
    let body = "\n[ {\"b\" : 1.0 ,\t\"a\":9007199254740993,\"a\":1e400}\r\n, \"\\u00e9\\ud800é\" ,\
        -0.0E+00 , 123456789012345678901234567890 ]\n";
    let expected = [
        "{\"b\" : 1.0 ,\t\"a\":9007199254740993,\"a\":1e400}",
        "\"\\u00e9\\ud800é\"",
        "-0.0E+00",
        "123456789012345678901234567890",
    ];
    assert_eq!(messages(body.as_bytes()).expect("valid"), expected);
}

#[test]
fn invalid_json_is_refused_with_its_byte_offset() {
    for (body, at) in [
        (&b""[..], 0),
        (b"  ", 2),
        (b"[1,]", 3),
        (b"[,1]", 1),
        (b"[1 2]", 3),
        (b"[1", 2),
        (b"[", 1),
        (b"]", 0),
        (b"1 2", 2),
        (b"[1]x", 3),
        (b"[1]]", 3),
        (b"{\"a\":1,}", 7),
        (b"{\"a\" 1}", 5),
        (b"{\"a\":}", 5),
        (b"{a:1}", 1),
        (b"{1:1}", 1),
        (b"{\"a\"}", 4),
        (b"{\"a\":1", 6),
        (b"{]", 1),
        (b"[}", 1),
        (b"[{\"a\":[1}]", 8),
        (b"01", 1),
        (b"-", 1),
        (b"+1", 0),
        (b".5", 0),
        (b"1.", 2),
        (b"1e", 2),
        (b"1e+", 3),
        (b"-x", 1),
        (b"0x10", 1),
        (b"NaN", 0),
        (b"Infinity", 0),
        (b"tru", 0),
        (b"nulL", 0),
        (b"truex", 4),
        (b"'a'", 0),
        (b"\"a", 2),
        (b"\"\\", 2),
        (b"\"\\x\"", 2),
        (b"\"\\u12g4\"", 5),
        (b"\"\\u123\"", 6),
        (b"\"a\nb\"", 2),
        (b"\"a\tb\"", 2),
        (b"\"\0\"", 1),
        (b"\"aaaaaaaaaaaaaaaaaaa\x1f\"", 20),
        (b"[1]\0", 3),
        (b"\xC2\xA01", 0),
        (b"// x\n1", 0),
        (b"1 /* */", 2),
    ] {
        match split(body) {
            Err(JsonError::Syntax { at: found, .. }) => assert_eq!(found, at, "{body:?}"),
            other => panic!("{body:?} gave {other:?}"),
        }
    }
}

#[test]
fn invalid_utf8_is_refused_with_its_byte_offset() {
    for (body, at) in [(&b"\"a\xFF\""[..], 2), (b"\"\xED\xA0\x80\"", 1), (b"\"\xE2\x82", 1)] {
        assert_eq!(split(body), Err(JsonError::Utf8 { at, line: 1 }), "{body:?}");
    }
}

#[test]
fn an_error_after_the_first_line_includes_the_line_number() {
    let error_text = |body: &[u8]| split(body).expect_err("no JSON").to_string();
    assert_eq!(error_text(b"[1,\n 2,\n x]"), "expected a value at byte 9 (line 3)");
    assert!(error_text(b"{\"a\":1}\n{\"b\":2}").ends_with("at byte 8 (line 2)"));
    assert!(error_text(b"[1,\n\"\xFC\"]").contains("byte 5 (line 2)"));
}

#[test]
fn the_error_for_a_bom_or_another_encoding_names_the_cause() {
    for (body, wanted) in [
        (&b"\xEF\xBB\xBF1"[..], "BOM"),
        (b"\xFF\xFE1\0", "UTF-16"),
        (b"\xFE\xFF\x001", "UTF-16"),
        (b"{\0}\0", "UTF-16"),
        (b"\0{\0}", "UTF-16"),
        (b"\"\xFC\"", "legacy encoding"),
    ] {
        let error = split(body).expect_err("no JSON");
        assert!(error.to_string().contains(wanted), "{error}");
        assert_eq!(error.code(), "INVALID_JSON");
    }
}

#[test]
fn depth_is_counted_on_the_request_text() {
    let nested = |open: &str, close: &str, levels: usize| {
        format!("{}{}", open.repeat(levels), close.repeat(levels))
    };
    assert_eq!(messages(nested("[", "]", 128).as_bytes()).expect("128 levels").len(), 1);
    assert_eq!(split(nested("[", "]", 129).as_bytes()), Err(JsonError::TooDeep { at: 128 }));
    let objects = |levels: usize| nested("{\"a\":", "}", levels).replace(":}", ":1}");
    assert!(split(objects(128).as_bytes()).is_ok());
    assert_eq!(split(objects(129).as_bytes()), Err(JsonError::TooDeep { at: 128 * 5 }));
    let mixed = format!("[{}]", objects(127));
    assert!(split(mixed.as_bytes()).is_ok());
    assert!(matches!(split(format!("[{mixed}]").as_bytes()), Err(JsonError::TooDeep { .. })));
    // Many levels, but never many at once.
    assert!(split(format!("[{}]", ["[[[]]]"; 1_000].join(",")).as_bytes()).is_ok());
    // A body of brackets only costs no stack.
    assert!(split(&b"[".repeat(1 << 20)).is_err());
}

#[test]
fn the_number_of_messages_is_bounded() {
    let body = |count: usize| format!("[{}1]", "1,".repeat(count - 1));
    assert_eq!(split(body(MESSAGES_MAX).as_bytes()).expect("as many").lens.len(), MESSAGES_MAX);
    let at = 1 + 2 * MESSAGES_MAX;
    assert_eq!(split(body(MESSAGES_MAX + 1).as_bytes()), Err(JsonError::TooMany { at }));
}

/// A queued append must not use more memory than is counted for it.
#[test]
fn whitespace_around_messages_is_not_kept_in_memory() {
    let body = [&b"[1,"[..], &[b' '; 10_000], b"2]"].concat();
    let messages = split(&body).unwrap().bytes.try_into_mut().expect("nobody else has them");
    assert_eq!(&messages[..], b"1,2,");
    assert!(messages.capacity() < 100, "{}", messages.capacity());
}

#[test]
fn errors_include_the_offset_but_not_the_input() {
    let error = split(b"[1,secret]").expect_err("no JSON");
    assert_eq!(
        (error.code(), error.to_string().as_str()),
        ("INVALID_JSON", "expected a value at byte 3")
    );
}

#[test]
fn the_object_parser_accepts_exactly_one_json_object() {
    assert_eq!(object(b" {\"a\": [1]}\n"), Ok("{\"a\": [1]}"));
    assert_eq!(object(b"{}"), Ok("{}"));
    for bad in [&b""[..], b"[]", b"null", b"{}{}", b"{", b"\"{}\"", b"{\"a\":1}]"] {
        assert!(object(bad).is_err(), "{bad:?}");
    }
}

/// Writes a message in two parts. The second one may consist of the separator only.
fn write_record_line(out: &mut BytesMut, record: Record, message: &[u8]) {
    let (first, last) = message.split_at(message.len() - 1);
    begin_record_line(out, record, None);
    write_on_one_line(out, first);
    end_record_line(out, last);
}

#[test]
fn pages_are_arrays_or_lines() {
    let written = |write: &dyn Fn(&mut BytesMut)| {
        let mut out = BytesMut::new();
        write(&mut out);
        String::from_utf8(out.to_vec()).expect("UTF-8")
    };
    assert_eq!(written(&|out| write_array(out, b"")), "[]");
    assert_eq!(written(&|out| write_array(out, b"{\"a\": 1},2,")), "[{\"a\": 1},2]");
    let line = written(&|out| write_lines(out, b"{\r\n\"a\":\"\\n\"},", [13]));
    assert_eq!(line, "{  \"a\":\"\\n\"}\n");
    assert_eq!(written(&|out| write_lines(out, b",[1,\n2],[3,", [1, 8])), "\n[1, 2]\n[3,");
    let line = written(&|out| write_record_line(out, Record(7), b"[1,\n2]"));
    assert_eq!(line, "{\"record\":7,\"value\":[1, 2]}\n");
}

/// Strings for all paths of the word-wise scan: each length and alignment, and each special byte at
/// each position.
#[test]
fn special_bytes_in_a_string_are_found_at_every_position() {
    for len in 0..40 {
        for plain in [b' ', b'~', 0x7F, 0x80, 0xFF, b'!', b'#', b'[', b']'] {
            let mut text = vec![plain; len];
            assert_eq!(plain_len(&text), len);
            for at in 0..len {
                for special in [0, 1, 0x1F, b'"', b'\\'] {
                    text[at] = special;
                    assert_eq!(plain_len(&text), at, "{text:?}");
                }
                text[at] = plain;
            }
        }
    }
}

#[test]
fn a_splitter_splits_each_text_on_its_own_even_after_an_error() {
    let mut splitter = Splitter::with_room_for(8);
    for text in ["[1, 2]", "[3, 4, x]", "[]", r#"[{"longer": "than its room"}]"#, "[5] 6", "[7]"] {
        assert_eq!(splitter.split(text), split(text.as_bytes()), "{text}");
    }
}

fn read(text: &[u8]) -> Value {
    serde_json::from_slice(text).expect("JSON")
}

fn json_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        ".{0,20}".prop_map(Value::from),
    ];
    leaf.prop_recursive(5, 40, 5, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
            prop::collection::btree_map(".{0,9}", inner, 0..5)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

/// Texts that are almost JSON: tokens in any order.
fn near_json() -> impl Strategy<Value = Vec<u8>> {
    let tokens = prop_oneof![
        8 => prop::sample::select(vec![
            "[", "]", "{", "}", ",", ":", " ", "\n", "\"a\"", "1", "[]", "{}",
        ]),
        2 => prop::sample::select(vec![
            "-", "0", "1.5", "1e5", "E-2", ".", "true", "false", "null", "\"", "\\", "\\u00e9",
            "\"\\n\"", "\"\\u0000\"", "\"\\ud800\"", "\"\\ude00x\"", "1e999",
            "\t", "\r", "\u{1}", "é", "x", "\u{FEFF}", "{\"a\":", "[1,",
        ]),
    ];
    prop_oneof![
        prop::collection::vec(tokens, 0..12).prop_map(|tokens| tokens.concat().into_bytes()),
        prop::collection::vec(any::<u8>(), 0..12),
        (json_value(), any::<prop::sample::Index>(), any::<u8>()).prop_map(|(value, at, byte)| {
            let mut text = value.to_string().into_bytes();
            let at = at.index(text.len());
            text[at] = byte;
            text
        }),
    ]
}

/// `serde_json` rejects some texts that the grammar allows and this parser accepts: lone
/// surrogates, and numbers beyond the range of a double.
fn is_known_difference(error: &serde_json::Error) -> bool {
    let text = error.to_string();
    text.contains("surrogate") || text.contains("hex escape") || text.contains("out of range")
}

fn agrees_with_serde(body: &[u8]) -> Result<(), TestCaseError> {
    match (messages(body), serde_json::from_slice::<Value>(body)) {
        (Ok(ours), Ok(theirs)) => {
            let ours: Vec<Value> =
                ours.iter().map(|text| serde_json::from_str(text).expect(text)).collect();
            let theirs = match theirs {
                Value::Array(elements) => elements,
                value => vec![value],
            };
            prop_assert_eq!(ours, theirs);
        }
        (Ok(ours), Err(error)) => {
            prop_assert!(is_known_difference(&error), "{ours:?} {error}");
        }
        (Err(error), Ok(theirs)) => prop_assert!(false, "{error} {theirs:?}"),
        (Err(_), Err(_)) => {}
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn the_scanner_accepts_the_same_input_as_serde(body in near_json()) {
        agrees_with_serde(&body)?;
    }

    #[test]
    fn valid_values_are_split_as_serde_parses_them(value in json_value(), pretty in any::<bool>()) {
        let body = if pretty { format!("{value:#}") } else { value.to_string() };
        agrees_with_serde(body.as_bytes())?;
    }

    #[test]
    fn a_page_of_messages_equals_the_sent_array(
        values in prop::collection::vec(json_value(), 0..6),
    ) {
        let sent = serde_json::to_vec_pretty(&values).unwrap();
        let Messages { bytes, .. } = split(&sent).unwrap();
        let mut page = BytesMut::new();
        write_array(&mut page, &bytes);
        prop_assert_eq!(read(&page), read(&sent));
        // A served page can be sent again and gives the same messages.
        prop_assert_eq!(split(&page).unwrap().bytes, bytes);
    }

    #[test]
    fn a_message_fits_on_a_line(value in json_value()) {
        let sent = serde_json::to_vec_pretty(&[value]).unwrap();
        let Messages { bytes, .. } = split(&sent).unwrap();
        let mut line = BytesMut::new();
        write_lines(&mut line, &bytes, [bytes.len()]);
        prop_assert_eq!(line.iter().filter(|b| matches!(b, b'\n' | b'\r')).count(), 1);
        prop_assert_eq!(Value::from(vec![read(&line)]), read(&sent));
    }
}
