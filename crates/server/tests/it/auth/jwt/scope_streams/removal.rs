//! What a new list does to the requests that are under way.

use serde_json::{Value, json};

use super::{LIST, Site, append_many, detail, statuses};
use crate::auth::{ROOT, bearer};
use crate::support::{Connection, Request, Sse, delete, eventually, get, head, post, put};

const BOTH: [&str; 2] = ["demo/a:read,append", "demo/b:read,append"];
const ONLY_B: [&str; 1] = ["demo/b:read,append"];

impl Site {
    fn follow(&self, request: Request) -> Sse {
        let mut sse = Sse::open_with(self.server.connect(), &bearer(request, &self.ada));
        sse.next().expect("the first event");
        sse
    }

    fn begin(&self, request: Request) -> Connection {
        let mut connection = self.server.connect();
        connection.send(&bearer(request, &self.ada));
        connection
    }

    fn wait_for_metric(&self, line: &str) {
        eventually(line, || self.root(get("/-/metrics")).text().lines().any(|it| it == line));
    }

    fn wait_for_readers(&self, path: &str, count: u64) {
        let readers = || self.root(get(format!("{path}/info"))).value()["live_readers"].clone();
        eventually("the readers", || readers() == count);
    }

    fn messages(&self, id: &str) -> Value {
        self.root(get(format!("/demo/{id}"))).expect(200).value()
    }
}

fn live(id: &str) -> Request {
    get(format!("/demo/{id}?offset=now&live=sse"))
}

fn read_both(mode: &str) -> Request {
    post(format!("/-/read/demo?live={mode}")).json(r#"{"streams":{"a":"now","b":"now"}}"#)
}

#[test]
fn a_removal_ends_only_the_live_reads_that_it_forbids() {
    let site = Site::new();
    site.share(&BOTH);
    let mut ended = [live("a"), get("/-/changes/demo?stream=a&live=sse")].map(|it| site.follow(it));
    let mut kept = ["b", "own.ada.1"].map(|id| (id, site.follow(live(id))));
    let mut poll = site.begin(get("/demo/a?offset=now&live=long-poll"));
    site.wait_for_readers("/demo/a", 2);
    site.share(&ONLY_B);
    ended.iter_mut().for_each(Sse::ends);
    poll.answer("GET").expect(204);
    for (id, sse) in &mut kept {
        site.root(post(format!("/demo/{id}")).json("1")).expect(204);
        assert_eq!(sse.pair().0, "[1]");
    }
    site.root(delete(LIST)).expect(204);
    kept[0].1.ends();
}

#[test]
fn a_read_of_many_streams_loses_only_the_removed_one() {
    let site = Site::new();
    site.share(&BOTH);
    let mut sse = site.follow(read_both("sse"));
    let mut poll = site.begin(read_both("long-poll"));
    site.wait_for_readers("/demo/a", 2);
    site.share(&ONLY_B);
    assert_eq!(statuses(poll.answer("POST"), "streams"), [403, 200]);
    let mut next = || serde_json::from_str::<Value>(&sse.next().unwrap().data).unwrap();
    let removed = next();
    assert_eq!(removed["streams"][0]["status"], 403, "{removed}");
    for id in ["a", "b"] {
        site.root(post(format!("/demo/{id}")).json(format!("\"for {id}\""))).expect(204);
    }
    let later = next().to_string();
    assert!(later.contains("for b") && !later.contains("for a"), "{later}");
}

#[test]
fn a_permission_that_moves_to_another_list_ends_nothing() {
    let site = Site::new();
    site.share(&BOTH);
    let [mut moved, mut removed] = ["a", "b"].map(|id| site.follow(live(id)));
    site.write("/demo/teams.red", &json!({ "scopes": ["demo/a*:read"] }));
    site.share(&[]);
    removed.ends();
    site.root(post("/demo/a").json("1")).expect(204);
    assert_eq!(moved.pair().0, "[1]");
    site.write("/demo/teams.red", &json!("malformed"));
    moved.ends();
}

#[test]
fn a_removal_applies_even_if_the_scope_stream_has_its_most_readers() {
    let site = Site::with(|config| config.limits.stream_readers_max = Some(1));
    site.share(&["demo/a:read", "demo/scopes.ada:read"]);
    let list = bearer(live("scopes.ada"), ROOT);
    let _list = Sse::open_with(site.server.connect(), &list);
    let mut sse = site.follow(live("a"));
    site.share(&[]);
    sse.ends();
}

#[test]
fn the_readers_of_a_user_leave_their_scope_stream_when_they_end() {
    let site = Site::new();
    site.share(&BOTH);
    let sse = site.follow(read_both("sse"));
    site.wait_for_readers(LIST, 1);
    drop(sse);
    site.wait_for_readers(LIST, 0);
}

#[test]
fn a_removal_ends_an_upload_with_403() {
    let site = Site::new();
    site.share(&BOTH);
    let [mut removed, mut kept] = ["a", "b"].map(|id| {
        let mut connection = site.server.connect();
        let head = format!(
            "POST /demo/{id} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\
             Content-Type: application/json\r\nContent-Length: 2\r\n\r\n1",
            site.ada
        );
        connection.write(head.as_bytes());
        connection
    });
    eventually("an upload follows the list", || {
        site.root(get(format!("{LIST}/info"))).value()["live_readers"] != 0
    });
    site.share(&ONLY_B);
    detail(removed.answer("POST"));
    kept.write(b"2");
    kept.answer("POST").expect(204);
    assert_eq!([site.messages("a"), site.messages("b")], [json!([0]), json!([0, 12])]);
}

#[test]
fn a_removal_ends_a_held_append_with_403() {
    let site = Site::new();
    site.share(&BOTH);
    let producer = json!({ "id": "p", "epoch": 0, "seq": 1 });
    let early = |id| json!({ "stream": id, "messages": [2], "producer": producer });
    let mut single = site.begin(post("/demo/a").json("2").producer("p", 0, 1));
    let mut many = site.begin(append_many(&json!([early("a"), early("b")])));
    site.wait_for_metric("headwater_held_appends 2");
    site.share(&ONLY_B);
    assert!(detail(single.answer("POST")).contains("no longer allows"));
    // The other request now waits for the predecessor in `b`.
    site.root(post("/demo/b").json("1").producer("p", 0, 0)).expect(200);
    assert_eq!(statuses(many.answer("POST"), "results"), [403, 200]);
    assert_eq!([site.messages("a"), site.messages("b")], [json!([0]), json!([0, 1, 2])]);
}

#[test]
fn a_removal_cuts_a_download() {
    const PART_BYTES: usize = 4 << 20;
    const PARTS: usize = 8;
    let site = Site::new();
    site.root(put("/demo/long").text("")).expect(201);
    for _ in 0..PARTS {
        site.root(post("/demo/long").text("x".repeat(PART_BYTES))).expect(204);
    }
    site.share(&["demo/long:read", "demo/a:read"]);
    let mut download = site.begin(get("/demo/long/download"));
    download.answer_head().expect(200);
    let mut witness = site.follow(live("a"));
    site.share(&[]);
    witness.ends();
    site.ada(head("/demo/long")).expect(403);
    assert!(download.rest_until_cut() < PARTS * PART_BYTES);
}
