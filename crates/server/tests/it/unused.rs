//! A write with a header or a body that its route does not use (`protocol.md` §2.4).

use crate::support::{Headwater, Request, delete, get, head, post, put};

#[test]
fn a_put_that_means_a_stream_creates_no_bucket_and_names_the_urls_of_streams() {
    let server = Headwater::start();
    for path in ["/my-stream", "/ds/my-stream"] {
        for request in [
            put(path).json(r#"[{"event":1}]"#),
            put(path).json("[]"),
            put(path).json("{}\n{}").chunked(),
            put(path).text("hello"),
            put(path).text("x".repeat(70_000)),
            put(path).json("[1]").header("Stream-TTL", 60),
        ] {
            let refused = server.send(request).expect(400);
            for url in ["/v1/stream/my-stream".to_owned(), format!("{path}/{{stream}}")] {
                assert!(refused.text().contains(&url), "{}", refused.text());
            }
            server.send(get(path)).problem(404, "BUCKET_NOT_FOUND");
        }
    }
    for request in [
        put("/my-stream"),
        put("/my-stream").json(""),
        put("/my-stream").text("").chunked(),
        put("/my-stream").json(r#" {"name":"mine"}"#),
        put("/my-stream").header("Stream-Retention", "max-age=1h").header("If-None-Match", "*"),
    ] {
        server.send(request).expect(201);
        server.send(delete("/my-stream")).expect(204);
    }
}

#[test]
fn a_write_with_a_condition_that_its_route_would_drop_changes_nothing() {
    let server = Headwater::start();
    let created = server.create("/demo/a", "application/json", "1");
    let incarnation = created.need("stream-incarnation");
    for request in [
        post("/demo/a").json("2").header("Stream-Snapshot-Match", "0"),
        post("/demo/a/restore").json("2").producer("p", 0, 0),
        put("/ds/demo/a/snapshot/2").json("1").header("Content-Range", "bytes 0-0/9"),
        put("/-/limits/demo").json("{}").header("If-None-Match", "*"),
        delete("/demo/a").header("Stream-Record-Match", 7),
        put("/ds/demo/a/snapshot/2").json("1").header("Stream-Record-Match", 7),
        put("/demo/a/retention/2").header("Stream-Snapshot-Match", "0"),
        put("/-/limits/demo").json("{}").header("If-Match", "\"1\""),
        post("/-/read/demo").json("{}").header("Stream-Incarnation", incarnation),
    ] {
        server.send(request).problem(400, "INVALID_HEADER");
    }
    assert_eq!(server.send(get("/demo/a").header("Stream-TTL", 60)).text(), "[1]");
    server.send(post("/demo/b").json("2").header("Stream-Snapshot-Match", "0")).expect(404);
}

#[test]
fn a_client_may_send_one_set_of_headers_with_each_request() {
    let server = Headwater::start();
    let send = |request: Request, status| {
        let request = request.header("Stream-TTL", 600).header("Stream-Retention", "none");
        let request = request.header("Stream-Attrs", r#"{"title":"new"}"#);
        server.send(request.header("Stream-Snapshot-Match", "")).expect(status)
    };
    send(put("/shop").producer("p", 0, 0).header("Stream-Closed", "true"), 201);
    send(put("/shop/a").json("1"), 201);
    send(put("/shop/a/attrs").json(r#"{"title":"Rome"}"#).header("Stream-Seq", "1"), 204);
    server.send(put("/shop/a/retention-rule").header("Stream-Retention", "max-age=1h")).expect(204);
    server.create("/shop/endless", "application/json", "1");
    for path in ["/shop/a", "/shop/endless"] {
        send(post(path).json("2").header("Content-Range", "bytes 0-0/1"), 204);
    }
    assert_eq!(server.send(get("/shop/a/attrs")).value()["title"], "Rome");
    server.send(head("/shop/endless")).lacks(&["stream-ttl", "stream-retention"]);
    for path in ["/shop/a", "/shop/endless", "/shop"] {
        send(delete(path).producer("p", 0, 0).header("Stream-Closed", "true"), 204);
    }
}

#[test]
fn a_write_may_repeat_the_source_of_a_fork_and_the_settings_that_it_does_not_change() {
    let server = Headwater::start();
    server.create("/demo/a", "text/plain", "x");
    for (request, status) in [
        (put("/demo/b"), 201),
        (post("/demo/b").text("y"), 204),
        (put("/demo/b/retention-rule").header("Stream-Retention", "max-age=1h"), 204),
    ] {
        let request = request.header("Stream-Forked-From", "/demo/a").header("Stream-TTL", 600);
        server.send(request).expect(status);
    }
}

#[test]
fn a_route_without_a_body_takes_only_a_blank_one() {
    let server = Headwater::start();
    server.write("a", "ab");
    let rule = |path| put(path).header("Stream-Retention", "none");
    for (request, status) in [
        (rule("/demo/a/retention-rule"), 204),
        (rule("/-/retention-rule/demo"), 204),
        (post("/-/webhook-keys"), 200),
        (post("/-/purge"), 202),
    ] {
        server.send(request.clone().json(r#"{"a":1}"#)).problem(400, "INVALID_REQUEST");
        server.send(request.json("{ }")).expect(status);
    }
}
