use super::*;

const HOUR: Option<u64> = Some(3_600_000);

/// Four acknowledged messages of 10 bytes. The first `old` ones were sent two hours ago.
fn stream(rule: Rule, old: usize) -> EventStream {
    let mut stream = EventStream::new(0, rule);
    for tail in [10, 20, 30, 40] {
        stream.sending(10);
        stream.reached(tail).unwrap();
    }
    for message in &mut stream.sent[..old] {
        message.sent.1 -= Duration::from_hours(2);
    }
    stream
}

/// A rule that waits for no subscription.
const IMPATIENT: Rule = Rule {
    max_age: None,
    max_bytes: None,
    max_messages: None,
    delete_after: None,
    max_unacked_age: Some(0),
};

fn keep_one() -> Rule {
    Rule { max_messages: Some(1), ..IMPATIENT }
}

fn ack(cursors: &mut [Cursor], offset: u64) {
    for cursor in cursors {
        cursor.sending(offset);
        cursor.confirmed(offset);
    }
}

#[track_caller]
fn finds(checked: Checked, what: &str) {
    let breach = checked.expect_err(what);
    assert!(breach.0.contains(what), "{breach}");
}

#[track_caller]
fn allows_up_to(stream: &EventStream, boundary: u64) {
    let trim = |to| stream.clone().listed(40, to, stream.snapshot_sent.or(Some(to)));
    assert_eq!(trim(boundary), Ok(()));
    finds(trim(boundary + 10), "early trim");
}

#[test]
fn an_early_trim_by_age_size_or_number_is_found() {
    let none = IMPATIENT;
    allows_up_to(&stream(Rule { max_age: HOUR, ..none }, 1), 10);
    allows_up_to(&stream(Rule { max_messages: Some(2), ..none }, 0), 20);
    for (bytes, boundary) in [(30, 10), (29, 20), (1, 30)] {
        allows_up_to(&stream(Rule { max_bytes: Some(bytes), ..none }, 0), boundary);
    }
}

#[test]
fn an_append_that_a_crash_has_lost_allows_no_trim() {
    let mut stream = stream(keep_one(), 0);
    stream.sending(10);
    allows_up_to(&stream, 30);
}

#[test]
fn a_trim_of_unacknowledged_messages_is_found() {
    for max_unacked_age in [HOUR, None] {
        let mut stream = stream(Rule { max_unacked_age, ..keep_one() }, 1);
        ack(&mut stream.cursors[1..], 40);
        allows_up_to(&stream, 10);
        stream.cursors[0].sending(25);
        allows_up_to(&stream, 20);
    }
}

#[test]
fn a_trim_that_passes_or_replaces_a_snapshot_is_found() {
    let mut stream = stream(keep_one(), 0);
    (stream.snapshot, stream.snapshot_sent) = (Some(20), Some(20));
    allows_up_to(&stream, 20);
    finds(stream.listed(40, 10, Some(10)), "replaced");
}

#[test]
fn a_wrong_boundary_is_found() {
    let mut stream = stream(keep_one(), 0);
    finds(stream.listed(40, 15, Some(15)), "not at a message");
    finds(stream.listed(40, 20, None), "does not cover");
    finds(stream.listed(40, 20, Some(10)), "does not cover");
    finds(stream.listed(40, 10, Some(10)), "boundary went back");
}

#[test]
fn an_early_deletion_is_found() {
    let rule = Rule { delete_after: HOUR, ..Rule::default() };
    finds(stream(keep_one(), 4).missing(), "early deletion");
    finds(stream(rule, 3).missing(), "early deletion");
    assert_eq!(stream(rule, 4).missing(), Ok(()));
    let mut waiting = stream(Rule { max_unacked_age: Some(u64::MAX), ..rule }, 4);
    finds(waiting.missing(), "early deletion");
    ack(&mut waiting.cursors, 40);
    assert_eq!(waiting.missing(), Ok(()));
}

#[test]
fn a_wake_for_lost_or_unwritten_data_is_found() {
    let mut stream = stream(keep_one(), 0);
    finds(stream.reached(50), "no append");
    stream.sending(10);
    assert_eq!(stream.listed(40, 0, None), Ok(()));
    assert_eq!(stream.reached(50), Ok(()));
    finds(stream.listed(40, 0, None), "went back");
}

#[test]
fn a_lost_wake_and_a_rule_that_does_not_act_are_found() {
    let mut stream = stream(Rule { max_age: HOUR, ..Rule::default() }, 4);
    ack(&mut stream.cursors[1..], 40);
    finds(stream.finished(), "lost wake");
    ack(&mut stream.cursors, 40);
    stream.listed(40, 30, Some(30)).unwrap();
    finds(stream.finished(), "does not trim");
    stream.listed(40, 40, Some(40)).unwrap();
    assert_eq!(stream.finished(), Ok(()));
    stream.rule.delete_after = HOUR;
    finds(stream.finished(), "does not delete");
}
