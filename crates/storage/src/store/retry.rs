//! Retries of failed background tasks. Only a failed write of the log ends the process. Each other
//! failure is reported once, and the task is tried again after increasing pauses. A task that found
//! damage is not tried again. All other work continues.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use derive_more::Display;
use headwater_core::ids::NodeTime;
use headwater_format::error::{Error, Kind, Result};
use parking_lot::Mutex;

use super::Store;

/// The first pause in milliseconds. Also every pause if disk space or file descriptors are missing,
/// because these can be available again soon.
const PAUSE_MIN_MS: u64 = 1_000;
/// The maximum pause in milliseconds.
const PAUSE_MAX_MS: u64 = 300_000;
/// If a task has not failed for this long after its last pause, its next failure is reported again
/// and followed by a short pause. The time is long enough for a compaction, which may fail late.
const QUIET_MS: u64 = 600_000;
/// The maximum number of unreported failures. Each concerns a different file or type of work.
const FAILURES_MAX: usize = 1_000;

/// A task of maintenance that can fail independently of the others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Display)]
pub enum Task {
    /// The writes that the start could not do.
    #[display("completing the start")]
    Start,
    /// Writing the footer of a finished log file.
    #[display("writing a footer")]
    Footer,
    /// Creating the next log file in advance.
    #[display("creating the next log file")]
    NextLogFile,
    /// Writing the manifest.
    #[display("writing the manifest")]
    Manifest,
    /// Writing a checkpoint of the engine's state.
    #[display("writing a checkpoint")]
    Checkpoint,
    /// Compacting log files and segments.
    #[display("compaction")]
    Compaction,
    /// The steps of a purge besides its checkpoint and its compactions.
    #[display("a purge")]
    Purge,
    /// Reading the table of a file, which lists its streams.
    #[display("checking whether a file is needed")]
    Table(String),
    /// Reading the content of a file for compaction.
    #[display("reading a file for compaction")]
    Content(String),
    /// Removing a file that is not needed.
    #[display("removing a file")]
    Removal(String),
}

impl Task {
    /// The file that the task reads.
    fn source(&self) -> Option<&str> {
        match self {
            Self::Table(path) | Self::Content(path) => Some(path),
            _ => None,
        }
    }
}

/// A failed task of maintenance. Repeated failures are reported once.
#[derive(Debug)]
pub struct Failure {
    /// The task.
    pub task: Task,
    /// The location and the cause.
    pub error: Error,
    /// Whether the task is tried again. Damaged files are left unchanged until the next start.
    pub is_retried: bool,
}

/// The failed tasks, and when they are tried again.
#[derive(Default)]
pub(crate) struct Retries {
    now: AtomicU64,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    waiting: BTreeMap<Task, Pause>,
    failures: Vec<Failure>,
}

#[derive(Clone, Copy)]
struct Pause {
    ms: u64,
    /// The end of the pause in node time. `None` if the task is not tried again.
    until: Option<u64>,
}

impl Retries {
    pub(crate) fn set_now(&self, now: NodeTime) {
        self.now.store(now.0, Ordering::Release);
    }

    /// The node time, in milliseconds.
    pub(crate) fn now(&self) -> u64 {
        self.now.load(Ordering::Acquire)
    }

    /// Whether `task` is not in a pause.
    pub(crate) fn is_due(&self, task: &Task) -> bool {
        let now = self.now();
        let inner = self.inner.lock();
        inner.waiting.get(task).is_none_or(|pause| pause.until.is_some_and(|until| until <= now))
    }

    /// Ends the pause of `task`, so that its next failure is reported again.
    pub(crate) fn forget(&self, task: &Task) {
        self.inner.lock().waiting.remove(task);
    }

