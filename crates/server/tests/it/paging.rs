//! Pages (`protocol.md` §9.1): a read stops at the size limit only on a message boundary, and the
//! pages of a stream are the stream.

use std::time::Duration;

use crate::support::{Answer, Headwater, PAGE, SURFACES, eventually, get, head, offset, post};

/// Asks for the largest page that the server has.
const PAGED: &str = "max_bytes=99999999";

/// Sizes that fall on, before and behind the ends of pages.
fn sizes() -> Vec<usize> {
    let mut sizes: Vec<usize> = (0..200).map(|n| 1 + (n * 7919) % 5000).collect();
    sizes.extend([PAGE, 1, PAGE - 1, PAGE + 1, 3 * PAGE, 1, 1, PAGE / 2, PAGE / 2, 10]);
    sizes
}

fn message(index: usize, len: usize) -> Vec<u8> {
    format!("<{index}>").into_bytes().into_iter().cycle().take(len).collect()
}

/// Reads page after page until the answer that reaches the tail.
fn pages(server: &Headwater, path: &str, query: &str) -> Vec<Answer> {
    let mut pages: Vec<Answer> = Vec::new();
    loop {
        let from = pages.last().map_or("0", |page| page.next_offset());
        let page = server.send(get(format!("{path}?offset={from}&{query}"))).expect(200);
        let done = page.header("stream-up-to-date").is_some();
        assert!(page.next_offset() > from || done, "no progress");
        pages.push(page);
        if done {
            return pages;
        }
    }
}

#[test]
fn pages_of_bytes_end_on_boundaries_and_concatenate_exactly() {
    let mut server = Headwater::start();
    server.create("/demo/s", "application/octet-stream", "");
    let mut connection = server.connect();
    let (mut all, mut boundaries) = (Vec::new(), vec![offset(0)]);
    for (index, len) in sizes().into_iter().enumerate() {
        let message = message(index, len);
        let append = post("/demo/s").typed("application/octet-stream", &message);
        connection.round(&append).expect(204);
        all.extend_from_slice(&message);
        boundaries.push(offset(all.len() as u64));
    }
    drop(connection);
    let mut before = None;
    for round in ["hot", "after a restart"] {
        for query in [PAGED, "live=long-poll"] {
            let pages = pages(&server, "/demo/s", query);
            let read: Vec<u8> = pages.iter().flat_map(|page| page.body.clone()).collect();
            assert!(read == all, "{round}, {query}");
            assert!(pages.len() > 5);
            for page in &pages {
                assert!(boundaries.iter().any(|boundary| boundary == page.next_offset()));
                page.need("etag");
            }
            // No page but the one of a single message is larger than the limit.
            let large: Vec<_> = pages.iter().filter(|page| page.body.len() > PAGE + 5000).collect();
            assert_eq!(large.len(), 1, "{round}, {query}");
            let ends: Vec<_> = pages.iter().map(|page| page.next_offset().to_owned()).collect();
            assert_eq!(
                *before.get_or_insert(ends.clone()),
                ends,
                "pages do not depend on where bytes are"
            );
        }
        server.restart();
    }
}

#[test]
fn pages_of_json_are_arrays_of_whole_messages() {
    let server = Headwater::start();
    server.create("/demo/s", "application/json", "");
    let mut connection = server.connect();
    let mut all = Vec::new();
    for (index, len) in sizes().into_iter().enumerate() {
        let text = String::from_utf8(message(index, len)).unwrap();
        connection.round(&post("/demo/s").json(format!("[\"{text}\",{index}]"))).expect(204);
        all.extend([serde_json::json!(text), serde_json::json!(index)]);
    }
    for query in [PAGED, "live=long-poll"] {
        let pages = pages(&server, "/demo/s", query);
        let read: Vec<_> =
            pages.iter().flat_map(|page| page.value().as_array().unwrap().clone()).collect();
        assert!(read == all);
        let mut next = String::from("0");
        for page in &pages {
            assert_eq!(page.need("stream-record-start"), next);
            page.need("stream-record-next").clone_into(&mut next);
        }
        assert_eq!(next, all.len().to_string());
    }
    // The same by SSE, one array an event.
    let mut sse = server.sse("/demo/s?offset=0&live=sse");
    let mut read = Vec::new();
    loop {
        let (data, control) = sse.pair();
        read.extend(serde_json::from_str::<Vec<serde_json::Value>>(&data).unwrap());
        if control["upToDate"] == true {
            break;
        }
    }
    assert!(read == all);
}

