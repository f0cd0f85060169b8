//! A replica is a consistent earlier state at any time, and it catches up.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_objects::ErrorKind;
use headwater_remote::{Clock, Replicator};
use headwater_storage::{Kind, MemDisk, Result};
use parking_lot::Mutex;

use crate::support::{AWAY, Fault, History, NOW, STREAMS, World};

struct Random(u64);

impl Random {
    fn below(&mut self, limit: u32) -> u32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        u32::try_from(self.0 >> 33).unwrap() % limit
    }
}

fn catch_up(replicator: &Replicator) -> Result<()> {
    replicator.ship()?;
    while replicator.upload()? || replicator.collect_garbage()? {}
    replicator.heartbeat(NOW)
}

/// One change of the data directory.
fn write(history: &mut History, store: &headwater_storage::Store<()>, random: &mut Random) {
    let stream = random.below(30) as usize % STREAMS;
    match random.below(12) {
        0 => history.trim(store, stream).unwrap(),
        1 | 2 => history.publish(store, random.below(300).into()).unwrap(),
        3 => history.compact(store),
        _ => history.append(store, stream, 1 + random.below(3_000)).unwrap(),
    }
}

/// Restarts, outages, lost responses, and writes in the middle of uploads.
fn run(seed: u64) {
    let (world, disk, mut random) = (World::new(), MemDisk::new(), Random(seed));
    let (history, mut restored) = (Arc::new(Mutex::new(History::new())), Lsn::ZERO);
    catch_up(&world.replicate(&disk).unwrap().0).unwrap();
    for start in 0..3 {
        let (replicator, store) = world.replicate(&disk).unwrap();
        let (written, mut faults) = (Arc::clone(&history), Random(random.0 ^ seed));
        let mut outage = 0;
        world.inject(move |_, _| {
            if faults.below(3) == 0 {
                write(&mut written.lock(), &store, &mut faults);
            }
            outage = if faults.below(30) == 0 { faults.below(40) } else { outage.max(1) - 1 };
            let fault = [AWAY, Fault::LoseResponse][faults.below(2) as usize];
            (outage > 0).then_some(fault)
        });
        for _ in 0..60 {
            let step = match random.below(5) {
                0 | 1 => replicator.ship(),
                2 => replicator.upload().map(drop),
                3 => replicator.collect_garbage().map(drop),
                _ => replicator.heartbeat(NOW),
            };
            assert!(step.as_ref().err().is_none_or(|it| it.kind == Kind::Unavailable), "{step:?}");
            let lsn = world.calmly(|| history.lock().check(&world.view()?)).unwrap();
            assert!(lsn >= restored.max(replicator.lag().stored));
            assert!(lsn == history.lock().lsn() || replicator.lag().bytes > 0);
            restored = lsn;
            world.sleep(Duration::from_millis(300));
        }
        world.inject(|_, _| None);
        if start == 2 {
            world.sleep(Duration::from_secs(2));
            catch_up(&replicator).unwrap();
            assert_eq!((replicator.lag().bytes, replicator.lag().ms), (0, 0));
            history.lock().assert_complete(&world.view().unwrap());
        }
    }
}

#[test]
fn each_restore_is_consistent_and_no_older_than_the_one_before() {
    for seed in 0..std::env::var("SEEDS").map_or(8, |seeds| seeds.parse().unwrap()) {
        assert!(std::panic::catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}

#[test]
fn an_outage_keeps_no_files_and_a_restart_uploads_none_again() {
    let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
    let (replicator, store) = world.replicate(&disk).unwrap();
    catch_up(&replicator).unwrap();
    world.inject(|_, _| Some(AWAY));
    for _ in 0..40 {
        history.trim(&store, 0).unwrap();
        history.append(&store, 0, 10_000).unwrap();
        history.publish(&store, 10_000).unwrap();
        history.compact(&store);
        assert!(replicator.ship().is_err());
        drop(replicator.upload());
        assert!(disk.contents().iter().map(|(_, bytes)| bytes.len()).sum::<usize>() < 100_000);
    }
    world.inject(|_, _| None);
    store.seal(NOW.node).unwrap();
    replicator.release(NOW).unwrap();
    history.assert_complete(&world.view().unwrap());

    world.inject(|method, key| {
        assert!(method != "put" || key.starts_with("body/") || key.starts_with("node/"), "{key}");
        None
    });
    catch_up(&world.replicate(&disk).unwrap().0).unwrap();
    history.assert_complete(&world.view().unwrap());
}

#[test]
fn half_of_a_batch_is_not_restored_and_the_store_needs_no_conditions() {
    let (world, mut history) = (World::new(), History::new());
    let (replicator, store) = world.replicate(&MemDisk::new()).unwrap();
    world.inject(|method, key| match method {
        "create" => Some(Fault::Fail(ErrorKind::Unsupported)),
        _ => (method == "put" && key.starts_with("log/") && key.ends_with('1')).then_some(AWAY),
    });
    catch_up(&replicator).unwrap();
    history.publish(&store, 10).unwrap();
    history.append(&store, 0, 5 << 20).unwrap();
    history.publish(&store, 20).unwrap();
    assert!(replicator.ship().is_err());
    assert_eq!(world.keys("log/").len(), 1);
    assert_eq!(history.check(&world.view().unwrap()).unwrap(), Lsn::ZERO);
    world.calmly(|| replicator.ship()).unwrap();
    history.assert_complete(&world.view().unwrap());
}

#[test]
fn an_empty_or_outdated_directory_never_overwrites_a_replica() {
    let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
    let (replicator, store) = world.replicate(&disk).unwrap();
    let mut outdated = vec![MemDisk::new()];
    for appends in [20, 1] {
        catch_up(&replicator).unwrap();
        outdated.push(disk.copy());
        (0..appends).for_each(|_| history.append(&store, 0, 1_000).unwrap());
    }
    catch_up(&replicator).unwrap();
    let before = world.memory.objects().clone();
    for disk in outdated {
        // The check at the start cannot refuse it then.
        world.inject(|_, _| Some(AWAY));
        let (late, store) = world.replicate(&disk).unwrap();
        assert!(late.ship().is_err());
        // Its log becomes longer than that of the replica.
        (0..30).for_each(|_| History::new().trim(&store, 0).unwrap());
        let (late, _) = world.replicate(&disk).unwrap();
        assert_eq!(world.calmly(|| catch_up(&late)).unwrap_err().kind, Kind::Format);
    }
    assert!(*world.memory.objects() == before);
}
