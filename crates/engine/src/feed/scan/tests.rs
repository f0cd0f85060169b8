//! Streams end between the steps of a response, whose token is older than any journal.

use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::stream::attributes::SetAttributes;
use headwater_core::stream::create::Create;
use headwater_core::wire::changes::After;
use headwater_storage::{MemDisk, Options};

use super::*;
use crate::clock::ManualClock;
use crate::{Dependencies, Engine};

fn bucket() -> BucketId {
    BucketId::parse("demo").unwrap()
}

fn name(number: usize) -> StreamName {
    StreamName::in_bucket(&bucket(), &format!("{number:03}")).unwrap()
}

fn commit(engine: &Engine, command: &Command) {
    engine.submit(command).unwrap();
    engine.commit().unwrap();
}

fn create(engine: &Engine, number: usize) {
    commit(engine, &Command::Create(Box::new(Create::new(name(number)))));
}

fn delete(engine: &Engine, number: usize) {
    commit(engine, &Command::Delete(name(number)));
}

fn open() -> Arc<Engine> {
    let dependencies = Dependencies {
        disk: Arc::new(MemDisk::new()),
        clock: Box::new(ManualClock::at(1_800_000_000_000)),
        log_id: 1,
        directory_id: 2,
    };
    let options = Options { disk_reserve: Some(0), ..Options::default() };
    let engine = Engine::open(dependencies, options).unwrap();
    commit(&engine, &Command::CreateBucket(bucket(), None));
    engine
}

/// Creates `streams` streams after a token, and begins the response to a poll with that token.
fn poll_after_creating(streams: usize, selection: &Selection) -> (Arc<Engine>, FeedScan) {
    let engine = open();
    let token = engine.poll_feed(&bucket(), selection, None, After::Now).value.unwrap().next;
    for number in 0..streams {
        create(&engine, number);
    }
    engine.feeds.drop_journals();
    let scan = engine.poll_feed(&bucket(), selection, None, After::Token(token)).value.unwrap();
    assert!(!scan.is_whole_listing());
    (engine, scan)
}

/// The names of the next step, each with whether its stream exists.
fn step(engine: &Engine, scan: &mut FeedScan) -> Vec<(StreamName, bool)> {
    let items = engine.feeds.scan(scan).value.unwrap();
    items.iter().map(|item| (item.name().clone(), matches!(item, FeedItem::Live(_)))).collect()
}

fn remaining_steps(engine: &Engine, scan: &mut FeedScan) -> Vec<(StreamName, bool)> {
    let mut streams = Vec::new();
    while !scan.is_finished() {
        streams.extend(step(engine, scan));
    }
    streams
}

#[test]
fn a_changed_stream_that_is_deleted_after_the_poll_is_in_the_response() {
    let by_name = Selection::Streams([name(0), name(1)].into());
    for selection in [Selection::Prefix(String::new()), by_name] {
        let (engine, mut scan) = poll_after_creating(2, &selection);
        delete(&engine, 1);
        assert_eq!(remaining_steps(&engine, &mut scan), [(name(0), true), (name(1), false)]);
    }
}

#[test]
fn a_response_has_each_stream_once_whichever_step_it_ends_before() {
    let streams = 3 * STREAMS_A_STEP;
    let (engine, mut scan) = poll_after_creating(streams, &Selection::Prefix(String::new()));
    let mut returned = step(&engine, &mut scan);
    let deleted = [STREAMS_A_STEP, streams - 1];
    let created_again = [STREAMS_A_STEP + 1, streams - 2];
    let returned_already = 0;
    for number in deleted.into_iter().chain(created_again).chain([returned_already]) {
        delete(&engine, number);
    }
    for number in created_again {
        create(&engine, number);
    }
    returned.extend(remaining_steps(&engine, &mut scan));
    returned.sort();
    let expected = (0..streams).map(|number| (name(number), !deleted.contains(&number)));
    assert_eq!(returned, expected.collect::<Vec<_>>());
}

/// The command that gives a stream the attribute `a`, and `bytes` of another one.
fn set_attribute(number: usize, value: u8, bytes: usize) -> Command {
    let json = format!(r#"{{"a":{value},"b":"{}"}}"#, "x".repeat(bytes));
    Command::SetAttributes(SetAttributes { name: name(number), json: Some(json.into()) })
}

fn poll_filtered(engine: &Engine, selection: &Selection, after: After) -> FeedScan {
    engine.poll_feed(&bucket(), selection, Some(&Filter::new("a=1")), after).value.unwrap()
}

#[test]
fn large_attributes_end_a_step_early() {
    let by_name = Selection::Streams((0..7).map(name).collect());
    for selection in [Selection::Prefix(String::new()), by_name] {
        let engine = open();
        let token = poll_filtered(&engine, &selection, After::Now).next;
        for number in 0..7 {
            create(&engine, number);
            commit(&engine, &set_attribute(number, 1, 16_000));
        }
        for after in [After::Nothing, After::Token(token)] {
            let mut scan = poll_filtered(&engine, &selection, after);
            let mut returned = step(&engine, &mut scan);
            assert_eq!(returned.len(), 2);
            returned.extend(remaining_steps(&engine, &mut scan));
            assert_eq!(returned, (0..7).map(|number| (name(number), true)).collect::<Vec<_>>());
        }
    }
}

#[test]
fn a_later_step_waits_for_the_entry_by_which_a_stream_was_left_out() {
    let engine = open();
    for number in 0..4 {
        create(&engine, number);
        commit(&engine, &set_attribute(number, 1, 16_000));
    }
    let mut scan = poll_filtered(&engine, &Selection::Prefix(String::new()), After::Nothing);
    engine.submit(&set_attribute(0, 2, 16_000)).unwrap();
    assert_eq!(step(&engine, &mut scan), [(name(1), true)]);
    let mut later = engine.feeds.scan(&mut scan);
    assert!(later.poll().unwrap().is_none());
    engine.commit().unwrap();
    assert!(later.poll().unwrap().is_some());
}

#[test]
fn a_stream_that_was_put_back_is_returned_only_if_it_still_exists_and_matches() {
    let engine = open();
    for number in 0..3 {
        create(&engine, number);
        commit(&engine, &set_attribute(number, 1, 0));
    }
    let mut scan = poll_filtered(&engine, &Selection::Prefix(String::new()), After::Nothing);
    let counted = remaining_steps(&engine, &mut scan);
    scan.put_back(counted.into_iter().map(|(name, _)| name).collect());
    delete(&engine, 0);
    commit(&engine, &set_attribute(1, 2, 0));
    assert_eq!(remaining_steps(&engine, &mut scan), [(name(2), true)]);
}
