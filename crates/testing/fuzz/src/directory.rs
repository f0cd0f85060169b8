//! Damaged data directories. A start must report damage, must not return bytes that were not
//! written, and must not remove files that may be needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use bytes::Bytes;
use headwater_core::ids::{BlobId, Offset, StreamName};
use headwater_datadir::verify;
use headwater_engine::{Engine, StreamNow};
use headwater_storage::{Kind, MemDisk};

use crate::decoders::frame;
use crate::input::Input;
use crate::scan::DecodingWatcher;
use edit::Edits;

mod build;
mod edit;

/// Steps of background work after a start.
const MAINTENANCE_STEPS: usize = 12;

/// The file that a start replaces or creates.
const DROPPED: [&str; 1] = ["MANIFEST.tmp"];

/// A directory written by the engine, and its expected content.
struct ExpectedDirectory {
    disk: MemDisk,
    streams: BTreeMap<StreamName, Bytes>,
    blobs: BTreeMap<BlobId, Bytes>,
}

/// Input: the choice of one of three directories, then edits, see [`Edits`].
pub(crate) fn run(data: &[u8]) {
    static PLACES: LazyLock<[ExpectedDirectory; 3]> = LazyLock::new(|| {
        [build::Ending::Killed, build::Ending::Stopped, build::Ending::Compacted].map(build::place)
    });
    let mut input = Input::new(data);
    let place = &PLACES[input.below(PLACES.len())];
    let disk = place.disk.copy();
    let edits = Edits::read(input);
    edits.carry_out(&disk);
    let before = disk.contents();
    verify(&disk, &mut DecodingWatcher::default()).expect("a disk in memory can be listed");
    assert!(before == disk.contents(), "a scan changes nothing");
    // Files with recomputed checksums can contain anything. Others must be detected as damaged or
    // have the right content.
    let exact = (!edits.fixes_checksums).then_some(place);
    match Engine::open(build::dependencies(&disk, 77), build::options()) {
        Err(refused) => {
            let kind = refused.0.kind;
            assert!(matches!(kind, Kind::Corrupt | Kind::Format), "{:?}", refused.0);
            assert!(before == disk.contents(), "refused, but something was changed");
        }
        Ok(engine) => {
            check_removed(&before, &disk, &engine);
            read_all(&engine, exact);
            for _ in 0..MAINTENANCE_STEPS {
                if engine.maintain().is_err() || engine.commit().is_err() {
                    break;
                }
            }
            read_all(&engine, exact);
        }
    }
}

/// Reads all streams and snapshots of the engine.
fn read_all(engine: &Engine, exact: Option<&ExpectedDirectory>) {
    for name in engine.names() {
        let Some(StreamNow { metadata, .. }) = engine.stream_now(&name) else { continue };
        if metadata.retained > metadata.tail {
            assert!(exact.is_none(), "{name:?} begins behind its end");
            continue;
        }
        let mut reader = engine.log.range(&metadata, metadata.retained, metadata.tail);
        let (mut at, mut record) = (metadata.retained, metadata.first);
        while let Ok(Some(chunk)) = reader.next() {
            assert_eq!(chunk.offset, at, "the next byte is the next one");
            assert!(!chunk.bytes.is_empty() || chunk.ends.is_empty());
            if let Some(place) = exact {
                let whole = place.streams.get(&name).expect("a stream that was created");
                let start = usize::try_from(at.0).expect("a small stream");
                let written = whole.get(start..start + chunk.bytes.len());
                assert_eq!(written, Some(&chunk.bytes[..]), "{name:?} at {at}");
                assert_eq!(chunk.record, record, "records are counted on");
            }
            at = Offset(at.0 + chunk.bytes.len() as u64);
            record.0 += chunk.ends.len() as u64;
        }
        // Both may fail but must not panic.
        drop((
            engine.log.record_at(&metadata, metadata.tail),
            engine.log.start_of(&metadata, metadata.first),
        ));
        let Some(snapshot) = &metadata.snapshot else { continue };
        let Ok(blob) = engine.blobs().open(snapshot.blob) else { continue };
        if let Ok(bytes) = blob.read(0, 1 << 20)
            && let Some(place) = exact
        {
            assert_eq!(place.blobs.get(&snapshot.blob), Some(&bytes), "{name:?}'s snapshot");
        }
    }
}

