//! Long-polls and SSE (`protocol.md` §10 and §11): waiting, waking, ending.

use std::thread;
use std::time::{Duration, Instant};

use crate::changes::live::LONG_POLLS;
use crate::metrics::reaches;
use crate::support::{Headwater, LONG_POLL, Sse, delete, get, offset, post, put};

/// A server whose live reads end only when a test makes them.
fn with_long_timeouts() -> Headwater {
    Headwater::with(|config| {
        config.long_poll_timeout = Duration::from_secs(30);
        config.sse_max_duration = Duration::from_secs(30);
    })
}

#[test]
fn live_reads_need_a_start() {
    let server = Headwater::start();
    server.json_stream("/demo/s", &["1"]);
    for live in ["long-poll", "sse"] {
        server.send(get(format!("/demo/s?live={live}"))).problem(400, "INVALID_QUERY");
        server
            .send(get(format!("/demo/none?offset=-1&live={live}")))
            .problem(404, "STREAM_NOT_FOUND");
    }
    for bad in ["LONG-POLL", "SSE", "poll", "true", "", "long-poll%20"] {
        server.send(get(format!("/demo/s?offset=-1&live={bad}"))).problem(400, "INVALID_QUERY");
    }
}

#[test]
fn a_long_poll_answers_204_at_its_deadline_and_not_before() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab"]);
    let begun = Instant::now();
    let answer = server.send(get("/demo/s?offset=2&live=long-poll")).expect(204);
    assert!(begun.elapsed() >= LONG_POLL);
    let answer = answer.has(&[
        ("stream-next-offset", &offset(2)),
        ("stream-up-to-date", "true"),
        ("cache-control", "no-store"),
    ]);
    answer.need("stream-cursor").parse::<u64>().unwrap();
}

#[test]
fn a_long_poll_wakes_for_data_and_for_a_close() {
    let server = with_long_timeouts();
    server.text_stream("/demo/s", &["ab"]);
    let mut polling = server.connect();
    polling.send(&get("/demo/s?offset=2&live=long-poll"));
    server.append("/demo/s", "text/plain", "cd");
    let answer = polling.answer("GET").expect(200);
    assert_eq!((answer.text(), answer.need("stream-up-to-date")), ("cd", "true"));
    polling.send(&get("/demo/s?offset=4&live=long-poll"));
    // The close brings data, which comes with it.
    server.send(post("/demo/s").header("Stream-Closed", "true").text("ef")).expect(204);
    let answer = polling.answer("GET").expect(200);
    assert_eq!(answer.has(&[("stream-closed", "true")]).text(), "ef");
    polling.send(&get("/demo/s?offset=6&live=long-poll"));
    let closed = polling.answer("GET").expect(204);
    closed
        .has(&[("stream-closed", "true"), ("stream-up-to-date", "true")])
        .lacks(&["stream-cursor"]);
}

#[test]
fn a_cursor_moves_forward() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab"]);
    let cursor = |query: &str| -> u64 {
        let answer =
            server.send(get(format!("/demo/s?offset=0&live=long-poll{query}"))).expect(200);
        answer.need("stream-cursor").parse().unwrap()
    };
    let now = cursor("");
    assert!((now..=now + 1).contains(&cursor("&cursor=1")), "an old one is as good as none");
    assert!((now..=now + 1).contains(&cursor("&cursor=nonsense")));
    let ahead = now + 1000;
    let next = cursor(&format!("&cursor={ahead}"));
    assert!(next > ahead && next <= ahead + 180, "at most an hour of intervals: {next}");
    let control = server.sse(&format!("/demo/s?offset=0&live=sse&cursor={ahead}")).pair().1;
    assert!(control["streamCursor"].as_str().unwrap().parse::<u64>().unwrap() > ahead);
}

#[test]
fn appends_that_race_the_deadline_are_delivered_and_never_skipped() {
    let server = Headwater::with(|config| config.long_poll_timeout = Duration::from_millis(20));
    server.create("/demo/s", "text/plain", "");
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for n in 0..150 {
                server.append("/demo/s", "text/plain", format!("{n},"));
            }
        });
        let (mut next, mut text) = (offset(0), String::new());
        loop {
            let finished = writer.is_finished();
            let answer = server.send(get(format!("/demo/s?offset={next}&live=long-poll")));
            if answer.status == 204 {
                assert_eq!(answer.next_offset(), next, "nothing may be skipped");
                if finished {
                    break;
                }
            }
            text += answer.text();
            answer.next_offset().clone_into(&mut next);
        }
        let all: String = (0..150).map(|n| format!("{n},")).collect::<Vec<_>>().concat();
        assert_eq!(text, all);
    });
}

