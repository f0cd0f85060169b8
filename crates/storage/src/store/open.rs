//! Opens a data directory: reads the manifest, the images and the log, and then starts a new log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use headwater_core::ids::{ShardNo, StreamId};
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::manifest::{self, Manifest};
use headwater_format::names::{self, DIRS, RESTORING};
use parking_lot::Mutex;

use super::open_files::OpenFiles;
use super::state::ManifestState;
use super::{Options, Retries, Start, Store};
use crate::blob::Blobs;
use crate::epochs::EpochGuards;
use crate::health::Health;
use crate::location::Location;
use crate::log::allocator::Allocator;
use crate::log::timeout::AllocationTimeout;
use crate::log::writer::{Framing, LogWriter};
use crate::mirror::Mirror;
use crate::read::{ReadContext, RecentPlans};
use crate::recovery::{PreparedLog, Recover, Recovered, Repair, Visitor};
use crate::replay_backlog::ReplayBacklog;
use crate::space::Space;
use crate::tail_cache::TailCache;
use crate::{checkpoint, compaction};

/// The maximum of the option. Positions in a log file have 32 bits, and a large group can double
/// the length of a file.
const LOG_FILE_BYTES_MAX: u64 = 2 << 30;

/// The writes that a start must do before the log accepts groups.
pub(super) struct Beginning {
    repair: Repair,
    manifest: Manifest,
}

impl Beginning {
    /// Does the remaining writes.
    ///
    /// # Errors
    /// `Full` if the disk accepts no writes. Call it again later.
    fn run(&mut self, disk: &dyn Disk, location: &Location) -> Result<()> {
        // A copy may have dropped empty folders, and the first format had none for segments.
        create_dirs(disk)?;
        // The last rename of the manifest may be only in the page cache. It must be durable before
        // files are removed.
        disk.sync_dir("").map_err(|e| Error::io("", "syncing the directory", e))?;
        self.repair.run(disk, location)?;
        let manifest = &mut self.manifest;
        if manifest.version < manifest::VERSION {
            // The version must be updated before the log contains data that older programs do not
            // support.
            let version = manifest::VERSION;
            Manifest { version, ..manifest.clone() }.store(disk)?;
            manifest.version = version;
        }
        // If a file cannot be removed, maintenance reports it and tries again.
        drop(checkpoint::remove_unnamed(disk, manifest));
        drop(checkpoint::remove_unfinished(disk, manifest));
        Ok(())
    }
}

/// What a start has read from the data directory.
struct Opened {
    manifest: Manifest,
    recovered: Recovered,
    location: Location,
    backlog: Arc<ReplayBacklog>,
}