/// Checks that a start removed only leftover files, as listed in `docs/format.md`.
fn check_removed(before: &[(String, Vec<u8>)], disk: &MemDisk, engine: &Engine) {
    let after: BTreeSet<String> = disk.contents().into_iter().map(|(path, _)| path).collect();
    let manifest = before.iter().find(|(path, _)| path == "MANIFEST");
    let named = engine.names();
    let needed: BTreeSet<String> = named
        .iter()
        .filter_map(|name| engine.stream_now(name)?.metadata.snapshot.clone())
        .map(|snapshot| headwater_format::blob::path(snapshot.blob))
        .collect();
    for (path, bytes) in before.iter().filter(|(path, _)| !after.contains(path)) {
        let (dir, name) = path.split_once('/').unwrap_or(("", path));
        let leftover = match dir {
            "" => DROPPED.contains(&name),
            "log" => {
                !holds_frames(bytes) || !is_listed(manifest, name, below_floor(manifest, name))
            }
            "segment" | "checkpoint" => !is_listed(manifest, name, false),
            "blob" => !needed.contains(path),
            _ => false,
        };
        assert!(leftover, "{path} was removed");
    }
}

/// Whether the file has an intact frame.
fn holds_frames(file: &[u8]) -> bool {
    let file = Bytes::copy_from_slice(file);
    (0..file.len()).any(|at| file[at..].starts_with(b"HWfr") && frame(&file, at).is_some())
}

/// Whether a log file's number is below the manifest's floor.
fn below_floor(manifest: Option<&(String, Vec<u8>)>, name: &str) -> bool {
    let floor = manifest.and_then(|(_, bytes)| bytes.get(12..16)?.try_into().ok());
    let floor = floor.map_or(0, u32::from_le_bytes);
    name.get(..10).and_then(|no| no.parse::<u32>().ok()).is_some_and(|no| no < floor)
}

/// Whether the manifest may contain the file's number, or does not need to.
fn is_listed(manifest: Option<&(String, Vec<u8>)>, name: &str, may_be_missing: bool) -> bool {
    let Some((_, bytes)) = manifest else { return false };
    let Some(number) = name.get(..10).and_then(|no| no.parse::<u32>().ok()) else { return false };
    let lists = lists(bytes).unwrap_or_default();
    match name.rsplit_once('.').map(|(_, kind)| kind) {
        Some("log") => !may_be_missing || lists.logs.contains(&number),
        Some("seg") => lists.segments.contains(&number),
        _ => lists.checkpoints.contains(&number),
    }
}

/// Numbers of the files in a manifest.
#[derive(Default)]
struct Lists {
    logs: BTreeSet<u32>,
    segments: BTreeSet<u32>,
    checkpoints: BTreeSet<u32>,
}

fn lists(manifest: &[u8]) -> Option<Lists> {
    let short = |at: usize| {
        let bytes = manifest.get(at..at + 4)?.try_into().ok()?;
        Some(u32::from_le_bytes(bytes))
    };
    let mut lists = Lists::default();
    let (shards, files) = (short(64)?, short(68)?);
    lists.checkpoints.insert(short(72)?);
    let mut at = 100;
    for _ in 0..shards {
        lists.checkpoints.insert(short(at + 8)?);
        at += 36;
    }
    for _ in 0..files {
        lists.logs.insert(short(at)?);
        at += 28;
    }
    if short(8)? > 1 {
        at += 8;
        for _ in 0..short(at - 4)? {
            lists.segments.insert(short(at)?);
            at += 40;
        }
    }
    // 0 means that the block has no file.
    lists.checkpoints.remove(&0);
    Some(lists)
}
