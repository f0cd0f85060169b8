//! `{stream}/restore`: the operator's writes, which no limit of a bucket refuses or counts.

use serde_json::json;

use crate::audit_log::newest;
use crate::auth::{ROOT, bearer, server, token};
use crate::batch::frames;
use crate::support::{Headwater, RESTARTS, SURFACES, delete, get, has_members, offset, post, put};

const FRAMES: &str = "application/vnd.headwater.frames";

#[test]
fn restored_bytes_count_as_stored_only_and_pass_the_limits_of_the_bucket() {
    let mut server = Headwater::start();
    server.send(put("/-/limits/demo").json(r#"{"max_bytes":0,"max_streams":0}"#)).expect(200);
    server.send(put("/demo/a/restore").text("").header("Stream-Start-Offset", 10)).expect(201);
    has_members(&newest(&server), &json!({ "action": "restore_stream", "bucket_id": "demo" }));
    server.send(post("/demo/a/restore").typed(FRAMES, b"\0\0\0\x02ab\0\0\0\x01c")).expect(204);
    server.send(post("/demo/a/restore").text("de")).has(&[("stream-next-offset", &offset(15))]);
    server.publish("/demo/a/restore/snapshot/12", "a long snapshot");
    server.send(post("/demo/a").text("x")).problem(507, "BUCKET_BYTES_LIMIT");
    server.send(delete("/-/limits/demo")).expect(204);
    server.append("/demo/a", "text/plain", "x");
    let usage = |server: &Headwater| server.send(get("/-/usage/demo")).value();
    for restart in RESTARTS {
        restart(&mut server);
        has_members(&usage(&server), &json!({ "stored_bytes": 21, "appended_bytes": 1 }));
    }
    assert_eq!(server.send(get("/demo/a?offset=12")).text(), "cdex");
    server.send(delete("/demo/a")).expect(204);
    server.restart();
    has_members(&usage(&server), &json!({ "stored_bytes": 0, "appended_bytes": 1 }));
}

#[test]
fn each_frame_is_one_json_message_and_a_bad_request_stores_nothing() {
    let server = Headwater::start();
    for (no, (prefix, mark)) in SURFACES.into_iter().enumerate() {
        let (stream, path) = (format!("{prefix}/{no}"), format!("{prefix}/{no}{mark}/restore"));
        server.send(post(&path).json("1")).problem(404, "STREAM_NOT_FOUND");
        server.send(put(&path).json("[1]")).problem(400, "INVALID_REQUEST");
        server.send(put(&path).json("")).expect(201);
        for (request, status) in [
            (post(&path).typed(FRAMES, b"\0\0\0\x011\0\0\0\x01{"), 400),
            (post(&path).typed(FRAMES, b"\0\0\0\x021"), 400),
            (post(&path).json(""), 400),
            (post(&path).json("1").producer("p", 0, 0), 400),
            (post(&path).json("1").header("Stream-Expected-Offset", 9), 409),
            (post(&path).typed(FRAMES, b"\0\0\0\x03[1]\0\0\0\x012"), 204),
        ] {
            server.send(request).expect(status);
        }
        assert_eq!(server.send(get(stream)).value(), json!([[1], 2]));
    }
}

#[test]
fn only_the_operator_may_restore() {
    let server = server();
    let customer = token(&server, &["demo:admin"]);
    for (request, status) in [
        (put("/demo/a/restore").text(""), 201),
        (post("/demo/a/restore").text("x"), 204),
        (put("/demo/a/restore/snapshot/1").text("s"), 204),
    ] {
        server.send(bearer(request.clone(), &customer)).expect(403);
        server.send(bearer(request, ROOT)).expect(status);
    }
}

#[test]
fn the_stream_limit_of_the_server_applies() {
    let server = Headwater::with(|config| config.limits.quotas.streams_max = Some(1));
    server.send(put("/demo/a/restore")).expect(201);
    server.send(put("/demo/b/restore")).problem(409, "STREAM_LIMIT");
}

#[test]
fn restored_appends_keep_their_keys_and_do_not_count() {
    let mut server = Headwater::start();
    server.create("/demo/a", "application/json", "");
    let restore = |append: serde_json::Value, is_atomic| {
        let request = json!({ "appends": [append], "atomic": is_atomic }).to_string();
        post("/demo/a/restore/appends").typed(FRAMES, frames(&[&request]))
    };
    let key = json!({ "id": "pay-1", "epoch": 0, "seq": 0 });
    let keyed = json!({ "stream": "a", "messages": [1, 2], "producer": key });
    for refused in [
        restore(keyed.clone(), false),
        restore(json!({ "stream": "b", "messages": [1], "create": true }), true),
        restore(json!({ "stream": "a", "messages": [1], "attrs": {} }), true),
    ] {
        server.send(refused).problem(400, "INVALID_REQUEST");
    }
    let leased = restore(keyed.clone(), true).header("Stream-Lease", "any");
    server.send(leased).problem(400, "INVALID_HEADER");
    server.send(restore(keyed, true)).expect(200);
    for restart in RESTARTS {
        let retry = post("/demo/a").json("[1,2]").producer("pay-1", 0, 0);
        server.send(retry).expect(204).has(&[("stream-record-next", "2")]);
        restart(&mut server);
        assert_eq!(server.send(get("/-/usage/demo")).value()["appended_bytes"], 0);
    }
    assert_eq!(server.send(get("/demo/a")).text(), "[1,2]");
}
