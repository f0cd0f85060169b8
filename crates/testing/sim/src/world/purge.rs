//! Purges among the other steps, and the search of the disk for deleted and redacted data after one
//! has ended.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use headwater_core::command::{Command, Logged};
use headwater_engine::Engine;
use headwater_storage::Disk as _;
use parking_lot::Mutex;

use super::World;
use crate::bug::Bug;
use crate::model::{Action, Secret, secrets_in};
use crate::oracle::{Check, violation};

/// The most steps of one purge, and the time that each takes, in milliseconds.
const STEPS_MAX: usize = 20_000;
const STEP_MS: u64 = 500;

/// The shortest time that a purge waits for readers, in milliseconds.
const READERS_MS: u64 = 1_000;

/// It is long enough that random bytes are unique.
type Mark = Secret;

/// The first bytes of all binary messages that were ever queued, and all their secrets.
#[derive(Clone, Default)]
pub(super) struct Marks(Arc<Mutex<BTreeSet<Mark>>>);

impl Marks {
    pub(super) fn add(&self, group: &[Logged]) {
        let payloads = group.iter().filter_map(|logged| logged.data.as_ref());
        for bytes in payloads.map(|data| &data.messages.bytes) {
            let first = bytes.first_chunk().filter(|mark: &&Mark| !mark.is_ascii());
            self.0.lock().extend(first.into_iter().chain(secrets_in(bytes)));
        }
    }
}

impl World {
    /// Begins a purge that other steps and crashes interrupt, or runs a whole one.
    pub(super) fn purge(&mut self) -> Check {
        if self.rng.one_in(4) && !self.tight && !self.was_tight {
            return self.purge_and_search();
        }
        self.trace.line(format_args!("a purge is requested"));
        self.engine().purges.request();
        self.maintain_a_while()
    }

    /// Runs purges until all deletions so far are erased. No file may have their data then.
    pub(super) fn purge_and_search(&mut self) -> Check {
        self.absorb()?;
        let (engine, before, deleted) = (self.engine(), self.disk.contents(), self.deleted_marks());
        let began = engine.now().node;
        self.pass(1);
        for _ in 0..STEPS_MAX {
            self.commit_all()?;
            let status = engine.purges.status();
            if self.has_died() || self.has_disk_failed() {
                return Ok(());
            }
            // Before the request, this shows that each deletion was noted, even across a crash.
            if status.oldest_deletion.is_none_or(|oldest| oldest > began) {
                return self.search_disk(&before, &deleted);
            }
            if let Some(file) = status.failed_files.first() {
                return violation!("a purge cannot read or remove {file}");
            }
            if status.phase.is_none() {
                engine.purges.request();
            }
            // A purge waits for slow readers, and for tasks that have failed on a full disk.
            self.maintain()?;
            if !self.down && engine.purges.status() == status {
                self.pass(STEP_MS);
            }
        }
        violation!("a purge does not end: {:?}", engine.purges.status())
    }

    /// Ends the run when a purge has saved its progress, and checks what the next run claims.
    pub(super) fn end_run_in_purge(&mut self) -> Check {
        if self.has_stopped() || self.tight || self.was_tight {
            return self.end_run();
        }
        // A whole purge first, so that there are segments.
        let prepared = self.purge_and_search().and_then(|()| self.delete_one());
        let before = self.disk.contents();
        let deleted = self.deleted_marks();
        let began = self.engine().now().node;
        self.pass(1);
        let interrupted = prepared.and_then(|()| self.purge_partly_and_delete());
        // Results of a process that is killed during a call are ignored.
        if self.has_stopped() {
            self.down = true;
            return self.end_run();
        }
        interrupted?;
        self.end_run()?;
        if self.has_stopped() || self.engine().purges.status().phase.is_none() {
            return Ok(());
        }
        self.sometimes("purge resumed");
        self.maintain_until(|engine| engine.purges.status().completed > 0)?;
        if self.engine().purges.status().oldest_deletion.is_none_or(|oldest| oldest > began) {
            self.search_disk(&before, &deleted)?;
        }
        self.purge_and_search()
    }

