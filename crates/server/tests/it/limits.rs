//! Limits (`protocol.md` §22): what is refused when, and that it says so.

use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::clock::{MINUTE, manual_clock};
use crate::metrics::measured;
use crate::multi_append::appends;
use crate::support::{Headwater, RESTARTS, delete, eventually, get, head, offset, post, put};

#[test]
fn a_body_over_the_append_limit_is_413_declared_or_not() {
    let server = Headwater::with(|config| config.append_bytes_max = 1000);
    server.create("/demo/s", "text/plain", "");
    let over = "x".repeat(1001);
    for request in [post("/demo/s").text(&over), put("/demo/new").text(&over)] {
        for request in [request.clone(), request.chunked()] {
            let refused = server.send(request).problem(413, "BODY_TOO_LARGE");
            let reply = refused.value();
            assert_eq!(
                (&reply["limit"], &reply["limit_name"]),
                (&1000.into(), &"max-append-size".into())
            );
        }
    }
    server.send(get("/demo/new")).problem(404, "STREAM_NOT_FOUND");
    // A declared length is enough: the body need not come.
    let mut announcing = server.connect();
    announcing
        .send(&post("/demo/s").header("Content-Type", "text/plain").header("Content-Length", 5000));
    announcing.answer("POST").problem(413, "BODY_TOO_LARGE");
    for exact in [post("/demo/s").text(&over[1..]), post("/demo/s").text(&over[1..]).chunked()] {
        server.send(exact).expect(204);
    }
    assert_eq!(server.send(head("/demo/s")).next_offset(), offset(2000));
}

#[test]
fn a_body_that_stops_arriving_is_408() {
    let server = Headwater::with(|config| config.body_timeout = Duration::from_millis(100));
    server.create("/demo/s", "text/plain", "");
    for path in ["/demo/s", "/demo/s/append-batch"] {
        let mut slow = server.connect();
        slow.send(&post(path).header("Content-Type", "text/plain").header("Content-Length", 10));
        slow.write(b"half");
        let refused = slow.answer("POST").problem(408, "BODY_TIMEOUT");
        refused.check_problem();
        assert_eq!(refused.value()["limit_name"], "body-timeout");
    }
    let mut slow = server.connect();
    slow.send(&put("/demo/s/snapshot/0").header("Content-Length", 10));
    slow.write(b"half");
    slow.answer("PUT").problem(408, "BODY_TIMEOUT");
    assert_eq!(server.send(head("/demo/s")).next_offset(), offset(0));
}

#[test]
fn a_body_whose_framing_breaks_is_400_and_appends_nothing() {
    let server = Headwater::start();
    server.create("/demo/s", "text/plain", "");
    let mut broken = server.connect();
    broken.send(
        &post("/demo/s")
            .header("Content-Type", "text/plain")
            .header("Transfer-Encoding", "chunked"),
    );
    broken.write(b"4\r\nhalf\r\nno length\r\n");
    broken.answer("POST").problem(400, "BROKEN_BODY").check_problem();
    let mut cut = server.connect();
    cut.send(&post("/demo/s").header("Content-Type", "text/plain").header("Content-Length", 10));
    cut.write(b"half");
    cut.finish_writing();
    let rest = cut.rest();
    assert!(rest.is_empty() || rest.starts_with(b"HTTP/1.1 400"));
    assert_eq!(server.send(head("/demo/s")).next_offset(), offset(0));
}

#[test]
fn bodies_over_the_memory_limit_are_503_with_retry_after() {
    let server = Headwater::with(|config| config.body_bytes_in_flight_max = 64 * 1024);
    server.create("/demo/s", "text/plain", "");
    // One that would not fit alone has no use for coming again.
    let refused = server.send(post("/demo/s").text("x".repeat(100_000)));
    let refused = refused.problem(413, "BODY_TOO_LARGE").lacks(&["retry-after"]);
    assert_eq!(refused.value()["limit_name"], "max-body-memory");
    // One that holds its share keeps others out until it is done.
    let mut holding = server.connect();
    let announced =
        post("/demo/s").header("Content-Type", "text/plain").header("Content-Length", 60_000);
    holding.send(&announced.header("Expect", "100-continue"));
    assert_eq!(holding.answer_head().status, 100);
    holding.write(&vec![b'x'; 59_999]);
    // While it arrives, one of the others could keep this one out.
    eventually("all of it has arrived", || {
        let metrics = server.send(get("/-/metrics")).expect(200);
        let held = metrics.text().lines().find_map(|line| {
            line.strip_prefix("headwater_body_memory_bytes ")?.parse::<f64>().ok()
        });
        held.unwrap() >= 59_999.0 - 4096.0
    });
    let other = || server.send(post("/demo/s").text("y".repeat(20_000)));
    other().problem(503, "OVERLOADED").need("retry-after");
    holding.write(b"x");
    holding.answer("POST").expect(204);
    other().expect(204);
    assert_eq!(server.send(head("/demo/s")).next_offset(), offset(80_000));
}

