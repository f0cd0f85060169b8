//! Workers that die at some streams, and are started again. The kind of a stream is the last letter
//! of its name: `d` has a poison message, `b` is busy, and `q` is quiet.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::command::{Body, Command};
use headwater_core::ids::{BucketId, NodeTime, StreamName, SubscriptionName};
use headwater_core::stream::append::Append;
use headwater_core::stream::create::Create;
use headwater_core::subscription::{Ack, Link, WebhookResult};
use headwater_core::values::{Definition, Secret};
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_storage::MemDisk;

use super::{START_MS, open_with_clock, subscribe, write_to};
use crate::clock::ManualClock;
use crate::{Engine, Wake};

const LEASE_MS: u64 = 30_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Worker {
    /// It claims wakes, and runs this many streams at a time.
    Pull(usize),
    /// It accepts a webhook, and then does the same with callbacks.
    Callbacks(usize),
    /// It answers a webhook with `done`, and breaks the connection when it dies.
    Done,
    /// The same, but it leaves the connection open.
    Hanging,
}

const WORKERS: [Worker; 7] = [
    Worker::Pull(1),
    Worker::Pull(2),
    Worker::Pull(16),
    Worker::Callbacks(1),
    Worker::Callbacks(16),
    Worker::Done,
    Worker::Hanging,
];

struct Run {
    disk: Arc<MemDisk>,
    clock: ManualClock,
    engine: Arc<Engine>,
    name: SubscriptionName,
    worker: Worker,
    streams: Vec<StreamName>,
    /// The server crashes after each of this many expiries.
    crashes: u64,
    deaths: u64,
}

fn is_kind(name: &StreamName, kind: char) -> bool {
    name.local().ends_with(kind)
}

impl Run {
    /// Each letter of `kinds` is a stream with one pending message.
    fn new(worker: Worker, kinds: &str) -> Self {
        let disk = Arc::new(MemDisk::new());
        let clock = ManualClock::at(START_MS);
        let engine = open_with_clock(&disk, 1, &clock);
        let body = if matches!(worker, Worker::Pull(_)) {
            r#"{"type":"pull-wake","pattern":"s*","wake_stream":"wakes"}"#
        } else {
            r#"{"type":"webhook","pattern":"s*","webhook":{"url":"http://localhost"}}"#
        };
        let bucket = BucketId::base();
        let definition = Definition {
            config: SubscriptionBody::parse(&bucket, body.as_bytes()).unwrap().config().unwrap(),
            created_at: NodeTime(0),
            secret: Secret([0; 32]),
            server_url: String::new(),
        };
        let name = SubscriptionName::new(bucket, "sub").unwrap();
        let wakes = Create::new(StreamName::on_base("/wakes").unwrap());
        engine.submit(&Command::Create(Box::new(wakes))).unwrap();
        engine.subscriptions.create(&name, definition.into(), Vec::new(), None).unwrap();
        let paths = kinds.chars().enumerate().map(|(no, kind)| format!("/s{no:04}{kind}"));
        let streams: Vec<_> = paths.map(|path| StreamName::on_base(&path).unwrap()).collect();
        for stream in &streams {
            write_to(&engine, stream.clone());
        }
        Self { disk, clock, engine, name, worker, streams, crashes: 0, deaths: 0 }
    }

    fn append_to(&self, kind: char) {
        for stream in self.streams.iter().filter(|stream| is_kind(stream, kind)) {
            let body = Body::read("x".into(), None);
            let content = self.engine.stream_now(stream).unwrap().metadata.content;
            self.engine
                .submit(&Command::Append(Append::new(stream.clone(), Some(content), body)))
                .unwrap();
        }
    }

    fn settle(&self) {
        for _ in 0..2 {
            self.engine.commit().unwrap();
            self.engine.distribute_changes();
            while self.engine.subscriptions.drive() {}
        }
    }

    /// The streams of a kind that are pending.
    fn pending(&self, kind: char) -> Vec<Link> {
        let of_kind: Vec<_> =
            self.streams.iter().filter(|stream| is_kind(stream, kind)).cloned().collect();
        let mut links = self.engine.shards.links_of(&self.name, &of_kind).unwrap();
        links.retain(Link::has_pending);
        links
    }

