//! The regular check that nobody has deleted or replaced the files of the data directory.

use std::time::{Duration, Instant};

use headwater_engine::Engine;
use headwater_storage::Error;

const INTERVAL: Duration = Duration::from_secs(1);

/// When the next check is due.
pub(super) struct FileCheck {
    due: Instant,
    /// The error of the last check, as it was logged.
    logged: Option<String>,
}

impl FileCheck {
    pub(super) fn new() -> Self {
        Self { due: Instant::now() + INTERVAL, logged: None }
    }

    /// A server on its own disk goes on without writes: its open files may have the last copy of
    /// the data, and a restart would serve an empty directory.
    ///
    /// # Errors
    /// If a file is deleted or replaced, and a restart gets it from the object store.
    pub(super) fn run_if_due(&mut self, engine: &Engine) -> Result<(), Error> {
        if Instant::now() < self.due {
            return Ok(());
        }
        self.due = Instant::now() + INTERVAL;
        let store = engine.store();
        let checked = store.check_files();
        let message = checked.as_ref().err().map(Error::to_string);
        let has_changed = message != self.logged;
        self.logged = message;
        match checked {
            Err(error) if store.is_remote() => return Err(error),
            Err(error) if has_changed => {
                tracing::error!(%error, "a restart would lose data; refusing all writes");
            }
            Ok(()) if has_changed => {
                tracing::info!("the files of the data directory are back; accepting writes");
            }
            _ => {}
        }
        Ok(())
    }
}
