//! Runs the engine's background work, and notes what it does to the files.

use super::World;
use crate::bug::Bug;
use crate::oracle::Check;

/// A pause of the clients has at most this many steps of this many milliseconds.
const PAUSE_STEPS_MAX: u64 = 30;
const PAUSE_STEP_MS: u64 = 1_000;

impl World {
    /// Lets only background work run. The pause may end at any step of an idle compaction.
    pub(super) fn pause_clients(&mut self) -> Check {
        self.trace.line(format_args!("clients pause"));
        for _ in 0..self.rng.within(1, PAUSE_STEPS_MAX) {
            self.commit_all()?;
            if self.down || self.has_died() {
                break;
            }
            self.pass(PAUSE_STEP_MS);
            self.maintain_a_while()?;
        }
        Ok(())
    }

    pub(super) fn maintain(&mut self) -> Check {
        let engine = self.engine();
        let files = self.log_files();
        let segments = self.segments();
        let (cached, enqueued) = (engine.store().cached_logs(), engine.enqueued_lsn());
        let free = self.disk.with(|medium| medium.capacity.saturating_sub(medium.used()));
        match engine.maintain() {
            Ok(busy) => self.trace.line(format_args!("maintain: {busy}")),
            Err(error) => self.failed("maintain", &error)?,
        }
        let is_in_reserve = Some(free) < self.options.disk_reserve;
        // A write of the background work may also take a file from the reserve.
        if is_in_reserve
            && engine.enqueued_lsn() == enqueued
            && self.log_files().len() > files.len()
        {
            self.sometimes("log file taken from the reserve");
        }
        let is_smaller =
            engine.store().cached_logs().map(|it| it.bytes) < cached.map(|it| it.bytes);
        if is_smaller && !self.was_tight && engine.purges.status().phase.is_none() {
            self.sometimes("tail cache released");
        }
        self.note_reclaim(&files);
        self.note_segments(&segments);
        self.absorb_maintenance()
    }

    pub(super) fn log_files(&self) -> Vec<(String, u64)> {
        self.disk.with(|medium| medium.files_in("log"))
    }

    pub(super) fn segments(&self) -> Vec<(String, u64)> {
        self.disk.with(|medium| medium.files_in("segment"))
    }

    fn note_segments(&mut self, before: &[(String, u64)]) {
        let now = self.segments();
        let lacks = |files: &[(String, u64)], path: &str| !files.iter().any(|it| it.0 == path);
        let written = now.iter().any(|(path, _)| lacks(before, path));
        let replaced = before.iter().filter(|(path, _)| lacks(&now, path)).count();
        if written {
            self.sometimes("segment written");
            if self.engine().store().is_under_disk_pressure() {
                self.sometimes("segment written under disk pressure");
            }
        }
        if replaced > 1 {
            self.sometimes("segments merged");
        }
        if replaced > 0 {
            self.sometimes("segment replaced");
            if !self.slow.is_empty() {
                self.sometimes("segments replaced under a reader");
            }
            if self.bug == Some(Bug::SegmentReclaimed)
                && let [(path, _), ..] = &now[..]
            {
                let gone = headwater_storage::Disk::remove(&self.disk, path);
                debug_assert!(gone.is_ok(), "it was there");
            }
        }
    }

    pub(super) fn note_reclaim(&mut self, before: &[(String, u64)]) {
        let now = self.log_files();
        if before.iter().any(|(path, _)| !now.iter().any(|(kept, _)| kept == path)) {
            self.sometimes("log file reclaimed");
            if self.bug == Some(Bug::OldestLogFileReclaimed)
                && let [(path, _), _, ..] = &now[..]
            {
                let gone = headwater_storage::Disk::remove(&self.disk, path);
                debug_assert!(gone.is_ok(), "it was there");
            }
        }
    }
}
