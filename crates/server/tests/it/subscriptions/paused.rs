//! `serve --paused`.

use super::receiver::Receiver;
use super::{SUB, Subscription, pull, start_with, wake_events, webhook};
use crate::clock::DAY;
use crate::metrics::check;
use crate::support::{eventually, get, head, put};

#[test]
fn a_paused_server_runs_no_wake_rule_or_expiry_until_it_starts_without_the_flag() {
    let ((mut server, clock), receiver) =
        (start_with(|config| config.paused = true), Receiver::new());
    SUB.create(&server, &pull("plain"));
    Subscription("/-/subscriptions/demo/hook").create(&server, &webhook(&receiver.url()));
    server.write("plain", "one");
    let ending = [
        ("/demo/a", "Stream-TTL", "60"),
        ("/demo/b", "Stream-Expires-At", "2026-12-01T01:00:00Z"),
        ("/demo/c", "Stream-Retention", "delete-after=1m"),
    ];
    for (path, header, value) in ending {
        server.send(put(path).header(header, value).text("one")).expect(201);
    }
    server.restart_after(|| clock.pass(DAY));
    receiver.gets_no_connection();
    server.send(SUB.claim_by("w")).problem(409, "SUBSCRIPTION_PAUSED");
    wake_events(&server, 0);
    check(&server, &[("headwater_paused_mode", 1.0)]);
    assert_eq!(server.send(get("/demo/streams")).value()["stream_count"], 5);
    assert_eq!(server.send(get("/demo/b")).text(), "one");

    server.restart_with(|config| config.paused = false);
    receiver.next().done();
    wake_events(&server, 1);
    for (path, ..) in ending {
        eventually("the end of a stream", || server.send(head(path)).status == 404);
    }
}
