//! A redaction ends no lease, and removes the bytes from what a pool shows.

use serde_json::json;

use super::{ack_body, claim, pending};
use crate::redactions::redaction;
use crate::subscriptions::SUB;
use crate::support::{get, offset};

const SECRET: &str = "4111-1111-2222-3333";

#[test]
fn a_worker_ends_its_turn_after_a_redaction_and_its_next_wake_has_masked_messages() {
    let (server, _) = pending(&["in.a"]);
    let [wake] = claim(&server);
    let old = wake["streams"][0]["incarnation"].as_str().unwrap();
    server.write("in.a", SECRET);
    server.send(redaction("/demo/in.a", 3)).expect(200);

    let cursors = json!([{ "stream": "in.a", "offset": offset(3), "incarnation": old }]);
    let seek = server.send(SUB.post("seek", &json!({ "cursors": cursors })));
    assert_eq!(seek.problem(409, "STREAM_REPLACED").value()["redacted"], true);
    let wakes = json!([{ "lease": wake["lease"], "acks": cursors, "done": true }]);
    let ack = json!({ "wakes": wakes, "claim": { "worker": "first", "limit": 1 } });
    let next = server.send(SUB.post("ack", &ack)).expect(200).value();
    let link = &next["wakes"][0]["streams"][0];
    assert_eq!(link["acked_offset"], offset(3));
    assert_eq!(link["incarnation"], format!("{old}.1"));
    // This is the base64 of 19 times `x`.
    assert_eq!(next["streams"][0]["messages"], json!(["eHh4eHh4eHh4eHh4eHh4eHh4eA=="]));
}

#[test]
fn a_redaction_drops_the_errors_that_workers_have_reported() {
    let (server, _) = pending(&[]);
    server.write("in.a", SECRET);
    let [wake] = claim(&server);
    let mut failure = ack_body(&wake, None, true);
    failure["error"] = format!("cannot charge {SECRET}").into();
    server.send(SUB.post("ack", &failure)).expect(200);
    let shows_secret = || server.send(get(SUB.0)).expect(200).text().contains(SECRET);
    assert!(shows_secret());
    server.send(redaction("/demo/in.a", 0)).expect(200);
    assert!(!shows_secret());
}