#[test]
fn on_a_full_disk_writes_are_507_but_trim_close_and_delete_succeed() {
    let mut server = Headwater::start();
    server.text_stream("/demo/s", &["ab"]);
    server.publish("/demo/s/snapshot/2", "x");
    server.restart_with(|config| config.disk_reserve = Some(u64::MAX));
    for refused in [
        post("/demo/s").text("cd"),
        put("/demo/new").text(""),
        put("/demo/s/snapshot/2").text("y"),
        put("/demo/s/attrs").json("{\"a\":1}"),
        post("/demo/s/append-batch").text(b"\0\0\0\x01x"),
    ] {
        let answer = server.send(refused);
        // A snapshot's conflict may be found before its bytes are stored.
        assert!(
            answer.status == 507 || answer.value()["code"] == "SNAPSHOT_CONFLICT",
            "{answer:?}"
        );
        if answer.status == 507 {
            let answer = answer.problem(507, "DISK_FULL");
            assert_eq!(answer.value()["effect"], "not-applied");
        }
    }
    assert_eq!(server.send(get("/demo/s")).expect(200).text(), "ab");
    server.send(put("/demo/s/retention/2")).expect(204);
    server.send(post("/demo/s").header("Stream-Closed", "true")).expect(204);
    server.send(delete("/demo/s")).expect(204);
}

#[test]
fn a_stream_of_a_small_server_remembers_ten_thousand_producers() {
    let server = Headwater::with(|config| config.memory_limit = Some(64 << 20));
    server.create("/demo/s", "text/plain", "");
    thread::scope(|scope| {
        for worker in 0..20 {
            let server = &server;
            scope.spawn(move || {
                let mut connection = server.connect();
                for n in 0..500 {
                    let append = post("/demo/s").producer(format!("{worker}-{n}"), 0, 0);
                    connection.round(&append.text("x")).expect(200);
                }
            });
        }
    });
    let one_more = |id: &str, seq: u32| server.send(post("/demo/s").producer(id, 0, seq).text("x"));
    let refused = one_more("another", 0).problem(429, "PRODUCER_LIMIT");
    refused.need("retry-after");
    assert_eq!(refused.value()["limit"], 10_000);
    assert_eq!(refused.value()["limit_name"], "max-producers");
    // Those that are known go on.
    one_more("0-0", 1).expect(200);
    // A temporary producer has room too, even if its first attempt was lost.
    let retry = || post("/demo/s?retry_age_ms=60000").producer("hw-tmp-page", 0, 0).text("x");
    server.send(retry()).expect(200);
    server.send(retry()).expect(204);
    one_more("another", 0).problem(429, "PRODUCER_LIMIT");
    assert_eq!(server.send(head("/demo/s")).next_offset(), offset(10_002));
}

#[test]
fn a_higher_limit_on_producers_counts_against_memory_and_a_lower_one_forgets_none() {
    const KEYS: u32 = 21_000;
    let mut server = Headwater::with(|config| config.limits.quotas.producers_max = Some(KEYS));
    server.send(put("/demo/s").json("[]")).expect(201);
    let element = |key: u32| {
        let producer = json!({ "id": format!("{key:05}"), "epoch": 0, "seq": 0 });
        json!({ "stream": "s", "messages": [1], "producer": producer })
    };
    for first in (0..KEYS).step_by(1000) {
        server.send(appends((first..first + 1000).map(element).collect::<Vec<_>>())).expect(200);
    }
    let memory = |server: &Headwater| measured(server, "headwater_stream_memory_bytes").unwrap();
    let counted = memory(&server);
    // The last thousand also count with their bytes in a checkpoint.
    assert!(counted > f64::from(KEYS * 205 + 1000 * 29), "{counted}");
    let append = |id: &str| post("/demo/s").producer(id, 0, 0).json("1");
    assert_eq!(server.send(append("new")).problem(429, "PRODUCER_LIMIT").value()["limit"], KEYS);

    server.restart_with(|config| config.limits.quotas.producers_max = Some(3));
    for restart in RESTARTS {
        restart(&mut server);
        server.send(append("00000")).expect(204);
        server.send(append("20999")).expect(204);
        assert_eq!(server.send(append("new")).problem(429, "PRODUCER_LIMIT").value()["limit"], 3);
        assert!((memory(&server) - counted).abs() < 1.0);
    }
}

