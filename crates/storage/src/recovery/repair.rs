//! The writes to the old log after recovery has found no damage.

use bytes::Bytes;
use headwater_core::ids::{Lsn, NodeTime};
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::footer::Summary;
use headwater_format::frame::{self, HEADER_LEN};
use headwater_format::log_file::{self, FileNo};
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_format::names::CUT as CUT_DIR;

use super::chain::{Chain, Ended};
use super::load::Scanned;
use super::{Recover, Recovered, Recovery, index_of};
use crate::location::Location;

/// The writes that must precede a new log, in the order given in [`super`]. If the disk accepts no
/// writes, they are tried again later. Completed steps are not repeated.
pub(crate) struct Repair {
    /// Whether the last stop was clean.
    clean: bool,
    cut: Vec<Cut>,
    /// Whether all data that was read is durable.
    refreshed: bool,
    /// Files without a frame, in reverse order.
    unused: Vec<FileNo>,
    /// Files that were removed from the manifest, but not deleted yet.
    unnamed: Vec<FileNo>,
    /// The files with frames.
    ended: Vec<Ended>,
    /// Files before this one need no footer.
    floor: FileNo,
    last: Lsn,
    time: NodeTime,
}

/// Bytes after the last frame.
struct Cut {
    path: String,
    bytes: Vec<u8>,
}

impl Recover<'_> {
    /// Determines the necessary writes, and adds complete files to the index. Changes no file.
    pub(super) fn repair(
        &self,
        chain: Chain,
        unused: &[Scanned],
        names: &[FileNo],
        now: NodeTime,
    ) -> Recovered {
        let cut = cut(&chain, unused);
        let footed_and_sealed = |end: &Ended| end.indexed && end.summary.sealed;
        let clean = cut.is_empty() && chain.files.last().is_none_or(footed_and_sealed);
        let report = Recovery {
            is_new: chain.files.is_empty()
                && unused.is_empty()
                && self.manifest.lsn.max(chain.last) == Lsn::ZERO,
            clean,
            cut_bytes: cut.iter().map(|cut| cut.bytes.len() as u64).sum(),
            cut_files: cut.iter().map(|cut| cut.path.clone()).collect(),
            files: (chain.files.len() + unused.len()) as u64,
            groups: chain.groups,
        };
        let floor = self.manifest.floor;
        for ended in chain.files.iter().filter(|ended| ended.indexed && ended.file.no >= floor) {
            let Summary { first_lsn, last_lsn, .. } = ended.summary;
            let len = ended.file.size;
            self.location.add_indexed_file(ended.file.no, IndexedFile { first_lsn, last_lsn, len });
        }
        let after_read = chain.files.last().map(|ended| ended.file.no + 1);
        let next_no = after_read.or(self.after_prepared).unwrap_or(0).max(floor);
        let unused = unused.iter().rev().map(|scanned| scanned.no).collect();
        let unnamed = unnamed(self.manifest, names);
        let Chain { last, time: newest_time, touched, mut files, .. } = chain;
        for ended in &mut files {
            // The bytes to cut were copied into `cut`.
            ended.bytes = Bytes::new();
        }
        let (refreshed, time) = (false, newest_time.max(now));
        let repair =
            Repair { clean, cut, refreshed, unused, unnamed, ended: files, floor, last, time };
        Recovered { report, last, newest_time, next_no, touched, repair }
    }
}

/// The bytes after the last frame, up to the last one that is not zero.
fn cut(chain: &Chain, unused: &[Scanned]) -> Vec<Cut> {
    let mut torn = Vec::new();
    if let (Some(ended), false) = (chain.files.last(), chain.is_sealed()) {
        torn.push((ended.file.no, index_of(ended.summary.frames_end), &ended.bytes));
    }
    for scanned in unused.iter().filter(|scanned| scanned.header.is_some()) {
        torn.push((scanned.no, index_of(log_file::HEADER_BYTES), &scanned.bytes));
    }
    let kept = torn.into_iter().filter_map(|(no, start, bytes)| {
        let end = bytes.iter().rposition(|byte| *byte != 0)? + 1;
        let path = format!("{CUT_DIR}/{no:010}-{start}");
        (end > start).then(|| Cut { path, bytes: bytes[start..end].to_vec() })
    });
    kept.collect()
}

/// Files that were removed from the manifest, but not deleted yet.
fn unnamed(manifest: &Manifest, names: &[FileNo]) -> Vec<FileNo> {
    let Manifest { floor, files, .. } = manifest;
    let named = |no: &FileNo| files.binary_search_by_key(no, |(no, _)| *no).is_ok();
    names.iter().copied().filter(|no| no < floor && !named(no)).collect()
}

