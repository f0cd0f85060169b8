//! Verifies a whole data directory without changing it.
//!
//! All checksums are verified, in the order in which a start needs the parts: manifest,
//! checkpoints, log, segments, blobs. The caller passes a [`Watcher`], which receives the damaged
//! and the intact parts. Files are read in windows of 1 MiB, or more for a larger frame or image.
//! So the largest frame or image limits the memory.

mod blob;
mod chain;
mod checkpoint;
mod frames;
mod log;
mod manifest;
mod report;
mod segment;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headwater_format::disk::{Disk, DiskFile};
use headwater_format::error::{Error, Kind, Result};
use headwater_format::manifest::{Manifest, NEXT_PATH, PATH};
use headwater_format::names::{RESTORED, STORE_POSITION};
use headwater_format::{
    blob as blob_file, checkpoint as checkpoint_file, log_file, segment as segment_file,
};

pub(crate) use frames::{check_end, frame_at, read_header};
pub use report::{Fact, Finding, FoundEntry, Part, StreamRange, Value, Verdict, Watcher};
pub(crate) use window::Window;

/// The files that belong to the top level of a data directory.
const KNOWN: [&str; 5] = [PATH, NEXT_PATH, RESTORED, STORE_POSITION, "LOCK"];

/// The amount of data that was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Scanned {
    /// The number of files.
    pub files: u64,
    /// The number of bytes.
    pub bytes: u64,
}

/// The state of a running scan.
struct Scan<'a> {
    disk: &'a dyn Disk,
    /// `None` if it is damaged or missing. All files then count as listed.
    manifest: Option<Manifest>,
    watcher: &'a mut dyn Watcher,
    scanned: Scanned,
    /// Whether to skip log files that the images fully cover.
    recent_only: bool,
    /// The first error of the disk. What was not read looks lost, so no finding follows it.
    failure: Option<Error>,
}

/// Verifies all files in a data directory, and reports damage to `watcher`.
///
/// # Errors
/// The error of the disk if a directory or file cannot be read. Damage is a finding, not an error.
pub fn verify(disk: &dyn Disk, watcher: &mut dyn Watcher) -> Result<Scanned> {
    let mut scan = Scan::new(disk, watcher);
    scan.manifest = scan.load_manifest();
    scan.unknown_files()?;
    scan.checkpoints()?;
    scan.logs()?;
    scan.segments()?;
    scan.blobs()?;
    scan.finish()
}

/// Verifies only the data that a start would read: the manifest, its images, and the later log.
///
/// # Errors
/// Like [`verify`].
pub fn survey(disk: &dyn Disk, watcher: &mut dyn Watcher) -> Result<Scanned> {
    let mut scan = Scan::new(disk, watcher);
    scan.manifest = scan.load_manifest();
    scan.recent_only = true;
    scan.checkpoints()?;
    scan.logs()?;
    scan.finish()
}

/// Verifies one file of a data directory: a log file, a segment, a checkpoint file, a blob or the
/// manifest. `path` is relative to the directory.
///
/// # Errors
/// `Format` if the path does not belong to such a file. Otherwise like [`verify`].
pub fn verify_file(disk: &dyn Disk, path: &str, watcher: &mut dyn Watcher) -> Result<Scanned> {
    let mut scan = Scan::new(disk, watcher);
    let (dir, name) = path.split_once('/').unwrap_or(("", path));
    let unknown = || Error::format(path, "this is not the name of a file in a data directory");
    match dir {
        "" if name == PATH => drop(scan.load_manifest()),
        log_file::DIR => {
            let no = log_file::parse_name(name).ok_or_else(unknown)?;
            let _end = scan.log_file(no, &log::ExpectedFile::default());
        }
        segment_file::DIR => scan.segment(segment_file::parse_name(name).ok_or_else(unknown)?),
        checkpoint_file::DIR => {
            scan.checkpoint(checkpoint_file::parse_name(name).ok_or_else(unknown)?, &[]);
        }
        blob_file::DIR => scan.blob(blob_file::parse_name(name).ok_or_else(unknown)?),
        _ => return Err(unknown()),
    }
    scan.finish()
}

impl<'a> Scan<'a> {
    fn new(disk: &'a dyn Disk, watcher: &'a mut dyn Watcher) -> Self {
        let scanned = Scanned::default();
        Self { disk, manifest: None, watcher, scanned, recent_only: false, failure: None }
    }

    fn finish(self) -> Result<Scanned> {
        self.failure.map_or(Ok(self.scanned), Err)
    }

    /// Ends the scan after an error of the disk, unless the watcher wants the remaining data.
    fn check_failure(&mut self) -> Result<()> {
        self.failure.take_if(|_| !self.watcher.reads_past_errors()).map_or(Ok(()), Err)
    }

    /// Returns an error that is about the content of a file. Any other one makes the scan fail.
    fn only_damage(&mut self, error: Error) -> Option<Error> {
        if error.is_about_content() {
            return Some(error);
        }
        self.failure.get_or_insert(error);
        None
    }

