//! Stores that released programs have written stay readable. `UPDATE=1` adds the current format
//! if its folder is missing.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headwater_format::manifest::Features;
use headwater_replication::layout::{Audited, OpenSplit};
use headwater_replication::split::{Cut, Follower, Target};
use headwater_replication::{Clock, Settings, StoreView};
use headwater_storage::MemDisk;

use crate::support::{History, NOW, STREAMS, World, settings, with_lists};

const TARGET_ID: u128 = 7;
const AUDITED: Audited = Audited { store_id: TARGET_ID };

/// Each golden store, and what its data needs.
const FORMATS: [(&str, Features); 10] = [
    ("v1", Features::NONE),
    ("v2", Features::NONE),
    ("v3", Features::NONE),
    ("v4", Features::SPLIT),
    ("v5", Features::NONE),
    ("v5-split", Features::SPLIT),
    ("v5-pools", Features::POOLS),
    ("v5-pools-split", Features { split: true, ..Features::POOLS }),
    ("v5-alarms", Features::ALARMS),
    ("v5-redactions", Features::REDACTIONS),
];

/// Writes each kind of object.
fn write(settings: &Settings, features: Features) -> (Arc<World>, History) {
    let (world, mut history) = (World::new(), History::new());
    for has_checkpoint in [true, false] {
        let (owner, store) = world.take_over(&MemDisk::new(), settings.clone()).unwrap();
        store.allow(features).unwrap();
        history.publish(&store, 17_000).unwrap();
        (0..7).for_each(|no| history.append(&store, no % STREAMS, 1_700).unwrap());
        if has_checkpoint {
            history.compact(&store);
        }
        while owner.upload(NOW).unwrap() || owner.collect_garbage(NOW).unwrap() {}
        owner.heartbeat(NOW).unwrap();
    }
    world.owner().0.release(NOW).unwrap();
    (world, history)
}

/// Writes the target of a split, after one abandoned fence and before its first owner.
fn write_target(of_source: &Settings, features: Features) -> (Arc<World>, History) {
    let ((source, mut history), world) = (write(of_source, features), World::new());
    let (owner, store) = source.owner();
    owner.keep_blobs(history.blob().into_iter());
    history.append(&store, 1, 30).unwrap();
    source.settle(&owner).unwrap();
    history.append(&store, 2, 40).unwrap();

    source.sibling.get_or_init(|| Arc::clone(&world));
    let clients = [&source, &world].map(|it| it.client(settings()));
    Follower::join(&clients[0], "s3://bucket", &clients[1], TARGET_ID).unwrap();
    let objects = Arc::clone(&world);
    let connect = move |_: &_| Ok(Arc::clone(&objects) as _);
    let mut target = Target::connect(&owner, "s3://bucket/b", &connect).unwrap();
    assert!(!target.settle(TARGET_ID, 1).unwrap());
    let (reservation, cut) = (target.reservation().unwrap(), Cut::of(&owner).unwrap());
    let ready = target.prepare(&reservation, &cut, NOW, Duration::from_secs(1)).unwrap();
    assert!(target.decide(&ready).unwrap() && target.settle(TARGET_ID, 2).unwrap());
    let reports = [(OpenSplit::KEY, open_split().encode()), (Audited::KEY, AUDITED.encode())];
    world.memory.objects().extend(reports.map(|(key, bytes)| (key.to_owned(), bytes)));
    (world, history)
}

fn open_split() -> OpenSplit {
    let [source, target, phase] = ["s3://bucket", "s3://bucket/b", "audit"].map(str::to_owned);
    OpenSplit { source, target, phase }
}

/// Loads the golden store of a format.
fn load(format: &str) -> (Arc<World>, History) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format);
    let (world, history) = match format {
        "v4" => write_target(&settings(), Features::NONE),
        "v5" => write(&with_lists(), Features::NONE),
        "v5-split" => write_target(&with_lists(), Features::NONE),
        "v5-pools" => write(&with_lists(), Features::POOLS),
        "v5-pools-split" => write_target(&with_lists(), Features::POOLS),
        "v5-alarms" => write(&with_lists(), Features::ALARMS),
        "v5-redactions" => write(&with_lists(), Features::REDACTIONS),
        _ => write(&settings(), Features::NONE),
    };
    let written = std::mem::take(&mut *world.memory.objects());
    if std::env::var_os("UPDATE").is_some() && !folder.exists() {
        fs::create_dir_all(&folder).unwrap();
        for (key, bytes) in written {
            fs::write(folder.join(key.replace('/', ".")), bytes).unwrap();
        }
    }
    for file in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let key = file.file_name().to_str().unwrap().replace('.', "/");
        world.memory.objects().insert(key, fs::read(file.path()).unwrap().into());
    }
    (world, history)
}

#[test]
fn a_store_of_each_format_is_restored_and_taken_over() {
    for (format, features) in FORMATS {
        let epoch = if features.split { 5 } else { 4 };
        let (world, mut history) = load(format);
        history.assert_complete(&world.view().unwrap());
        let (owner, store) = world.owner();
        assert_eq!((owner.epoch(), owner.inherited_time()), (epoch, NOW.node));
        history.assert_complete(&store);

        owner.keep_blobs(history.blob().into_iter());
        history.append(&store, 0, 10).unwrap();
        world.sleep(Duration::from_secs(3));
        world.settle(&owner).unwrap();
        assert_eq!((owner.health().missing_objects, world.keys("blob/").len()), (0, 1));
        history.assert_complete(&world.view().unwrap());
    }
}

#[test]
fn each_store_keeps_its_features_and_gains_no_other() {
    for (format, features) in FORMATS {
        let (world, _) = load(format);
        let view = StoreView::open(&world.client(settings())).unwrap();
        assert_eq!(view.has_split(), features.split, "{format}");
        let (owner, _store) = world.owner();
        world.settle(&owner).unwrap();
        assert_eq!(owner.claim().has_segment_lists, format.starts_with("v5"));
        assert_eq!(owner.data_features(), features, "{format}");
    }
}

#[test]
fn the_reports_of_a_split_keep_their_bytes() {
    let (world, _) = load("v4");
    let objects = world.memory.objects();
    assert_eq!(OpenSplit::decode(&objects[OpenSplit::KEY]).unwrap(), open_split());
    assert_eq!(objects[Audited::KEY], AUDITED.encode());
}
