//! Many webhooks of one receiver, during and after its outage.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::ids::{BucketId, NodeTime, StreamName, SubscriptionName};
use headwater_core::split::SplitStep;
use headwater_core::subscription::{Failure, Update, WebhookResult};
use headwater_core::values::{Cluster, Split, SplitPhase};
use headwater_storage::MemDisk;

use super::{START_MS, open_with_clock, subscribe_in, write_to};
use crate::clock::ManualClock;
use crate::{Delivery, Engine};

const WEBHOOKS: usize = 100;
const STEP_MS: u64 = 250;

type Answer = Result<WebhookResult, Failure>;

struct Outage {
    disk: Arc<MemDisk>,
    clock: ManualClock,
    engine: Arc<Engine>,
    names: Vec<SubscriptionName>,
    /// How long the receiver takes for an answer.
    latency_ms: u64,
    running: VecDeque<(NodeTime, Delivery, Answer)>,
}

#[derive(Debug, Default)]
struct Counts {
    requests: usize,
    most_in_a_second: usize,
    commits: usize,
}

fn bucket() -> BucketId {
    BucketId::parse("demo").unwrap()
}

fn stream(number: usize) -> StreamName {
    StreamName::in_bucket(&bucket(), &number.to_string()).unwrap()
}

fn down(_: &Delivery, _: usize) -> Answer {
    Err("down".into())
}

impl Outage {
    /// All webhooks have just reached the longest delay, at the same time.
    fn new(lease_ttl_ms: u64) -> Self {
        Self::of(WEBHOOKS, lease_ttl_ms)
    }

