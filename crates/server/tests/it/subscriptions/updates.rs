//! `PATCH` and `seek` (§25.8).

use serde_json::json;

use super::receiver::Receiver;
use super::{
    BASE_SUB, SUB, pending_pull, pending_webhook, pull, ranges, wake_events, webhook, with,
};
use crate::support::{RESTARTS, delete, has_members};

#[test]
fn a_new_url_gets_the_pending_messages_at_once_and_fences_the_old_receiver() {
    let ((mut server, _, old), new) = (pending_webhook(), Receiver::new());
    let failed = old.next().answer(500, "");
    SUB.failure(&server);
    server.restart();
    assert_eq!(SUB.failure(&server), "the receiver answered 500");
    assert_eq!(SUB.send_patch(&server, &webhook(&new.url()))["status"], "active");
    assert_eq!(ranges(&new.next().done()), ["a -1..3"]);
    SUB.heartbeat(&server, &failed).problem(409, "FENCED");
    for restart in RESTARTS {
        restart(&mut server);
        server.send(SUB.put(&webhook(&new.url()))).expect(200);
    }
    old.gets_no_connection();
}

#[test]
fn a_paused_subscription_finishes_its_lease_and_begins_no_wake() {
    let (mut server, _) = pending_pull();
    let wake = SUB.claim(&server);
    SUB.send_patch(&server, &json!({ "paused": true }));
    server.write("a", "two");
    SUB.finish(&server, &wake, &[("a", 3)]);
    for restart in RESTARTS {
        restart(&mut server);
        has_members(&SUB.show(&server), &json!({ "status": "paused", "pending_streams": 1 }));
        server.send(SUB.claim_by("w")).problem(409, "SUBSCRIPTION_PAUSED");
    }
    wake_events(&server, 1);
    SUB.send_patch(&server, &json!({ "paused": false }));
    wake_events(&server, 2);
    assert_eq!(ranges(&SUB.claim(&server)), ["a 3..6"]);
}

#[test]
fn a_refused_patch_changes_nothing() {
    let (server, _, receiver) = pending_webhook();
    let _unanswered = receiver.next();
    let before = SUB.show(&server);
    for (member, value, code) in [
        ("pause", json!(true), "INVALID_REQUEST"),
        ("type", json!("pull-wake"), "INVALID_REQUEST"),
        ("pattern", json!("b*"), "INVALID_REQUEST"),
        ("streams", json!(["b"]), "INVALID_REQUEST"),
        ("wake_stream", json!("wakes"), "INVALID_REQUEST"),
        ("lease_ttl_ms", json!(1), "INVALID_REQUEST"),
        ("webhook", json!({ "url": "http://receiver.invalid" }), "WEBHOOK_URL_REJECTED"),
    ] {
        server.send(SUB.patch(&json!({ "paused": true, member: value }))).problem(400, code);
    }
    assert_eq!(SUB.show(&server), before);
    server.send(BASE_SUB.patch(&json!({}))).problem(404, "SUBSCRIPTION_NOT_FOUND");
}

#[test]
fn a_member_that_its_request_would_ignore_is_refused() {
    let (server, _) = pending_pull();
    let mut config = pull("*");
    config["retry_now"] = true.into();
    for request in [
        SUB.put(&config),
        SUB.put(&with(pull("*"), "paused", true)),
        SUB.post("claim", &json!({ "worker": "w", "lease_ttl_ms": 120_000 })),
        SUB.post("streams", &json!({ "streams": ["b"], "pattern": "c*" })),
        SUB.post(
            "seek",
            &json!({ "cursors": [{ "stream": "a", "offset": "now" }], "paused": true }),
        ),
    ] {
        server.send(request).problem(400, "INVALID_REQUEST");
    }
    let wake = SUB.claim(&server);
    let acks = json!([{ "stream": "a", "offset": wake["streams"][0]["tail_offset"] }]);
    server.send(SUB.as_worker("release", &wake, json!({ "acks": acks }))).expect(400);
}

