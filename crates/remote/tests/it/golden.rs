//! Stores that released programs have written stay readable. `GOLDEN=write` adds the current format
//! if its folder is missing.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::support::{History, NOW, STREAMS, World};

/// Writes each kind of object.
fn write() -> (Arc<World>, History) {
    let (world, mut history) = (World::new(), History::new());
    for has_checkpoint in [true, false] {
        let (owner, store) = world.owner();
        history.publish(&store, 17_000).unwrap();
        (0..7).for_each(|no| history.append(&store, no % STREAMS, 1_700).unwrap());
        if has_checkpoint {
            history.compact(&store);
        }
        while owner.upload().unwrap() || owner.collect_garbage().unwrap() {}
        owner.heartbeat(NOW).unwrap();
    }
    world.owner().0.release(NOW).unwrap();
    (world, history)
}

#[test]
fn a_store_of_format_1_is_taken_over() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1");
    let (world, history) = write();
    let written = std::mem::take(&mut *world.memory.objects());
    if std::env::var_os("GOLDEN").is_some() && !folder.exists() {
        fs::create_dir_all(&folder).unwrap();
        for (key, bytes) in written {
            fs::write(folder.join(key.replace('/', ".")), bytes).unwrap();
        }
    }
    for file in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let key = file.file_name().to_str().unwrap().replace('.', "/");
        world.memory.objects().insert(key, fs::read(file.path()).unwrap().into());
    }
    let (owner, store) = world.owner();
    assert_eq!((owner.epoch(), owner.inherited_time()), (4, NOW.node));
    history.assert_complete(&store);
}
