//! Claims on all pools of one name, among random writes, pauses and claims on single pools.

use std::collections::BTreeMap;

use headwater_core::subscription::{PoolClaim, Update};

use super::*;

const BUCKETS: usize = 5;

#[derive(Default)]
struct Customer {
    streams: usize,
    ready: usize,
    is_paused: bool,
    /// The turns of each other bucket while this one has been waiting for its own.
    passed_by: BTreeMap<usize, usize>,
}

impl Customer {
    fn available(&self) -> usize {
        if self.is_paused { 0 } else { self.ready }
    }
}

fn pool(no: usize) -> SubscriptionName {
    SubscriptionName::new(BucketId::parse(&format!("bucket-{no}")).unwrap(), "jobs").unwrap()
}

fn settle(engine: &Engine) {
    engine.commit().unwrap();
    engine.distribute_changes();
    while engine.subscriptions.drive() {}
}

/// Checks that a claim has got all that it can, and that the buckets have taken turns.
fn check_claim(customers: &mut [Customer], limit: usize, claimed: &ClaimedByName) {
    let available: usize = customers.iter().map(Customer::available).sum();
    assert_eq!((claimed.wakes.len(), claimed.is_ready), (available.min(limit), available > limit));
    let count = |no| claimed.wakes.iter().filter(|it| it.wake.name == pool(no)).count();
    let turns: Vec<_> = (0..BUCKETS).map(count).collect();
    for (customer, own) in customers.iter_mut().zip(&turns) {
        assert!(*own <= customer.available());
        customer.ready -= own;
        if customer.available() > 0 {
            assert!(turns.iter().all(|other| *other <= own + 1), "{turns:?}");
        }
        if *own > 0 || customer.available() == 0 {
            customer.passed_by.clear();
            continue;
        }
        for (other, turns) in turns.iter().enumerate() {
            let passed = customer.passed_by.entry(other).or_default();
            *passed += turns;
            assert!(*passed <= 1, "a bucket has had two turns while another one waited");
        }
    }
}

#[test]
fn no_bucket_gets_two_turns_while_another_one_waits() {
    for seed in 0..20 {
        let (engine, mut random) = (open(&Arc::new(MemDisk::new()), 1), Random { seed });
        let mut below = |end: usize| usize::try_from(random.next() % end as u64).unwrap();
        let subscriptions = &engine.subscriptions;
        engine.allow_pools().unwrap();
        for no in 0..BUCKETS {
            engine.submit(&Command::CreateBucket(pool(no).bucket().clone(), None)).unwrap();
            subscribe_with(&engine, &pool(no), br#"{"type":"pool","pattern":"*"}"#);
        }
        let mut customers: [Customer; BUCKETS] = Default::default();
        for _ in 0..150 {
            let (no, limit) = (below(BUCKETS), below(8));
            let (customer, claim) = (&mut customers[no], PoolClaim { worker: "w".into(), limit });
            match below(10) {
                0..4 => {
                    for _ in 0..=below(2 * no + 1) {
                        let id = format!("in.{}", customer.streams);
                        write_to(&engine, StreamName::in_bucket(pool(no).bucket(), &id).unwrap());
                        customer.streams += 1;
                        customer.ready += 1;
                    }
                }
                4 => {
                    customer.is_paused = !customer.is_paused;
                    customer.passed_by.clear();
                    let update = Update { paused: Some(customer.is_paused), ..Update::default() };
                    subscriptions.update(&pool(no), update, None).unwrap();
                }
                5 => {
                    let waiting = subscriptions.begin_claim(&pool(no)).unwrap();
                    subscriptions.claim_streams(&waiting, &claim).unwrap();
                    customer.ready -= customer.available().min(limit);
                    customer.passed_by.clear();
                }
                _ => {
                    let waiting = subscriptions.begin_name_claim("jobs".into());
                    let claimed = subscriptions.claim_by_name(&waiting, &claim, |_| Ok(()));
                    check_claim(&mut customers, limit, &claimed.unwrap());
                }
            }
            settle(&engine);
        }
    }
}