#[test]
fn max_bytes_ends_a_page_at_a_message_on_each_surface() {
    let server = Headwater::start();
    for (number, (prefix, _)) in SURFACES.iter().enumerate() {
        let (text, json) = (format!("{prefix}/text{number}"), format!("{prefix}/json{number}"));
        server.text_stream(&text, &["ab", "cd", "ef"]);
        server.json_stream(&json, &["1", "2", "3"]);
        for (stream, query, expected) in [
            (&text, "max_bytes=1", vec!["ab", "cd", "ef"]),
            (&text, "max_bytes=5", vec!["abcd", "ef"]),
            (&text, "max_bytes=5&live=long-poll", vec!["abcd", "ef"]),
            (&text, "max_bytes=6", vec!["abcdef"]),
            (&json, "max_bytes=5", vec!["[1,2]", "[3]"]),
        ] {
            let pages = pages(&server, stream, query);
            assert_eq!(pages.iter().map(Answer::text).collect::<Vec<_>>(), expected, "{query}");
        }
        let lines = get(format!("{json}?tail_records=2&max_bytes=2"));
        assert_eq!(server.send(lines.header("Accept", "application/x-ndjson")).text(), "2\n");
        server.send(get(format!("{text}?max_bytes=0"))).problem(400, "INVALID_QUERY");
    }
}

#[test]
fn a_plain_read_is_whole_on_each_surface_unless_the_server_is_set_to_pages() {
    let mut server = Headwater::with(|config| config.read_page_bytes = 2);
    let stream = |number: usize| format!("{}/{number}", SURFACES[number].0);
    for number in 0..SURFACES.len() {
        server.json_stream(&stream(number), &["1", "2", "3"]);
        for query in ["", "offset=-1", "record=0", "tail_records=3", "offset=tail-6", "since=0"] {
            let read = server.send(get(format!("{}?{query}", stream(number))));
            assert_eq!(read.has(&[("stream-up-to-date", "true")]).text(), "[1,2,3]", "{query}");
        }
    }
    server.restart_with(|config| config.whole_reads = false);
    for number in 0..SURFACES.len() {
        assert_eq!(server.send(get(stream(number))).lacks(&["stream-up-to-date"]).text(), "[1]");
    }
}

#[test]
fn a_message_larger_than_the_page_is_sent_whole() {
    let server = Headwater::start();
    let large = "x".repeat(10 * PAGE);
    server.create("/demo/s", "text/plain", &large);
    server.append("/demo/s", "text/plain", "small");
    let page =
        server.send(get(format!("/demo/s?{PAGED}"))).expect(200).lacks(&["stream-up-to-date"]);
    assert!(page.text() == large);
    assert_eq!(page.next_offset(), offset(10 * PAGE as u64));
    assert_eq!(server.send(get(format!("/demo/s?offset={}", page.next_offset()))).text(), "small");
    let (data, control) = server.sse("/demo/s?offset=-1&live=sse").pair();
    assert!(data == large);
    assert!(control["upToDate"].is_null());
    let polled = server.send(get("/demo/s?offset=-1&live=long-poll")).expect(200);
    assert!(polled.text() == large);
    polled.lacks(&["stream-up-to-date"]);
}

#[test]
fn stream_closed_is_set_only_on_the_last_page() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", "x".repeat(PAGE));
    let tail = server.append("/demo/s", "text/plain", "y".repeat(PAGE));
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    let first = server.send(get(format!("/demo/s?{PAGED}"))).expect(200);
    let first = first.lacks(&["stream-closed", "stream-up-to-date"]);
    let last = server.send(get(format!("/demo/s?offset={}", first.next_offset()))).expect(200);
    last.has(&[("stream-closed", "true"), ("stream-up-to-date", "true")]);
    server.send(head("/demo/s")).has(&[("stream-closed", "true"), ("stream-next-offset", &tail)]);
}

