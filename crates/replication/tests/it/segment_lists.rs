//! A store with many segments has them in lists, which later versions name again.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::NodeTime;
use headwater_replication::layout::{Body, ListName, Load, Member, Version};
use headwater_replication::split::{Cut, Follower, Target};
use headwater_replication::{Clock, Owner, Settings, Status, StoreView, VersionFiles};
use headwater_storage::{Kind, MemDisk, RewriteProgress, Store};
use headwater_testkit::Rng;

use crate::audit::{AUDIT_PAUSE, fill, lose, store_with_segments};
use crate::support::{AWAY, History, NOW, STREAMS, World, for_seeds, settings, with_lists};

fn from_100_segments() -> Settings {
    Settings { lists_from_segments: 100, list_segments_max: 50, ..settings() }
}

fn newest(world: &Arc<World>) -> Version {
    Status::read(&world.client(settings())).unwrap().version
}

fn body(world: &Arc<World>) -> Body {
    let key = newest(world).body.unwrap().key();
    Body::decode(&key, &world.memory.objects()[&key]).unwrap()
}

fn lists(world: &World) -> Vec<String> {
    world.keys("body/").into_iter().filter(|key| ListName::of_key(key).is_some()).collect()
}

fn forbid_requests_for_lists(world: &World, forbidden: &'static [&str]) {
    world.inject(move |method, key| {
        assert!(!forbidden.contains(&method) || ListName::of_key(key).is_none(), "{method} {key}");
        None
    });
}

fn add_member(world: &Arc<World>, version: &str) {
    let member = Member {
        url: "http://127.0.0.1:4438".to_owned(),
        token_hash: [0; 32],
        version: version.to_owned(),
        commit: String::new(),
        wall: world.wall_time(),
        epoch: 0,
        uplinks: 1,
        load: Load::default(),
    };
    world.client(settings()).put_member(1, &member).unwrap();
}

fn publish_a_log_file(world: &Arc<World>, owner: &Owner, store: &Store<()>, history: &mut History) {
    let before = newest(world).number;
    (0..8).for_each(|_| history.append(store, 0, 10).unwrap());
    world.settle(owner).unwrap();
    assert!(newest(world).number > before);
}

/// A store whose segments have data, and are all in lists.
fn filled(disk: &MemDisk) -> (Arc<World>, Arc<Owner>, Store<()>, History) {
    let world = World::new();
    let mut history = History::new();
    let (owner, store) = world.take_over(disk, with_lists()).unwrap();
    fill(&mut history, &store, || world.settle(&owner).unwrap());
    assert!(!lists(&world).is_empty());
    (world, owner, store, history)
}

#[test]
fn a_store_gets_lists_only_with_many_segments() {
    for segments in [99, 100] {
        let world = store_with_segments(segments);
        let mut history = History::new();
        let (owner, store) = world.take_over(&MemDisk::new(), from_100_segments()).unwrap();
        publish_a_log_file(&world, &owner, &store, &mut history);
        let formats = [body(&world).encode()[8], newest(&world).encode()[8]];
        assert_eq!(formats, if segments == 100 { [5; 2] } else { [3; 2] });
    }
}

#[test]
fn no_list_is_sent_for_a_log_file_to_a_standby_or_after_a_failover() {
    let world = store_with_segments(1_010);
    let mut history = History::new();
    let (owner, store) = world.take_over(&MemDisk::new(), from_100_segments()).unwrap();
    world.settle(&owner).unwrap();

    forbid_requests_for_lists(&world, &["put", "get", "delete"]);
    publish_a_log_file(&world, &owner, &store, &mut history);
    VersionFiles::open(&world.client(settings()), &newest(&world)).unwrap();
    assert_eq!((body(&world).manifest.segments.len(), lists(&world).len()), (10, 20));

    forbid_requests_for_lists(&world, &["put", "delete"]);
    let (owner, _store) = world.take_over(&MemDisk::new(), from_100_segments()).unwrap();
    world.sleep(AUDIT_PAUSE);
    world.settle(&owner).unwrap();
    let view = StoreView::open(&world.client(settings())).unwrap();
    assert_eq!(view.disk().list("segment").unwrap().len(), 1_010);
    assert_eq!(world.keys("segment/").len(), 1_010);
}

#[test]
fn a_lost_or_damaged_list_is_reported_and_then_repaired_by_the_audit_or_a_start() {
    for (is_lost, restarts) in [(true, false), (false, false), (true, true), (false, true)] {
        let disk = MemDisk::new();
        let (world, _, _, history) = filled(&MemDisk::new());
        let (owner, _store) = world.take_over(&disk, with_lists()).unwrap();
        owner.keep_blobs(history.blob().into_iter());
        world.settle(&owner).unwrap();
        let key = lists(&world).remove(0);
        let mut object = world.memory.objects().remove(&key).unwrap().to_vec();
        if !is_lost {
            object[20] ^= 1;
            world.memory.objects().insert(key.clone(), object.into());
        }
        let error = world.view().err().unwrap();
        assert_eq!((error.kind, &*error.at.path), (Kind::Corrupt, &*key));

        if restarts {
            world.take_over(&disk, with_lists()).unwrap();
        } else {
            world.sleep(AUDIT_PAUSE);
            world.settle(&owner).unwrap();
        }
        history.assert_complete(&world.owner().1);
    }
}

