//! A restore to a moment has the commits that were acknowledged by then, and no later one.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::{Lsn, WallTime};
use headwater_core::lifetime::rfc3339;
use headwater_replication::{Clock, Owner, Replicator, Settings, Status, StoreView};
use headwater_storage::{Disk, Kind, MemDisk, Result, Store};
use headwater_testkit::Rng;

use crate::support::{AWAY, History, World, for_seeds, settings, with_lists};

const KEPT: Duration = Duration::from_secs(20);

enum Server {
    Owner(Arc<Owner>),
    Replica(Arc<Replicator>),
}

/// Servers on one store, and the time of each of their commits.
struct Timeline {
    world: Arc<World>,
    history: History,
    commits: Vec<(WallTime, Lsn)>,
    disk: MemDisk,
    random: Rng,
    settings: Settings,
}

impl Timeline {
    fn new(seed: u64) -> Self {
        let (world, history, disk) = (World::new(), History::new(), MemDisk::new());
        let layout = if seed.is_multiple_of(3) { settings() } else { with_lists() };
        let settings = Settings { delete_after: KEPT, ..layout };
        Self { world, history, commits: Vec::new(), disk, random: Rng::new(seed), settings }
    }

    fn start(&self, is_replica: bool) -> (Server, Store<()>) {
        if is_replica {
            let (replicator, store) =
                self.world.replicate_with(&self.disk, 1, self.settings.clone()).unwrap();
            return (Server::Replica(replicator), store);
        }
        let (owner, store) = self.world.take_over(&MemDisk::new(), self.settings.clone()).unwrap();
        owner.keep_blobs(self.history.blob().into_iter());
        (Server::Owner(owner), store)
    }

    fn change(&mut self, store: &Store<()>) {
        self.world.sleep(Duration::from_millis(1 + self.random.below(400)));
        self.history.set_time(self.world.moment());
        let time = self.world.wall_time();
        self.history.change(store, &mut self.random);
        self.commits.push((time, self.history.lsn()));
    }

    fn settle(&self, server: &Server) -> Result<()> {
        match server {
            Server::Owner(owner) => self.world.settle(owner),
            Server::Replica(replicator) => self.world.catch_up(replicator),
        }
    }

    fn range(&self) -> (WallTime, WallTime) {
        Status::read(&self.world.client(settings())).unwrap().restorable.unwrap().into_inner()
    }

    /// Restores `time`, and compares the result with the commits up to then.
    fn check(&self, time: WallTime) -> Result<()> {
        let view = StoreView::open_at(&self.world.client(settings()), time)?;
        let restored = self.history.check(&self.world.open(view.disk(), None)?)?;
        assert!(view.damage().is_empty());
        let last = self.commits.iter().rfind(|(at, _)| *at <= time);
        assert_eq!(restored, last.map_or(Lsn::ZERO, |(_, lsn)| *lsn), "at {time:?}");
        Ok(())
    }

    /// Restores the moments that the error for a gap recommends.
    fn check_edges(&self, error: &str) {
        let (_, edges) = error.split_once("has no state between ").expect(error);
        let (from, to) = self.range();
        let named = (from.0..=to.0).map(WallTime).filter(|time| edges.contains(&rfc3339(*time)));
        let restored = named.map(|edge| self.check(edge).expect(error)).count();
        assert_eq!(restored, if error.ends_with("two times") { 2 } else { 1 }, "{error}");
    }

    fn random_moment(&mut self) -> WallTime {
        let (from, to) = self.range();
        let anywhere = from.0 + self.random.below(to.0 - from.0 + 1);
        let next_commit = self.commits.iter().map(|(at, _)| at.0).find(|at| *at > anywhere);
        let edge = next_commit.unwrap_or(to.0).min(to.0);
        WallTime([anywhere, edge, (edge - 1).max(from.0), from.0][self.random.index(4)])
    }
}

