//! Offline tools for a data directory or an object store: verify, inspect, export, backup, restore,
//! and creation of the first API key. They combine the file scans of `headwater-datadir` with the
//! meaning of entries and images in `headwater-core`.

mod archive;
mod backup;
mod catalog;
mod coverage;
mod export;
mod keys;
mod restore;
mod source;
mod split;
mod store;

use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::Arc;

pub use headwater_core::access::Key;
pub use headwater_core::ids::WallTime;
use headwater_core::ids::{BlobId, StreamId};
pub use headwater_core::lifetime::{parse_rfc3339, rfc3339};
use headwater_datadir::{Backup, Mismatch, View};
pub use headwater_datadir::{Copied, Fact, Finding, Part, Scanned, Value, Verdict};
pub use headwater_engine::Activity;
pub use headwater_format::disk::{TemporaryFile, start_writeback};
pub use headwater_replication::Status;
pub use headwater_replication::layout::{Heartbeat, Mode};
use headwater_storage::{Disk, Options, OsDisk};
pub use headwater_storage::{Error, Kind};

pub use archive::{Archive, BucketSettings, Messages};
pub use backup::{Saved, backup};
pub use catalog::Streams;
use catalog::{Catalog, FINDINGS_MAX, Intact};
use coverage::Coverage;
pub use export::{Export, export};
pub use headwater_core::stream::read::StreamMetadata;
pub use keys::{CreatedKey, create_key};
pub use restore::{Restored, go_live, restore};
pub use source::{Source, StoreAddress, url_scheme};
pub use split::MovedBucket;
use store::OpenStore;
pub use store::status;

/// The most files that an engine or an export keeps open. A command needs no more than 256
/// descriptors, including its connections.
const OPEN_FILES_MAX: usize = 64;

/// The result of a scan of a data directory.
pub struct Report {
    /// The problems found, in the order of the scan.
    pub findings: Vec<Finding>,
    /// The number of further problems beyond the limit.
    pub more_findings: u64,
    /// How much was read.
    pub scanned: Scanned,
    /// The streams in the directory.
    pub streams: Streams,
}

impl Report {
    /// The most severe verdict of all findings.
    pub fn worst(&self) -> Option<Verdict> {
        self.findings.iter().map(|finding| finding.verdict).max()
    }

    /// The names of the streams of a finding. Ids are used where the name is lost.
    pub fn names(&self, finding: &Finding) -> Vec<String> {
        finding.streams.iter().map(|id| self.streams.name_or_id(*id)).collect()
    }

    /// Adds the files of a backup that differ from its list, unless the scan has found the cause.
    fn with_mismatches(mut self, backup: &View) -> Self {
        let explained = self.findings.iter().filter(|it| it.verdict >= Verdict::Version);
        let explained: HashSet<_> = explained.map(|it| it.at.path.clone()).collect();
        let others = backup.mismatches().iter().filter(|it| !explained.contains(&it.path));
        let mut others = others.map(|Mismatch { path, detail, .. }| {
            Finding::new(Verdict::Damage, Part::File, path, 0, *detail)
        });
        self.findings.extend(others.by_ref().take(FINDINGS_MAX));
        self.more_findings += others.count() as u64;
        self
    }
}

/// The text for an id whose name is unknown.
pub fn id_text(id: StreamId) -> String {
    format!("#{:016x}", id.0)
}

/// Reads and checks everything in a data directory, backup or store, without changing it.
///
/// # Errors
///
/// `Locked` while a server uses the directory, `Io` or `Unavailable` if it cannot be read. Damage
/// is a finding, except in the manifest or the slots of a store, where it is `Corrupt`.
pub fn verify(source: impl Into<Source>) -> Result<Report, Error> {
    open(&source.into(), verify_disk)
}

/// Calls `read` with the content of `source` as a data directory.
fn open(
    source: &Source,
    read: impl FnOnce(&dyn Disk) -> Result<Report, Error>,
) -> Result<Report, Error> {
    let dir = match source {
        Source::Directory(dir) => dir,
        Source::Store(address) => return OpenStore::with_blobs(address)?.report(read),
    };
    let disk = OsDisk::open_to_read(dir)?;
    match Backup::load(&disk)? {
        Some(backup) => {
            let view = backup.view(Arc::new(disk))?;
            Ok(read(&view)?.with_mismatches(&view))
        }
        None => read(&disk),
    }
}

/// Checks everything. If a file is missing, the streams with missing data are found by what no
/// other file contains.
fn verify_disk(disk: &dyn Disk) -> Result<Report, Error> {
    let mut report = scan(disk, Catalog::default())?;
    if !report.findings.iter().any(Finding::is_missing) {
        return Ok(report);
    }
    let mut coverage = Coverage::default();
    let mut sink = |intact: Intact, bytes: &[u8]| {
        if let Intact::Messages(piece) = intact {
            coverage.add(piece, bytes.len());
        }
    };
    let Report { streams, .. } = scan(disk, Catalog::saving(&mut sink))?;
    let short = streams.all().filter(|stream| coverage.is_short(stream)).map(|stream| stream.id);
    let mut missing = report.findings.iter_mut().filter(|finding| finding.is_missing());
    if let Some(first) = missing.next() {
        *first = first.clone().concerning(short);
        for finding in missing {
            finding.streams.clone_from(&first.streams);
            finding.more_streams = first.more_streams;
        }
    }
    Ok(report)
}

/// Calls `on_fact` with the content of one file of `source`, or of all files. A backup can only be
/// inspected as a whole.
///
/// # Errors
///
/// Like [`verify`], and `Format` if the path names no such file.
pub fn inspect(
    source: &Source,
    file: Option<&str>,
    on_fact: &mut dyn FnMut(Fact),
) -> Result<Report, Error> {
    let mut catalog = Catalog::with_sink(on_fact);
    let Some(file) = file else { return open(source, |disk| scan(disk, catalog)) };
    let read = |disk: &dyn Disk| {
        let scanned = headwater_datadir::verify_file(disk, file, &mut catalog)?;
        Ok(catalog.finish(scanned, false))
    };
    match source {
        Source::Directory(dir) => read(&OsDisk::open_to_read(dir)?),
        Source::Store(address) => {
            let store = OpenStore::open(address)?;
            let found = store.view.disk().open_if_exists(file);
            store.view.check()?;
            if found.map_err(|e| Error::io(file, "opening a file", e))?.is_none() {
                return Err(Error::format(file, "the store has no such file"));
            }
            store.view.limit_read_ahead(|path| path == file);
            store.report(read)
        }
    }
}

/// The snapshot bodies that the streams on `disk` refer to, with their lengths.
fn snapshots(disk: &dyn Disk) -> Result<BTreeMap<BlobId, u64>, Error> {
    let mut catalog = Catalog::default();
    let scanned = headwater_datadir::survey(disk, &mut catalog)?;
    let report = catalog.finish(scanned, false);
    Ok(report.streams.snapshots().map(|(_, snapshot)| (snapshot.blob, snapshot.len)).collect())
}

fn scan(disk: &dyn Disk, mut catalog: Catalog<'_>) -> Result<Report, Error> {
    let scanned = headwater_datadir::verify(disk, &mut catalog)?;
    Ok(catalog.finish(scanned, true))
}

/// The options of an engine that a command opens.
fn engine_options() -> Options {
    Options { open_files_max: OPEN_FILES_MAX, ..Options::default() }
}

fn refused(path: &Path, detail: &str) -> Error {
    Error::format(&path.display().to_string(), detail)
}