impl Repair {
    /// Does the remaining writes.
    ///
    /// # Errors
    /// `Full` if the disk accepts no writes. Call it again later.
    pub(crate) fn run(&mut self, disk: &dyn Disk, location: &Location) -> Result<()> {
        while let Some(cut) = self.cut.last() {
            cut.keep(disk)?;
            self.cut.pop();
        }
        if !self.refreshed {
            self.refresh()?;
            self.refreshed = true;
        }
        for no in self.unnamed.drain(..) {
            // No one reads the file. If it cannot be removed, maintenance tries again.
            drop(disk.remove(&log_file::path(no)));
        }
        while let Some(no) = self.unused.last() {
            let removed = disk.remove(&log_file::path(*no));
            removed.map_err(|e| Error::io(&log_file::path(*no), "removing a log file", e))?;
            self.unused.pop();
        }
        let synced = disk.sync_dir(log_file::DIR);
        synced.map_err(|e| Error::io(log_file::DIR, "syncing the directory", e))?;
        if let Some(ended) = self.ended.last_mut().filter(|ended| !ended.summary.sealed) {
            seal(location, ended, self.last, self.time)?;
        }
        for ended in self.ended.iter_mut().filter(|e| !e.indexed && e.file.no >= self.floor) {
            let written = location.write_footer()?;
            assert_eq!(written, Some(ended.file.no), "footers come in the order of the files");
            ended.indexed = true;
        }
        Ok(())
    }

    /// Makes the data that was read durable without writing it, so that reads can be served while
    /// writes have to wait. Data for which an earlier sync failed is durable only after
    /// [`Repair::run`] has written it again.
    pub(crate) fn sync(&mut self) -> Result<()> {
        for ended in &mut self.ended {
            // A slice would keep the whole file in memory.
            ended.last_frame.1 = Bytes::copy_from_slice(&ended.last_frame.1);
            ended.file.handle.sync().map_err(|e| not_durable(ended, e))?;
        }
        Ok(())
    }

    /// Makes all data that was read durable. After a failed sync, the page cache may have bytes
    /// that are not on the disk, and that no later sync writes. So these are written again. Among
    /// the footers, this concerns only the newest one, because each is durable before the next is
    /// written.
    fn refresh(&self) -> Result<()> {
        let newest_footer = self.ended.iter().rposition(|ended| ended.indexed);
        for (at, ended) in self.ended.iter().enumerate() {
            let (handle, failed) = (&ended.file.handle, |source| not_durable(ended, source));
            if newest_footer == Some(at) && ended.file.no >= self.floor {
                let mut footer = vec![0; index_of(ended.file.size - ended.summary.frames_end)];
                handle.read_at(&mut footer, ended.summary.frames_end).map_err(failed)?;
                handle.write_at(&footer, ended.summary.frames_end).map_err(failed)?;
            }
            // The content is available only for the last file.
            if let ((position, frame), false) = (&ended.last_frame, self.clean) {
                handle.write_at(frame, *position).map_err(failed)?;
            }
            handle.sync().map_err(failed)?;
        }
        Ok(())
    }
}

fn not_durable(ended: &Ended, source: std::io::Error) -> Error {
    Error::io(&log_file::path(ended.file.no), "syncing the recovered log", source)
}

impl Cut {
    fn keep(&self, disk: &dyn Disk) -> Result<()> {
        let failed = |source| Error::io(&self.path, "saving the cut bytes", source);
        let name = self.path.rsplit_once('/').map_or("", |(_, name)| name);
        let names = disk.list(CUT_DIR).map_err(failed)?;
        if names.iter().any(|found| found == name) {
            // An earlier recovery that was interrupted has already saved them.
            return Ok(());
        }
        let unfinished = format!("{}.tmp", self.path);
        if names.contains(&format!("{name}.tmp")) {
            disk.remove(&unfinished).map_err(failed)?;
        }
        let file = disk.create(&unfinished).map_err(failed)?;
        file.write_at(&self.bytes, 0).map_err(failed)?;
        file.sync().map_err(failed)?;
        disk.rename(&unfinished, &self.path).map_err(failed)?;
        disk.sync_dir(CUT_DIR).map_err(failed)
    }
}

/// Writes the missing seal. Each file has space for one.
fn seal(location: &Location, ended: &mut Ended, last: Lsn, time: NodeTime) -> Result<()> {
    let summary = &mut ended.summary;
    let header = frame::Header {
        log_id: summary.log_id,
        slot: summary.last_slot + 1,
        prev_crc: summary.last_crc,
        first_lsn: last.next(),
        groups: 0,
        body_len: 0,
        time,
        seal: true,
    };
    let mut buffer = vec![0; HEADER_LEN];
    let crc = frame::finish(&mut buffer, &header);
    let path = log_file::path(ended.file.no);
    let failed = |source| Error::io(&path, "sealing the log", source);
    let written = ended.file.handle.write_at(&buffer, summary.frames_end);
    written.map_err(failed)?;
    ended.file.handle.sync().map_err(failed)?;
    let end = summary.frames_end + buffer.len() as u64;
    let sealed = Summary::after(ended.file.no, &header, crc, end);
    *summary = Summary { first_lsn: summary.first_lsn, ..sealed };
    let added = location.add_frame(&ended.file, sealed, &[]);
    added.map_err(|detail| Error::corrupt(&path, end, detail))?;
    location.finish_file(ended.file.no);
    Ok(())
}