#[test]
fn a_release_may_have_acks_without_an_offset_or_of_a_replaced_stream() {
    let (server, _) = pending_pull();
    let wake = SUB.claim(&server);
    let acks = json!([{ "stream": "", "offset": "" }, { "stream": "a", "offset": "-1" }]);
    server.send(SUB.as_worker("release", &wake, json!({ "acks": acks }))).expect(204);

    let wake = SUB.claim(&server);
    let acks = json!({ "acks": [{ "stream": "a", "offset": wake["streams"][0]["tail_offset"] }] });
    server.send(SUB.as_worker("ack", &wake, acks.clone())).expect(200);
    server.send(delete("/demo/a")).expect(204);
    server.create("/demo/a", "text/plain", "");
    server.send(SUB.as_worker("release", &wake, acks)).expect(204);
}

#[test]
fn a_request_may_have_empty_members_and_repeat_stored_values() {
    let (server, _) = pending_pull();
    for other in [json!({}), json!({ "url": "" }), json!({ "url": "https://example.com/" })] {
        server.send(SUB.put(&with(pull("*"), "webhook", other))).expect(200);
    }
    server.send(SUB.patch(&with(pull("*"), "webhook", json!({ "url": "" })))).expect(200);
    server.send(SUB.post("streams", &json!({ "streams": ["a"], "pattern": "*" }))).expect(204);
    for lease_ttl_ms in [SUB.show(&server)["lease_ttl_ms"].clone(), json!(0)] {
        server.write("a", "more");
        let claim = SUB.post("claim", &json!({ "worker": "w", "lease_ttl_ms": lease_ttl_ms }));
        let wake = server.send(claim).expect(200).value();
        let acks = json!([{ "stream": "a", "offset": wake["streams"][0]["tail_offset"] }]);
        server.send(SUB.as_worker("ack", &wake, json!({ "acks": acks }))).expect(200);
        server.send(SUB.as_worker("release", &wake, json!({ "acks": acks }))).expect(204);
    }
    SUB.send_patch(&server, &json!({ "paused": true }));
    server.send(SUB.put(&with(pull("*"), "paused", true))).expect(200);
    let seek = json!({ "cursors": [{ "stream": "a", "offset": "-1" }], "paused": true });
    server.send(SUB.post("seek", &seek)).expect(204);
}

#[test]
fn a_seek_replays_or_skips_messages_and_fences_the_current_wake() {
    let (server, _) = pending_pull();
    server.write("a", "two");
    SUB.finish(&server, &SUB.claim(&server), &[("a", 6)]);
    for (events, to, expected) in [(2, "3", "a 3..6"), (3, "oldest", "a 0..6")] {
        server.send(SUB.seek(&[("a", to)])).expect(204);
        wake_events(&server, events);
        let wake = SUB.claim(&server);
        assert_eq!(ranges(&wake), [expected]);
        server.send(SUB.seek(&[("a", "now")])).expect(204);
        SUB.heartbeat(&server, &wake).problem(409, "FENCED");
        assert_eq!(SUB.show(&server)["pending_streams"], 0);
    }
}

#[test]
fn a_seek_with_one_unreadable_offset_moves_no_cursor() {
    let (server, _) = pending_pull();
    server.text_stream("/demo/b", &["one", "two"]);
    server.publish("/ds/demo/b/snapshot/3", "one");
    for (bad, status, code) in [
        (("b", "-1"), 410, "OFFSET_TRIMMED"),
        (("b", "4"), 400, "OFFSET_NOT_A_BOUNDARY"),
        (("b", "7"), 409, "INVALID_OFFSET"),
        (("b", "0000000000000000_0000000000000003"), 400, "INVALID_OFFSET"),
        (("wakes", "now"), 409, "INVALID_OFFSET"),
        (("missing", "0"), 404, "STREAM_NOT_FOUND"),
    ] {
        server.send(SUB.seek(&[("a", "now"), bad])).problem(status, code);
    }
    assert_eq!(SUB.ranges(&server), ["a -1..3", "b 3..6"]);
}
