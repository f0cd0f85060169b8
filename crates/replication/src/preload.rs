//! What a failover downloads before it serves: the files that recovery reads, and the indexes that
//! the first readers need. A standby that has prepared the state downloads them while it serves,
//! since the audit repairs lost objects from the cache.

use headwater_format::error::Result;
use headwater_format::footer;

use crate::cache::{Cache, FilePages, FilePart};
use crate::client::Client;
use crate::disk::TieredDisk;
use crate::layout::{Body, FileName, PART_BYTES, StoredFile, index};
use crate::parallel;

/// Log files of up to this length are downloaded completely.
const SMALL_FILE_BYTES: u64 = 1 << 20;

/// The most ranges of other log files. The newest files come first.
const INDEX_RANGES_MAX: usize = 128;

/// The most parts that one step of a [`Deferred`] preload downloads.
const PARTS_A_STEP: usize = 4;

/// What is left of a preload that runs in steps.
#[derive(Default)]
pub(crate) struct Deferred {
    /// The log files whose indexes are missing.
    logs: Vec<StoredFile>,
    parts: Vec<FilePart>,
}

impl Deferred {
    pub(crate) fn new(cache: &Cache, body: &Body) -> Self {
        let (whole, logs) = select(body);
        let parts = cache.missing_parts(whole.into_iter());
        Self { logs: logs.into_iter().cloned().collect(), parts }
    }

    /// Takes the downloads of the next step. `None` if none is left.
    pub(crate) fn take_step(&mut self) -> Option<Self> {
        let parts = self.parts.split_off(self.parts.len().saturating_sub(PARTS_A_STEP));
        let logs = std::mem::take(&mut self.logs);
        (!parts.is_empty() || !logs.is_empty()).then_some(Self { logs, parts })
    }

    /// Downloads from the files that are still in use, so that no erased data enters the cache. A
    /// reader that lacks any of it downloads it itself.
    pub(crate) fn download(mut self, disk: &TieredDisk) {
        let Some(cache) = &disk.cache else { return };
        let inventory = disk.inventory.lock();
        self.logs.retain(|file| inventory.has_stored(file.name));
        self.parts.retain(|(name, ..)| inventory.has_stored(*name));
        drop(inventory);
        drop(cache.prefetch(self.logs.iter().flat_map(indexes).take(INDEX_RANGES_MAX)));
        drop(cache.download_parts(&self.parts));
    }
}

/// Fills the cache for the data directory of `body`.
pub(crate) fn preload(client: &Client, cache: &Cache, body: &Body) -> Result<()> {
    let (whole, logs) = select(body);
    let files = || cache.preload(whole.iter().copied());
    let indexes = || {
        // A reader that lacks them downloads them itself.
        drop(cache.prefetch(logs.iter().flat_map(|file| indexes(file)).take(INDEX_RANGES_MAX)));
        Ok(())
    };
    let tasks: [&(dyn Fn() -> Result<()> + Sync); 2] = [&files, &indexes];
    parallel::map(&tasks, client.settings().concurrency, |task| task()).map(drop)
}

/// The files that are needed whole, and the other log files from the newest on.
fn select(body: &Body) -> (Vec<&StoredFile>, Vec<&StoredFile>) {
    let (whole, others): (Vec<_>, Vec<_>) =
        body.files.iter().partition(|file| is_needed_whole(body, file));
    let mut logs: Vec<_> =
        others.into_iter().filter(|file| matches!(file.name, FileName::Log(..))).collect();
    logs.sort_unstable_by_key(|file| std::cmp::Reverse(file.name));
    (whole, logs)
}

/// Whether recovery reads a file, or it is a small log file.
fn is_needed_whole(body: &Body, file: &StoredFile) -> bool {
    match file.name {
        FileName::Log(_, no) => {
            let listed = body.manifest.files.iter().find(|(listed, _)| *listed == no);
            let is_replayed = listed.is_none_or(|(_, log)| log.last_lsn > body.manifest.saved());
            is_replayed || file.len <= SMALL_FILE_BYTES
        }
        FileName::Checkpoint(..) => true,
        FileName::Segment(..) | FileName::Blob(_) => false,
    }
}

/// The footer of a log file, and the start of each part before it, which has the part's index.
fn indexes(&StoredFile { name, len, .. }: &StoredFile) -> impl Iterator<Item = FilePages> {
    let footer = footer::likely_start(len)..len;
    let parts = (0..footer.start / PART_BYTES * PART_BYTES).step_by(index(PART_BYTES));
    let ranges = [footer].into_iter().chain(parts.map(|start| start..start + 1));
    ranges.map(move |bytes| FilePages::with(name, len, &bytes))
}