#[test]
fn live_readers_end_when_their_stream_is_deleted() {
    let server = with_long_timeouts();
    server.text_stream("/demo/s", &["ab"]);
    let mut sse = server.sse("/demo/s?offset=2&live=sse");
    sse.control();
    let mut polling = server.connect();
    polling.send(&get("/demo/s?offset=2&live=long-poll"));
    server.send(delete("/demo/s")).expect(204);
    polling.answer("GET").problem(404, "STREAM_NOT_FOUND");
    sse.ends();
    // With forks it is soft-deleted, which is 410.
    server.text_stream("/demo/s", &["ab"]);
    server.send(put("/demo/f").header("Stream-Forked-From", "/demo/s")).expect(201);
    let mut sse = server.sse("/demo/s?offset=2&live=sse");
    sse.control();
    let mut polling = server.connect();
    polling.send(&get("/demo/s?offset=2&live=long-poll"));
    server.send(delete("/demo/s")).expect(204);
    polling.answer("GET").problem(410, "STREAM_DELETED");
    sse.ends();
}

#[test]
fn a_live_reader_is_bound_to_its_incarnation() {
    let server = with_long_timeouts();
    server.text_stream("/demo/s", &["ab"]);
    let mut sse = server.sse("/demo/s?offset=2&live=sse");
    sse.control();
    server.send(delete("/demo/s")).expect(204);
    server.text_stream("/demo/s", &["other", "bytes"]);
    // None of the new stream's bytes: it just ends.
    sse.ends();
}

#[test]
fn sse_sends_the_final_append_of_a_close_and_then_ends() {
    let server = with_long_timeouts();
    server.text_stream("/demo/s", &["ab"]);
    let mut sse = server.sse("/demo/s?offset=-1&live=sse");
    assert_eq!(sse.pair().0, "ab");
    server.send(post("/demo/s").header("Stream-Closed", "true").text("cd")).expect(204);
    let (data, control) = sse.pair();
    assert_eq!((&*data, &control["streamClosed"]), ("cd", &true.into()));
    assert!(control["streamCursor"].is_null());
    sse.ends();
    // At the end of a closed stream there is one control event.
    let mut late = server.sse("/demo/s?offset=now&live=sse");
    let control = late.control();
    assert_eq!((&control["streamClosed"], &control["upToDate"]), (&true.into(), &true.into()));
    assert_eq!(control["streamNextOffset"], offset(4));
    late.ends();
}

#[test]
fn a_close_without_data_sends_one_control_event() {
    let server = with_long_timeouts();
    server.text_stream("/demo/s", &["ab"]);
    let mut sse = server.sse("/demo/s?offset=2&live=sse");
    assert!(sse.control()["streamClosed"].is_null());
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    assert_eq!(sse.control()["streamClosed"], true);
    sse.ends();
}

#[test]
fn idle_sse_repeats_its_control_event_as_a_keep_alive() {
    let mut server = Headwater::with(|config| config.sse_keep_alive = Duration::from_millis(50));
    server.text_stream("/demo/s", &["ab"]);
    let mut lasting = server.sse("/demo/s?offset=2&live=sse");
    for _ in 0..3 {
        let control = lasting.control();
        assert_eq!(control["streamNextOffset"], offset(2));
        assert_eq!(control["upToDate"], true);
    }
    drop(lasting);
    server.restart_with(|config| config.sse_max_duration = Duration::from_secs(1));
    let begun = Instant::now();
    let mut sse = server.sse("/demo/s?offset=2&live=sse");
    let first = sse.control();
    assert_eq!(first["streamNextOffset"], offset(2));
    let mut count = 0;
    while let Some(event) = sse.next() {
        let again = event.control();
        assert_eq!(again["streamNextOffset"], first["streamNextOffset"]);
        assert_eq!(again["upToDate"], true);
        count += 1;
    }
    // Less up to a tenth of its longest life at random.
    let lived = begun.elapsed();
    assert!(lived >= Duration::from_millis(900), "{lived:?}");
    assert!(count <= 20, "{count} in {lived:?}");
}

