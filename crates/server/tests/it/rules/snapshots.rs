//! A snapshot always covers the boundary: the application's, or an empty one.

use super::{Log, set_rule};
use crate::clock::{DAY, HOUR, MINUTE};
use crate::support::{Headwater, Part, RESTARTS, delete, get, offset, parts, put};

/// A stream of which the rule has discarded `a` and `b`, and has kept `c`.
pub(super) fn trimmed() -> Log {
    let log = Log::new("max-messages=1", &["a", "b", "c"]);
    log.after(0);
    log
}

/// Checks what readers get of a stream like [`trimmed`].
#[track_caller]
pub(super) fn check_trimmed(server: &Headwater, path: &str) {
    let boundary = offset(2);
    for query in ["", "offset=-1&live=sse", &format!("offset={}&live=long-poll", offset(1))] {
        let gone = server.send(get(format!("{path}?{query}"))).problem(410, "OFFSET_TRIMMED");
        assert_eq!(gone.leads_to(path), format!("{path}/bootstrap"));
        gone.has(&[("stream-retained-offset", &boundary), ("stream-snapshot-offset", &boundary)]);
    }
    let bootstrap = server.send(get(format!("{path}/bootstrap"))).expect(200);
    assert_eq!(
        parts(&bootstrap.has(&[("stream-snapshot-offset", &boundary)])),
        [Part::new("application/octet-stream", ""), Part::new("text/plain", "c")]
    );
    let snapshot = server.send(get(format!("{path}/snapshot/{boundary}"))).expect(200);
    snapshot.has(&[("content-type", "application/octet-stream"), ("content-length", "0")]);
}

fn snapshot_at(at: u64) -> String {
    format!("/demo/log/snapshot/{}", offset(at))
}

#[test]
fn an_empty_snapshot_covers_the_boundary_even_after_the_rule_is_removed() {
    let mut server = trimmed().server;
    check_trimmed(&server, "/demo/log");
    server.send(set_rule("/demo/log", "none")).expect(204);
    for restart in RESTARTS {
        restart(&mut server);
        check_trimmed(&server, "/demo/log");
    }
}

#[test]
fn the_empty_snapshot_has_the_digest_of_any_empty_snapshot() {
    let server = trimmed().server;
    let of_rule = server.send(get(snapshot_at(2))).expect(200);
    let digest = [("stream-snapshot-digest", of_rule.need("stream-snapshot-digest"))];
    server.send(put(snapshot_at(3))).expect(204).has(&digest);
}

#[test]
fn a_fork_inherits_the_empty_snapshot_and_outlives_its_source() {
    let mut log = trimmed();
    let fork = put("/demo/fork").header("Stream-Forked-From", "/demo/log");
    let below = fork.clone().header("Stream-Fork-Offset", offset(1));
    log.server.send(below).problem(410, "FORK_OFFSET_TRIMMED");
    log.server.send(fork).expect(201);
    log.append(&["d"]);
    log.after(0).keeps("d").server.send(delete("/demo/log")).expect(204);
    log.server.restart_from_checkpoint();
    check_trimmed(&log.server, "/demo/fork");
}

#[test]
fn the_application_can_replace_the_empty_snapshot_at_its_offset() {
    let log = trimmed();
    log.server.send(put(snapshot_at(1)).text("a")).problem(410, "SNAPSHOT_STALE");
    log.server.publish(&snapshot_at(2), "ab");
    log.append(&["d"]);
    log.after(DAY).keeps("cd").waits_for(Some("snapshot"));
    assert_eq!(log.server.send(get(snapshot_at(2))).text(), "ab");
    log.server.send(delete("/demo/log")).expect(204);
    log.after(0).waits_for(None);
}

#[test]
fn the_boundary_follows_the_snapshots_of_the_application() {
    let mut log = Log::new("max-age=1h", &["a", "b", "c"]);
    log.server.publish(&snapshot_at(1), "a");
    log.after(0).keeps("abc").waits_for(None);
    log.after(HOUR).keeps("bc").waits_for(Some("snapshot"));
    log.server.restart();
    log.after(0).waits_for(Some("snapshot"));
    log.append(&["d"]);
    log.server.publish(&snapshot_at(4), "abcd");
    log.after(0).keeps("bcd").waits_for(Some("snapshot-grace"));
    log.after(10 * MINUTE).keeps("d").waits_for(None);
    assert_eq!(
        parts(&log.server.send(get("/demo/log/bootstrap"))),
        [Part::new("text/plain", "abcd")]
    );
}

#[test]
fn frequent_publishes_are_trimmed_after_their_grace_and_not_before() {
    let mut log = Log::new("none", &[]);
    for minute in 1..=40_u64 {
        log.append(&["x"]);
        log.server.publish(&snapshot_at(minute), "state");
        log.clock.pass(MINUTE);
    }
    log.server.restart_from_checkpoint();
    log.server.send(set_rule("/demo/log", "max-messages=1")).expect(204);
    log.after(0).keeps(&"x".repeat(9)).waits_for(Some("snapshot-grace"));
}
