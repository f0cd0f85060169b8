//! Pending messages that are discarded (§25.2).

use serde_json::{Value, json};

use super::{FIRST_RETRY, SUB, pending_pull, pending_webhook, ranges};
use crate::clock::HOUR;
use crate::metrics::{check, reaches};
use crate::rules::apply_rules;
use crate::support::{delete, get, offset, put};

const TRIMMED: &str = r#"headwater_subscription_discarded_bytes_total{cause="retention"}"#;
const DELETED: &str = r#"headwater_subscription_discarded_bytes_total{cause="deletion"}"#;

fn discarded(from: u64, to: u64) -> Value {
    json!({ "from_offset": offset(from), "to_offset": offset(to) })
}

#[test]
fn a_wake_has_a_readable_offset_and_the_gap_after_any_kind_of_trim() {
    for requests in [
        vec![put("/ds/demo/a/snapshot/3").text("one")],
        vec![put("/demo/a/snapshot/3").text("one"), put("/demo/a/retention/3")],
        vec![
            put("/demo/a/retention-rule")
                .header("Stream-Retention", "max-messages=1, max-unacked-age=1ms"),
        ],
    ] {
        let (server, clock) = pending_pull();
        server.write("a", "two");
        for request in requests {
            server.send(request).expect(204);
        }
        apply_rules(&server, &clock, 0);
        reaches(&server, TRIMMED, 3.0);
        let wake = SUB.claim(&server);
        let link = &wake["streams"][0];
        assert_eq!(link["discarded"], discarded(0, 3));
        let [from, incarnation] =
            ["acked_offset", "incarnation"].map(|it| link[it].as_str().unwrap());
        let page = server.send(get(format!("/demo/a?offset={from}&incarnation={incarnation}")));
        assert_eq!(page.text(), "two");
        SUB.finish(&server, &wake, &[("a", 6)]);
        assert!(SUB.show(&server)["streams"][0]["discarded"].is_null());
        check(&server, &[(TRIMMED, 3.0)]);
    }
}

#[test]
fn a_stream_with_a_template_starts_at_offset_0_without_a_gap() {
    let (server, _) = pending_pull();
    server.publish("/ds/demo/a/snapshot/0", "template");
    let wake = SUB.claim(&server);
    assert_eq!(ranges(&wake), ["a 0..3"]);
    assert!(wake["streams"][0]["discarded"].is_null());
}

#[test]
fn a_retry_after_a_trim_beyond_its_tail_is_a_new_wake_that_reports_the_gap() {
    let (server, clock, receiver) = pending_webhook();
    receiver.next().answer(500, "");
    SUB.failure(&server);
    server.write("a", "two");
    server.publish("/ds/demo/a/snapshot/6", "all");
    clock.pass(FIRST_RETRY);
    let wake = receiver.next().done();
    assert_eq!((ranges(&wake), &wake["generation"]), (vec!["a 6..6".into()], &json!(2)));
    assert_eq!(wake["streams"][0]["discarded"], discarded(0, 6));
    receiver.gets_no_connection();
}

#[test]
fn a_retry_omits_a_stream_that_was_deleted_and_the_metric_counts_it() {
    let (server, clock, receiver) = pending_webhook();
    receiver.next().answer(500, "");
    SUB.failure(&server);
    server.write("b", "x");
    server.send(delete("/demo/a")).expect(204);
    reaches(&server, DELETED, 3.0);
    clock.pass(FIRST_RETRY);
    assert_eq!(ranges(&receiver.next().done()), ["b -1..1"]);
}

#[test]
fn pending_messages_that_expire_while_the_server_is_down_are_counted() {
    let (mut server, clock) = pending_pull();
    for id in ["acked", "unseen"] {
        server.send(put(format!("/demo/{id}")).header("Stream-TTL", 60).text("one")).expect(201);
    }
    SUB.finish(&server, &SUB.claim(&server), &[("acked", 3)]);
    server.append("/demo/acked", "text/plain", "x");
    server.restart_after(|| clock.pass(HOUR));
    reaches(&server, DELETED, 4.0);
}

#[test]
fn a_fork_or_a_copy_that_begins_trimmed_reports_its_gap_and_counts_no_loss() {
    let (server, _) = pending_pull();
    SUB.finish(&server, &SUB.claim(&server), &[("a", 3)]);
    server.publish("/ds/demo/a/snapshot/3", "one");
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a")).expect(201);
    let copy = put("/demo/copy").header("Stream-Start-Offset", 3).header("Stream-Copy-Of", "a");
    server.send(copy).expect(201);
    let wake = SUB.claim(&server);
    assert_eq!([1, 2].map(|at| &wake["streams"][at]["discarded"]), [&discarded(0, 3); 2]);
    check(&server, &[(TRIMMED, 0.0)]);
}