#[test]
fn a_view_tells_a_lost_segment_from_one_that_a_purge_has_deleted() {
    for is_purged in [false, true] {
        let (world, owner, store, mut history) = filled(&MemDisk::new());
        let view = StoreView::open(&world.client(settings())).unwrap();
        let path = format!("segment/{}", view.disk().list("segment").unwrap()[0]);
        if is_purged {
            let old = [lists(&world), world.keys("segment/")].concat();
            (0..STREAMS).for_each(|stream| history.trim(&store, stream).unwrap());
            store.begin_rewrite();
            let mark = (1..100).find_map(|step| {
                store.age(NodeTime(NOW.node.0 + step * 1_000));
                history.compact(&store);
                match store.rewrite_progress() {
                    RewriteProgress::Done(mark) => Some(mark),
                    RewriteProgress::Left(_) => None,
                }
            });
            assert_eq!(store.remove_replaced(mark.unwrap(), false).unwrap(), Some(vec![]));
            let mut purge = owner.begin_purge();
            world.settle(&owner).unwrap();
            assert!(owner.has_erased(&mut purge));
            assert!(old.iter().all(|key| world.keys(key).is_empty()));
        } else {
            publish_a_log_file(&world, &owner, &store, &mut history);
            lose(&world, "segment/");
        }
        let read = view.disk().open(&path).unwrap().read_at(&mut [0], 0);
        assert_eq!((read.is_err(), view.damage().is_empty()), (is_purged, is_purged));
    }
}

#[test]
fn a_replica_that_restarts_and_loses_lists_stays_complete_and_leaves_no_list_behind() {
    for_seeds(4, |seed| {
        let world = World::new();
        let disk = MemDisk::new();
        let mut history = History::new();
        let mut random = Rng::new(seed);
        for _ in 0..5 {
            let (replicator, store) = world.replicate_with(&disk, 1, with_lists()).unwrap();
            (0..20).for_each(|_| history.change(&store, &mut random));
            world.catch_up(&replicator).unwrap();
            history.assert_complete(&world.view().unwrap());
            assert_eq!(lists(&world).len(), body(&world).lists.len());
            assert_eq!(world.keys("segment/").len(), body(&world).lists.len());

            history.compact(&store);
            world.inject(|method, key| {
                (method == "create" && key.starts_with("manifest/")).then_some(AWAY)
            });
            world.catch_up(&replicator).unwrap_err();
            world.inject(|_, _| None);
            lists(&world).iter().filter(|_| random.one_in(3)).for_each(|key| world.lose(key));
        }
        assert!(newest(&world).has_segment_lists);
    });
}

#[test]
fn a_split_copies_each_list_and_segment_once_and_needs_one_version_on_all_nodes() {
    let source = store_with_segments(600);
    let (owner, _store) = source.take_over(&MemDisk::new(), from_100_segments()).unwrap();
    source.settle(&owner).unwrap();
    let copy = source.sibling.get_or_init(World::new);
    Follower::join(&source.client(settings()), "s3://bucket", &copy.client(settings()), 7).unwrap();
    let objects = Arc::clone(copy);
    let connect = move |_: &_| Ok(Arc::clone(&objects) as _);
    let mut target = Target::connect(&owner, "s3://bucket/b", &connect).unwrap();
    for side in [copy, &source] {
        add_member(side, "99.0.0");
        assert!(target.reservation_with_node().unwrap_err().detail.contains("version 99.0.0"));
        add_member(side, Member::OWN_VERSION);
    }
    let reservation = target.reservation_with_node().unwrap();

    let cut = Cut::of(&owner).unwrap();
    assert_eq!(target.begin_round(&cut), 612);
    assert!(target.copy_some().unwrap());
    assert_eq!(target.begin_round(&cut), 612 - 256);
    let ready = target.prepare(&reservation, &cut, NOW, Duration::from_secs(1)).unwrap();
    assert!(ready.has_segment_lists && target.decide(&ready).unwrap());
    assert_eq!(target.progress(), [612, 0]);

    let (successor, _store) = copy.owner();
    copy.settle(&successor).unwrap();
    assert!(successor.report_audit().unwrap());
    assert_eq!((lists(copy), copy.keys("segment/")), (lists(&source), source.keys("segment/")));
}
