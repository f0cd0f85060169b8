//! These tests commit by hand, so they see what waits for the disk. They send no request.

mod outages;
mod poison_streams;
mod rotation;

use headwater_core::command::Body;
use headwater_core::content::ContentType;
use headwater_core::stream::append::Append;
use headwater_core::stream::create::Create;
use headwater_core::subscription::{Failure, WebhookResult};
use headwater_core::values::Secret;
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_storage::{MemDisk, Options};

use super::*;
use crate::clock::ManualClock;
use crate::{Dependencies, Engine};

const START_MS: u64 = 1_700_000_000_000;

fn open(disk: &Arc<MemDisk>, log_id: u128) -> Arc<Engine> {
    open_with_clock(disk, log_id, &ManualClock::at(START_MS))
}

fn open_with_clock(disk: &Arc<MemDisk>, log_id: u128, clock: &ManualClock) -> Arc<Engine> {
    let disk = Arc::clone(disk);
    let clock = Box::new(clock.clone());
    let options = Options { disk_reserve: Some(0), ..Options::default() };
    let engine =
        Engine::open(Dependencies { disk, clock, log_id, directory_id: 1 }, options).unwrap();
    engine.subscriptions.start(SubscriptionLimits::default());
    engine
}

const BY_PATTERN: &str = r#""pattern":"*""#;

fn subscribe(engine: &Engine, id: &str, links: &str) -> SubscriptionName {
    subscribe_in(engine, &BucketId::base(), id, links)
}

fn subscribe_in(engine: &Engine, bucket: &BucketId, id: &str, links: &str) -> SubscriptionName {
    let body = format!(r#"{{"type":"webhook",{links},"webhook":{{"url":"http://localhost"}}}}"#);
    let name = SubscriptionName::new(bucket.clone(), id).unwrap();
    subscribe_with(engine, &name, body.as_bytes());
    name
}

fn subscribe_with(engine: &Engine, name: &SubscriptionName, body: &[u8]) {
    let definition = Definition {
        config: SubscriptionBody::parse(name.bucket(), body).unwrap().config().unwrap(),
        created_at: NodeTime(0),
        secret: Secret([0; 32]),
        server_url: String::new(),
    };
    engine.subscriptions.create(name, definition.into(), Vec::new(), None).unwrap();
    engine.commit().unwrap();
}

/// Creates a stream with a message that is not durable yet.
fn write(engine: &Engine, path: &str) {
    write_to(engine, StreamName::on_base(path).unwrap());
}

fn write_to(engine: &Engine, name: StreamName) {
    let create = Create { body: Body::read("x".into(), None), ..Create::new(name) };
    engine.submit(&Command::Create(Box::new(create))).unwrap();
}

fn subscribe_and_write(engine: &Engine, links: &str) -> SubscriptionName {
    let name = subscribe(engine, "sub", links);
    write(engine, "/a");
    name
}

fn delivery(engine: &Engine) -> Delivery {
    while engine.subscriptions.drive() {}
    engine.subscriptions.next_delivery().unwrap()
}

#[test]
fn a_webhook_waits_until_its_wake_and_its_tails_are_durable() {
    let engine = open(&Arc::new(MemDisk::new()), 1);
    subscribe_and_write(&engine, BY_PATTERN);
    let mut delivery = delivery(&engine);
    assert!(!delivery.durable.poll().unwrap());
    engine.commit().unwrap();
    assert!(delivery.durable.poll().unwrap());
}

#[test]
fn an_ack_inside_a_stream_waits_only_for_the_messages_around_its_offset() {
    let engine = open(&Arc::new(MemDisk::new()), 1);
    let (name, stream) =
        (subscribe_and_write(&engine, BY_PATTERN), StreamName::on_base("/a").unwrap());
    let append = || {
        let body = Body::Message("x".into());
        let append = Append::new(stream.clone(), Some(ContentType::default()), body);
        engine.submit(&Command::Append(append)).unwrap();
    };
    append();
    engine.commit().unwrap();
    append();
    append();
    let is_ready = |offset| {
        let prepared = engine.subscriptions.prepare_ack(&name, &[(stream.clone(), Offset(offset))]);
        prepared.into_parts().1.poll().unwrap()
    };
    assert!(is_ready(1) && !is_ready(3));
}

#[test]
fn a_crash_between_a_write_and_its_wake_loses_no_wake() {
    let disk = Arc::new(MemDisk::new());
    let crashing = open(&disk, 1);
    subscribe_and_write(&crashing, BY_PATTERN);
    crashing.commit().unwrap();
    drop(crashing);
    assert!(delivery(&open(&disk, 2)).wake.links[0].has_pending());
}

#[test]
fn an_unlink_before_the_commit_of_a_deletion_leaves_no_pending_stream() {
    let engine = open(&Arc::new(MemDisk::new()), 1);
    let name = subscribe_and_write(&engine, r#""streams":["a"]"#);
    let pending_after_commit = || {
        while engine.subscriptions.drive() {}
        engine.commit().unwrap();
        engine.distribute_changes();
        while engine.subscriptions.drive() {}
        engine.subscriptions.status_now(&name).unwrap().pending_streams
    };
    assert_eq!(pending_after_commit(), 1);
    let stream = StreamName::on_base("/a").unwrap();
    engine.submit(&Command::Delete(stream.clone())).unwrap();
    engine.subscriptions.unlink(&name, &stream, None).unwrap();
    assert_eq!(pending_after_commit(), 0);
    let tracker = engine.subscriptions.tracker.lock();
    assert_eq!(tracker.explicit.matching(&stream).count(), 0);
}

/// Gives each webhook that is due the `result`. Returns their number, and that of the commits.
fn answer_all(engine: &Engine, result: &Result<WebhookResult, Failure>) -> (usize, usize) {
    engine.distribute_changes();
    while engine.subscriptions.drive() {}
    let deliveries: Vec<_> = std::iter::from_fn(|| engine.subscriptions.next_delivery()).collect();
    let requests = deliveries.len();
    let of_wakes = usize::from(engine.commit().unwrap());
    for delivery in deliveries {
        engine.subscriptions.finish_delivery(delivery, result.clone());
    }
    (requests, of_wakes + usize::from(engine.commit().unwrap()))
}

#[test]
fn webhooks_that_always_fail_or_stall_share_their_commits() {
    const WEBHOOKS: usize = 100;
    const STEP_MS: u64 = 500;
    for result in [Err("connection refused".into()), Ok(WebhookResult::Accepted)] {
        let clock = ManualClock::at(START_MS);
        let engine = open_with_clock(&Arc::new(MemDisk::new()), 1, &clock);
        let step = || {
            clock.pass(STEP_MS);
            answer_all(&engine, &result)
        };
        let run_for_minutes = |minutes: u64| {
            let steps = (0..minutes * 60_000 / STEP_MS).map(|_| step());
            steps.fold((0, 0), |sum, counts| (sum.0 + counts.0, sum.1 + counts.1))
        };
        for number in 0..WEBHOOKS {
            subscribe(&engine, &format!("sub-{number}"), &format!(r#""streams":["{number}"]"#));
            write(&engine, &format!("/{number}"));
            step();
        }
        run_for_minutes(8);

        let (requests, commits) = run_for_minutes(4);
        assert!((2 * WEBHOOKS..=5 * WEBHOOKS).contains(&requests), "{requests} requests");
        // In each period of 24 s: the wakes, their results, and the ends of their leases.
        assert!(commits <= 3 * 10, "{commits} commits");
    }
}
