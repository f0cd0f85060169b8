//! Reads of a trimmed stream: `offset=oldest`, and the header that marks a placeholder.

use crate::support::{Headwater, eventually, get, head, put};

const PLACEHOLDER: &str = "stream-snapshot-placeholder";

fn trimmed_by_rule() -> Headwater {
    let server = Headwater::start();
    let create = put("/demo/s").json("[1,2,3]").header("Stream-Retention", "max-messages=2");
    server.send(create).expect(201);
    eventually("a trim", || server.send(get("/demo/s")).status == 410);
    server
}

#[test]
fn oldest_reads_the_retained_messages_in_all_modes_and_is_not_cached() {
    let server = trimmed_by_rule();
    for live in ["", "&live=long-poll"] {
        let page = server.send(get(format!("/demo/s?offset=oldest{live}")));
        assert_eq!(page.has(&[("cache-control", "no-store")]).text(), "[2,3]");
    }
    assert_eq!(server.sse("/demo/s?offset=oldest&live=sse").pair().0, "[2,3]");
    server.send(put("/demo/s/snapshot/oldest")).problem(400, "INVALID_OFFSET");
}

#[test]
fn oldest_is_not_refused_while_the_boundary_moves() {
    let server = Headwater::start();
    server.create("/demo/s", "application/json", format!("{:?}", [1; 100]));
    std::thread::scope(|scope| {
        let trims = scope.spawn(|| {
            for record in 1..100 {
                server.publish(&format!("/ds/demo/s/snapshot?record={record}"), "");
            }
        });
        while !trims.is_finished() {
            server.send(get("/demo/s?offset=oldest")).expect(200);
            server.send(get("/demo/s?offset=oldest&live=long-poll")).expect(200);
        }
    });
}

#[test]
fn a_placeholder_is_marked_until_the_application_replaces_it() {
    let server = trimmed_by_rule();
    let answers = || {
        let reads = ["", "?offset=2", "/snapshot", "/snapshot/2", "/bootstrap"];
        let requests = reads.map(|rest| get(format!("/demo/s{rest}")));
        requests.into_iter().chain([head("/demo/s")]).map(|request| server.send(request))
    };
    assert!(answers().all(|answer| answer.header(PLACEHOLDER) == Some("true")));
    let cached = server.send(get("/demo/s?offset=2"));
    server.send(put("/demo/s/snapshot/2")).expect(204);
    assert!(answers().all(|answer| answer.header(PLACEHOLDER).is_none()));
    server.send(get("/demo/s?offset=2").header("If-None-Match", cached.need("etag"))).expect(200);
}