#[test]
fn sse_sets_retry_and_a_reconnect_at_the_end_of_a_closed_stream_is_204() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["ab"]);
    let again = || get("/demo/s?offset=-1&live=sse").header("Last-Event-ID", offset(2));
    let mut sse = Sse::open_with(server.connect(), &again());
    sse.control();
    assert!(sse.raw.starts_with(b"retry:1000\nevent:"), "{:?}", String::from_utf8_lossy(&sse.raw));
    drop(sse);
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    let closed = [("stream-closed", "true"), ("stream-next-offset", &*offset(2))];
    server.send(again()).expect(204).has(&closed);
    // Who has not seen the end gets the rest, and so does who names a place in the URL.
    for request in [
        get("/demo/s?offset=-1&live=sse").header("Last-Event-ID", offset(0)),
        get("/demo/s?offset=2&live=sse"),
    ] {
        Sse::open_with(server.connect(), &request).next().unwrap();
    }
}

#[test]
fn a_last_event_id_invalid_for_the_stream_restarts_from_the_beginning() {
    let server = Headwater::start();
    server.text_stream("/demo/s", &["abcd"]);
    server.text_stream("/demo/short", &["ab"]);
    server.send(post("/demo/short").header("Stream-Closed", "true")).expect(204);
    for (path, last, text) in
        [("/demo/s", 3, "abcd"), ("/demo/s", 9, "abcd"), ("/demo/short", 9, "ab")]
    {
        let again = get(format!("{path}?offset=-1&live=sse")).header("Last-Event-ID", offset(last));
        let mut sse = Sse::open_with(server.connect(), &again);
        let first = sse.next().unwrap();
        assert!(String::from_utf8_lossy(&sse.raw).contains(text), "{path} {last}: {first:?}");
    }
}

#[test]
fn stored_html_and_svg_are_served_with_a_csp_sandbox() {
    let server = Headwater::start();
    for (name, kind, policy) in [
        ("page", "text/html", Some("sandbox")),
        ("picture", "image/svg+xml", Some("sandbox")),
        ("paper", "application/pdf", None),
    ] {
        let stream = format!("/demo/{name}");
        server.create(&stream, kind, "<script>");
        let snapshot = format!("{stream}/snapshot/{}", offset(8));
        server.send(put(&snapshot).typed(kind, "<script>")).expect(204);
        for path in [&stream, &snapshot] {
            let answer = server.send(get(path)).expect(200);
            assert_eq!(answer.header("content-security-policy"), policy, "{path}");
        }
    }
}

#[test]
fn sse_responses_have_no_cache_and_nosniff_and_no_etag() {
    let server = Headwater::start();
    server.json_stream("/demo/s", &["1"]);
    let sse = server.sse("/demo/s?offset=-1&live=sse");
    let cache = sse.head.need("cache-control");
    assert!(cache.contains("no-cache"), "{cache}");
    sse.head.clone().lacks(&["etag", "stream-sse-data-encoding"]);
    assert_eq!(sse.head.need("x-content-type-options"), "nosniff");
}

#[test]
fn a_drain_ends_long_polls_with_204_and_sse_cleanly() {
    let mut server = Headwater::with(|config| {
        config.long_poll_timeout = Duration::from_secs(30);
        config.sse_max_duration = Duration::from_secs(30);
        config.drain_timeout = Duration::from_secs(10);
    });
    server.text_stream("/demo/s", &["ab"]);
    let mut sse = server.sse("/demo/s?offset=2&live=sse");
    sse.control();
    let mut polling = server.connect();
    polling.send(&get("/demo/s?offset=2&live=long-poll"));
    reaches(&server, LONG_POLLS, 1.0);
    let reader = thread::spawn(move || polling.answer("GET"));
    server.restart();
    reader.join().unwrap().expect(204).has(&[("stream-next-offset", &offset(2))]);
    while let Some(event) = sse.next() {
        assert!(event.name == "data" || event.control()["streamNextOffset"].is_string());
    }
}

#[test]
fn many_readers_of_one_stream_all_get_everything() {
    let server = with_long_timeouts();
    server.create("/demo/s", "text/plain", "");
    let mut readers: Vec<_> = (0..20).map(|_| server.sse("/demo/s?offset=-1&live=sse")).collect();
    for n in 0..20 {
        server.append("/demo/s", "text/plain", format!("{n};"));
    }
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    let all: String = (0..20).map(|n| format!("{n};")).collect::<Vec<_>>().concat();
    for sse in &mut readers {
        let mut text = String::new();
        while let Some(event) = sse.next() {
            if event.name == "data" {
                text += &event.data;
            }
        }
        assert_eq!(text, all);
    }
}