impl<T: Send> Store<T> {
    /// Opens a data directory, or creates one on an empty disk. Passes the checkpoint and the later
    /// log entries to `visitor`, repairs the effects of an unclean stop, and starts a new log.
    ///
    /// If the disk accepts no writes, an existing directory is opened nevertheless. Reads work, all
    /// writes are refused as `Full`, and maintenance completes the start when there is space.
    ///
    /// # Errors
    /// `Corrupt` for damage, and `Format` for an unsupported version. Both leave all files
    /// unchanged. `Full` if there is not enough space for a new directory.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        start: Start,
        visitor: &mut dyn Visitor,
    ) -> Result<Self> {
        Self::open_mirrored(disk, None, options, start, visitor)
    }

    /// Like [`Store::open`], and passes everything that the store writes to `mirror`.
    pub fn open_mirrored(
        disk: Arc<dyn Disk>,
        mirror: Option<Arc<dyn Mirror>>,
        options: Options,
        start: Start,
        visitor: &mut dyn Visitor,
    ) -> Result<Self> {
        Self::open_prepared(disk, mirror, options, start, None, visitor)
    }

    /// Like [`Store::open_mirrored`]. With a `prepared` log, it reads no images, and passes all
    /// entries of the remaining log files to `visitor`.
    ///
    /// # Errors
    /// Also `Corrupt` if these files do not continue the prepared log.
    pub fn open_prepared(
        disk: Arc<dyn Disk>,
        mirror: Option<Arc<dyn Mirror>>,
        mut options: Options,
        start: Start,
        prepared: Option<PreparedLog>,
        visitor: &mut dyn Visitor,
    ) -> Result<Self> {
        options.log_file_bytes = options.log_file_bytes.min(LOG_FILE_BYTES_MAX);
        let disk: Arc<dyn Disk> = Arc::new(OpenFiles::new(disk, options.open_files_max));
        let manifest = manifest(&*disk, start.directory_id)?;
        let cache = options.footer_cache_bytes;
        let downloads = mirror.as_ref().and_then(|mirror| mirror.downloads());
        let location = Location::new(Arc::clone(&disk), downloads, cache, options.open_files_max);
        for (no, indexed) in &manifest.files {
            location.add_indexed_file(*no, *indexed);
        }
        location.set_segments(&manifest.segments);
        let backlog = Arc::new(ReplayBacklog::default());
        let prepared =
            prepared.map(|it| it.hand_over(&manifest, &location, &backlog)).transpose()?;
        if prepared.is_none() {
            restore(&*disk, &manifest, &location, visitor)?;
        }
        let (disk_ref, location_ref) = (&*disk, &location);
        let recover = Recover {
            disk: disk_ref,
            manifest: &manifest,
            location: location_ref,
            backlog: &backlog,
            visitor,
            placed: Vec::new(),
            after_prepared: None,
        };
        let recovered = recover.run(start.now, prepared)?;
        let read = Opened { manifest, recovered, location, backlog };
        let store = Self::assemble(disk, mirror, options, start, read);
        match store.begin() {
            Err(error) if error.kind == Kind::Full => {
                store.health.set_waiting(true);
                if let Some(beginning) = &mut *store.beginning.lock() {
                    beginning.repair.sync()?;
                }
            }
            begun => begun?,
        }
        store.location.evict_indexes(None);
        Ok(store)
    }

    /// Like [`Store::retain`], for one stream that is not live.
    pub fn forget_recovered(&self, stream: StreamId) {
        self.location.forget(stream);
    }

    /// Whether another recovery of the same directory has found the same log, for tests.
    pub fn is_recovered_like(&self, other: &Self) -> bool {
        (self.durable(), self.newest_time) == (other.durable(), other.newest_time)
            && self.location.has_files_of(&other.location)
    }

    /// Continues the writes of the start, if any remain.
    ///
    /// # Errors
    /// `Full` if the disk accepts no writes.
    pub(super) fn begin(&self) -> Result<()> {
        let mut beginning = self.beginning.lock();
        if let Some(left) = &mut *beginning {
            left.run(&*self.disk, &self.location)?;
            let has_removed_all = compaction::remove_unnamed(&*self.disk, &left.manifest.segments);
            self.maintenance.lock().may_have_leftover_segments = !has_removed_all;
            self.mirror_files(&left.manifest);
            *beginning = None;
            self.health.set_waiting(false);
            self.allocator.allocate_first()?;
        }
        Ok(())
    }

    fn assemble(
        disk: Arc<dyn Disk>,
        mirror: Option<Arc<dyn Mirror>>,
        options: Options,
        start: Start,
        Opened { manifest, recovered, location, backlog }: Opened,
    ) -> Self {
        let Recovered { report, last, newest_time, next_no, touched, repair } = recovered;
        let beginning = Beginning { repair, manifest: manifest.clone() };
        let manifest = Manifest { version: manifest.version.max(manifest::VERSION), ..manifest };
        let directory_id = manifest.directory_id;
        let health = Arc::new(Health::default());
        let space = Arc::new(Space::new(Arc::clone(&disk), options.disk_reserve));
        let location = Arc::new(location);
        let tail_cache = Arc::new(TailCache::new(options.tail_cache_bytes));
        let allocator = Arc::new(Allocator::new(
            Arc::clone(&disk),
            Arc::clone(&space),
            Arc::clone(&health),
            options.log_file_bytes,
            start.log_id,
            directory_id,
            next_no,
        ));
        let (writes_to, stops) = (Arc::clone(&allocator), Arc::clone(&health));
        let time = newest_time.max(start.now);
        let joins_large_groups = mirror.as_ref().is_some_and(|mirror| mirror.is_primary());
        let framing = Framing { bytes_max: options.frame_bytes_max, joins_large_groups };
        Self {
            log_writer: LogWriter::new(
                writes_to,
                stops,
                framing,
                start.log_id,
                last,
                time,
                touched,
            ),
            committing: Mutex::new(0),
            next_frame: Mutex::new(None),
            blobs: Blobs::new(
                Arc::clone(&disk),
                mirror.clone(),
                Arc::clone(&backlog),
                Arc::clone(&space),
            ),
            space,
            context: Arc::new(ReadContext {
                recent_plans: RecentPlans::default(),
                location: Arc::clone(&location),
                tail_cache: Arc::clone(&tail_cache),
            }),
            epochs: Arc::new(EpochGuards::default()),
            appends: AtomicU64::new(0),
            cache_growth_max: AtomicU64::new(u64::MAX),
            holds_frames: AtomicBool::new(false),
            freed: AtomicU64::new(0),
            has_deletions: AtomicBool::new(false),
            allocation_timeout: AllocationTimeout::new(options.allocation_timeout),
            retries: Retries::default(),
            maintenance: Mutex::new(ManifestState::new(manifest)),
            recovery: report,
            beginning: Mutex::new(Some(beginning)),
            disk,
            mirror,
            options,
            directory_id,
            newest_time,
            health,
            allocator,
            backlog,
            location,
            tail_cache,
        }
    }
}

