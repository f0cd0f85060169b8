//! Requests with many wakes, and bad input.

use serde_json::{Value, json};

use super::{LEASED, SUB, ack_body, claim, config, pending, release, wakes};
use crate::metrics::check;
use crate::subscriptions::{Subscription, with};
use crate::support::{Answer, has_members, offset};

fn results(answer: Answer) -> Vec<Value> {
    answer.expect(200).value()["results"].as_array().unwrap().clone()
}

#[test]
fn each_wake_of_a_request_has_its_own_result() {
    let (server, _) = pending(&["in.a", "in.b", "in.c", "in.d", "in.e", "in.f"]);
    let [finished, ended, beyond, running, replaced, foreign] = claim(&server);
    server.send(release(&ended)).expect(204);
    let mut of_other_incarnation = ack_body(&replaced, Some(3), true);
    of_other_incarnation["acks"][0]["incarnation"] = ended["streams"][0]["incarnation"].clone();
    let mut of_other_stream = ack_body(&foreign, Some(3), true);
    of_other_stream["acks"][0]["stream"] = "in.b".into();
    let body = json!({ "wakes": [
        ack_body(&finished, Some(3), true),
        ack_body(&ended, Some(3), true),
        ack_body(&beyond, Some(9), true),
        of_other_incarnation,
        of_other_stream,
        ack_body(&running, Some(3), false),
    ] });
    let expected = [
        json!({ "status": 200, "ok": true, "next_wake": false }),
        json!({ "status": 409, "ok": false, "code": "FENCED" }),
        json!({ "status": 409, "code": "INVALID_OFFSET" }),
        json!({ "status": 200, "next_wake": true, "skipped": ["in.e"] }),
        json!({ "status": 400, "code": "INVALID_REQUEST" }),
        json!({ "status": 200, "next_wake": false }),
    ];
    let got = results(server.send(SUB.post("ack", &body)));
    assert_eq!(got.len(), expected.len());
    got.iter().zip(&expected).for_each(|(got, expected)| has_members(got, expected));
    assert_eq!(
        SUB.ranges(&server),
        ["in.a 3..3", "in.b -1..3", "in.c -1..3", "in.d 3..3", "in.e -1..3", "in.f -1..3"]
    );
    let releases = [finished, beyond, running, foreign].map(|it| json!({ "lease": it["lease"] }));
    let got = results(server.send(SUB.post("release", &json!({ "wakes": releases }))));
    assert_eq!(got.iter().map(|it| it["status"].clone()).collect::<Vec<_>>(), [409, 204, 204, 204]);
    check(&server, &[(LEASED, 0.0)]);
}

#[test]
fn a_malformed_ack_or_release_is_400_and_changes_nothing() {
    let (server, _) = pending(&["in.a"]);
    let other_pool = Subscription("/-/subscriptions/demo/other");
    other_pool.create(&server, &config());
    let of_other_pool = wakes(server.send(other_pool.claim_ready(1))).pop().unwrap();
    let [wake] = claim(&server);
    let done = ack_body(&wake, None, true);
    let many = (2..1_003).map(|generation| json!({ "wake_id": "w", "generation": generation }));
    for body in [
        json!({}),
        json!({ "lease": 1 }),
        json!({ "lease": "hwp_1" }),
        ack_body(&of_other_pool, None, true),
        json!({ "wakes": [] }),
        json!({ "wakes": [1] }),
        json!({ "wakes": [done, {}] }),
        json!({ "wakes": [done, done] }),
        json!({ "wakes": [done], "done": true }),
        json!({ "wakes": many.collect::<Value>() }),
        with(done.clone(), "acks", json!([{ "stream": "in.a" }])),
    ] {
        for verb in ["ack", "release"] {
            let answer = server.send(SUB.post(verb, &body));
            assert_eq!(answer.status, 400, "{verb} {body}");
        }
    }
    server.send(SUB.post("release", &ack_body(&wake, Some(3), false))).expect(400);
    let cursor = json!({ "acks": [{ "stream": "in.a", "offset": offset(3) }] });
    server.send(SUB.as_worker("callback", &wake, cursor)).expect(400);
    check(&server, &[(LEASED, 2.0)]);
    assert_eq!(SUB.ranges(&server), ["in.a -1..3"]);
}

#[test]
fn a_claim_needs_a_worker_and_a_limit_of_1_to_500() {
    let (server, _) = pending(&["in.a"]);
    let limits = [json!(null), json!(0), json!(501), json!(-1), json!(1.5), json!("1")];
    let bodies = limits.map(|limit| json!({ "worker": "w", "limit": limit }));
    for body in bodies.iter().chain([&json!({ "limit": 1 })]) {
        server.send(SUB.post("claim", body)).problem(400, "INVALID_REQUEST");
    }
    claim::<1>(&server);
}

#[test]
fn a_pool_has_no_destination_and_keeps_its_type() {
    let (server, _) = pending(&[]);
    let webhook = json!({ "url": "https://example.com" });
    for (member, value) in [("wake_stream", json!("wakes")), ("webhook", webhook)] {
        server.send(SUB.put(&with(config(), member, value.clone()))).expect(400);
        server.send(SUB.patch(&json!({ member: value }))).expect(400);
    }
    server.send(SUB.put(&json!({ "pattern": "in.*" }))).expect(400);
    server.send(SUB.patch(&json!({ "type": "pull-wake" }))).expect(400);
    server.send(SUB.put(&config())).expect(200);
    SUB.send_patch(&server, &config());
}
