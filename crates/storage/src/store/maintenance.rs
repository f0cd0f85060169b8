//! Maintenance: footers, the next log file, checkpoints, the removal of unneeded files, and the
//! clean stop. Compaction is in [`super::compact`].

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use headwater_core::ids::{Lsn, NodeTime, Offset, SHARD_COUNT, ShardNo, StreamId};
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::log_file::{self, FileNo};
use headwater_format::manifest::{Features, Manifest, ShardRef};
use headwater_format::segment::{self, SegmentNo};
use parking_lot::MutexGuard;

use super::state::{ManifestState, find_segment};
use super::{Store, Task};
use crate::checkpoint::CheckpointWriter;
use crate::epochs::Retired;
use crate::location::{Blocking, FileRef};

impl<T: Send> Store<T> {
    /// Does one limited step of maintenance: writes a footer, allocates the next log file, or
    /// removes files that no epoch guard protects. Returns whether there was something to do.
    /// Errors are reported by [`Store::take_failures`], and the step is tried again later.
    ///
    /// # Errors
    /// If the log has stopped.
    pub fn maintain(&self) -> Result<bool> {
        self.attempt(Task::Start, || self.begin().map(|()| false))?;
        if self.health.is_waiting() || self.has_deleted_file() {
            return Ok(false);
        }
        let mut state = self.manifest_state();
        self.health.check()?;
        self.end_file_for_mirror();
        self.tail_cache.settle();
        self.release_skipped_logs(&state);
        for path in self.allocator.take_skipped() {
            self.remove(&mut state, path);
        }
        for path in self.blobs.take_leftover() {
            self.remove(&mut state, path);
        }
        self.settle(&mut state);
        Ok(self.attempt(Task::Footer, || self.write_footer(&state))?
            || self.attempt(Task::NextLogFile, || self.allocator.allocate_ahead())?
            || self.remove_free(&mut state))
    }