#[test]
fn a_retry_of_a_replaced_temporary_producer_is_refused_on_each_route() {
    let server = Headwater::start();
    server.send(put("/demo/s").json("[]")).expect(201);
    let append = |path: &str| post(path).producer("hw-tmp-first", 0, 0);
    let multi = |producers: Vec<serde_json::Value>| {
        let each = |producer| json!({ "stream": "s", "messages": [0], "producer": producer });
        let body = json!({ "appends": producers.into_iter().map(each).collect::<Vec<_>>() });
        server.send(post("/-/append/demo").json(body.to_string())).expect(200).value()
    };
    server.send(append("/demo/s").json("1")).expect(200);
    server.send(append("/demo/s?retry_age_ms=600000").json("1")).expect(204);
    for thousand in 0..10 {
        let producer = |n| json!({ "id": format!("hw-tmp-x{thousand}-{n}"), "epoch": 0, "seq": 0 });
        assert_eq!(multi((0..1000).map(producer).collect())["results"][999]["status"], 200);
    }

    let retry = server.send(append("/demo/s?retry_age_ms=600000").json("1"));
    retry.problem(409, "PRODUCER_FORGOTTEN");
    let batch = append("/demo/s/append-batch?retry_age_ms=99999999999").json("\0\0\0\u{1}1");
    assert_eq!(server.send(batch).value()[0]["code"], "PRODUCER_FORGOTTEN");
    let retry = json!({ "id": "hw-tmp-first", "epoch": 0, "seq": 0, "retry_age_ms": 600_000 });
    assert_eq!(multi(vec![retry])["results"][0]["code"], "PRODUCER_FORGOTTEN");
    for query in ["retry_age_ms=-1", "retry_age_ms=1&retry_age_ms=1"] {
        server.send(append(&format!("/demo/s?{query}")).json("1")).problem(400, "INVALID_QUERY");
    }
    assert_eq!(server.send(head("/demo/s")).need("stream-record-next"), "10001");
}

#[test]
fn with_full_memory_a_new_producer_replaces_an_idle_temporary_one() {
    let clock = manual_clock();
    let mut server =
        Headwater::at_with(clock.clone(), |config| config.memory_limit = Some(32 << 20));
    server.send(put("/demo/s").json("[]")).expect(201);
    let append = |path: &str, page: &str| post(path).producer(page, 0, 0).json("1");
    server.send(append("/demo/s", "hw-tmp-first")).expect(200);
    let filler = |n| json!({ "stream": format!("f{n}"), "create": true });
    let fillers: Vec<_> = (0..1000).map(filler).collect();
    server.send(post("/-/append/demo").json(json!({ "appends": fillers }).to_string())).expect(200);
    let attributes = json!({ "a": "x".repeat(15_000) }).to_string();
    let enlarge = |n| server.send(put(format!("/demo/f{n}/attrs")).json(&attributes)).status;
    assert_eq!((0..1000).map(enlarge).find(|status| *status != 204), Some(507));
    server.send(append("/demo/s", "hw-tmp-second")).problem(507, "MEMORY_FULL");

    clock.pass(MINUTE);
    server.send(append("/demo/s", "hw-tmp-second")).expect(200);
    let retry = || append("/demo/s?retry_age_ms=60000", "hw-tmp-first");
    server.send(retry()).problem(409, "PRODUCER_FORGOTTEN");
    for n in 0..1000 {
        server.send(delete(format!("/demo/f{n}"))).expect(204);
    }
    server.restart_with(|config| config.memory_limit = None);
    server.send(retry()).problem(409, "PRODUCER_FORGOTTEN");
    server.send(append("/demo/s?retry_age_ms=20000", "hw-tmp-third")).expect(200);
    assert_eq!(server.send(head("/demo/s")).need("stream-record-next"), "3");
    let listed = server.send(get("/demo/s/producers")).expect(200).value();
    assert_eq!(listed["producers"].as_array().map(Vec::len), Some(2));
}

#[test]
fn a_late_retry_is_stored_after_a_restart_if_no_producer_was_replaced() {
    let clock = manual_clock();
    let mut server =
        Headwater::at_with(clock.clone(), |config| config.memory_limit = Some(32 << 20));
    server.send(put("/demo/s").json("[]")).expect(201);
    clock.pass(MINUTE);
    server.send(post("/demo/s").producer("hw-tmp-online", 0, 0).json("1")).expect(200);
    server.restart_with(|_| {});
    let retry = post("/demo/s?retry_age_ms=60000").producer("hw-tmp-offline", 0, 0);
    server.send(retry.json("2")).expect(200);
}

#[test]
fn a_head_that_does_not_arrive_ends_the_connection() {
    let server = Headwater::with(|config| config.header_timeout = Duration::from_millis(100));
    let mut slow = server.connect();
    slow.write(b"GET /demo HTTP/1.1\r\nHost: ");
    let rest = slow.rest();
    assert!(rest.is_empty() || rest.starts_with(b"HTTP/1.1 4"));
}
