//! A backup whose source replaces snapshots and compacts files between its calls to the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headwater_core::ids::{BlobId, Lsn, StreamId};
use headwater_datadir::{Capture, restore};
use headwater_storage::{BlobWriter, Disk, Entry, Error, MemDisk, NeededData};
use headwater_testkit::{Call, Rng, with_hook};
use parking_lot::Mutex;

use crate::backup::shared;
use crate::golden;
use crate::support::*;
use crate::verify::scan;

const DOCUMENTS: u64 = 40;
const OPEN_FILES_MAX: usize = 8;

/// A store with a snapshot for each document. The body of a snapshot is its id.
struct Server {
    store: Arc<TestStore>,
    model: Model,
    rng: Rng,
    /// The next snapshot, whose file is unfinished.
    upload: BlobWriter,
    last_blob: u128,
    snapshots: BTreeMap<StreamId, BlobId>,
    /// The messages and the snapshots after each commit.
    history: BTreeMap<Lsn, (Model, BTreeSet<BlobId>)>,
    open: usize,
    open_peak: usize,
}

fn snapshot_change(entry: &[u8]) -> Option<(StreamId, Option<BlobId>)> {
    let (stream, blob) = str::from_utf8(entry).ok()?.strip_prefix("publish ")?.split_once(' ')?;
    Some((StreamId(stream.parse().ok()?), Some(BlobId(blob.parse().ok()?))))
}

impl Server {
    fn start(disk: &MemDisk, seed: u64) -> Self {
        let (store, _) = open_with(disk, 1, golden::options()).unwrap();
        let (model, last_blob, snapshots, history, open, open_peak) = Default::default();
        let rng = Rng::new(seed);
        let upload = store.blobs().create(BlobId(last_blob)).unwrap();
        let mut server =
            Self { store, model, rng, upload, last_blob, snapshots, history, open, open_peak };
        (0..DOCUMENTS).for_each(|document| server.edit(document));
        server
    }

    /// Appends a message and replaces the snapshot, in one group.
    fn edit(&mut self, document: u64) {
        let (id, blob) = (stream(0, document + 1), BlobId(self.last_blob));
        self.last_blob += 1;
        let next = self.store.blobs().create(BlobId(self.last_blob)).unwrap();
        let mut writer = std::mem::replace(&mut self.upload, next);
        writer.write(&blob.0.to_le_bytes()).unwrap();
        writer.finish().unwrap();
        let encoded = format!("publish {} {}", id.0, blob.0).into_bytes().into();
        let append = self.model.append(id, &[message(self.rng.below(1_000), 100)]);
        let lsn = enqueue(&self.store, &[Entry { encoded, ..append }], 0);
        commit(&self.store);
        if let Some(replaced) = self.snapshots.insert(id, blob) {
            self.store.blobs().remove(replaced).unwrap();
        }
        self.history.insert(lsn, (self.model.clone(), self.snapshots.values().copied().collect()));
        maintenance(&self.store);
    }

    fn compact(&self) {
        save(&self.store);
        let all = |_, start, _| NeededData::starting_at(Some(start), true);
        while self.store.compact(&all).unwrap() {}
        maintenance(&self.store);
    }

    /// Sometimes changes the directory before a call of the backup.
    fn on(&mut self, call: Call) {
        match call {
            Call::Opened => self.open += 1,
            Call::Closed => self.open -= 1,
            _ => {}
        }
        self.open_peak = self.open_peak.max(self.open);
        match self.rng.below(400) {
            0 => (0..12).for_each(|document| self.edit(document)),
            1..=2 => self.compact(),
            3..=12 => self.edit(0),
            13..=22 => {
                let document = self.rng.below(DOCUMENTS);
                self.edit(document);
            }
            _ => {}
        }
    }
}

/// The lsn of the last group of a directory, which must have no damage.
fn last_lsn(disk: &dyn Disk) -> Lsn {
    let (notes, _) = scan(disk);
    assert_eq!(notes.findings, []);
    let saved = headwater_format::manifest::Manifest::load(disk).unwrap().unwrap().lsn;
    notes.entries.into_iter().fold(saved, Lsn::max)
}

#[test]
fn the_copy_is_one_state_and_needs_few_open_files() -> Result<(), Error> {
    for seed in 0..20 {
        let (disk, place) = (MemDisk::new(), MemDisk::new());
        let server = Arc::new(Mutex::new(Server::start(&disk, seed)));
        let hooked = Arc::clone(&server);
        let source = with_hook(&disk, move |call, _| {
            hooked.lock().on(call);
            Ok(())
        });
        for _first_and_repeated in 0..2 {
            let begun = server.lock().store.durable();
            let state_at = |lsn| server.lock().history[&lsn].clone();
            let capture = Capture::new(&*source, snapshot_change, OPEN_FILES_MAX)?;
            let (backup, _) =
                capture.copy_to(&shared(&place), |state| Ok(state_at(last_lsn(state)).1))?;
            backup.publish(&place)?;

            let target = MemDisk::new();
            restore(&place, &target, 2)?;
            let lsn = last_lsn(&target);
            assert!(lsn >= begun, "seed {seed}");
            let (model, blobs) = state_at(lsn);
            let (restored, _) = open_with(&target, 2, golden::options())?;
            check_all(&restored, &model)?;
            assert_eq!(BTreeSet::from_iter(restored.blobs().list()?), blobs, "seed {seed}");
            assert!(server.lock().store.durable() > begun, "seed {seed}: the source has changed");
        }
        let peak = server.lock().open_peak;
        assert!(peak <= OPEN_FILES_MAX + 3, "seed {seed}: {peak}");
    }
    Ok(())
}
