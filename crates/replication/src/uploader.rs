//! Follows the files of the data directory in the store:
//!
//! ```text
//! upload the files ─► wait for the log ─► create the next version ─► audit ─► delete garbage
//! ```
//! Checkpoints and compaction do not wait for this. Until a version names their results, the store
//! keeps the objects that these replace.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_core::ids::NodeTime;
use headwater_format::error::{Error, Kind, Result};
use parking_lot::Mutex;

use crate::audit::Subject;
use crate::auditor::Auditor;
use crate::claim::Claim;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::file_set::FileSet;
use crate::full_body::{FullBody, NamedList};
use crate::garbage::{self, Garbage, Queued};
use crate::health::Health;
use crate::layout::{BodyName, History, ListName, Mode, Version};
use crate::list_plan::ListPlan;
use crate::log::{LogEnd, RemoteLog};
use crate::position::Position;
use crate::purge::{Progress, StorePurge};
use crate::sweep::Sweep;
use crate::upload::FileUploads;
use crate::{parallel, repair};

/// Writes the manifest versions of one epoch.
pub(crate) struct Uploader {
    claim: Arc<Claim>,
    disk: Arc<TieredDisk>,
    pub(crate) files: FileUploads,
    /// Held during each step.
    work: Mutex<Work>,
    /// The newest version after the claim.
    newest: Mutex<Option<Arc<Uploaded>>>,
    pub(crate) health: Mutex<Health>,
    /// The sweep has deleted what the epochs before this one have left behind.
    swept: AtomicU64,
    /// See [`crate::Owner::keep_garbage`].
    pub(crate) keeps_garbage: AtomicBool,
}

#[derive(Default)]
struct Work {
    /// The next version. After a failed attempt it may exist, so it is tried again unchanged.
    next: Option<Arc<Uploaded>>,
    /// The segment lists of `next` that the store lacks.
    unsent_lists: Vec<NamedList>,
    /// Those of the newest version.
    lists: Vec<NamedList>,
    /// The number of the last list of this epoch.
    last_list: u64,
    sweep: Option<Sweep>,
    /// Until then, garbage goes first: it gets as much time as a failed step of the sweep took.
    sweep_yields_until: Duration,
    auditor: Auditor,
}

/// A manifest version whose files are in the store.
struct Uploaded {
    file_set: Arc<FileSet>,
    full: Arc<FullBody>,
    log: Arc<RemoteLog>,
    /// The version, once the log has the frames that the files need.
    version: OnceLock<Version>,
}

impl Uploader {
    pub(crate) fn new(claim: &Arc<Claim>, disk: &Arc<TieredDisk>) -> Self {
        let (claim, disk) = (Arc::clone(claim), Arc::clone(disk));
        let files = FileUploads::new(Arc::clone(&claim), Arc::clone(&disk));
        let (work, newest, health, swept, keeps_garbage) = Default::default();
        Self { claim, disk, files, work, newest, health, swept, keeps_garbage }
    }

    /// Lets the first version keep these lists of the claim. Their files must be in the inventory.
    pub(crate) fn inherit_lists(&self, lists: Vec<NamedList>) {
        self.work.lock().lists = lists;
    }

    /// The end of the log that a restore gets. `None` before the first version after the claim.
    pub(crate) fn restorable(&self) -> Option<LogEnd> {
        self.newest.lock().as_ref()?.log.end()
    }

    /// The newest version after the claim, with its body and its log.
    pub(crate) fn published(&self) -> Option<(Version, Arc<FullBody>, Arc<RemoteLog>)> {
        let newest = self.newest.lock().clone()?;
        Some((newest.version().clone(), Arc::clone(&newest.full), Arc::clone(&newest.log)))
    }

