//! Listings and the change feed.

use headwater_client::{CreateOptions, ListOptions, Result};
use serde_json::json;

use crate::server::{Server, code};

#[test]
fn the_change_feed_continues_through_a_crash() -> Result<()> {
    let mut server = Server::new();
    let bucket = server.client().bucket("demo")?;
    bucket.create()?;
    let mut feed = bucket.changes(None, "");
    assert!(feed.next().unwrap()?.complete);
    let stream = bucket.stream("a")?;
    stream.create()?;
    let offset = stream.append("1")?.offset;
    server.restart();
    let changes = feed.next().unwrap()?;
    assert_eq!((&changes.streams[0].offset, changes.streams[0].closed), (&offset, false));
    assert_eq!(code(bucket.delete()), "BUCKET_NOT_EMPTY");
    stream.delete()?;
    assert_eq!(bucket.changes(Some(&changes.next), "").next().unwrap()?.deleted, ["a"]);
    bucket.delete()?;
    assert_eq!(feed.map(code).collect::<Vec<_>>(), ["BUCKET_NOT_FOUND"]);
    Ok(())
}

#[test]
fn a_listing_has_all_pages() -> Result<()> {
    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    let attrs = json!({ "title": "🌊\u{7f}\n" });
    let names: Vec<_> = (0..1001).map(|number| format!("a&b+{number:04}")).collect();
    let options = CreateOptions { attrs: Some(&attrs), ..Default::default() };
    for name in &names {
        bucket.stream(name)?.create_with(options)?;
    }
    assert!(bucket.list(ListOptions::default()).map(|entry| entry.unwrap().stream_id).eq(names));
    let newest = bucket.list(ListOptions { prefix: "a&b+", attrs: true, newest_first: true });
    let newest = newest.collect::<Result<Vec<_>>>()?;
    assert!(newest.iter().rev().is_sorted_by_key(|entry| entry.last_write_at_ms));
    assert_eq!(newest.iter().filter(|entry| entry.attrs.as_ref() == Some(&attrs)).count(), 1001);
    Ok(())
}

#[test]
fn a_value_that_rust_cannot_hold_harms_only_itself() -> Result<()> {
    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    let values = [
        (r#""\ud83d\ude00 \\ud83d \ud83d""#.to_owned(), json!("😀 \\ud83d \u{fffd}")),
        (r#"{"\udc00":1}"#.to_owned(), json!({ "\u{fffd}": 1 })),
        ("1e999".to_owned(), json!(null)),
        (
            r#"{"$serde_json::private::RawValue":"2"}"#.to_owned(),
            json!({ "$serde_json::private::RawValue": "2" }),
        ),
        (nested(126).to_string(), nested(126)),
    ];
    let mut expected = Vec::new();
    for (number, (text, value)) in values.into_iter().enumerate() {
        let attrs = format!(r#"{{"title":"Trip","value":{text}}}"#);
        server.client().request(
            "PUT",
            &format!("/demo/{number}"),
            &[("stream-attrs", &attrs)],
            b"",
        )?;
        let converted = json!({ "title": "Trip", "value": value });
        assert_eq!(bucket.stream(&number.to_string())?.attrs()?, converted);
        expected.push(Some(converted));
    }
    let listed = bucket.list(ListOptions { attrs: true, ..Default::default() });
    assert_eq!(listed.map(|entry| entry.unwrap().attrs).collect::<Vec<_>>(), expected);
    Ok(())
}
