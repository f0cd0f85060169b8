//! `Stream-Lease` on writes.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{
    LEASE, LEASED, SUB, claim, config, finish, heartbeat, leased, pending, release, server_with,
    wakes,
};
use crate::metrics::reaches;
use crate::subscriptions::{BASE_SUB, Subscription};
use crate::support::{Headwater, Request, delete, get, head, post, put, request};

/// A write to a stream. Its method and path are as in `/-/openapi.json`.
struct Write {
    method: &'static str,
    resource: &'static str,
    query: &'static str,
    complete: fn(Request) -> Request,
}

const fn write(
    method: &'static str,
    resource: &'static str,
    complete: fn(Request) -> Request,
) -> Write {
    Write { method, resource, query: "", complete }
}

/// They need a stream that does not exist.
const CREATES: [Write; 3] = [
    write("PUT", "", |it| it.json("1")),
    write("PUT", "", |it| it.header("Stream-Forked-From", "/demo/in.a")),
    write("PUT", "/restore", |it| it.json("")),
];

/// They need a stream with two messages, and a snapshot between them.
const CHANGES: [Write; 13] = [
    write("POST", "", |it| it.json("3")),
    write("POST", "", |it| it.header("Stream-Closed", "true")),
    write("DELETE", "", |it| it),
    write("POST", "/append-batch", |it| it.json("\0\0\0\x013\0\0\0\x014")),
    write("POST", "/restore", |it| it.json("3")),
    write("PUT", "/attrs", |it| it.json(r#"{"a":1}"#)),
    write("PATCH", "/attrs", |it| it.json(r#"{"a":1}"#)),
    write("PUT", "/retention-rule", |it| it.header("Stream-Retention", "max-age=1d")),
    write("PUT", "/retention/{offset}", |it| it),
    Write { query: "?record=1", ..write("PUT", "/retention", |it| it) },
    write("PUT", "/snapshot/{offset}", |it| it.text("later")),
    write("PUT", "/restore/snapshot/{offset}", |it| it.text("later")),
    Write { query: "?record=2", ..write("PUT", "/snapshot", |it| it.text("later")) },
];

/// An ended and a running lease of a new pool on the streams below `root`.
fn leases(server: &Headwater, pool: Subscription, root: &str) -> [Value; 2] {
    pool.create(server, &config());
    for name in ["in.a", "in.b"] {
        server.create(&format!("{root}/{name}"), "text/plain", "one");
    }
    let [ended, running]: [_; 2] = wakes(server.send(pool.claim_ready(2))).try_into().unwrap();
    server.send(pool.release(&ended)).expect(204);
    [ended, running]
}

#[test]
fn each_write_refuses_an_ended_lease_and_accepts_a_running_one() {
    let (server, _) = server_with(|_| {});
    let (of_bucket, of_base) =
        (leases(&server, SUB, "/demo"), leases(&server, BASE_SUB, "/v1/stream"));
    for (root, prefix, mark, [ended, running]) in [
        ("/demo/a", "", "", &of_bucket),
        ("/demo/b", "/ds", "", &of_bucket),
        ("/v1/stream/a", "", "/~", &of_base),
    ] {
        for (no, write) in CREATES.iter().chain(&CHANGES).enumerate() {
            let stream = format!("{root}{no}");
            if no >= CREATES.len() {
                server.create(&stream, "application/json", "[1,2]");
                server.publish(&format!("{stream}{mark}/snapshot/2"), "first");
            }
            let state = || {
                let mut headers = server.send(head(&stream)).headers;
                headers.retain(|(name, _)| name.starts_with("stream-"));
                let attributes = server.send(get(format!("{stream}{mark}/attrs")));
                (headers, (attributes.status == 200).then_some(attributes.body))
            };
            let Write { method, resource, query, complete } = write;
            let at = if resource.contains("snapshot") { "4" } else { "2" };
            let (mark, resource) =
                (if resource.is_empty() { "" } else { mark }, resource.replace("{offset}", at));
            let target = format!("{prefix}{stream}{mark}{resource}{query}");
            let send = |wake| server.send(leased(complete(request(method, &target)), wake));
            let before = state();
            let refused = send(ended);
            assert_eq!(refused.status, 409, "{method} {target}: {}", refused.shown());
            refused.problem(409, "FENCED");
            assert_eq!(state(), before, "{method} {target}");
            let accepted = send(running);
            assert!(accepted.status < 300, "{method} {target}: {}", accepted.shown());
            assert_ne!(state(), before, "{method} {target}");
        }
    }
}

#[test]
fn the_tested_writes_are_all_routes_that_write_to_a_stream() {
    let document = Headwater::start().send(get("/-/openapi.json")).value();
    let mut routes = BTreeSet::new();
    for (path, operations) in document["paths"].as_object().unwrap() {
        let Some(resource) = path.strip_prefix("/{bucket}/{stream}") else { continue };
        let methods = ["PUT", "POST", "PATCH", "DELETE"].into_iter();
        let served = methods.filter(|method| operations.get(method.to_lowercase()).is_some());
        routes.extend(served.map(|method| (method, resource)));
    }
    let tested = CREATES.iter().chain(&CHANGES).map(|write| (write.method, write.resource));
    let refused_with_any_lease =
        [("DELETE", "/snapshot/{offset}"), ("POST", "/restore/appends"), ("POST", "/redactions")];
    assert_eq!(routes, tested.chain(refused_with_any_lease).collect());
}

#[test]
fn a_lease_covers_all_appends_of_a_request() {
    let (server, _) = server_with(|_| {});
    let [ended, running] = leases(&server, SUB, "/demo");
    server.create("/demo/old", "application/json", "");
    for is_atomic in [false, true] {
        let new = format!("new-{is_atomic}");
        let appends = json!([
            { "stream": "old", "messages": [1] },
            { "stream": new, "messages": [1], "create": {} },
        ]);
        let body = json!({ "appends": appends, "atomic": is_atomic });
        let append = post("/-/append/demo").json(body.to_string());
        server.send(leased(append.clone(), &ended)).problem(409, "FENCED");
        server.send(head(format!("/demo/{new}"))).expect(404);
        server.send(leased(append, &running)).expect(200);
        server.send(head(format!("/demo/{new}"))).expect(200);
    }
    assert_eq!(server.send(get("/demo/old")).text(), "[1,1]");
}

#[test]
fn a_producers_duplicate_succeeds_after_the_lease_and_its_next_append_does_not() {
    let (server, _) = pending(&["in.a"]);
    server.create("/demo/s", "application/json", "");
    let [wake] = claim(&server);
    let send = |request| server.send(leased(request, &wake));
    let append = |seq| post("/demo/s").json("1").producer("p", 0, seq);
    let batch = |frames| post("/demo/s/append-batch").json("\0\0\0\x011".repeat(frames));
    let many = |seq| {
        let producer = json!({ "id": "p", "epoch": 0, "seq": seq });
        let body = json!({ "appends": [{ "stream": "s", "messages": [1], "producer": producer }] });
        post("/-/append/demo").json(body.to_string())
    };
    send(append(0)).expect(200);
    finish(&server, &wake, Some(3));
    send(append(0)).expect(204);
    assert!(send(batch(1).producer("p", 0, 0)).status < 300);
    assert_eq!(send(many(0)).expect(200).value()["results"][0]["status"], 204);
    for refused in [append(1), batch(2).producer("p", 0, 0), many(1)] {
        send(refused).problem(409, "FENCED");
    }
    assert_eq!(server.send(get("/demo/s")).text(), "[1]");
}

#[test]
fn each_end_of_a_lease_fences_its_writes() {
    for end in ["done", "release", "expiry", "seek", "deletion", "re-creation"] {
        let (server, clock) = pending(&["in.a"]);
        let [wake] = claim(&server);
        server.send(leased(put("/demo/s").text("one"), &wake)).expect(201);
        match end {
            "done" => drop(finish(&server, &wake, None)),
            "release" => drop(server.send(release(&wake)).expect(204)),
            "expiry" => clock.pass(LEASE),
            "seek" => drop(server.send(SUB.seek(&[("in.a", "now")])).expect(204)),
            _ => drop(server.send(delete(SUB.0)).expect(204)),
        }
        reaches(&server, LEASED, 0.0);
        if end == "re-creation" {
            SUB.create(&server, &config());
            assert_eq!(claim::<1>(&server)[0]["generation"], wake["generation"]);
            server.send(heartbeat(&wake)).problem(409, "FENCED");
        }
        server.send(leased(post("/demo/s").text("two"), &wake)).problem(409, "FENCED");
    }
}

#[test]
fn a_lease_that_cannot_apply_is_never_ignored_by_a_write() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    server.send(put("/other")).expect(201);
    let many = |path| post(path).json(r#"{"appends":[{"stream":"s","messages":[1],"create":{}}]}"#);
    let lease = wake["lease"].as_str().unwrap();
    for malformed in ["", "undefined", &lease[..20], wake["token"].as_str().unwrap()] {
        for request in [put("/demo/s"), post("/demo/in.a").text("x"), many("/-/append/demo")] {
            server.send(request.header("Stream-Lease", malformed)).problem(400, "INVALID_HEADER");
        }
    }
    for request in [
        put("/other/s"),
        put("/v1/stream/s"),
        many("/-/append/other"),
        leased(put("/demo/s"), &wake),
        put("/third"),
        delete("/other"),
        delete(SUB.0),
        SUB.link(&["s"]),
    ] {
        server.send(leased(request, &wake)).problem(400, "INVALID_HEADER");
    }
    finish(&server, &wake, Some(3));
    assert_eq!(server.send(leased(get("/demo/in.a"), &wake)).expect(200).text(), "one");
    let read = post("/-/read/demo").json(r#"{"streams":{"in.a":"-1"}}"#);
    server.send(leased(read, &wake)).expect(200);
}