    /// Creates a version for the current files and `log`, if one is needed and possible, and does
    /// a step of the audit. Returns false if there was nothing to do.
    ///
    /// # Errors
    /// `Fenced` if another node has claimed the store. `Corrupt` if a local file is damaged, and
    /// the store has no copy of the damaged bytes.
    pub(crate) fn upload(&self, log: &Arc<RemoteLog>, now: NodeTime) -> Result<bool> {
        let (mut work, client) = (self.work.lock(), &*self.claim.client);
        let has_published = match self.publish(&mut work, log, now) {
            Err(damage) if may_need_repair(&damage) => {
                self.health.lock().is_blocked = true;
                if !repair::log_file(client, &self.disk, log, &damage.at.path)? {
                    return Err(damage);
                }
                tracing::error!(%damage, "repaired a damaged log file from the object store");
                self.health.lock().repairs += 1;
                return Ok(true);
            }
            published => published.inspect_err(|_| {
                self.health.lock().is_blocked = self.claim.has_recent_heartbeat();
            })?,
        };
        self.health.lock().is_blocked = false;
        let newest = self.newest.lock().clone().filter(|_| work.next.is_none());
        let Some(newest) = newest.filter(|_| !work.auditor.needs_version) else {
            return Ok(has_published);
        };
        let Self { disk, files: uploads, health, .. } = self;
        let subject =
            Subject { client, disk, uploads, log: &newest.log, full: &newest.full, health };
        Ok(work.auditor.step(subject, newest.version())? || has_published)
    }

    /// The number of the set of files in the newest version, or 0.
    pub(crate) fn published_file_set(&self) -> u64 {
        self.newest.lock().as_ref().map_or(0, |newest| newest.file_set.number)
    }

    /// Lets the next uploads check the whole store.
    pub(crate) fn begin_audit(&self) {
        self.work.lock().auditor.make_due();
    }

    /// Does one step of deleting unused objects. Returns false if there was nothing to do.
    pub(crate) fn collect_garbage(&self, now: NodeTime) -> Result<bool> {
        if self.keeps_garbage.load(Ordering::SeqCst) {
            return Ok(false);
        }
        let mut work = self.work.lock();
        let newest = self.newest.lock().clone();
        let (Some(newest), Work { next: None, sweep: Some(sweep), sweep_yields_until, .. }) =
            (newest, &mut *work)
        else {
            return Ok(false);
        };
        self.disk.garbage.schedule(|garbage| newest.needs(garbage));
        let is_open = |it: &Queued| it.garbage.file().is_some_and(|it| self.disk.is_open(it));
        let (open, unused) = self.disk.garbage.take_due().into_iter().partition(is_open);
        self.disk.garbage.postpone(open);
        let has_garbage = !Vec::is_empty(&unused);
        if has_garbage && let Err(error) = self.delete(&unused) {
            self.disk.garbage.postpone(unused);
            return Err(error);
        }
        self.disk.garbage.note_deleted(&unused);
        let client = &self.claim.client;
        let began = client.now();
        if has_garbage && began < *sweep_yields_until {
            return Ok(true);
        }
        let has_swept = sweep
            .step(&self.claim, &self.disk, newest.version(), &newest.full, now)
            .inspect_err(|_| {
                *sweep_yields_until = client.now() + client.now().saturating_sub(began);
            })?;
        self.swept.store(sweep.swept(), Ordering::Release);
        Ok(has_swept || has_garbage)
    }

    /// Whether the store has deleted all objects that `purge` has replaced. It sends no request.
    pub(crate) fn has_erased(&self, purge: &mut StorePurge) -> bool {
        let file_sets = self.published_file_set();
        let (epoch, swept) = (self.claim.version.epoch, self.swept.load(Ordering::Acquire));
        purge.advance(&self.disk, Progress { epoch, file_sets, swept })
    }

