//! Listings by last write, and with attributes (`protocol.md` §15).

use serde_json::{Value, json};

use crate::clock::manual_clock;
use crate::support::{Headwater, get, percent_encode, put};

/// The entries of each page.
fn pages(server: &Headwater, listing: &str) -> Vec<Vec<Value>> {
    let (mut pages, mut after) = (Vec::new(), Some(String::new()));
    while let Some(cursor) = after.filter(|_| pages.len() < 100) {
        let page = server.send(get(format!("{listing}&after={cursor}"))).expect(200).value();
        pages.push(page["streams"].as_array().unwrap().clone());
        after = page["next_cursor"].as_str().map(percent_encode);
    }
    pages
}

#[test]
fn order_last_write_sorts_newest_first_and_ties_by_name() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    let mut expected: Vec<_> = (0..1_100).map(|no| format!("c-{no:04}")).collect();
    for name in &expected {
        server.create(&format!("/demo/{name}"), "text/plain", "");
    }
    for at in [1_099, 5, 1_050] {
        clock.pass(1);
        expected[..=at].rotate_right(1);
        server.append(&format!("/demo/{}", expected[0]), "text/plain", "x");
    }
    server.create("/demo/other", "text/plain", "");
    let entries = pages(&server, "/demo/streams?order=last_write&prefix=c-&limit=400").concat();
    assert!(entries.iter().map(|entry| &entry["stream_id"]).eq(&expected));
    for query in ["order=newest", "order=last_write&after=c-1", "attrs=1"] {
        server.send(get(format!("/demo/streams?{query}"))).problem(400, "INVALID_QUERY");
    }
}

#[test]
fn attributes_are_listed_verbatim_and_only_on_request() {
    let server = Headwater::start();
    let attributes = r#"{"title":"Grüße","id":123456789012345678901234567890}"#;
    server.create("/v1/stream/a", "text/plain", "");
    server.create("/v1/stream/b", "text/plain", "");
    server.send(put("/v1/stream/a/~/attrs").json(format!(" {attributes}\n"))).expect(204);
    let page = server.send(get("/-/streams?attrs=true")).expect(200);
    assert!(page.text().contains(attributes));
    assert_eq!(page.value()["streams"][1]["attrs"], json!({}));
    assert!(!server.send(get("/-/streams")).text().contains("attrs"));
}

#[test]
fn long_attributes_shorten_a_page() {
    let server = Headwater::start();
    for no in 0..20 {
        let attributes = json!({ "text": "x".repeat(16_000) });
        server.send(put(format!("/demo/{no}")).header("Stream-Attrs", attributes)).expect(201);
    }
    for order in ["name", "last_write"] {
        let pages = pages(&server, &format!("/demo/streams?attrs=true&order={order}"));
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [16, 4]);
    }
}
