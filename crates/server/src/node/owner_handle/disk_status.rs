//! What readiness, statistics and metrics report of the disk. On a hung volume even the free space
//! and the list of a directory may not return. Those routes must still answer, to show the outage.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headwater_engine::Engine;
use headwater_storage::Kind;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::common::blocking;
use crate::common::metrics::disk::KINDS;
use crate::common::metrics::system::{self, Files};

/// How long a request waits for the disk. A probe of Kubernetes times out after a second.
const WAIT_MAX: Duration = Duration::from_millis(750);

/// A folder with this many files is not counted for each scrape: each file takes a system call.
const MANY_FILES: u64 = 10_000;

/// The last readings of an owner's disk.
#[derive(Default)]
pub(crate) struct DiskStatus {
    space: LastReading<Space>,
    files: LastReading<FilesByKind>,
    large_folders: Arc<Mutex<LargeFolders>>,
}

/// The space of the disk. A size is `None` if it could not be read.
#[derive(Clone, Copy, Default)]
pub(crate) struct Space {
    pub(crate) free_bytes: Option<u64>,
    pub(crate) reserve_bytes: Option<u64>,
    pub(crate) total_bytes: Option<u64>,
    /// Why an ordinary append would be refused.
    pub(crate) refusal: Option<Kind>,
}

/// The files of the data directory, by the name of their folder.
pub(crate) type FilesByKind = Vec<(&'static str, Files)>;

impl DiskStatus {
    pub(crate) async fn space(&self, engine: &Arc<Engine>) -> Space {
        let engine = Arc::clone(engine);
        let read = move || {
            let store = engine.store();
            Space {
                free_bytes: store.available().ok(),
                reserve_bytes: store.reserve_bytes().ok(),
                total_bytes: store.disk_bytes().ok(),
                refusal: store.check_writable().err().map(|error| error.kind),
            }
        };
        self.space.renew(read).await
    }

    pub(crate) async fn files(&self, data_dir: &Path) -> FilesByKind {
        let data_dir = data_dir.to_owned();
        let large_folders = Arc::clone(&self.large_folders);
        let read = move || {
            // Snapshot bodies (blobs) are not counted, as there may be one for each stream.
            let kinds = KINDS.iter().filter(|kind| !matches!(**kind, "blob" | "other"));
            let counts = kinds.filter_map(|kind| {
                let count = || system::files(&data_dir.join(kind));
                Some((*kind, large_folders.lock().files(kind, Instant::now(), count)?))
            });
            counts.collect()
        };
        self.files.renew(read).await
    }
}

/// The counts of folders with [`MANY_FILES`]. Each is valid for a millisecond for each file.
#[derive(Default)]
struct LargeFolders(BTreeMap<&'static str, (Files, Instant)>);

impl LargeFolders {
    fn files(
        &mut self,
        folder: &'static str,
        now: Instant,
        count: impl FnOnce() -> Option<Files>,
    ) -> Option<Files> {
        if let Some((files, _)) = self.0.get(folder).filter(|(_, valid_until)| now < *valid_until) {
            return Some(*files);
        }
        let files = count()?;
        if files.count >= MANY_FILES {
            self.0.insert(folder, (files, now + Duration::from_millis(files.count)));
        }
        Some(files)
    }
}

/// The result of a blocking call, of which only one runs at a time.
#[derive(Default)]
struct LastReading<T> {
    value: Arc<Mutex<T>>,
    running: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Clone + Send + 'static> LastReading<T> {
    /// The result of `read`, or the last one if that takes longer than [`WAIT_MAX`].
    async fn renew(&self, read: impl FnOnce() -> T + Send + 'static) -> T {
        let renewal = async {
            let running = Arc::clone(&self.running).lock_owned().await;
            let value = Arc::clone(&self.value);
            let reading = blocking::disk_status(move || {
                let _until_done = running;
                let new = read();
                *value.lock() = new;
            });
            reading.await
        };
        drop(timeout(WAIT_MAX, renewal).await);
        self.value.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_folder_keeps_its_count_for_a_while() {
        let start = Instant::now();
        let mut folders = LargeFolders::default();
        let mut reported = |folder, second, count| {
            let now = start + Duration::from_secs(second);
            folders.files(folder, now, || Some(Files { count, bytes: 0 })).unwrap().count
        };
        assert_eq!(reported("segment", 0, 9_999), 9_999);
        assert_eq!(reported("segment", 0, 50_000), 50_000);
        assert_eq!(reported("log", 1, 3), 3);
        assert_eq!(reported("segment", 49, 7), 50_000);
        assert_eq!(reported("segment", 50, 7), 7);
    }
}