    /// Returns whether it has created a version.
    fn publish(&self, work: &mut Work, log: &Arc<RemoteLog>, now: NodeTime) -> Result<bool> {
        let (client, newest) = (&self.claim.client, self.newest.lock().clone());
        let (began, is_lost) = (client.now(), work.auditor.needs_version);
        // A log that was replaced gets no further frames.
        work.next.take_if(|next| !next.has_frames() && !Arc::ptr_eq(&next.log, log));
        let before = newest.as_ref().map_or(&self.claim.version, |newest| newest.version());
        if work.next.is_none() {
            let current = newest.as_deref().filter(|_| !is_lost);
            work.next = self.upload_files(work, before, log, current)?.map(Arc::new);
        }
        let Some(next) = work.next.as_ref().filter(|next| next.has_frames()) else {
            return Ok(false);
        };
        self.upload_lists(&mut work.unsent_lists)?;
        self.copy_lists(next, newest.as_deref());
        let FileSet { at: state_at, needs: state_lsn, .. } = *next.file_set;
        let kept_from = before.history.map_or(state_at, |history| history.kept_from);
        let history = History {
            state_at,
            state_lsn,
            published_at: NodeTime(now.0 + millis(client.now().saturating_sub(began))),
            kept_from: if is_lost { client.clock().wall_time() } else { kept_from },
            kept_for_ms: millis(client.delete_after()),
        };
        let version = self.create_version(before, next, history)?;
        self.drop_replaced(before, version);
        let old_lists = std::mem::replace(&mut work.lists, next.full.lists.clone());
        let old_lists = old_lists.iter().map(|list| list.reference);
        for replaced in old_lists.clone().filter(|list| next.full.list(list).is_none()) {
            self.disk.garbage.push(Garbage::List(replaced.name));
        }
        work.sweep.get_or_insert_with(|| {
            let inherited = old_lists.map(|list| list.name).collect();
            Sweep::new(client.now() + client.delete_after(), inherited)
        });
        self.health.lock().repairs += u64::from(std::mem::take(&mut work.auditor.needs_version));
        *self.newest.lock() = work.next.take();
        Ok(true)
    }

    /// Uploads the current files, if `newest` is out of date and they reach the start of `log`.
    fn upload_files(
        &self,
        work: &mut Work,
        before: &Version,
        log: &Arc<RemoteLog>,
        newest: Option<&Uploaded>,
    ) -> Result<Option<Uploaded>> {
        let is_due = |file_set: &Arc<FileSet>| {
            let is_same =
                |it: &Uploaded| Arc::ptr_eq(&it.file_set, file_set) && it.log.name == log.name;
            file_set.last_lsn >= log.after && !newest.is_some_and(is_same)
        };
        let settings = self.claim.client.settings();
        let due = self.disk.inventory.lock().file_set.clone().filter(is_due);
        let is_long =
            due.is_some_and(|set| set.manifest.segments.len() >= settings.lists_from_segments);
        let has_lists = before.has_segment_lists || is_long;

        let Some(pinned) = self.disk.pin_set(is_due) else { return Ok(None) };
        let file_set = Arc::clone(&pinned.file_set);
        let plan = if has_lists {
            ListPlan::new(&file_set, &work.lists, settings.list_segments_max)
        } else {
            ListPlan::without_lists(&file_set)
        };
        let (mut files, missing) = pinned.look_up(plan.unlisted());
        files.extend(self.files.upload_all(missing)?);
        let (full, new_lists) = plan.finish(files, || {
            work.last_list += 1;
            ListName { epoch: before.epoch, number: work.last_list }
        });
        work.unsent_lists = new_lists;
        let full = Arc::new(full);
        Ok(Some(Uploaded { file_set, full, log: Arc::clone(log), version: OnceLock::new() }))
    }

    /// After an error, the next call goes on with the rest.
    fn upload_lists(&self, unsent: &mut Vec<NamedList>) -> Result<()> {
        let client = &*self.claim.client;
        let threads = client.settings().concurrency;
        while !unsent.is_empty() {
            let first = unsent.len().saturating_sub(threads);
            parallel::map(&unsent[first..], threads, |list| list.upload(client))?;
            unsent.truncate(first);
        }
        Ok(())
    }

