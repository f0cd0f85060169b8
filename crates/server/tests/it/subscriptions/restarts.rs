//! Cursors, wakes, leases and delays outlive the process (§25.3).

use super::receiver::in_flight;
use super::retries::backoff;
use super::{
    BASE_SUB, LEASE, SUB, pending_pull, pending_webhook, pull, ranges, start, wake_events, with,
};
use crate::clock::SECOND;
use crate::support::RESTARTS;

#[test]
fn configuration_links_and_cursors_are_kept() {
    let (mut server, _) = start();
    let config = with(with(pull("a*"), "streams", ["b", "c"]), "description", "mail");
    for (sub, root) in [(SUB, "/demo"), (BASE_SUB, "/v1/stream")] {
        sub.create(&server, &config);
        server.send(sub.link(&["d"])).expect(204);
        server.send(sub.unlink("c")).expect(204);
        server.create(&format!("{root}/a"), "text/plain", "one");
        sub.finish(&server, &sub.claim(&server), &[("a", 3)]);
    }
    let before = [SUB, BASE_SUB].map(|sub| sub.show(&server));
    for restart in RESTARTS {
        restart(&mut server);
        let after = [SUB, BASE_SUB].map(|sub| server.send(sub.put(&config)).expect(200).value());
        assert_eq!(after, before);
    }
    server.write("d", "x");
    assert_eq!(wake_events(&server, 2)[1]["generation"], 2);
}

#[test]
fn a_lease_keeps_its_holder_its_token_and_its_end() {
    for restart in RESTARTS {
        let (mut server, clock) = pending_pull();
        let wake = SUB.claim(&server);
        clock.pass(LEASE - SECOND);
        restart(&mut server);
        SUB.heartbeat(&server, &wake).expect(200);
        clock.pass(LEASE - SECOND);
        restart(&mut server);
        assert_eq!(SUB.show(&server)["holder"], "first");
        wake_events(&server, 1);
        clock.pass(SECOND);
        wake_events(&server, 2);
        SUB.heartbeat(&server, &wake).problem(409, "FENCED");
    }
}

#[test]
fn an_unclaimed_wake_gets_no_second_event() {
    let (mut server, _) = pending_pull();
    for restart in RESTARTS {
        restart(&mut server);
    }
    assert_eq!(SUB.claim(&server)["generation"], 1);
    wake_events(&server, 1);
}

#[test]
fn an_unanswered_webhook_is_sent_again_and_later_appends_follow() {
    let (mut server, _, receiver) = pending_webhook();
    let cut_off = receiver.next();
    server.write("b", "x");
    server.restart();
    let again = receiver.next().done();
    assert_eq!(again["wake_id"], cut_off.wake["wake_id"]);
    assert_eq!(ranges(&again), ["a -1..3"]);
    assert_eq!(ranges(&receiver.next().wake), ["a 3..3", "b -1..1"]);
}

#[test]
fn an_accepted_webhook_is_sent_again_only_after_its_lease() {
    let (mut server, clock, receiver) = pending_webhook();
    let wake = receiver.next().answer(202, "");
    in_flight(&server, 0);
    server.restart_from_checkpoint();
    receiver.gets_no_connection();
    SUB.heartbeat(&server, &wake).expect(200);
    server.restart_after(|| clock.pass(LEASE));
    assert_eq!(receiver.next().wake["generation"], 2);
}

#[test]
fn the_backoff_continues_across_restarts() {
    let (mut server, clock, receiver) = pending_webhook();
    for (restart, seconds) in RESTARTS.into_iter().zip([1, 2]) {
        receiver.next().answer(500, "");
        let delay = backoff(&server, &clock, seconds);
        restart(&mut server);
        receiver.gets_no_connection();
        assert_eq!(backoff(&server, &clock, seconds), delay);
        clock.pass(delay);
    }
    assert_eq!(ranges(&receiver.next().answer(500, "")), ["a -1..3"]);
    backoff(&server, &clock, 4);
}