    /// Acknowledges as a worker of the packages does. Those streams are lost that run beside a
    /// one with a poison message, except for the busy ones, whose handlers are quick.
    fn process(&self, wake: &Wake, concurrency: usize) {
        let pending: Vec<_> = wake.links.iter().filter(|link| link.has_pending()).collect();
        let poison = pending.iter().position(|link| is_kind(&link.name, 'd'));
        let begun = pending[..poison.unwrap_or(pending.len())].iter().rev().enumerate();
        let finished = begun.filter(|(distance, link)| {
            poison.is_none() || distance + 1 >= concurrency || is_kind(&link.name, 'b')
        });
        let offsets: Vec<_> = finished.map(|(_, link)| (link.name.clone(), link.tail)).collect();
        let subscriptions = &self.engine.subscriptions;
        let unlocated = subscriptions.prepare_ack(&self.name, &offsets).into_parts().0.unwrap();
        let offsets = subscriptions.locate(unlocated).unwrap();
        let ack = Ack::new(wake.fence.clone(), offsets, poison.is_none());
        subscriptions.acknowledge(&self.name, ack).unwrap().into_parts().0.unwrap();
    }

    /// Gives the worker its next wake, and waits for the end of the lease if it dies.
    fn work(&mut self) -> Option<Wake> {
        self.append_to('b');
        self.settle();
        let subscriptions = &self.engine.subscriptions;
        let is_poison = |wake: &Wake| {
            wake.links.iter().any(|link| link.has_pending() && is_kind(&link.name, 'd'))
        };
        let mut unanswered = None;
        let wake = if let Worker::Pull(concurrency) = self.worker {
            let wake = subscriptions.claim(&self.name, "w").unwrap().into_parts().0.unwrap();
            self.process(&wake, concurrency);
            wake
        } else {
            let Some(delivery) = subscriptions.next_delivery() else {
                self.clock.pass(LEASE_MS);
                return None;
            };
            let wake = delivery.wake.clone();
            match self.worker {
                Worker::Callbacks(concurrency) => {
                    subscriptions.finish_delivery(delivery, Ok(WebhookResult::Accepted));
                    self.process(&wake, concurrency);
                }
                _ if !is_poison(&wake) => {
                    subscriptions.finish_delivery(delivery, Ok(WebhookResult::Done));
                }
                Worker::Hanging => unanswered = Some(delivery),
                _ => subscriptions.finish_delivery(delivery, Err("the connection broke".into())),
            }
            wake
        };
        if is_poison(&wake) {
            self.expire();
            if let Some(delivery) = unanswered.filter(|_| self.deaths > self.crashes) {
                self.engine.subscriptions.finish_delivery(delivery, Err("no response".into()));
            }
        }
        Some(wake)
    }

    fn expire(&mut self) {
        self.deaths += 1;
        self.clock.pass(LEASE_MS);
        self.settle();
        if self.deaths <= self.crashes {
            self.engine = open_with_clock(&self.disk, u128::from(self.deaths) + 1, &self.clock);
        }
    }

    /// Works until the quiet streams are acknowledged. Returns the deaths that this has taken.
    #[track_caller]
    fn work_off(&mut self) -> u64 {
        let deaths_before = self.deaths;
        let is_done = (0..200).any(|_| {
            self.work();
            self.pending('q').is_empty()
        });
        assert!(is_done, "{:?} leaves {:?} of {:?}", self.worker, self.pending('q'), self.streams);
        let poison = self.streams.iter().filter(|stream| is_kind(stream, 'd'));
        let pending = self.pending('d');
        assert_eq!(pending.iter().filter(|link| link.acked.is_none()).count(), poison.count());
        self.deaths - deaths_before
    }
}

/// Each order of four streams with a quiet one and one with a poison message.
fn orders() -> impl Iterator<Item = String> {
    let all = (0..81_usize).map(|no| [27, 9, 3, 1].map(|place| ['b', 'd', 'q'][no / place % 3]));
    all.filter(|kinds| kinds.contains(&'d') && kinds.contains(&'q')).map(String::from_iter)
}

fn work_off_each_order(worker: Worker, deaths_max: u64) {
    for kinds in orders() {
        let mut run = Run::new(worker, &kinds);
        for _ in 0..2 {
            let deaths = run.work_off();
            assert!(deaths <= deaths_max, "{worker:?}, {kinds}: {deaths} deaths");
            run.append_to('q');
        }
    }
}