    /// Locks all maintenance. The first call lists the files that the start could not remove.
    /// Later, files without an entry in the manifest may still be in use by readers.
    pub(super) fn manifest_state(&self) -> MutexGuard<'_, ManifestState> {
        let mut state = self.maintenance.lock();
        let may_survey = !self.health.is_waiting();
        if may_survey && !std::mem::replace(&mut state.is_surveyed, true) {
            state.lacks_leftover = state.find_leftover(&*self.disk).is_err();
        }
        state
    }

    /// Whether the last step wrote a part of the next log file. The disk is still busy with it
    /// after the step, so the caller should pause for a short time.
    pub fn is_allocating(&self) -> bool {
        self.allocator.is_allocating()
    }

    /// The replay backlog: the bytes of frames after the oldest image, which a restart would
    /// replay.
    pub fn replay_backlog(&self) -> u64 {
        self.backlog.bytes()
    }

    /// Starts a checkpoint. The caller then adds the images of all shards, or at least of those
    /// that have changed since their last image, and calls [`Store::finish_checkpoint`].
    ///
    /// # Errors
    /// `Full` or `Io`. The current checkpoint remains valid.
    pub fn begin_checkpoint(&self) -> Result<CheckpointWriter> {
        self.health.check_begun()?;
        let number = {
            let mut state = self.manifest_state();
            state.last_started += 1;
            state.last_started
        };
        let (disk, log) = (Arc::clone(&self.disk), Arc::clone(&self.backlog));
        CheckpointWriter::create(disk, log, number, self.directory_id)
    }

    /// Completes a checkpoint. The footers become durable first, then the images, and then the
    /// manifest. A shard without a new image keeps its old one. If the shard has not changed since,
    /// the old image is valid for all entries that are durable.
    ///
    /// # Errors
    /// `Full` or `Io`. The current checkpoint remains valid.
    ///
    /// # Panics
    /// If an image includes an entry that is not durable yet. The caller must wait for it first.
    pub fn finish_checkpoint(&self, mut checkpoint: CheckpointWriter) -> Result<()> {
        let mut state = self.manifest_state();
        self.health.check_begun()?;
        // The order matters: the shard of an entry up to `durable` must already be marked as
        // changed.
        let durable = self.log_writer.durable();
        let touched = self.log_writer.touched();
        let waits = checkpoint.images().iter().find(|(_, lsn, _)| *lsn > durable);
        assert!(waits.is_none(), "an image is complete only when its lsn is durable");
        while self.write_footer(&state)? {}
        let mut manifest = state.manifest.clone();
        let floor = manifest.floor;
        manifest.files = self.location.indexed_files();
        if let Some((newest, indexed)) = manifest.files.last().filter(|(no, _)| *no >= floor) {
            (manifest.floor, manifest.floor_lsn) = (newest + 1, indexed.last_lsn.next());
        }
        let heads = (0..SHARD_COUNT).flat_map(|shard| {
            let mut heads = self.location.heads_before(shard, manifest.floor);
            heads.sort_unstable();
            heads
        });
        manifest.heads = Some(checkpoint.add_heads(&heads.collect::<Vec<_>>(), durable)?);
        checkpoint.sync()?;
        for (shard, lsn, block) in checkpoint.images() {
            // An unchanged shard may be saved up to a later point than its newest entry, and the
            // files up to there may be removed. So this value must not decrease.
            let saved = manifest.shards[shard.index()].lsn.max(*lsn);
            manifest.shards[shard.index()] = ShardRef { lsn: saved, image: Some(*block) };
        }
        for (saved, touched) in manifest.shards.iter_mut().zip(touched.iter()) {
            let valid = if *touched <= saved.lsn { durable } else { checkpoint.covered };
            saved.lsn = saved.lsn.max(valid);
        }
        manifest.lsn = durable;
        manifest.newest_time = self.log_writer.newest_time();
        manifest.last_checkpoint = checkpoint.number();
        manifest.deletions = checkpoint.deletions.take().unwrap_or(manifest.deletions);
        self.adopt(&mut state, manifest)?;
        checkpoint.keep();
        self.backlog.cover(state.manifest.saved());
        self.remove_old_checkpoints(&mut state);
        Ok(())
    }

    /// The bytes that a restart reads of checkpoint files.
    pub fn checkpoint_bytes(&self) -> u64 {
        self.maintenance.lock().manifest.blocks().map(|block| block.len).sum()
    }

    /// The number of checkpoint files that the manifest refers to. If there are many (for example
    /// 8), the next checkpoint should include all shards, so that the old files can be removed.
    pub fn checkpoint_files(&self) -> usize {
        let state = self.maintenance.lock();
        let files: BTreeSet<_> = state.manifest.blocks().map(|block| block.file).collect();
        files.len()
    }

    /// Finds log files whose data is not needed, and retires them. They must be fully covered by
    /// the checkpoint, and `live` must return false for the range of each of their streams. They
    /// are removed at once, or when the last reader that needs them ends. Unreadable files are
    /// kept. Returns the number of files found.
    ///
    /// # Errors
    /// `Full` if the manifest cannot be written.
    pub fn reclaim(&self, live: &dyn Fn(StreamId, Offset, Offset) -> bool) -> Result<usize> {
        let mut state = self.manifest_state();
        self.health.check_begun()?;
        let saved = state.manifest.saved();
        let mut retired = BTreeSet::new();
        for (no, indexed) in &state.manifest.files {
            if indexed.last_lsn <= saved && self.is_unneeded(*no, live) {
                retired.insert(*no);
            }
        }
        if !retired.is_empty() {
            let mut manifest = state.manifest.clone();
            manifest.files.retain(|(no, _)| !retired.contains(no));
            self.adopt(&mut state, manifest)?;
            self.location.retire(&retired);
            self.epochs.retire(retired.iter().copied().map(Retired::File));
            state.compacting.forget(&retired.iter().copied().map(FileRef::log).collect::<Vec<_>>());
        }
        self.remove_free(&mut state);
        Ok(retired.len())
    }

    /// Forgets the positions of a removed stream, when the current readers have ended.
    pub fn forget(&self, stream: StreamId) {
        self.epochs.retire([Retired::Stream(stream)]);
    }

    /// Forgets the positions of all streams of a shard that are not live. To be called after
    /// recovery and before any read, because recovery also indexes streams that were removed later
    /// in the log.
    pub fn retain(&self, shard: ShardNo, live: &dyn Fn(StreamId) -> bool) {
        self.location.retain(shard, live);
    }

    /// The clean stop: commits all queued groups and seals the log, so that recovery has nothing to
    /// do. Returns the last completions. After this, all writes fail.
    ///
    /// # Errors
    /// Like [`Store::commit`] and [`Store::check_files`].
    pub fn seal(&self, now: NodeTime) -> Result<Vec<(Lsn, T)>> {
        if self.health.is_waiting() {
            // The next start will have the same writes to do.
            self.health.close();
            return Ok(Vec::new());
        }
        let mut state = self.manifest_state();
        self.replace_deleted_manifest(&state.manifest)?;
        let done = self.commit_last(now)?;
        loop {
            match self.write_footer(&state) {
                Ok(true) => {}
                Ok(false) => break,
                // The next start writes the missing footers.
                Err(_) if self.health.check().is_ok() => break,
                Err(error) => return Err(error),
            }
        }
        self.health.close();
        for path in self.allocator.close() {
            self.remove(&mut state, path);
        }
        let synced = self.disk.sync_dir(log_file::DIR);
        synced.map_err(|e| Error::io(log_file::DIR, "syncing the directory", e))?;
        Ok(done)
    }

    /// Makes a manifest the current one.
    ///
    /// # Errors
    /// `Full`, or `Io` if a log file is deleted or replaced. The previous manifest remains valid,
    /// and files that only the new one names are not referenced.
    pub(super) fn adopt(&self, state: &mut ManifestState, manifest: Manifest) -> Result<()> {
        // The new files may be in a copy of the directory, which the operator will remove.
        if let Some(file) = self.find_lost_log_file() {
            return Err(file.error());
        }
        match manifest.store(&*self.disk) {
            Ok(()) => {
                state.is_settled = true;
                self.mirror_files(&manifest);
            }
            Err(error) if error.kind == Kind::Full => return Err(error),
            Err(error) => {
                // A restart finds either this manifest or the previous one. Both are valid as long
                // as all files that they name exist.
                state.is_settled = false;
                self.retries.failed(Task::Manifest, error);
            }
        }
        state.manifest = manifest;
        Ok(())
    }

    /// Durably adds features to the manifest, so that programs without them refuse the data.
    ///
    /// # Errors
    /// `Full`, or `Unavailable` if a restart might find the previous manifest.
    pub fn allow(&self, added: Features) -> Result<()> {
        let mut state = self.manifest_state();
        if state.is_settled && state.manifest.features.include(added) {
            return Ok(());
        }
        self.health.check_begun()?;
        let features = state.manifest.features.with(added);
        let manifest = Manifest { version: features.version(), features, ..state.manifest.clone() };
        self.adopt(&mut state, manifest)?;
        if state.is_settled {
            return Ok(());
        }
        Err(Error::unavailable("", "the manifest cannot be written"))
    }

    /// Writes the manifest again, if a restart might find an older one.
    fn settle(&self, state: &mut ManifestState) {
        if state.is_settled || !self.retries.is_due(&Task::Manifest) {
            return;
        }
        let manifest = state.manifest.clone();
        match self.adopt(state, manifest) {
            Ok(()) => self.remove_old_checkpoints(state),
            Err(error) => self.retries.failed(Task::Manifest, error),
        }
    }

    /// Writes the footer of a finished log file. Returns false if each has one.
    fn write_footer(&self, state: &ManifestState) -> Result<bool> {
        let written = self.location.write_footer();
        if state.is_settled && matches!(written, Ok(Some(_))) {
            self.mirror_files(&state.manifest);
        }
        written.map(|no| no.is_some()).map_err(|error| {
            let passes =
                error.kind == Kind::Full || error.lacks_descriptors() || error.is_missing_file();
            // If a log file cannot be written, the log must stop.
            if passes { error } else { self.health.stop(error) }
        })
    }

    fn is_unneeded(&self, no: FileNo, live: &dyn Fn(StreamId, Offset, Offset) -> bool) -> bool {
        let task = Task::Table(log_file::path(no));
        if !self.retries.is_due(&task) {
            return false;
        }
        match self.location.table(no, Blocking::Allowed) {
            Ok(table) => {
                let mut streams = table.streams.iter();
                streams.all(|entry| !live(entry.stream, entry.span.first, entry.span.end()))
            }
            // An unreadable file is kept.
            Err(error) => {
                self.retries.failed(task, error);
                false
            }
        }
    }

    /// Removes files and streams that no reader needs. Returns whether there were any.
    pub(super) fn remove_free(&self, state: &mut ManifestState) -> bool {
        if !state.is_settled {
            return false;
        }
        for path in state.leftover.clone() {
            if self.retries.is_due(&Task::Removal(path.clone())) {
                self.remove(state, path);
            }
        }
        let free = self.epochs.take_free(&|retired, stream| self.end_in(retired, stream));
        for retired in &free {
            match retired {
                Retired::File(no) => {
                    self.location.drop_file(*no);
                    self.remove(state, log_file::path(*no));
                }
                Retired::Segment(no) => {
                    self.location.drop_segment(*no);
                    self.remove(state, segment::path(*no));
                }
                Retired::Stream(stream) => self.location.forget(*stream),
            }
        }
        if free.iter().any(|retired| matches!(retired, Retired::File(_))) {
            self.location.evict_dropped_footers();
        }
        !free.is_empty()
    }

    /// The end of a stream's data in a retired file. `None` if the file has none.
    fn end_in(&self, retired: Retired, stream: StreamId) -> Option<Offset> {
        let end = match retired {
            Retired::File(no) => self.end_in_log_file(no, stream),
            Retired::Segment(no) => self.end_in_segment(no, stream),
            Retired::Stream(_) => Ok(None),
        };
        // If the file cannot be read, it is kept for all readers that might need it.
        end.unwrap_or(Some(Offset(u64::MAX)))
    }

    fn end_in_log_file(&self, no: FileNo, stream: StreamId) -> Result<Option<Offset>> {
        let table = self.location.table(no, Blocking::Allowed)?;
        Ok(table.find(stream).map(|entry| entry.span.end()))
    }

    fn end_in_segment(&self, no: SegmentNo, stream: StreamId) -> Result<Option<Offset>> {
        let directory = self.location.directory(no, Blocking::Allowed)?;
        let Some(number) = directory.page_of(stream, FileNo::MAX) else { return Ok(None) };
        let page = directory.load_page(number, &*self.location.segment_handle(no)?)?;
        Ok(segment::newest(&page, stream).map(|run| run.span.end()))
    }

    fn remove_old_checkpoints(&self, state: &mut ManifestState) {
        if !state.is_settled {
            return;
        }
        // After an error, the next checkpoint or purge removes them.
        for path in unnamed_checkpoints(&*self.disk, &state.manifest).unwrap_or_default() {
            self.remove(state, path);
        }
    }

    /// Removes a file, or records that it has to be removed later.
    pub(super) fn remove(&self, state: &mut ManifestState, path: String) {
        self.epochs.note_removal();
        for task in [Task::Table(path.clone()), Task::Content(path.clone())] {
            self.retries.forget(&task);
        }
        let task = Task::Removal(path.clone());
        match self.disk.remove(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                self.retries.failed(task, Error::io(&path, "removing a file", error));
                state.leftover.insert(path);
            }
            _ => {
                self.retries.forget(&task);
                state.leftover.remove(&path);
            }
        }
    }
}

