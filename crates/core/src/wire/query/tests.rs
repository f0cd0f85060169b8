use proptest::prelude::*;

use super::*;
use crate::ids::Offset;

fn read(raw: &str) -> Result<ReadQuery, Invalid> {
    StreamQuery::parse(raw).read
}

fn at(offset: u64) -> OffsetToken {
    OffsetToken::At(Offset(offset))
}

#[test]
fn offsets_have_three_spellings_and_two_sentinels() {
    for (text, token) in [
        ("-1", OffsetToken::Start),
        ("now", OffsetToken::Now),
        ("0", at(0)),
        ("42", at(42)),
        ("00000000000000000042", at(42)),
        ("18446744073709551615", at(u64::MAX)),
        ("18446744073709551616", OffsetToken::Beyond("18446744073709551616".into())),
        ("99999999999999999999", OffsetToken::Beyond("99999999999999999999".into())),
        ("0000000000000000_0000000000000000", at(0)),
        ("0000000000000000_0000000000000042", at(42)),
        ("0000000000000000_9999999999999999", at(9_999_999_999_999_999)),
        (
            "0000000000000001_0000000000000000",
            OffsetToken::Beyond("0000000000000001_0000000000000000".into()),
        ),
        (
            "9999999999999999_9999999999999999",
            OffsetToken::Beyond("9999999999999999_9999999999999999".into()),
        ),
    ] {
        assert_eq!(OffsetToken::parse(text), Ok(token.clone()), "{text}");
        let sentinel = matches!(token, OffsetToken::Start | OffsetToken::Now);
        assert_eq!(OffsetToken::parse_position(text).ok(), (!sentinel).then_some(token), "{text}");
    }
}

#[test]
fn malformed_offsets_are_refused() {
    for bad in [
        "",
        "-2",
        "-1 ",
        " -1",
        "-01",
        "NOW",
        "now\n",
        "+1",
        "1e3",
        "0x10",
        "000000000000000000042",
        "42\n",
        "42\0",
        "0,1",
        "0 1",
        "0/1",
        "../0",
        "0/..",
        "٣",
        "_",
        "0_0",
        "000000000000000_00000000000000000",
        "00000000000000000_000000000000000",
        "0000000000000000_000000000000000_",
        "0000000000000000_-000000000000000",
        "0000000000000000-0000000000000000",
        "0000000000000000_00000000000000000",
        "é000000000000000_000000000000000",
    ] {
        assert_eq!(OffsetToken::parse(bad).expect_err(bad).code, code::INVALID_OFFSET);
        let sentinel_like = OffsetToken::parse_position(bad);
        assert_eq!(sentinel_like.expect_err(bad).code, code::INVALID_OFFSET);
    }
}

#[test]
fn a_query_without_known_parameters_reads_from_the_beginning() {
    assert_eq!(StreamQuery::empty(), &StreamQuery::parse(""));
    for raw in ["", "&", "=", "foo=bar&foo=bar", "Offset=5", "offsets=5", "utm=%C3%A9&x=%FF"] {
        assert_eq!(read(raw), Ok(ReadQuery::default()), "{raw}");
    }
}

#[test]
fn each_form_of_start_position_is_parsed() {
    for (raw, start) in [
        ("offset=-1", ReadStart::Offset(OffsetToken::Start)),
        ("offset=%6eow&foo=bar", ReadStart::Offset(OffsetToken::Now)),
        ("%6Fffset=7", ReadStart::Offset(at(7))),
        ("record=007", ReadStart::Record(7)),
        ("record=99999999999999999999", ReadStart::Record(u64::MAX)),
        ("record=now", ReadStart::RecordNow),
        ("tail_records=0", ReadStart::TailRecords(0)),
        ("tail_records=10", ReadStart::TailRecords(10)),
        ("since=0", ReadStart::Since(WallTime(0))),
        ("since=1767225600500", ReadStart::Since(WallTime(1_767_225_600_500))),
        ("since=1970-01-01T00:00:01.5Z", ReadStart::Since(WallTime(1_500))),
        ("since=1970-01-01T01:00:01+01:00", ReadStart::Since(WallTime(1_000))),
        ("since=1970-01-01T01:00:01%2B01:00", ReadStart::Since(WallTime(1_000))),
    ] {
        assert_eq!(read(raw).map(|query| query.start), Ok(Some(start)), "{raw}");
    }
}

#[test]
fn a_time_in_another_unit_is_refused_with_the_name_of_that_unit() {
    for (since, unit) in [
        ("1767225600", "not seconds"),
        ("1767225600000000", "not microseconds"),
        ("1767225600000000000", "nanoseconds"),
    ] {
        let Invalid { code, detail } = read(&format!("since={since}")).unwrap_err();
        assert_eq!(code, code::INVALID_QUERY);
        assert!(detail.contains("Unix milliseconds") && detail.contains(unit), "{detail}");
    }
}