    pub(crate) fn failed(&self, task: Task, error: Error) {
        let now = self.now();
        let mut inner = self.inner.lock();
        let is_recent =
            |pause: &Pause| pause.until.is_none_or(|until| now < until.saturating_add(QUIET_MS));
        let before = inner.waiting.get(&task).copied().filter(is_recent);
        let has_failed = |path: &str| {
            let readers = [Task::Table(path.to_owned()), Task::Content(path.to_owned())];
            readers.iter().any(|reader| inner.waiting.contains_key(reader))
        };
        let is_reported = before.is_some() || task.source().is_some_and(has_failed);
        let is_retried = !matches!(error.kind, Kind::Corrupt | Kind::Format);
        let passes = error.kind == Kind::Full || error.lacks_descriptors();
        let ms = match before {
            Some(pause) if !passes => pause.ms.saturating_mul(2).min(PAUSE_MAX_MS),
            _ => PAUSE_MIN_MS,
        };
        let until = is_retried.then(|| now.saturating_add(ms));
        inner.waiting.insert(task.clone(), Pause { ms, until });
        if !is_reported && inner.failures.len() < FAILURES_MAX {
            inner.failures.push(Failure { task, error, is_retried });
        }
    }
}

impl<T: Send> Store<T> {
    /// Runs a step of maintenance, unless the task is in a pause after a failure. A failure is not
    /// returned as an error, but reported by [`Store::take_failures`], and the step is tried again
    /// later.
    ///
    /// # Errors
    /// If the log has stopped.
    pub fn attempt(&self, task: Task, step: impl FnOnce() -> Result<bool>) -> Result<bool> {
        self.health.check()?;
        // Until the old log is complete, no other task may write.
        let waits = self.health.is_waiting() && task != Task::Start;
        if waits || self.has_deleted_file() || !self.retries.is_due(&task) {
            return Ok(false);
        }
        step().or_else(|error| {
            if self.health.check().is_err() {
                return Err(error);
            }
            self.retries.failed(task, error);
            Ok(false)
        })
    }

    /// The failures since the last call that were not reported before.
    pub fn take_failures(&self) -> Vec<Failure> {
        std::mem::take(&mut self.retries.inner.lock().failures)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    fn unreadable() -> Error {
        Error::io("log/1", "reading", io::Error::from_raw_os_error(5))
    }

    /// The length of the pause after which `retries` tries `task` again, with a precision of 0.1 s.
    fn pause(retries: &Retries, task: &Task) -> Option<u64> {
        let now = retries.now.load(Ordering::Acquire);
        let due = (0..=10 * PAUSE_MAX_MS / 1_000).map(|tenth| tenth * 100).find(|ms| {
            retries.set_now(NodeTime(now + ms));
            retries.is_due(task)
        });
        due.filter(|_| retries.is_due(task))
    }

    #[test]
    fn a_failure_is_reported_once_and_its_pauses_grow_to_a_limit() {
        let (retries, task) = (Retries::default(), Task::Removal("log/1".to_owned()));
        assert!(retries.is_due(&task));
        let mut pauses = Vec::new();
        for _ in 0..12 {
            retries.failed(task.clone(), unreadable());
            assert!(!retries.is_due(&task) && retries.is_due(&Task::Checkpoint));
            pauses.extend(pause(&retries, &task));
        }
        assert_eq!(pauses[..4], [1_000, 2_000, 4_000, 8_000]);
        assert_eq!(pauses[10..], [PAUSE_MAX_MS; 2][..pauses.len() - 10]);
        assert_eq!(retries.inner.lock().failures.len(), 1);
        retries.set_now(NodeTime(retries.now.load(Ordering::Acquire) + QUIET_MS));
        retries.failed(task.clone(), unreadable());
        assert_eq!(pause(&retries, &task), Some(1_000));
        assert_eq!(retries.inner.lock().failures.len(), 2);
    }

    #[test]
    fn lack_of_descriptors_or_space_is_retried_each_second() {
        let retries = Retries::default();
        for code in [24, 23, 28] {
            for _ in 0..3 {
                let error = Error::io("log/1", "opening", io::Error::from_raw_os_error(code));
                retries.failed(Task::Checkpoint, error);
                assert_eq!(pause(&retries, &Task::Checkpoint), Some(1_000), "{code}");
            }
        }
    }

    #[test]
    fn a_task_that_fails_on_corruption_is_not_retried() {
        let retries = Retries::default();
        retries.failed(Task::Compaction, Error::corrupt("segment/1", 7, "it does not match"));
        assert_eq!(pause(&retries, &Task::Compaction), None);
        assert!(!retries.inner.lock().failures[0].is_retried);
    }
}