#[test]
fn no_order_of_poison_and_busy_streams_blocks_a_worker_that_claims() {
    for concurrency in [1, 2, 16] {
        work_off_each_order(Worker::Pull(concurrency), 12);
    }
}

#[test]
fn no_order_blocks_a_receiver_that_acknowledges_whole_wakes() {
    work_off_each_order(Worker::Done, 12);
    work_off_each_order(Worker::Hanging, 12);
}

#[test]
fn no_order_blocks_a_receiver_with_callbacks() {
    work_off_each_order(Worker::Callbacks(1), 12);
    // While it stalls, half of its wakes are whole.
    work_off_each_order(Worker::Callbacks(16), 40);
}

#[test]
fn a_worker_that_takes_one_stream_at_a_time_dies_once_for_each_poison_one() {
    for worker in [Worker::Pull(1), Worker::Callbacks(1)] {
        for crashes in [0, u64::MAX] {
            let mut run = Run { crashes, ..Run::new(worker, "bdqddqdq") };
            assert!(run.work_off() <= 5, "{worker:?}: {} deaths", run.deaths);
        }
    }
}

#[test]
fn crashes_of_the_server_between_the_leases_block_nothing() {
    for worker in WORKERS {
        Run { crashes: 3, ..Run::new(worker, "bqdqdq") }.work_off();
    }
}

#[test]
fn more_streams_than_fit_into_a_wake_cost_few_deaths() {
    let kind = |no| if no % 400 == 200 { 'd' } else { 'q' };
    let kinds: String = (0..1_200).map(kind).collect();
    for (worker, deaths_max) in [(Worker::Pull(1), 6), (Worker::Pull(16), 40), (Worker::Done, 40)] {
        let deaths = Run::new(worker, &kinds).work_off();
        assert!(deaths <= deaths_max, "{worker:?}: {deaths} deaths");
    }
}

#[test]
fn a_poison_stream_is_found_while_the_retries_of_many_webhooks_are_spread() {
    let run = Run::new(Worker::Done, "qdqq");
    for no in 0..10 {
        subscribe(&run.engine, &format!("other-{no}"), r#""streams":["other"]"#);
    }
    write_to(&run.engine, StreamName::on_base("/other").unwrap());
    for second in 0..1_200 {
        run.clock.pass(1_000);
        run.settle();
        while let Some(delivery) = run.engine.subscriptions.next_delivery() {
            let is_harmless = |link: &Link| !link.has_pending() || is_kind(&link.name, 'q');
            let survives = second >= 400 && delivery.wake.links.iter().all(is_harmless);
            let result = if survives { Ok(WebhookResult::Done) } else { Err("down".into()) };
            run.engine.subscriptions.finish_delivery(delivery, result);
        }
    }
    assert_eq!(run.pending('q'), []);
    run.append_to('q');
    run.settle();
    let error = run.engine.subscriptions.status_now(&run.name).unwrap().last_error.unwrap();
    assert_eq!(error, "down; a lease has expired before the stream \"s0001d\" was acknowledged");
}

#[test]
fn a_receiver_that_never_acknowledges_still_hears_of_all_streams() {
    let mut run = Run::new(Worker::Callbacks(1), "dddddddd");
    let wakes: Vec<_> = (0..100).filter_map(|_| run.work()).collect();
    assert!(wakes.len() > 20);
    for three in wakes.windows(3) {
        let links = three.iter().flat_map(|wake| &wake.links);
        assert_eq!(links.map(|link| &link.name).collect::<BTreeSet<_>>().len(), 8);
    }
}

#[test]
fn the_name_of_a_deleted_stream_is_not_kept_between_leases() {
    for deleted in 0..2 {
        let mut run = Run::new(Worker::Pull(1), "dqq");
        run.work();
        let kept = || run.engine.subscriptions.with(&run.name, |found| found.announced.clone());
        assert_eq!(kept().unwrap().len(), 3);
        run.engine.submit(&Command::Delete(run.streams[deleted].clone())).unwrap();
        run.settle();
        assert!(kept().unwrap().iter().all(|tail| tail.name != run.streams[deleted]));
    }
}