#[test]
fn limits_live_and_cursor_are_parsed() {
    let query = read("record=5&max_records=3&max_bytes=70&live=sse&cursor=1+2%2B").expect("valid");
    let expected = ReadQuery {
        start: Some(ReadStart::Record(5)),
        max_records: Some(3),
        max_bytes: Some(70),
        live: Some(Live::Sse),
        cursor: Some("1 2+".into()),
    };
    assert_eq!(query, expected);
    assert_eq!(read("tail_records=0&live=long-poll").expect("valid").live, Some(Live::LongPoll));
    assert_eq!(read("record=now&max_records=1").expect("valid").max_records, Some(1));
}

#[test]
fn malformed_and_contradictory_reads_are_refused() {
    for raw in [
        "offset=",
        "offset",
        "offset=0,1",
        "offset=0+1",
        "offset=0%201",
        "offset=%2B1",
        "offset=+1",
        "offset=now%0A",
        "offset=0%00",
    ] {
        assert_eq!(read(raw).expect_err(raw).code, code::INVALID_OFFSET, "{raw}");
    }
    for raw in [
        "offset=0&offset=0",
        "offset=0&%6Fffset=1",
        "offset=0&record=0",
        "offset=0&tail_records=0",
        "record=0&tail_records=0",
        "record=-1",
        "record=",
        "record=NOW",
        "record=1.0",
        "tail_records=now",
        "tail_records=-1",
        "max_records=1",
        "offset=0&max_records=1",
        "record=0&max_records=0",
        "record=0&max_records=x",
        "record=0&max_records=",
        "max_bytes=0",
        "max_bytes=1MiB",
        "max_bytes=1&max_bytes=2",
        "live=sse",
        "live=long-poll&cursor=1",
        "live=true&offset=0",
        "live=&offset=0",
        "live=SSE&offset=0",
        "live=sse&live=sse&offset=0",
        "cursor=1&cursor=1",
        "offset=%",
        "offset=%1",
        "offset=%1g",
        "%zz=1",
        "foo=%zz",
        "cursor=%FF",
    ] {
        assert_eq!(read(raw).expect_err(raw).code, code::INVALID_QUERY, "{raw}");
    }
}

#[test]
fn listings_have_a_prefix_a_start_and_a_limit() {
    let parse = |raw: &str| ListingQuery::parse(Some(raw));
    let all = ListingQuery { prefix: String::new(), after: None, limit: 1_000 };
    assert_eq!(ListingQuery::parse(None), Ok(all));
    let some = ListingQuery { prefix: "a b".into(), after: Some("é/".into()), limit: 7 };
    assert_eq!(parse("prefix=a+b&after=%C3%A9/&limit=7"), Ok(some));
    assert_eq!(parse("limit=1").map(|query| query.limit), Ok(1));
    assert_eq!(parse("limit=1000").map(|query| query.limit), Ok(1_000));
    for bad in ["0", "1001", "-1", "", "x", "+5", "%2B5", "5%20", "1e2", "99999999999999999999"] {
        let error = parse(&format!("limit={bad}")).expect_err(bad);
        assert_eq!(error.code, code::INVALID_QUERY);
    }
    for bad in ["prefix=a&prefix=a", "after=%FF", "limit=5&limit=5"] {
        assert!(parse(bad).is_err(), "{bad}");
    }
}

#[test]
fn the_record_of_a_boundary_must_be_a_number() {
    assert_eq!(boundary_record(None), Ok(None));
    assert_eq!(boundary_record(Some("offset=x")), Ok(None));
    assert_eq!(boundary_record(Some("record=12")), Ok(Some(12)));
    for bad in ["record=now", "record=", "record=-1", "record=1&record=1"] {
        assert!(boundary_record(Some(bad)).is_err(), "{bad}");
    }
}

#[test]
fn only_a_read_takes_an_offset_from_the_tail() {
    let start = |text: &str| read(&format!("offset={text}")).map(|query| query.start);
    assert_eq!(start("tail-0"), Ok(Some(ReadStart::TailBytes(0))));
    assert_eq!(start("tail%2D007"), Ok(Some(ReadStart::TailBytes(7))));
    assert_eq!(start("tail-99999999999999999999999"), Ok(Some(ReadStart::TailBytes(u64::MAX))));
    for bad in ["tail", "tail-", "tail--1", "tail-%2B1", "tail+1", "tail-1k", "Tail-1", "tail-٣"] {
        assert_eq!(start(bad).unwrap_err().code, code::INVALID_OFFSET, "{bad}");
    }
    assert_eq!(read("offset=tail-1&max_records=1").unwrap_err().code, code::INVALID_QUERY);
    assert!(OffsetToken::parse("tail-1").is_err() && near_offset(Some("offset=tail-1")).is_err());
}

