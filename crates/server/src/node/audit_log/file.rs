//! The file of `--audit-log`. A thread writes it, so that a slow disk or pipe delays no request.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{self, Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use headwater_os::log::LogSink;
use parking_lot::Mutex;

/// The most lines that wait for the thread. Further ones are dropped.
const QUEUED_LINES_MAX: usize = 4_096;

/// How long the end of the server waits for the queue.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// Where the lines go.
pub(super) enum AuditLogFile {
    /// Through the queue of the server's log, which counts the lines that it drops.
    Stderr,
    File {
        /// The queue, and a channel that closes when the thread ends.
        thread: Mutex<Option<(mpsc::SyncSender<String>, mpsc::Receiver<()>)>>,
        dropped: Arc<AtomicU64>,
    },
}

impl AuditLogFile {
    /// Opens `path` to append to it. `-` is stderr.
    pub(super) fn open(path: &Path, data_dir: &Path) -> Result<Self, String> {
        if path == Path::new("-") {
            return Ok(Self::Stderr);
        }
        if resolved(path).starts_with(resolved(data_dir)) {
            return Err("--audit-log must be outside the data directory".into());
        }
        let failed = |error| format!("cannot open --audit-log {}: {error}", path.display());
        let mut writer =
            Writer { path: path.into(), file: open(path).map_err(failed)?, is_torn: false };
        let ((queue, lines), (running, ended)) =
            (mpsc::sync_channel::<String>(QUEUED_LINES_MAX), mpsc::channel());
        let dropped = Arc::<AtomicU64>::default();
        let count = Arc::clone(&dropped);
        let write_all = move || {
            let _until_done = running;
            for line in lines {
                count.fetch_add(u64::from(!writer.write(&line)), Ordering::Relaxed);
            }
        };
        thread::Builder::new().name("audit_log".to_owned()).spawn(write_all).map_err(failed)?;
        Ok(Self::File { thread: Mutex::new(Some((queue, ended))), dropped })
    }

    /// Queues a line, or drops it.
    pub(super) fn write(&self, line: String) {
        match self {
            Self::Stderr => drop(LogSink.write(line.as_bytes())),
            Self::File { thread, dropped } => {
                if thread.lock().as_ref().is_none_or(|(queue, _)| queue.try_send(line).is_err()) {
                    dropped.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    /// The number of lines that the file lacks.
    pub(super) fn dropped(&self) -> u64 {
        match self {
            Self::Stderr => 0,
            Self::File { dropped, .. } => dropped.load(Ordering::Relaxed),
        }
    }

    /// Ends the thread, and waits at most [`CLOSE_WAIT`] for its queue.
    pub(super) fn close(&self) {
        let Self::File { thread, .. } = self else { return };
        let Some((queue, ended)) = thread.lock().take() else { return };
        drop(queue);
        let _ended_or_blocked = ended.recv_timeout(CLOSE_WAIT).is_err();
    }
}

struct Writer {
    path: PathBuf,
    file: File,
    /// Whether the last write has failed. The file may then end inside a line.
    is_torn: bool,
}

impl Writer {
    /// Returns whether the line was written.
    fn write(&mut self, line: &str) -> bool {
        self.reopen_if_moved();
        let separator = if self.is_torn { "\n" } else { "" };
        let written = self.file.write_all([separator, line].concat().as_bytes());
        if let (Err(error), false) = (&written, self.is_torn) {
            tracing::warn!(%error, "cannot write the file of --audit-log; it lacks records");
        }
        self.is_torn = written.is_err();
        !self.is_torn
    }

    /// Begins a new file after the old one was renamed or removed, as by logrotate.
    fn reopen_if_moved(&mut self) {
        let id = |found: io::Result<fs::Metadata>| found.ok().map(|it| (it.dev(), it.ino()));
        if id(fs::metadata(&self.path)) != id(self.file.metadata())
            && let Ok(file) = open(&self.path)
        {
            self.file = file;
        }
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

/// The absolute path without symbolic links, as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_else(|_| path.into());
    let below =
        |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    path.ancestors().find_map(below).unwrap_or_else(|| path.clone())
}