/// Refuses directories that are not data directories, such as backups.
fn refuse_others(disk: &dyn Disk) -> Result<()> {
    let names = disk.list("").map_err(|e| Error::io("", "listing the directory", e))?;
    let has = |names: &[String], wanted| names.iter().any(|name| name == wanted);
    let cache = disk.list_if_exists(names::STORE_CACHE);
    let cache = cache.map_err(|e| Error::io(names::STORE_CACHE, "listing a directory", e))?;
    if !cache.is_empty() && (has(&cache, names::STORE_POSITION) || !has(&names, names::MANIFEST)) {
        let detail = "this is the cache of an object store: start the server with --durable-in, or \
                      delete the directory to begin without data";
        return Err(Error::format(names::STORE_CACHE, detail));
    }
    for name in names {
        let detail = match name.as_str() {
            RESTORING => "a restore into this directory has not finished: run it again",
            names::BACKUP | names::NEXT_BACKUP => {
                "this is a backup: restore it to another directory"
            }
            _ => continue,
        };
        return Err(Error::format(&name, detail));
    }
    Ok(())
}

fn create_dirs(disk: &dyn Disk) -> Result<()> {
    for dir in DIRS {
        disk.create_dir(dir).map_err(|e| Error::io(dir, "creating a directory", e))?;
    }
    Ok(())
}

/// Reads the manifest, or creates one on an empty disk.
fn manifest(disk: &dyn Disk, directory_id: u128) -> Result<Manifest> {
    refuse_others(disk)?;
    if let Some(manifest) = Manifest::load(disk)? {
        return Ok(manifest);
    }
    for dir in DIRS {
        let names =
            disk.list_if_exists(dir).map_err(|e| Error::io(dir, "listing a directory", e))?;
        if let Some(name) = names.first() {
            let detail = format!("the manifest is missing, but {dir}/{name} exists");
            return Err(Error::corrupt(manifest::PATH, 0, detail));
        }
    }
    create_dirs(disk)?;
    // The directories must be durable before a manifest refers to them.
    disk.sync_dir("").map_err(|e| Error::io("", "syncing the directory", e))?;
    let manifest = Manifest::new(directory_id);
    manifest.store(disk)?;
    Ok(manifest)
}

/// Passes all saved images to `visitor`, and the index in the checkpoint to `location`.
fn restore(
    disk: &dyn Disk,
    manifest: &Manifest,
    location: &Location,
    visitor: &mut dyn Visitor,
) -> Result<()> {
    for (shard, saved) in ShardNo::all().zip(&manifest.shards) {
        let Some(block) = saved.image.filter(|_| visitor.needs_image(shard)) else { continue };
        let image = headwater_format::checkpoint::load_image(disk, shard, saved.lsn, block)?;
        let taken = visitor.image(shard, saved.lsn, &image);
        taken.map_err(|detail| headwater_format::checkpoint::unusable(block, detail))?;
    }
    if let Some(block) = manifest.heads {
        location.set_heads(
            headwater_format::checkpoint::Heads::load(disk, block, manifest.lsn)?.iter(),
        );
    }
    Ok(())
}
