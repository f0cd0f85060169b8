//! A backend can still change a user's scopes when the bucket is full.

use serde_json::json;

use super::{LIST, Site, append_many, statuses};
use crate::support::{delete, get, post, put};

const FULL: &str = "BUCKET_BYTES_LIMIT";

impl Site {
    fn set_limits(&self, limits: &serde_json::Value) {
        self.root(put("/-/limits/demo").json(limits.to_string())).expect(200);
    }

    fn stored_bytes(&self) -> u64 {
        self.root(get("/-/usage/demo")).expect(200).value()["stored_bytes"].as_u64().unwrap()
    }

    /// Appends to a new stream until the bucket has stored exactly `bytes`.
    fn fill_to(&self, bytes: u64) {
        self.root(put("/demo/filler").text("")).expect(201);
        while let rest @ 1.. = bytes - self.stored_bytes() {
            let len = usize::try_from(rest.min(1 << 20)).unwrap();
            self.root(post("/demo/filler").text("x".repeat(len))).expect(204);
        }
    }
}

#[test]
fn each_request_can_create_and_append_to_a_scope_stream_in_a_full_bucket() {
    let mut site = Site::new();
    site.share(&["demo/a:read,delete", "demo/b:read,delete"]);
    site.set_limits(&json!({ "max_bytes": 10 }));
    site.server.restart();
    let before = site.stored_bytes();

    site.share(&["demo/b:read,delete"]);
    site.ada(get("/demo/a")).expect(403);
    site.ada(get("/demo/b")).expect(200);
    assert!(site.stored_bytes() > before, "the list counts as usage");

    let list = json!({ "scopes": [] });
    site.root(put("/demo/scopes.bob").json(list.to_string())).expect(201);
    site.root(post("/ds/demo/scopes.bob").json(list.to_string())).expect(204);
    let appends = json!([
        { "stream": "scopes.bob", "messages": [list] },
        { "stream": "a", "messages": [1] },
        { "stream": "teams.blue", "messages": [list], "create": true },
        { "stream": "new", "messages": [1], "create": true },
    ]);
    assert_eq!(statuses(site.root(append_many(&appends)), "results"), [204, 507, 201, 507]);
    site.root(post("/demo/a").json("1")).problem(507, FULL);
    site.root(put("/demo/scopes").json("")).problem(507, FULL);
    site.ada(delete("/demo/b")).expect(204);
}

#[test]
fn scope_streams_are_refused_at_three_times_the_limit_plus_16_mib() {
    let site = Site::new();
    site.share(&[]);
    site.fill_to(3 * 1_000 + (16 << 20) - 1);
    site.set_limits(&json!({ "max_bytes": 1_000 }));
    site.share(&["demo/a:read"]);

    let list = json!({ "scopes": [] });
    site.root(post(LIST).json(list.to_string())).problem(507, FULL);
    site.root(put("/demo/scopes.bob").json("")).problem(507, FULL);
    let appends = json!([{ "stream": "scopes.ada", "messages": [list] }]);
    assert_eq!(statuses(site.root(append_many(&appends)), "results"), [507]);
    site.ada(get("/demo/a")).expect(200);
}

#[test]
fn the_limit_of_streams_holds_for_scope_streams() {
    let site = Site::new();
    site.set_limits(&json!({ "max_bytes": 1, "max_streams": 3 }));
    site.root(put(LIST).json("")).problem(409, "BUCKET_STREAM_LIMIT");
}