    /// Makes local copies of the lists of `next`, unless it has made them for `newest`.
    fn copy_lists(&self, next: &Uploaded, newest: Option<&Uploaded>) {
        let Some(cache) = &self.disk.cache else { return };
        for NamedList { reference, content } in &next.full.lists {
            if newest.is_none_or(|newest| newest.full.list(reference).is_none()) {
                cache.copies.save(&reference.name.key(), &content.encode());
            }
        }
    }

    fn create_version<'a>(
        &self,
        before: &Version,
        next: &'a Uploaded,
        history: History,
    ) -> Result<&'a Version> {
        let FileSet { manifest, last_lsn, .. } = &*next.file_set;
        let name = BodyName { epoch: before.epoch, version: before.number + 1 };
        let version = next.version.get_or_init(|| {
            let next_file = self.disk.inventory.lock().file_after(*last_lsn);
            let tail = vec![next.log.tail_after(*last_lsn, next_file)];
            let (body, history) = (Some(name), Some(history));
            let data_features = before.data_features.with(manifest.features);
            let has_segment_lists = before.has_segment_lists || !next.full.lists.is_empty();
            Version {
                number: name.version,
                body,
                tail,
                history,
                data_features,
                has_segment_lists,
                ..before.clone()
            }
        });
        let body = next.full.body.encode();
        self.claim.client.put(&name.key(), &body)?;
        let copies = self.disk.cache.as_ref().map(|cache| &cache.copies);
        copies.inspect(|copies| copies.save(&name.key(), &body));
        if version.mode == Mode::Replica {
            let mut position = Position::load(&*self.disk.local)?;
            position.advance(&self.claim.node, version);
            position.set_store(&self.claim.node, version);
            position.save(&*self.disk.local)?;
        }
        self.claim.add_version(version)?;
        copies.inspect(|copies| copies.set_version(version, &next.full.body.lists));
        Ok(version)
    }

    /// Queues the body and the slots that `before` names and `version` does not. Files are queued
    /// when the data directory removes them.
    fn drop_replaced(&self, before: &Version, version: &Version) {
        if let Some(body) = before.body {
            self.disk.garbage.push(Garbage::Body(body));
        }
        for new in &version.tail {
            let old = before.tail.iter().find(|old| old.name == new.name);
            let dropped = old.map_or(0, |old| old.first)..new.first;
            self.disk.garbage.push(Garbage::Slots(new.name, dropped));
        }
    }

    fn delete(&self, unused: &[Queued]) -> Result<()> {
        if self.claim.version.mode == Mode::Replica {
            // The next owner of a replica may have been restored from an older state.
            self.claim.confirm()?;
        }
        let client = &*self.claim.client;
        let keys = |it: &Queued| it.garbage.keys(|blob| self.files.reader().file_len(blob));
        let keys = parallel::map(unused, client.settings().concurrency, keys)?;
        garbage::delete_keys(client, &keys.concat())?;
        if let Some(cache) = &self.disk.cache {
            unused.iter().filter_map(|it| it.garbage.file()).for_each(|name| cache.remove(name));
        }
        Ok(())
    }
}

impl Uploaded {
    fn version(&self) -> &Version {
        self.version.get().expect("the newest version was created")
    }

    fn has_frames(&self) -> bool {
        self.log.end().is_some_and(|end| end.lsn >= self.file_set.needs)
    }

    /// Whether a restore from this version reads `garbage`.
    fn needs(&self, garbage: &Garbage) -> bool {
        match garbage {
            Garbage::Slots(log, slots) => {
                *log == self.log.name && slots.end > self.log.slots().start
            }
            Garbage::Body(_) | Garbage::List(_) => false,
            Garbage::File(file) => self.file_set.contains(file.name),
            Garbage::Blob(_, unused_from) => {
                self.log.end().is_none_or(|end| end.lsn < *unused_from)
            }
        }
    }
}

/// Whether a local file is damaged, or has bytes that the disk cannot read until they are replaced.
fn may_need_repair(error: &Error) -> bool {
    error.kind == Kind::Corrupt || (error.kind == Kind::Io && !error.lacks_descriptors())
}