#[test]
fn live_false_is_like_no_live() {
    assert_eq!(read("live=false"), read(""));
    assert_eq!(read("offset=0&live=false"), read("offset=0"));
    assert!(read("offset=0&live=false&live=sse").is_err());
    assert!(!StreamQuery::parse("offset=0&live=f%61lse").is_live);
}

#[test]
fn a_bootstrap_refuses_the_live_parameter() {
    assert_eq!(refuse_live(None), Ok(()));
    assert_eq!(refuse_live(Some("offset=x&offset=y")), Ok(()));
    for bad in ["live=sse", "live=false", "live=", "live", "liv%65=x"] {
        assert!(refuse_live(Some(bad)).is_err(), "{bad}");
    }
}

#[test]
fn a_malformed_parameter_spoils_only_its_own_part() {
    let query = StreamQuery::parse("offset=%&times=true&incarnation=a%2Db&timeout_ms=7");
    assert!(query.read.is_err());
    assert_eq!((query.wants_times, query.timeout_ms), (Ok(true), Some(7)));
    assert_eq!(query.incarnation, Ok(Some("a-b".into())));

    let query = StreamQuery::parse("offset=0&times=yes&incarnation=&timeout_ms=0&awareness");
    assert_eq!((&query.read, query.timeout_ms), (&read("offset=0"), None));
    assert!(query.wants_times.is_err() && query.incarnation.is_err());
    assert!(query.refuse_presence().is_err());
}

proptest! {
    #[test]
    fn one_pass_finds_what_a_search_for_each_name_finds(
        raw in "((liv%65|live|record_view|timeout_ms|incarnation|ephemeral|x%)\
            (=(sse|false|envelop%65|0|12|%FF|%|))?&){0,5}",
    ) {
        let (query, raw) = (StreamQuery::parse(&raw), Some(raw.as_str()));
        prop_assert_eq!(query.is_live, first(raw, "live").is_some_and(|it| it != "false"));
        let view = first(raw, "record_view");
        prop_assert_eq!(query.wants_envelopes, view.is_some_and(|it| it == "envelope"));
        let has_timeout = first(raw, "timeout_ms").is_some_and(|it| it == "12");
        prop_assert_eq!(query.timeout_ms, has_timeout.then_some(12));
        prop_assert_eq!(query.refuse_presence().is_err(), repeated(raw, "ephemeral").count() > 0);
        let expected = match &repeated(raw, "incarnation").collect::<Vec<_>>()[..] {
            [] => Some(None),
            [Ok(only)] if !only.is_empty() => Some(Some(only.to_string())),
            _ => None,
        };
        prop_assert_eq!(query.incarnation.ok(), expected);
    }

    #[test]
    fn parsing_an_arbitrary_query_never_panics(
        raw in ".*", pairs in "((offset|record|limit|live)=[%0-9a-z+]{0,4}&){0,3}",
    ) {
        for raw in [raw, pairs] {
            read(&raw).ok();
            ListingQuery::parse(Some(&raw)).ok();
            boundary_record(Some(&raw)).ok();
        }
    }

    /// The base protocol requires this: any additional character makes an offset invalid.
    #[test]
    fn an_offset_with_surrounding_characters_is_refused(
        token in "-1|now|tail-[0-9]{1,25}|[0-9]{20}",
        (before, after) in prop_oneof![
            Just(("", "%20")), Just(("%20", "")), Just(("", "%0A")), Just(("", "%0D%0A")),
            Just(("", "%00")), Just(("..%2F", "")), Just(("", "%2F..")), Just(("", ",0")),
        ],
    ) {
        let before_and_after = format!("offset={before}{token}{after}");
        prop_assert_eq!(read(&before_and_after).map_err(|e| e.code), Err(code::INVALID_OFFSET));
    }

    #[test]
    fn a_count_from_the_tail_round_trips_and_is_relative(count in any::<u64>()) {
        let start = ReadStart::parse_offset(&format!("tail-{count}")).unwrap();
        prop_assert!(start.is_relative());
        prop_assert_eq!(start, ReadStart::TailBytes(count));
    }

    #[test]
    fn an_offset_round_trips_through_its_text(offset in any::<u64>()) {
        prop_assert_eq!(OffsetToken::parse(&Offset(offset).to_string()), Ok(at(offset)));
        prop_assert_eq!(OffsetToken::parse(&offset.to_string()), Ok(at(offset)));
    }
}
