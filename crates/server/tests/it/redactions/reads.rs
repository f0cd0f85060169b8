//! No read has redacted bytes, and after a purge no file has them.

use serde_json::json;

use super::*;
use crate::compression::{decoded, proxied};
use crate::support::{RESTARTS, offset, parts};

/// The body of each form of read of [`CHAT`], as text.
fn all_reads(server: &Headwater) -> Vec<String> {
    let target = |suffix| get(format!("{CHAT}{suffix}"));
    let suffixes = [
        "",
        "/download",
        "?offset=-1&live=long-poll",
        "?record=0&max_records=1",
        "?tail_records=1000",
        "?since=0",
        "?record_view=envelope&times=true",
    ];
    let mut requests = Vec::from(suffixes.map(target));
    requests.extend(["gzip", "zstd"].map(|coding| proxied(get(CHAT), coding)));
    let types = ["application/x-ndjson", "application/vnd.headwater.frames"];
    requests.extend(types.map(|media_type| get(CHAT).header("Accept", media_type)));
    let bodies = requests.into_iter().map(|request| decoded(&server.send(request).expect(200)));
    let mut bodies: Vec<_> = bodies.map(|body| String::from_utf8_lossy(&body).into()).collect();
    let bootstrap = parts(&server.send(target("/bootstrap")).expect(200));
    bodies.push(bootstrap.iter().map(|part| String::from_utf8_lossy(&part.body)).collect());
    bodies.push(server.sse(&format!("{CHAT}?offset=-1&live=sse")).pair().0);
    let many = post("/-/read/demo").json(r#"{"streams":{"chat":"-1"}}"#);
    bodies.push(server.send(many).expect(200).value()["streams"][0]["messages"].to_string());
    bodies
}

#[test]
fn each_form_of_read_is_masked_with_warm_caches_after_restarts_and_after_a_purge() {
    let mut server = Headwater::start();
    // The stream is long enough for the cache of replays, and for `sendfile`.
    let filler = json!(vec!["some words ".repeat(10); 300]).to_string();
    server.json_stream(CHAT, &[&json!(SECRET).to_string(), &filler]);
    let before = [(); 3].map(|()| all_reads(&server));
    assert!(before[2].iter().all(|body| body.contains(SECRET)));
    let expected: Vec<_> = before[2].iter().map(|body| body.replace(SECRET, MASKED)).collect();
    let tag = server.send(get(CHAT)).need("etag").to_owned();

    assert_eq!(redact(&server, CHAT, 1), [CHAT]);
    assert!(has_pending_deletion(&server));
    server.send(get(CHAT).header("If-None-Match", tag)).expect(200);
    let revised = incarnation(&server, CHAT);
    for _ in 0..3 {
        assert!(all_reads(&server) == expected);
    }
    for restart in RESTARTS {
        restart(&mut server);
        assert!(all_reads(&server) == expected);
        assert_eq!(incarnation(&server, CHAT), revised);
    }
    purge(&server);
    assert_eq!(files_with_secret(&server), 0);
    assert!(all_reads(&server) == expected);
}

#[test]
fn a_purge_erases_bytes_that_are_in_a_segment_already() {
    let server = Headwater::start();
    chat(&server);
    purge(&server);
    assert_eq!(files_with_secret(&server), 1);
    redact(&server, CHAT, AT);
    purge(&server);
    assert_eq!(files_with_secret(&server), 0);
    assert_eq!(text(&server, CHAT), format!("card: {MASKED}, thanks"));
}

#[test]
fn live_reads_end_at_a_redaction_and_lose_no_position() {
    let server = Headwater::with(|config| {
        let hour = std::time::Duration::from_hours(1);
        (config.long_poll_timeout, config.sse_max_duration) = (hour, hour);
    });
    let old = chat(&server);
    let mut events = server.sse(&format!("{CHAT}?offset=now&live=sse"));
    events.control();
    let [mut poll, mut many] = [(); 2].map(|()| server.connect());
    poll.send(&get(format!("{CHAT}?offset=now&live=long-poll")));
    many.send(&post("/-/read/demo?live=long-poll").json(r#"{"streams":{"chat":"now"}}"#));
    eventually("three live readers", || {
        server.send(get(format!("{CHAT}/info"))).value()["live_readers"] == 3
    });

    redact(&server, CHAT, AT);
    events.ends();
    let position = [("stream-incarnation", &*old), ("stream-next-offset", &offset(33))];
    poll.answer("GET").expect(204).has(&position);
    let entry = &many.answer("POST").expect(200).value()["streams"][0];
    assert_eq!((&entry["code"], &entry["redacted"]), (&json!("STREAM_REPLACED"), &json!(true)));
}
