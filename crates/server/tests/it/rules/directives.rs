//! What each directive discards, and when.

use super::{Log, RULE, set_rule};
use crate::clock::{DAY, HOUR, MINUTE, START};
use crate::support::{RESTARTS, delete, get, head, post, put};

#[test]
fn max_messages_keeps_the_newest_messages() {
    let log = Log::new("max-messages=2", &["a", "bb"]);
    log.after(DAY).keeps("abb");
    log.server.send(get("/demo/log/snapshot")).problem(404, "SNAPSHOT_NOT_FOUND");
    log.append(&["ccc", "d", "ee"]);
    log.after(0).keeps("dee").waits_for(None);
}

#[test]
fn the_elements_of_a_json_array_count_as_messages_and_keep_their_records() {
    let log = Log::new("none", &[]);
    log.server.send(put("/demo/j").header(RULE, "max-messages=2").json("[0,1,2,3,4]")).expect(201);
    assert_eq!(log.after(0).content("/demo/j"), "[3,4]");
    log.server.send(head("/demo/j")).has(&[("stream-record-first", "3")]);
    log.server.send(get("/demo/j?record=2")).expect(410);
}

#[test]
fn max_bytes_keeps_whole_messages_and_always_the_newest() {
    let log = Log::new("max-bytes=5", &["aa"]);
    for (message, kept) in
        [("bbb", "aabbb"), ("cc", "bbbcc"), ("d", "ccd"), ("too long", "too long"), ("e", "e")]
    {
        log.append(&[message]);
        log.after(0).keeps(kept);
    }
}

#[test]
fn max_age_discards_each_message_at_its_own_time_even_across_restarts() {
    for restart in RESTARTS {
        let mut log = Log::new("max-age=1h", &["a"]);
        log.after(20 * MINUTE).append(&["b"]);
        log.after(20 * MINUTE).append(&["c"]);
        restart(&mut log.server);
        for (before, after) in [("abc", "bc"), ("bc", "c"), ("c", "")] {
            log.after(19 * MINUTE).keeps(before).after(MINUTE).keeps(after);
        }
        log.append(&["d"]);
        log.after(0).keeps("d");
    }
}

#[test]
fn a_stream_that_is_written_continuously_exceeds_its_age_by_at_most_a_64th() {
    let log = Log::new("max-age=64h", &[]);
    // Two messages an hour, of which 127 are younger than the age.
    for count in [200, 1, 1, 1] {
        for _ in 0..count {
            log.append(&["x"]);
            log.clock.pass(HOUR / 2);
        }
        let kept = log.after(0).content("/demo/log").len();
        assert!((127..=129).contains(&kept), "{kept}");
    }
}

#[test]
fn the_strictest_directive_decides() {
    let log = Log::new("max-age=1h, max-bytes=4, max-messages=2", &["a", "b", "c"]);
    log.after(0).keeps("bc").append(&["dddd"]);
    log.after(0).keeps("dddd").after(HOUR).keeps("");
}

#[test]
fn an_age_counts_downtime_but_not_a_clock_that_is_set() {
    let mut log = Log::new("max-age=1h", &["a"]);
    log.clock.jump(START + DAY);
    log.after(0).keeps("a");
    log.server.restart_after(|| log.clock.pass(HOUR));
    log.after(0).keeps("");
}

#[test]
fn messages_from_before_the_rule_are_as_old_as_the_last_of_them() {
    let log = Log::new("none", &["a"]);
    log.after(DAY).append(&["b"]);
    log.after(30 * MINUTE).server.send(set_rule("/demo/log", "max-age=1h")).expect(204);
    log.append(&["c"]);
    log.after(29 * MINUTE).keeps("abc").after(MINUTE).keeps("c");
}

#[test]
fn inherited_messages_are_as_old_as_their_fork() {
    let log = Log::new("none", &["a", "b", "c"]);
    let fork = put("/demo/fork").header("Stream-Forked-From", "/demo/log");
    log.after(DAY).server.send(fork.header(RULE, "max-age=1h, max-bytes=2")).expect(201);
    assert_eq!(log.after(59 * MINUTE).content("/demo/fork"), "bc");
    assert_eq!(log.after(MINUTE).content("/demo/fork"), "");
    log.keeps("abc");
}

#[test]
fn a_rule_that_was_replaced_or_deleted_with_its_stream_does_not_act() {
    let log = Log::new("max-age=1h", &["a"]);
    for rule in ["max-age=2h", "none"] {
        log.after(0).server.send(set_rule("/demo/log", rule)).expect(204);
        log.after(HOUR).keeps("a");
    }
    log.server.send(set_rule("/demo/log", "delete-after=1d")).expect(204);
    log.after(0).server.send(delete("/demo/log")).expect(204);
    log.server.write("log", "new");
    log.after(2 * DAY).keeps("new");
}

#[test]
fn delete_after_is_renewed_by_appends_and_the_close_but_not_by_readers() {
    let log = Log::new("delete-after=1h", &[]);
    log.after(59 * MINUTE).append(&["a"]);
    let close = post("/demo/log").header("Stream-Closed", "true");
    log.after(59 * MINUTE).server.send(close).expect(204);
    log.after(59 * MINUTE).keeps("a").after(MINUTE).is_gone();
    log.server.create("/demo/log", "text/plain", "the name is free");
}

#[test]
fn delete_after_leaves_forks_their_content() {
    let log = Log::new("delete-after=1h", &["a"]);
    log.server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/log")).expect(201);
    log.after(HOUR).is_gone();
    assert_eq!(log.content("/demo/fork"), "a");
}

#[test]
fn discarding_does_not_renew_a_ttl() {
    let log = Log::new("none", &[]);
    let create = put("/demo/s").header("Stream-TTL", 3_600).header(RULE, "max-age=50m");
    let tail = log.server.send(create.text("a")).expect(201).next_offset().to_owned();
    log.after(50 * MINUTE).server.send(head("/demo/s")).has(&[("stream-retained-offset", &tail)]);
    log.after(10 * MINUTE).server.send(head("/demo/s")).expect(404);
}