    fn find(&mut self, finding: Finding) {
        if self.failure.is_none() {
            self.watcher.finding(finding);
        }
    }

    /// Reports an error about the content of a part as a finding.
    fn find_error(&mut self, part: Part, error: Error) {
        let Some(error) = self.only_damage(error) else { return };
        let verdict = match error.kind {
            Kind::Format => Verdict::Version,
            _ => Verdict::Damage,
        };
        let reason = error.source.as_ref().map_or(String::new(), |source| format!(": {source}"));
        let detail = format!("{}{reason}", error.detail);
        let offset = error.at.offset.unwrap_or(0);
        self.find(Finding::new(verdict, part, &error.at.path, offset, detail));
    }

    /// Starts a file, to which the next findings belong.
    fn enter(&mut self, path: &str, len: u64) {
        self.scanned.files += 1;
        self.scanned.bytes += len;
        self.watcher.fact(&|| Fact {
            what: "file",
            at: 0,
            fields: vec![
                ("path", Value::Text(path.to_owned().into())),
                ("len", Value::Number(len)),
            ],
        });
    }

    fn open(&self, path: &str, what: &str) -> Result<Arc<dyn DiskFile>> {
        let file = self.disk.open_if_exists(path).map_err(|e| Error::io(path, what, e))?;
        file.ok_or_else(|| Error::corrupt(path, 0, "the file is missing"))
    }

    fn list(&mut self, dir: &str) -> Result<Vec<String>> {
        self.check_failure()?;
        self.disk.list_if_exists(dir).map_err(|e| Error::io(dir, "listing a directory", e))
    }

    fn load_manifest(&mut self) -> Option<Manifest> {
        let loaded = Manifest::load(self.disk).and_then(|found| {
            found.ok_or_else(|| Error::corrupt(PATH, 0, "the manifest is missing"))
        });
        let manifest = loaded.map_err(|error| self.find_error(Part::Manifest, error)).ok()?;
        self.enter(PATH, 0);
        manifest::report_parts(&manifest, self.watcher);
        Some(manifest)
    }

    /// Reports unknown files in the top directory.
    fn unknown_files(&mut self) -> Result<()> {
        for name in self.list("")? {
            if name == NEXT_PATH {
                self.leftover(&name, "an unfinished manifest");
            } else if !KNOWN.contains(&name.as_str()) {
                self.leftover(&name, "not a file of a data directory");
            }
        }
        Ok(())
    }

    fn leftover(&mut self, path: &str, detail: &str) {
        self.find(Finding::new(Verdict::Leftover, Part::File, path, 0, detail));
    }

    fn missing(&mut self, part: Part, path: &str) {
        self.find(Finding::new(Verdict::Damage, part, path, 0, report::MISSING));
    }

    fn checkpoints(&mut self) -> Result<()> {
        let mut named = BTreeMap::<u64, Vec<checkpoint::Named>>::new();
        for block in self.manifest.iter().flat_map(checkpoint::Named::all) {
            named.entry(block.block.file).or_default().push(block);
        }
        let mut found = BTreeSet::new();
        for name in self.list(checkpoint_file::DIR)? {
            let path = format!("{}/{name}", checkpoint_file::DIR);
            match checkpoint_file::parse_name(&name) {
                None => self.leftover(&path, "not a file of a data directory"),
                Some(no) if self.manifest.is_none() || named.contains_key(&no) => {
                    found.insert(no);
                    self.checkpoint(no, named.get(&no).map_or(&[], Vec::as_slice));
                }
                Some(_) => self.leftover(&path, "a checkpoint that no manifest names"),
            }
        }
        for no in named.keys().filter(|no| !found.contains(no)) {
            self.missing(Part::Checkpoint, &checkpoint_file::path(*no));
        }
        Ok(())
    }

    fn segments(&mut self) -> Result<()> {
        let listed = self.manifest.as_ref().map(|manifest| manifest.segments.clone());
        let mut found = BTreeSet::new();
        for name in self.list(segment_file::DIR)? {
            self.check_failure()?;
            let path = format!("{}/{name}", segment_file::DIR);
            match segment_file::parse_name(&name) {
                None => self.leftover(&path, "not a file of a data directory"),
                Some(no) if listed.is_none() || self.listed_segment(no).is_some() => {
                    found.insert(no);
                    self.segment(no);
                }
                Some(_) => self.leftover(&path, "a segment that no manifest names"),
            }
        }
        for segment in listed.iter().flatten().filter(|segment| !found.contains(&segment.no)) {
            self.missing(Part::Segment, &segment_file::path(segment.no));
        }
        Ok(())
    }

    fn blobs(&mut self) -> Result<()> {
        for name in self.list(blob_file::DIR)? {
            self.check_failure()?;
            if let Some(id) = blob_file::parse_name(&name) {
                self.blob(id);
            } else {
                let path = format!("{}/{name}", blob_file::DIR);
                self.leftover(&path, "not a file of a data directory");
            }
        }
        Ok(())
    }
}
