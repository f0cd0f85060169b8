//! Exports the intact data of a damaged data directory.

use std::collections::{HashMap, HashSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use headwater_core::ids::{BlobId, Masks, Offset, StreamId};
use headwater_core::lifetime::ExpiresAt;
use headwater_core::state::{Life, Snapshot, Stream};
use headwater_core::values::Properties;
use headwater_format::blob::path as blob_path;
use headwater_format::disk::SyncQueue;
use headwater_os::platform::raise_open_files_limit;
use headwater_storage::{Disk, DiskFile, Error, OsDisk};
use serde_json::{Value, json};

use super::catalog::{Catalog, Intact};
use super::coverage::Coverage;
use super::{OPEN_FILES_MAX, Report, Scanned, Source, id_text, refused};

/// How much is copied at a time, in bytes.
const COPY_BYTES: usize = 1 << 20;
/// The folder for the data of each incarnation, at its own offsets, until the streams are
/// assembled.
const RAW_DIR: &str = "raw";
/// The folder for streams.
const STREAMS_DIR: &str = "streams";
/// The folder for snapshot bodies.
const SNAPSHOTS_DIR: &str = "snapshots";
/// The file with the metadata of all streams.
const INDEX: &str = "index.json";

/// The result of an export.
pub struct Export {
    /// The damage found.
    pub report: Report,
    /// The number of exported streams.
    pub streams: u64,
    /// The number of bytes in them.
    pub bytes: u64,
    /// The number of streams with missing data.
    pub incomplete: u64,
}

/// Collects intact data by incarnation.
struct Raw<'a> {
    disk: &'a dyn Disk,
    open: HashMap<StreamId, Arc<dyn DiskFile>>,
    found: Coverage,
    /// The number of bytes of each snapshot so far.
    snapshots: HashMap<BlobId, u64>,
    failed: Option<Error>,
}

/// Exports the intact data of a data directory, backup or store to the new directory `to`. It has
/// a file for each stream in `streams/`, one for each snapshot in `snapshots/`, and `index.json`.
///
/// # Errors
///
/// `Locked` while a server uses `from`, `Format` if `to` is not empty, `Full`, `Io`. If a file
/// of `from` cannot be read, the rest is exported before the error is returned.
pub fn export(from: &Source, to: &Path) -> Result<Export, Error> {
    from.check_target(to)?;
    raise_open_files_limit();
    let out = OsDisk::open(to)?;
    let io = |what: &str, error| failed(what, error);
    for dir in ["", RAW_DIR, STREAMS_DIR, SNAPSHOTS_DIR] {
        if !out.list_if_exists(dir).map_err(|e| io(dir, e))?.is_empty() {
            return Err(refused(to, "the target directory is not empty"));
        }
    }
    for dir in [RAW_DIR, STREAMS_DIR, SNAPSHOTS_DIR] {
        out.create_dir(dir).map_err(|e| io(dir, e))?;
    }
    let mut raw = Raw {
        disk: &out,
        open: HashMap::new(),
        found: Coverage::default(),
        snapshots: HashMap::new(),
        failed: None,
    };
    let mut read = Ok(());
    let report = {
        let mut sink = |intact: Intact, bytes: &[u8]| raw.take(intact, bytes);
        super::open(from, |disk| {
            let mut catalog = Catalog::saving(&mut sink).reading_past_errors();
            let scanned = headwater_datadir::verify(disk, &mut catalog);
            let scanned = scanned.unwrap_or_else(|error| {
                read = Err(error);
                Scanned::default()
            });
            Ok(catalog.finish(scanned, true))
        })?
    };
    if let Some(error) = raw.failed.take() {
        return Err(error);
    }
    raw.open.clear();
    raw.forget_damaged(&report)?;
    let mut export = Export { report, streams: 0, bytes: 0, incomplete: 0 };
    let mut index = Vec::new();
    let mut unsynced = SyncQueue::new(&out);
    for id in raw.ids(&export.report) {
        index.push(raw.put_together(id, &mut export, &mut unsynced)?.to_string());
    }
    for path in raw.snapshots.keys().copied().map(snapshot_path) {
        out.open(&path).and_then(|file| unsynced.add(&path, &*file)).map_err(|e| io(&path, e))?;
    }
    for name in out.list(RAW_DIR).map_err(|e| io(RAW_DIR, e))? {
        out.remove(&format!("{RAW_DIR}/{name}")).map_err(|e| io(RAW_DIR, e))?;
    }
    unsynced.flush().map_err(|e| io("", e))?;
    write_index(&out, &index).map_err(|e| io(INDEX, e))?;
    read.map(|()| export)
}