impl ManifestState {
    /// Finds files that no manifest names, and chooses higher numbers for new files.
    pub(super) fn find_leftover(&mut self, disk: &dyn Disk) -> Result<()> {
        let logs = numbers(disk, log_file::DIR, log_file::parse_name)?;
        let segments = if self.may_have_leftover_segments {
            numbers(disk, segment::DIR, segment::parse_name)?
        } else {
            Vec::new()
        };
        self.compacting.skip_to(segments.last().copied().unwrap_or(0));
        let checkpoints = checkpoint_numbers(disk)?;
        self.last_started = checkpoints.into_iter().fold(self.last_started, u64::max);

        let manifest = &self.manifest;
        let is_named = |no: &FileNo| manifest.files.binary_search_by_key(no, |(no, _)| *no).is_ok();
        let logs = logs.into_iter().filter(|no| *no < manifest.floor && !is_named(no));
        self.leftover.extend(logs.map(log_file::path));
        let is_named = |no: &SegmentNo| find_segment(manifest, *no).is_some();
        self.leftover.extend(segments.into_iter().filter(|no| !is_named(no)).map(segment::path));
        self.leftover.extend(unnamed_checkpoints(disk, manifest)?);
        Ok(())
    }
}

/// The numbers of the files in a directory, in ascending order.
fn numbers<N>(disk: &dyn Disk, dir: &str, parse: fn(&str) -> Option<N>) -> Result<Vec<N>> {
    let names = disk.list_if_exists(dir).map_err(|e| Error::io(dir, "listing a directory", e))?;
    Ok(names.iter().filter_map(|name| parse(name)).collect())
}

fn checkpoint_numbers(disk: &dyn Disk) -> Result<Vec<u64>> {
    numbers(disk, headwater_format::checkpoint::DIR, headwater_format::checkpoint::parse_name)
}

/// Checkpoint files that `manifest` does not refer to.
pub(super) fn unnamed_checkpoints(disk: &dyn Disk, manifest: &Manifest) -> Result<Vec<String>> {
    let numbers = checkpoint_numbers(disk)?.into_iter();
    // A newer file belongs to a checkpoint that is still being written.
    let old = numbers.filter(|number| *number <= manifest.last_checkpoint);
    let unnamed = old.filter(|number| manifest.blocks().all(|block| block.file != *number));
    Ok(unnamed.map(headwater_format::checkpoint::path).collect())
}