#[test]
fn an_etag_changes_with_the_content_and_incarnation_of_its_page() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["a", "b"]);
    let tag = |query: &str| {
        server.send(get(format!("/demo/s{query}"))).expect(200).need("etag").to_owned()
    };
    let (all, rest) = (tag(""), tag("?offset=1"));
    assert_eq!(all, tag("?offset=-1"));
    assert_ne!(all, rest);
    let revalidate = |tag: &str| server.send(get("/demo/s").header("If-None-Match", tag));
    let same = revalidate(&all).expect(304);
    assert_eq!(same.body, b"");
    same.has(&[("etag", &all), ("stream-next-offset", &offset(2)), ("stream-up-to-date", "true")]);
    revalidate(&format!("\"x\", W/{all}")).expect(304);
    revalidate("*").expect(304);
    revalidate(&rest).expect(200);
    server.append("/demo/s", "text/plain", "c");
    let grown = revalidate(&all).expect(200).need("etag").to_owned();
    assert_ne!(grown, all);
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    let closed = revalidate(&grown).expect(200).need("etag").to_owned();
    // Another incarnation with the same bytes is another page.
    server.send(crate::support::delete("/demo/s")).expect(204);
    server.text_stream("/demo/s", &["a", "b", "c"]);
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    revalidate(&closed).expect(200);
}

#[test]
fn only_a_page_before_the_tail_is_cacheable_without_revalidation() {
    let server = Headwater::with(|config| config.read_page_bytes = 2);
    server.text_stream("/demo/s", &["a", "b", "c"]);
    let cache =
        |query: &str| server.send(get(format!("/demo/s{query}"))).need("cache-control").to_owned();
    assert_eq!(cache("?max_bytes=2"), "public, max-age=60", "nothing can be added to it");
    assert_eq!(cache(""), "no-cache", "a whole read reaches the tail");
    assert_eq!(cache("?offset=2"), "no-cache", "it reaches the tail");
    assert_eq!(cache("?offset=2&live=long-poll"), "public, max-age=0, s-maxage=20");
    for empty in ["?offset=3", "?offset=now", "?offset=9", "?offset=3&live=long-poll"] {
        assert_eq!(cache(empty), "no-store", "{empty}");
    }
    server.send(get("/demo/s?offset=now")).expect(200).lacks(&["etag"]);
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    assert_eq!(cache("?offset=2"), "no-cache", "the name may be used again");
}

#[test]
fn reads_relative_to_the_tail_are_no_store() {
    let server = Headwater::with(|config| config.long_poll_timeout = Duration::from_mins(1));
    server.json_stream("/demo/s", &["1", "2", "3"]);
    for query in ["tail_records=1", "tail_records=2&live=long-poll", "record=now", "offset=now"] {
        let answer = server.send(get(format!("/demo/s?{query}"))).expect(200);
        answer.has(&[("cache-control", "no-store")]);
    }
    for query in ["offset=now", "record=now"] {
        let mut waiting = server.connect();
        waiting.send(&get(format!("/demo/s?{query}&live=long-poll")));
        eventually("the reader waits", || {
            let metrics = server.send(get("/-/metrics"));
            metrics.text().contains("headwater_live_readers{kind=\"long_poll\"} 1")
        });
        server.append("/demo/s", "application/json", "4");
        let answer = waiting.answer("GET").expect(200);
        assert_eq!(answer.has(&[("cache-control", "no-store")]).text(), "[4]");
    }
}

#[test]
fn reads_with_authorization_are_private_or_no_store() {
    let server = Headwater::with(|config| config.read_page_bytes = 2);
    server.text_stream("/demo/s", &["a", "b", "c"]);
    for query in
        ["", "?max_bytes=1", "?offset=2", "?offset=3", "?offset=0&live=long-poll", "?offset=now"]
    {
        for credentials in ["Bearer token", "Basic dTpw", ""] {
            let asked = get(format!("/demo/s{query}")).header("Authorization", credentials);
            let answer = server.send(asked).expect(200);
            let cache = answer.need("cache-control");
            if cache != "no-store" {
                assert_eq!(cache, "private, no-cache", "{query} {credentials:?}");
                assert!(answer.need("vary").contains("authorization"), "{query} {credentials:?}");
            }
        }
    }
}