    /// The deletion comes too late for the segments that the purge has checked.
    fn purge_partly_and_delete(&mut self) -> Check {
        let completed = self.engine().purges.status().completed;
        self.engine().purges.request();
        self.maintain_until(|engine| {
            let has_saved_progress = !engine.store().deletions().in_store.is_empty();
            has_saved_progress || engine.purges.status().completed > completed
        })?;
        self.delete_one()
    }

    fn delete_one(&mut self) -> Check {
        if self.has_stopped() {
            return Ok(());
        }
        let name = self.rng.pick(&self.workload.names).clone();
        self.submit(Action::plain(Command::Delete(name)))?;
        self.commit_all()
    }

    /// Also ends with the process.
    fn maintain_until(&mut self, is_reached: impl Fn(&Engine) -> bool) -> Check {
        let engine = self.engine();
        for _ in 0..STEPS_MAX {
            self.commit_all()?;
            if self.has_stopped() || is_reached(&engine) {
                return Ok(());
            }
            let status = engine.purges.status();
            self.maintain()?;
            if !self.down && engine.purges.status() == status {
                self.pass(STEP_MS);
            }
        }
        violation!("a purge does not go on: {:?}", engine.purges.status())
    }

    fn has_stopped(&mut self) -> bool {
        self.has_died() || self.has_disk_failed()
    }

    /// Whether a purge may have removed the bytes that a slow reader has yet to read.
    pub(super) fn is_overdue(&self, reader: usize) -> bool {
        let slow = &self.slow[reader];
        let (id, first) = slow.from;
        let stream = self.history.live.by_id(id).map(|(_, stream)| stream);
        let is_deleted = stream.is_none_or(|stream| stream.hidden || stream.first > first);
        is_deleted && self.now() >= slow.began_at + READERS_MS
    }

    fn search_disk(&mut self, before: &[(String, Vec<u8>)], deleted: &HashSet<Mark>) -> Check {
        if self.bug == Some(Bug::PurgeLeavesLogFile)
            && let Some((_, bytes)) = before.iter().find(|(path, _)| path.starts_with("log/"))
        {
            drop(self.disk.create("cut/left").and_then(|file| file.write_at(bytes, 0)));
        }
        let mut redacted = self.history.live.redacted_secrets();
        redacted.retain(|secret| deleted.contains(secret));
        if before.iter().any(|(_, bytes)| secrets_in(bytes).any(|it| redacted.contains(it))) {
            self.sometimes("purge erased redacted bytes");
        }
        if self.bug == Some(Bug::PurgeLeavesRedactedBytes)
            && let Some(secret) = redacted.first()
        {
            drop(self.disk.create("cut/left").and_then(|file| file.write_at(secret, 0)));
        }
        // No mark is ASCII, so the zeroes of a file need no lookup.
        let is_deleted = |window: &Mark| !window.is_ascii() && deleted.contains(window);
        let has_mark = |bytes: &[u8]| bytes.array_windows().any(is_deleted);
        if before.iter().any(|(_, bytes)| has_mark(bytes)) {
            self.sometimes("purge erased data");
        }
        // The bytes of a write that a crash has lost were never deleted.
        let is_cut = |path: &str| path.starts_with("cut/0");
        for (path, bytes) in self.disk.contents().iter().filter(|(path, _)| !is_cut(path)) {
            if has_mark(bytes) {
                return violation!("{path} has deleted or redacted bytes after a purge");
            }
        }
        Ok(())
    }

    /// The marks that no client can read.
    fn deleted_marks(&self) -> HashSet<Mark> {
        let mut marks: HashSet<Mark> = self.marks.0.lock().iter().copied().collect();
        for bytes in self.history.live.readable_bytes() {
            for readable in bytes.array_windows() {
                marks.remove(readable);
            }
        }
        marks
    }
}
