//! The regular check that nobody has deleted the files of the data directory.

use std::time::{Duration, Instant};

use headwater_engine::Engine;
use headwater_storage::Error;

const INTERVAL: Duration = Duration::from_secs(1);

/// When the next check is due.
pub(super) struct FileCheck {
    due: Instant,
}

impl FileCheck {
    pub(super) fn new() -> Self {
        Self { due: Instant::now() + INTERVAL }
    }

    /// A server on its own disk goes on without writes: its open files may have the last copy of
    /// the data, and a restart would serve an empty directory.
    ///
    /// # Errors
    /// If a file is deleted, and a restart gets it from the object store.
    pub(super) fn run_if_due(&mut self, engine: &Engine) -> Result<(), Error> {
        if Instant::now() < self.due {
            return Ok(());
        }
        *self = Self::new();
        let store = engine.store();
        let had_deleted_file = store.has_deleted_file();
        match store.check_files() {
            Err(error) if store.is_remote() => return Err(error),
            Err(error) if !had_deleted_file => {
                tracing::error!(%error, "a restart would lose data; refusing all writes");
            }
            Ok(()) if had_deleted_file => {
                tracing::info!("the files of the data directory are back; accepting writes");
            }
            _ => {}
        }
        Ok(())
    }
}
