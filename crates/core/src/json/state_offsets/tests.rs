//! Tests of the offsets, by examples and against `serde_json`.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::Value;

use super::*;

const END: Offset = Offset(42);

fn in_parts(text: &[u8], part_len: usize) -> Vec<u8> {
    let mut writer = OffsetWriter::default();
    let mut out = BytesMut::new();
    for part in text.chunks(part_len) {
        writer.write(&mut out, part, END);
    }
    out.to_vec()
}

/// `expected` has `@` for the offset.
#[track_caller]
fn check(stored: &str, expected: &str) {
    let expected = expected.replace('@', &format!("\"{END}\""));
    for part_len in [1, 7, usize::MAX] {
        assert_eq!(String::from_utf8(in_parts(stored.as_bytes(), part_len)).unwrap(), expected);
    }
}

#[test]
fn an_event_gets_the_offset_and_keeps_its_other_text() {
    for expected in [
        r#"{"headers":{"operation":"insert","offset":@}}"#,
        r#"{"headers":{"control":"","offset":@},"n":1.50e0,"n":12345678901234567890123}"#,
        r#"{ "a" : "}\\" , "headers" : { "x":{"offset":1}, "control" : "a" ,"offset":@} }"#,
        r#"{"h\u0065aders":{"control":"\ud800","offset":@}}"#,
        r#"{"headers":{"\u006f\u0070\u0065\u0072\u0061\u0074\u0069\u006f\u006e":"","offset":@}}"#,
        r#"{"headers":{"operation":1,"control":"reset","offset":@}}"#,
    ] {
        let stored = expected.replace(r#","offset":@"#, "");
        check(&stored, expected);
        assert_eq!(in_parts(stored.as_bytes(), 1).len() - stored.len(), 32);
    }
    assert_eq!(MEMBER_BYTES, 32);
}

#[test]
fn the_offset_of_a_writer_is_replaced_in_its_place() {
    for own in ["7", "null", r#""a,}\"""#, r#"{"offset":[1, {}],"control":2}"#] {
        for expected in [
            r#"{"headers":{"offset": @ , "operation":"insert"}}"#,
            r#"{"headers":{"operation":"insert","offset":@ }}"#,
            r#"{"headers":{"offset":1,"operation":"insert","offs\u0065t":@}}"#,
        ] {
            check(&expected.replace('@', own), expected);
        }
    }
}

#[test]
fn other_messages_are_unchanged() {
    for stored in [
        r#""headers""#,
        r#"[{"headers":{"operation":"insert"}}]"#,
        r#"["headers",{"operation":"insert"}]"#,
        r#"{"value":{"headers":{"operation":"insert"}}}"#,
        r#"{"headers":[{"operation":"insert"}],"operation":"insert"}"#,
        r#"{"headers":{"offset":7,"nested":{"operation":"insert"}}}"#,
        r#"{"headers":{"operation":"insert","operation":null}}"#,
        r#"{"headers":{},"Headers":{"operation":"insert"}}"#,
        r#"{"headers":"{\"operation\":\"insert\"}"}"#,
    ] {
        check(stored, stored);
    }
}

#[test]
fn long_headers_are_not_held_back() {
    let long = "x".repeat(HELD_BYTES_MAX);
    let start = format!(r#"{{"headers":{{"offset":7,"a":"{long}","operation":"insert""#);
    assert_eq!(in_parts(start.as_bytes(), 1000), start.as_bytes());
    check(&format!("{start}}}}}"), &format!(r#"{start},"offset":@}}}}"#));
}

/// JSON texts with the names that matter at each depth, repeated and escaped.
fn messages() -> impl Strategy<Value = String> {
    const SPACE: &str = "[ \n]?";
    let object = |values: BoxedStrategy<String>, names: &'static str| {
        let member = (names, SPACE, values, SPACE)
            .prop_map(|(name, before, value, after)| format!("\"{name}\":{before}{value}{after}"));
        prop::collection::vec(member, 0..4).prop_map(|all| format!("{{{}}}", all.join(","))).boxed()
    };
    let any_name = r"headers|operation|c\\u006fntrol|offset|a";
    let scalar = r#"1|null|"(a|é|:|,|\}|\\\\|\\"){0,3}""#.boxed();
    let value = scalar.prop_recursive(3, 12, 3, move |inner| {
        prop_oneof![object(inner.clone(), any_name), inner.prop_map(|only| format!("[{only}]"))]
    });
    let headers = object(value.clone().boxed(), any_name);
    prop_oneof![value, object(headers, r"headers|h\\u0065aders|a")]
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1), cases: 2000, ..ProptestConfig::default()
    })]

    #[test]
    fn a_parser_sees_the_message_with_its_offset(message in messages(), part_len in 1..20_usize) {
        let mut expected: Value = serde_json::from_str(&message).unwrap();
        let headers = &expected["headers"];
        if headers["operation"].is_string() || headers["control"].is_string() {
            expected["headers"]["offset"] = END.to_string().into();
        }
        // Twice, since no state may be left for the next message.
        let sent = in_parts(format!("{message},{message}").as_bytes(), part_len);
        let sent: Vec<Value> = serde_json::from_slice(&[b"[", &sent[..], b"]"].concat()).unwrap();
        prop_assert_eq!(sent, [expected.clone(), expected]);
    }
}