/// Writes the index durably, after the names of the files in it.
fn write_index(out: &dyn Disk, entries: &[String]) -> io::Result<()> {
    out.sync_dir(STREAMS_DIR)?;
    out.sync_dir(SNAPSHOTS_DIR)?;
    let file = out.create(INDEX)?;
    file.write_at(format!("[\n{}\n]\n", entries.join(",\n")).as_bytes(), 0)?;
    file.sync()?;
    out.sync_dir("")
}

impl Raw<'_> {
    fn take(&mut self, intact: Intact, bytes: &[u8]) {
        if self.failed.is_some() {
            return;
        }
        let (path, written) = match intact {
            Intact::Messages(piece) => {
                let path = raw_path(piece.stream);
                let written = self.open(piece.stream, &path);
                let written = written.and_then(|file| file.write_at(bytes, piece.offset.0));
                self.found.add(piece, bytes.len());
                (path, written)
            }
            Intact::Snapshot(id) => {
                let path = snapshot_path(id);
                let len = self.snapshots.get(&id).copied();
                let file = len.map_or_else(|| self.disk.create(&path), |_| self.disk.open(&path));
                let written = file.and_then(|file| file.write_at(bytes, len.unwrap_or(0)));
                self.snapshots.insert(id, len.unwrap_or(0) + bytes.len() as u64);
                (path, written)
            }
        };
        self.failed = written.err().map(|error| failed(&path, error));
    }

    fn open(&mut self, id: StreamId, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.open.get(&id) {
            return Ok(Arc::clone(file));
        }
        if self.open.len() >= OPEN_FILES_MAX {
            self.open.clear();
        }
        let file = match self.disk.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.disk.create(path),
            other => other,
        }?;
        self.open.insert(id, Arc::clone(&file));
        Ok(file)
    }

    /// All existing streams, and those of which only data is left.
    fn ids(&self, report: &Report) -> Vec<StreamId> {
        let mut ids: Vec<_> = report.streams.of_clients().map(|stream| stream.id).collect();
        let orphan = |id: &&StreamId| report.streams.is_lost(**id);
        ids.extend(self.found.ids().filter(orphan));
        ids.sort_unstable();
        ids
    }

    /// Writes one stream, including inherited data, and returns its metadata.
    fn put_together(
        &self,
        id: StreamId,
        export: &mut Export,
        unsynced: &mut SyncQueue<'_>,
    ) -> Result<Value, Error> {
        let streams = &export.report.streams;
        let stream = streams.get(id);
        let from = stream.map_or(0, |stream| stream.retained().0);
        let end = self.found.end(id).max(stream.map_or(0, |stream| stream.tail.0));
        let path = format!("{STREAMS_DIR}/{:016x}", id.0);
        let file = self.disk.create(&path).map_err(|e| failed(&path, e))?;
        let lineage = stream.and_then(|stream| stream.lineage().map(|l| &**l));
        let (mut position, mut parts, mut gaps) = (0, Vec::new(), Vec::new());
        for part in self.found.walk(id, lineage, from, end) {
            let (at, next) = (part.bytes.start, part.bytes.end);
            if part.is_intact {
                // A deleted fork has no masks for its inherited bytes, but their source has.
                let masks = |id| streams.get(id).map(Stream::masks).unwrap_or_default();
                let masks = masks(id).with(&masks(part.owner));
                self.copy(part.owner, at..next, &masks, &*file, position, &path)?;
                add(&mut parts, at, next);
                position += next - at;
            } else {
                add(&mut gaps, at, next);
            }
        }
        unsynced.add(&path, &*file).map_err(|e| failed(&path, e))?;
        let known = streams.known(id);
        let snapshot = stream.and_then(Stream::application_snapshot);
        let is_whole = snapshot.is_none_or(|snapshot| self.has(snapshot));
        let life = stream.map(Stream::life);
        let properties = stream.and_then(Stream::properties);
        let Properties { is_imported, copy_of } =
            properties.map(|properties| Properties::clone(properties)).unwrap_or_default();
        let description = json!({
            "stream": known.map(|(name, _)| name.key()),
            "id": id_text(id),
            "file": path,
            "content_type": known.map(|(_, content)| content.as_str()),
            "closed": stream.map(Stream::closed),
            "deleted": stream.map(Stream::is_soft_deleted),
            "offset": from,
            "next_offset": end,
            "bytes": position,
            "ranges": parts,
            "gaps": gaps,
            "snapshot": snapshot.map(|snapshot| self.describe(snapshot)),
            "snapshot_placeholder": stream.and_then(Stream::snapshot) != snapshot,
            "attributes": stream.and_then(attributes),
            "ttl": life.and_then(Life::window).map(|window| window.to_string()),
            "expires_at": life.and_then(Life::ends_at).map(ExpiresAt::as_str),
            "retention_rule": stream.and_then(Stream::rule_state).map(|own| own.rule.to_string()),
            "imported": is_imported,
            "copy_of": copy_of,
        });
        export.streams += 1;
        export.bytes += position;
        export.incomplete += u64::from(!gaps.is_empty() || stream.is_none() || !is_whole);
        Ok(description)
    }

    /// Deletes the snapshots that are incomplete or differ from the published ones.
    fn forget_damaged(&mut self, report: &Report) -> Result<(), Error> {
        let damaged: HashSet<_> = report.findings.iter().map(|finding| &finding.at.path).collect();
        for (_, snapshot) in report.streams.snapshots() {
            let is_damaged = damaged.contains(&blob_path(snapshot.blob));
            if (is_damaged || !self.has(snapshot))
                && self.snapshots.remove(&snapshot.blob).is_some()
            {
                let path = snapshot_path(snapshot.blob);
                self.disk.remove(&path).map_err(|error| failed(&path, error))?;
            }
        }
        Ok(())
    }

    /// Whether the body of a snapshot is complete.
    fn has(&self, snapshot: &Snapshot) -> bool {
        self.snapshots.get(&snapshot.blob) == Some(&snapshot.len)
    }

    /// The metadata of a snapshot, with the file of its body if that exists.
    fn describe(&self, snapshot: &Snapshot) -> Value {
        json!({
            "offset": snapshot.offset.0,
            "content_type": snapshot.content.as_str(),
            "bytes": snapshot.len,
            "file": self.has(snapshot).then(|| snapshot_path(snapshot.blob)),
        })
    }

    fn copy(
        &self,
        owner: StreamId,
        Range { start: mut at, end }: Range<u64>,
        masks: &Masks,
        to: &dyn DiskFile,
        mut position: u64,
        path: &str,
    ) -> Result<(), Error> {
        let io = |error| failed(path, error);
        let from = self.disk.open(&raw_path(owner)).map_err(io)?;
        let piece_len = |at: u64| usize::try_from(end - at).unwrap_or(COPY_BYTES).min(COPY_BYTES);
        let mut buffer = vec![0; piece_len(at)];
        while at < end {
            let read = from.read_at(&mut buffer[..piece_len(at)], at).map_err(io)?;
            if read == 0 {
                return Err(io(io::ErrorKind::UnexpectedEof.into()));
            }
            masks.apply(Offset(at), &mut buffer[..read]);
            to.write_at(&buffer[..read], position).map_err(io)?;
            at += read as u64;
            position += read as u64;
        }
        Ok(())
    }
}

/// Adds a range to a list, and merges it with an adjacent one.
fn add(list: &mut Vec<[u64; 2]>, start: u64, end: u64) {
    match list.last_mut() {
        Some(last) if last[1] == start => last[1] = end,
        _ => list.push([start, end]),
    }
}

fn attributes(stream: &Stream) -> Option<Value> {
    serde_json::from_slice(stream.attributes()?).ok()
}

fn snapshot_path(id: BlobId) -> String {
    format!("{SNAPSHOTS_DIR}/{:016x}", id.0)
}

fn raw_path(id: StreamId) -> String {
    format!("{RAW_DIR}/{:016x}", id.0)
}

fn failed(path: &str, source: io::Error) -> Error {
    Error::io(path, "writing an export", source)
}
