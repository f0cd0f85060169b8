//! The requests that set no alarm, and the stored format of the first one.

use serde_json::{Value, json};

use super::{SUB, ack_body, alarm_body, claim, finish_with_alarm, pending, release, seek_alarm};
use crate::clock::{HOUR, START};
use crate::subscriptions::{Subscription, pull, with};
use crate::support::{Headwater, has_members, offset};

const AT: u64 = START + HOUR;

/// The flag of alarms in the manifest.
fn has_format_of_alarms(server: &Headwater) -> bool {
    std::fs::read(server.config().data_dir.join("MANIFEST")).unwrap()[12] & 4 != 0
}

#[test]
fn an_invalid_or_misplaced_alarm_is_400_and_changes_nothing() {
    let (server, _) = pending(&["in.a", "in.b"]);
    let [a, b] = claim(&server);
    let before = SUB.show(&server);
    let refused = |request| {
        let problem = server.send(request).problem(400, "INVALID_REQUEST").value();
        assert!(problem["detail"].as_str().unwrap().contains("alarm_at_ms"), "{problem}");
    };
    for alarm in [json!(-1), json!(1.5), json!("1"), json!(true), json!(1_u64 << 53)] {
        let wakes = [alarm_body(&a, 3, AT, true), alarm_body(&b, 3, alarm.clone(), true)];
        refused(SUB.post("ack", &json!({ "wakes": wakes })));
        refused(seek_alarm("in.a", alarm));
    }
    for alarm in [AT, 0] {
        refused(SUB.post("release", &alarm_body(&a, 0, alarm, true)));
        refused(SUB.post("ack", &with(ack_body(&a, Some(3), true), "alarm_at_ms", alarm)));
    }
    let cursors = json!([{ "stream": "in.a", "offset": "now" }]);
    refused(SUB.post("seek", &json!({ "cursors": cursors, "alarm_at_ms": AT })));
    assert_eq!(SUB.show(&server), before);
    assert!(!has_format_of_alarms(&server));
}

#[test]
fn a_worker_may_send_its_whole_wake_back() {
    let (server, _) = pending(&["in.a"]);
    server.send(seek_alarm("in.a", 1)).expect(204);
    let [wake] = claim(&server);
    server.send(SUB.post("release", &wake)).expect(204);
}

#[test]
fn other_types_of_subscriptions_refuse_alarms() {
    let (server, _) = pending(&[]);
    let other = Subscription("/-/subscriptions/demo/other");
    other.create(&server, &pull("other.*"));
    server.write("other.a", "one");
    let wake = server.send(other.post("claim", &json!({ "worker": "w" }))).expect(200).value();
    let cursors = json!([{ "stream": "other.a", "offset": offset(3), "alarm_at_ms": AT }]);
    let ack =
        json!({ "wake_id": wake["wake_id"], "generation": wake["generation"], "acks": cursors });
    let token = format!("Bearer {}", wake["token"].as_str().unwrap());
    for request in [
        other.post("ack", &ack).header("Authorization", &token),
        other.post("release", &ack).header("Authorization", &token),
        other.post("seek", &json!({ "cursors": cursors })),
    ] {
        server.send(request).problem(400, "INVALID_REQUEST");
    }
    has_members(&other.show(&server), &json!({ "pending_streams": 1, "holder": "w" }));
    assert!(other.show(&server).get("alarms").is_none());
}

#[test]
fn only_a_stored_alarm_raises_the_format_and_nothing_lowers_it() {
    let firsts: [fn(&Headwater, &Value); 2] = [
        |server, wake| assert!(!finish_with_alarm(server, wake, 3, AT)),
        |server, _| drop(server.send(seek_alarm("in.a", AT)).expect(204)),
    ];
    for set_first in firsts {
        let (mut server, _) = pending(&["in.a", "in.b"]);
        let [a, ended] = claim(&server);
        server.send(release(&ended)).expect(204);
        let cursor = json!({ "stream": "in.a", "offset": "now", "alarm_at_ms": AT });
        let moved = with(cursor, "expected_offset", offset(1));
        for (request, status) in [
            (SUB.post("ack", &alarm_body(&a, 0, 0, false)), 200),
            (SUB.post("ack", &alarm_body(&a, 99, AT, true)), 409),
            (SUB.post("ack", &alarm_body(&ended, 3, AT, true)), 409),
            (SUB.post("seek", &json!({ "cursors": [moved] })), 409),
            (seek_alarm("in.missing", AT), 404),
            (seek_alarm("in.b", 0), 204),
        ] {
            server.send(request).expect(status);
        }
        server.restart_from_checkpoint();
        assert!(!has_format_of_alarms(&server));
        set_first(&server, &a);
        assert!(has_format_of_alarms(&server));
        server.send(seek_alarm("in.a", 0)).expect(204);
        server.restart_from_checkpoint();
        assert!(has_format_of_alarms(&server));
    }
}
