use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;
use crate::ids::StreamName;

fn bucket(id: &str) -> BucketId {
    if id.is_empty() { BucketId::base() } else { BucketId::parse(id).unwrap() }
}

fn granted(id: &str, message: &str) -> Result<Vec<String>, NoScopeList> {
    let list = ScopeList::parse(&bucket(id), message.as_bytes())?;
    Ok(list.scopes().iter().map(Scope::to_string).collect())
}

#[test]
fn an_entry_that_cannot_hold_is_ignored_and_the_others_hold() {
    let message = r#"{"names": {"a": "\ud83d"}, "scopes": [
        "demo/z:read", 7, null, ["demo/x:read"], "\ud83d", "openid", "demo/x:read demo/y:read",
        {"$serde_json::private::RawValue": 1},
        "*:read", "other:read", "demo2/x:read", "/x:read", "demo/x:admin", "demo/x:read,subscribe",
        "demo\/a*:append,read", "demo:publish", "demo/z:read"
    ]}"#;
    assert_eq!(
        granted("demo", message).unwrap(),
        ["demo/z:read", "demo/a*:read,append", "demo:publish"]
    );
    assert_eq!(granted("", message).unwrap(), ["/x:read"]);
}

#[test]
fn the_first_ignored_entry_is_kept_shortened_and_on_one_line() {
    let ignored = |entries: &str| {
        let message = format!(r#"{{"scopes": ["demo/a:read"{entries}]}}"#);
        let list = ScopeList::parse(&bucket("demo"), message.as_bytes()).unwrap();
        list.first_ignored().map(ToString::to_string)
    };
    assert_eq!(ignored(r#", "demo/a:read""#), None);
    assert_eq!(ignored(r#", "demo/a:write", 7"#).unwrap(), r#""demo/a:write""#);
    assert_eq!(ignored(r#", "other/a:read""#).unwrap(), r#""other/a:read""#);
    assert_eq!(ignored(", {\"stream\":\n\"a\"}").unwrap(), r#"{"stream": "a"}"#);
    let long = ignored(&format!(r#", "{}""#, "é".repeat(5_000))).unwrap();
    assert_eq!(long, format!("\"{}…", "é".repeat(IGNORED_CHARS_MAX - 1)));
}

#[test]
fn a_message_without_the_array_is_malformed() {
    for message in
        ["", "7", "{}", r#"[["demo:read"]]"#, r#"{"scopes":"demo:read"}"#, r#"{"scopes":[]"#]
    {
        assert_eq!(granted("demo", message), Err(NoScopeList::Malformed), "{message}");
    }
    assert_eq!(granted("demo", r#" {"scopes":[]}"#), Ok(Vec::new()));
}

#[test]
fn a_message_may_have_exactly_256_kib() {
    let list = r#"{"scopes":["demo:read"]}"#;
    let padded = |len: usize| list.to_owned() + &" ".repeat(len - list.len());
    assert_eq!(granted("demo", &padded(256 << 10)).unwrap(), ["demo:read"]);
    assert_eq!(granted("demo", &padded((256 << 10) + 1)), Err(NoScopeList::TooLong));
}

/// Names of few characters, so that many are prefixes of others.
fn locals() -> impl Strategy<Value = String> {
    prop::collection::vec(select(vec!["a", "b", "\u{e9}"]), 0..4).prop_map(|it| it.concat())
}

fn scopes() -> impl Strategy<Value = String> {
    let actions = subsequence(Action::ALL.map(Action::name).to_vec(), 1..3);
    let parts = (select(vec!["demo", "demo", "demo2", ""]), locals(), 0..8, actions);
    parts.prop_map(|(bucket, local, form, actions)| {
        let pattern = match form {
            0 => bucket.to_owned(),
            1..4 => format!("{bucket}/{local}*"),
            _ => format!("{bucket}/{local}"),
        };
        format!("{pattern}:{}", actions.join(","))
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_list_allows_what_one_of_its_valid_scopes_allows(
        home in select(vec!["demo", ""]),
        texts in prop::collection::vec(scopes(), 0..24),
        local in locals(),
    ) {
        let message = json!({ "scopes": texts }).to_string();
        let list = ScopeList::parse(&bucket(home), message.as_bytes()).unwrap();
        let holds = |text: &&String| {
            text.split([':', '/']).next() == Some(home)
                && !text.contains("admin")
                && !text.contains("subscribe")
        };
        let valid: Vec<_> = texts.iter().filter(holds).flat_map(|it| Scope::parse(it)).collect();
        for id in ["demo", "demo2", ""] {
            let name = StreamName::from_stored(&format!("{id}/{local}")).unwrap();
            let id = bucket(id);
            let in_bucket = [Subject::Bucket(&id), Subject::Listing(&id, &local)];
            for subject in in_bucket.into_iter().chain([Subject::Stream(&name), Subject::Node]) {
                for action in Action::ALL {
                    let expected = valid.iter().any(|scope| scope.allows(action, subject));
                    let is_allowed = list.allow(action, subject);
                    prop_assert_eq!(is_allowed, expected, "{} {:?}", action, subject);
                }
            }
        }
    }
}