    fn of(webhooks: usize, lease_ttl_ms: u64) -> Self {
        let disk = Arc::new(MemDisk::new());
        let clock = ManualClock::at(START_MS);
        let engine = open_with_clock(&disk, 1, &clock);
        engine.submit(&Command::CreateBucket(bucket(), None)).unwrap();
        let names = (0..webhooks).map(|number| {
            let members = format!(r#""streams":["{number}"],"lease_ttl_ms":{lease_ttl_ms}"#);
            let name = subscribe_in(&engine, &bucket(), &number.to_string(), &members);
            write_to(&engine, stream(number));
            name
        });
        let names = names.collect();
        let mut outage =
            Self { disk, clock, engine, names, latency_ms: 0, running: VecDeque::new() };
        for _ in 0..7 {
            outage.update_all(&Update { retry_now: true, ..Update::default() });
            assert_eq!(outage.run(1, down).requests, webhooks);
        }
        outage
    }

    /// Loses what is not committed.
    fn restarted(mut self, down_ms: u64) -> Self {
        drop(self.engine);
        self.clock.pass(down_ms);
        self.engine = open_with_clock(&self.disk, 2, &self.clock);
        self
    }

    /// Asks each webhook to wait, and returns right after the last answer.
    fn ask_all_to_wait(&mut self) {
        let failure = Failure { error: "busy".into(), retry_after_ms: Some(300_000) };
        let mut asked = 0;
        let is_complete = (0..400).any(|_| {
            asked += self.run(1, |_, _| Err(failure.clone())).requests;
            asked == self.names.len()
        });
        assert!(is_complete, "{asked}");
    }

    fn update_all(&self, update: &Update) {
        for name in &self.names {
            self.engine.subscriptions.update(name, update.clone(), None).unwrap();
        }
    }

    /// `answer` also gets the number of earlier requests in the same second.
    fn run(&mut self, seconds: u64, mut answer: impl FnMut(&Delivery, usize) -> Answer) -> Counts {
        let subscriptions = &self.engine.subscriptions;
        let mut counts = Counts::default();
        for _ in 0..seconds {
            let mut requests = 0;
            for _ in 0..1_000 / STEP_MS {
                self.clock.pass(STEP_MS);
                let now = self.engine.now().node;
                self.engine.distribute_changes();
                while subscriptions.drive() {}
                while let Some(delivery) = subscriptions.next_delivery() {
                    let result = answer(&delivery, requests);
                    self.running.push_back((now.plus(self.latency_ms), delivery, result));
                    requests += 1;
                }
                counts.commits += usize::from(self.engine.commit().unwrap());
                while let Some((_, delivery, result)) =
                    self.running.pop_front_if(|(at, ..)| *at <= now)
                {
                    subscriptions.finish_delivery(delivery, result);
                }
                counts.commits += usize::from(self.engine.commit().unwrap());
            }
            counts.requests += requests;
            counts.most_in_a_second = counts.most_in_a_second.max(requests);
        }
        counts
    }

    fn pending(&self) -> usize {
        let status = |name| self.engine.subscriptions.status_now(name).unwrap();
        self.names.iter().map(|name| status(name).pending_streams).sum()
    }
}

#[test]
fn retries_are_spread_and_share_commits_with_any_lease_and_latency() {
    for (lease_ms, latency_ms) in
        [(30_000, 0), (1_000, 0), (60_000, 3_000), (30_000, 30_000), (1_000, 30_000)]
    {
        let mut outage = Outage::new(lease_ms);
        outage.latency_ms = latency_ms;
        let counts = outage.run(240, down);
        assert!((2 * WEBHOOKS..=5 * WEBHOOKS).contains(&counts.requests), "{lease_ms}: {counts:?}");
        // Ten shared times, and the few long leases that end just as their retry leaves.
        assert!(counts.most_in_a_second <= 15 && counts.commits <= 15, "{lease_ms}: {counts:?}");
    }
}

#[test]
fn each_retry_leaves_at_the_time_that_the_status_shows_and_has_a_whole_lease() {
    let mut outage = Outage::new(30_000);
    let engine = Arc::clone(&outage.engine);
    outage.run(100, down);
    let progress =
        |name: &SubscriptionName| engine.subscriptions.status_now(name).unwrap().progress;
    let mut shown: BTreeMap<_, _> =
        outage.names.iter().map(|name| (name.clone(), progress(name).retry_at)).collect();
    outage.run(73, |delivery, _| {
        if let Some(at) = shown.remove(&delivery.wake.name) {
            assert!((at..=at.plus(STEP_MS)).contains(&engine.now().node));
            assert_eq!(progress(&delivery.wake.name).lease_until(), Some(at.plus(30_000)));
        }
        Err("down".into())
    });
    assert!(shown.is_empty(), "{shown:?}");
}

#[test]
fn the_backlog_arrives_at_the_rate_of_the_receiver() {
    for retry_after_ms in [None, Some(1_000)] {
        let mut outage = Outage::new(30_000);
        outage.run(300, down);
        let refusal = Failure { error: "too many".into(), retry_after_ms };
        let limited = |_: &Delivery, earlier| {
            if earlier < 10 { Ok(WebhookResult::Done) } else { Err(refusal.clone()) }
        };
        let counts = outage.run(18, limited);
        assert_eq!(outage.pending(), 0, "{counts:?}");
        assert!(counts.requests < WEBHOOKS * 3 / 2, "{counts:?}");
    }
}

#[test]
fn the_recovery_of_others_overrides_no_retry_after_and_repeats_no_failure_without_a_delay() {
    let mut outage = Outage::new(30_000);
    let engine = Arc::clone(&outage.engine);
    let mut earliest = BTreeMap::new();
    outage.run(200, |delivery, _| {
        let now = engine.now().node;
        let number: u64 = delivery.wake.name.id().parse().unwrap();
        let retry_after_ms = match number % 10 {
            0 => Some(20_000),
            1 => Some(100_000),
            2 => None,
            _ => return Ok(WebhookResult::Done),
        };
        let before = earliest.insert(number, now.plus(retry_after_ms.unwrap_or(1_000)));
        assert!(before.is_none_or(|at| at <= now), "{number}");
        Err(Failure { error: "refused".into(), retry_after_ms })
    });
    assert_eq!(outage.pending(), WEBHOOKS * 3 / 10);
}

#[test]
fn a_crash_in_any_phase_loses_no_retry_and_causes_no_burst() {
    for down_ms in [0, 600_000] {
        let mut outage = Outage::new(30_000);
        outage.run(130, down);
        outage = outage.restarted(down_ms);
        let counts = outage.run(73, |_, _| Ok(WebhookResult::Done));
        assert_eq!((counts.requests, outage.pending()), (WEBHOOKS, 0));
        assert!(counts.most_in_a_second <= 20, "{counts:?}");
    }
}

#[test]
fn commands_take_effect_in_any_phase() {
    let mut outage = Outage::new(30_000);
    outage.run(130, down);
    outage.update_all(&Update { retry_now: true, ..Update::default() });
    assert_eq!(outage.run(1, down).requests, WEBHOOKS);

    outage.run(130, down);
    for number in (0..WEBHOOKS).step_by(2) {
        outage.engine.submit(&Command::Delete(stream(number))).unwrap();
    }
    outage.run(130, |delivery, earlier| {
        assert!(delivery.wake.name.id().ends_with(['1', '3', '5', '7', '9']));
        down(delivery, earlier)
    });

    outage.update_all(&Update { paused: Some(true), ..Update::default() });
    assert_eq!(outage.run(100, down).requests, 0);
    outage.update_all(&Update { paused: Some(false), ..Update::default() });
    assert_eq!(outage.run(1, |_, _| Ok(WebhookResult::Done)).requests, WEBHOOKS / 2);
    assert!(!outage.engine.subscriptions.tracker.lock().failing.are_spread());
}

#[test]
fn a_slow_function_runs_once_although_its_retry_leaves_early_or_late() {
    for is_restarted in [false, true] {
        let mut outage = Outage::of(40, 30_000);
        outage.run(130, down);
        if is_restarted {
            outage = outage.restarted(0);
        }
        outage.latency_ms = 20_000;
        let counts = outage.run(100, |_, _| Ok(WebhookResult::Done));
        assert_eq!((counts.requests, outage.pending()), (40, 0), "{is_restarted}");
    }
}

#[test]
fn a_few_webhooks_pass_a_rate_limit_that_does_not_answer_429() {
    let mut outage = Outage::of(8, 30_000);
    outage.run(100, |_, earlier| match earlier {
        0 => Ok(WebhookResult::Done),
        _ => Err("the receiver answered 503".into()),
    });
    assert_eq!(outage.pending(), 0);
}

#[test]
fn a_new_retry_after_survives_a_crash() {
    let mut outage = Outage::of(20, 30_000);
    outage.ask_all_to_wait();
    assert_eq!(outage.restarted(0).run(200, down).requests, 0);
}

#[test]
fn a_repeated_retry_after_shares_commits_and_survives_a_stop() {
    let mut outage = Outage::of(20, 30_000);
    outage.ask_all_to_wait();
    outage.ask_all_to_wait();
    outage.engine.subscriptions.stop();
    assert!(outage.engine.commit().unwrap(), "no failure was deferred");
    assert_eq!(outage.restarted(0).run(200, down).requests, 0);
}

#[test]
fn a_lifted_fence_keeps_each_retry_after_and_a_subscription_whose_deletion_it_has_refused() {
    let mut outage = Outage::of(20, 30_000);
    let engine = Arc::clone(&outage.engine);
    let step = |step| drop(engine.step_split(step, None).unwrap());
    outage.ask_all_to_wait();
    outage.ask_all_to_wait();
    step(SplitStep::Begin(Split {
        source: Cluster { id: 1, url: "s3://source".into() },
        target: Cluster { id: 2, url: "s3://target".into() },
        buckets: [bucket()].into(),
        duplicates_keys: false,
        phase: SplitPhase::Copy,
    }));
    step(SplitStep::Fence(1));
    engine.subscriptions.delete(&outage.names[0], None).unwrap();
    assert_eq!(outage.run(30, down).requests, 0);
    step(SplitStep::Lift);
    assert_eq!(outage.run(170, down).requests, 0);
    assert_eq!(outage.run(130, |_, _| Ok(WebhookResult::Done)).requests, 20);
}