/// Three runs with compactions, snapshots and deletions. The replica has no outage.
fn run(seed: u64) {
    let mut timeline = Timeline::new(seed);
    for _ in 0..3 {
        let (server, store) = timeline.start(seed.is_multiple_of(2));
        timeline.settle(&server).unwrap();
        for _ in 0..25 {
            (0..=timeline.random.below(4)).for_each(|_| timeline.change(&store));
            timeline.settle(&server).unwrap();
            let moment = timeline.random_moment();
            timeline.check(moment).unwrap();
        }
        timeline.world.sleep(Duration::from_secs(timeline.random.below(15)));
    }
    let (from, to) = timeline.range();
    assert!(u128::from(to.0 - from.0) >= KEPT.as_millis());
}

#[test]
fn each_moment_in_the_range_is_restored_exactly() {
    for_seeds(6, run);
}

/// Outages and crashes of a replica, which leave gaps.
fn run_with_outages(seed: u64) {
    let mut timeline = Timeline::new(seed);
    let (mut server, mut store) = timeline.start(true);
    timeline.settle(&server).unwrap();
    let mut exact = 0;
    for _ in 0..12 {
        timeline.world.inject(|_, _| Some(AWAY));
        drop(timeline.settle(&server));
        (0..timeline.random.below(20)).for_each(|_| timeline.change(&store));
        timeline.world.inject(|_, _| None);
        if timeline.random.below(3) == 0 {
            (server, store) = timeline.start(true);
        }
        for _ in 0..5 {
            timeline.change(&store);
            timeline.settle(&server).unwrap();
        }
        for _ in 0..5 {
            let moment = timeline.random_moment();
            match timeline.check(moment) {
                Ok(()) => exact += 1,
                Err(gap) => timeline.check_edges(&gap.detail),
            }
        }
    }
    assert!(exact >= 10, "{exact}");
}

#[test]
fn a_moment_during_an_outage_is_restored_exactly_or_refused() {
    for_seeds(8, run_with_outages);
}

#[test]
fn a_time_outside_the_range_gets_an_error_with_the_range() {
    for is_replica in [true, false] {
        let mut timeline = Timeline::new(1);
        let (server, store) = timeline.start(is_replica);
        for _ in 0..150 {
            timeline.change(&store);
            timeline.settle(&server).unwrap();
        }
        let (from, to) = timeline.range();
        assert_eq!(u128::from(to.0 - from.0), KEPT.as_millis());
        for time in [from.0 - 1, to.0 + 1_000, 0, u64::MAX] {
            let error = timeline.check(WallTime(time)).unwrap_err();
            assert_eq!(error.kind, Kind::Format);
            assert!(
                error.detail.ends_with(&format!("{} to {}", rfc3339(from), rfc3339(to))),
                "{error}"
            );
        }
    }
}

#[test]
fn a_replica_has_the_moments_of_log_files_that_are_compacted_within_one_batch() {
    let mut timeline = Timeline::new(3);
    let (server, store) = timeline.start(true);
    timeline.settle(&server).unwrap();
    (0..60).for_each(|_| timeline.change(&store));
    timeline.history.compact(&store);
    timeline.settle(&server).unwrap();
    for (time, _) in &timeline.commits {
        timeline.check(*time).unwrap();
    }
    assert!(timeline.disk.open("log/0000000001.log").is_err());
}

#[test]
fn the_error_for_a_lost_slot_names_the_last_time_that_can_be_restored() {
    let mut timeline = Timeline::new(0);
    let (server, store) = timeline.start(false);
    timeline.settle(&server).unwrap();
    for _ in 0..4 {
        timeline.world.sleep(Duration::from_secs(1));
        timeline.history.set_time(timeline.world.moment());
        timeline.history.append(&store, 0, 10).unwrap();
        timeline.commits.push((timeline.world.wall_time(), timeline.history.lsn()));
    }
    timeline.world.lose(&timeline.world.keys("log/")[2]);
    let (before, error) = (timeline.commits[1].0, timeline.world.view().err().unwrap());
    assert!(error.detail.contains(&format!("--at {}", rfc3339(before))), "{error}");
    timeline.check(before).unwrap();
    assert_eq!(timeline.check(timeline.commits[2].0).unwrap_err().kind, Kind::Corrupt);
}
