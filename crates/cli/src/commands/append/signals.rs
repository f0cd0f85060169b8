//! What `append` does after a signal. The job that writes its input usually gets the same signal,
//! so the command goes on for a while, and stores the job's last output.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use crate::failure::Outcome;
use crate::input::{self, InputControl, Lines, ReadAhead};
use crate::interrupt::{self, Ending, SIGNAL_DELAY_MAX};
use crate::output::screen::{Screen, say};

/// After a signal, the input is read for this long.
const LAST_READ_TIME: Duration = Duration::from_secs(10);
/// The further time in which the rest has to be stored.
const LAST_APPEND_TIME: Duration = Duration::from_secs(5);
/// With more input waiting, the user wants to stop an import, and not to keep a job's last lines.
const BACKLOG_BYTES_MAX: usize = 1 << 20;
/// Input that ends this soon was complete from the start, as that of `echo` is.
const JOB_TIME_MIN: Duration = Duration::from_millis(10);

/// Calls `end_input` when the time for reading is over. Returns when the process has to end.
pub(super) fn wait_for_deadline(end_input: impl FnOnce()) {
    let seconds = LAST_READ_TIME.as_secs();
    say(format_args!(
        "interrupted: reading the rest of the input for up to {seconds} s; a second Ctrl-C stops \
         at once"
    ));
    thread::sleep(LAST_READ_TIME);
    end_input();
    thread::sleep(LAST_APPEND_TIME);
}

/// The job that writes the input of `--lines` or `--batch` to a pipe.
#[derive(Clone, Default)]
pub(super) struct Job {
    /// Set when the command begins to read.
    input: Arc<OnceLock<InputControl>>,
    /// How many bytes of the input the server has confirmed.
    stored: Arc<AtomicUsize>,
}

impl Job {
    /// Runs `append`. After a signal, that gets some time unless it has a backlog, and the signal
    /// then ends the process.
    pub(super) fn outlast(screen: Screen, append: impl FnOnce(&Self) -> Outcome) -> Outcome {
        let job = Self::default();
        let interrupted = job.clone();
        interrupt::on_signal_unless_ignored(Ending::Signal, move || {
            let (job, backlog) = (interrupted.clone(), interrupted.backlog());
            thread::spawn(move || {
                if backlog > BACKLOG_BYTES_MAX {
                    say(format_args!(
                        "interrupted: dropped the rest of the input, because {backlog} bytes of it \
                         were still waiting for the server"
                    ));
                } else {
                    wait_for_deadline(|| job.input.get().into_iter().for_each(InputControl::end));
                    say("the time is up, so the last lines may not be stored");
                }
                interrupt::raise_again();
            });
        })?;
        let outcome = append(&job);
        if interrupt::check_at_once().is_err() {
            if let Err(failure) = &outcome {
                failure.report(screen);
            }
            interrupt::raise_again();
        }
        outcome
    }

    /// Starts to read the job's output.
    pub(super) fn lines(&self) -> Lines<ReadAhead> {
        let lines = input::lines(None);
        self.input.get_or_init(|| lines.control());
        lines
    }

    /// Notes that the server has confirmed the first `bytes` of the input.
    pub(super) fn set_stored(&self, bytes: usize) {
        self.stored.store(bytes, Ordering::Relaxed);
    }

    /// The number of bytes that were read, and are not confirmed yet.
    fn backlog(&self) -> usize {
        let read = self.input.get().map_or(0, InputControl::bytes_read);
        read.saturating_sub(self.stored.load(Ordering::Relaxed))
    }

    /// At the end of the input: fails if a signal may have caused that end.
    pub(super) fn check_finished(&self) -> Outcome {
        interrupt::check_at_once()?;
        let times = self.input.get().and_then(InputControl::times);
        if let Some(times) = times.filter(|times| times.end - times.start >= JOB_TIME_MIN) {
            let certain_at = times.end + SIGNAL_DELAY_MAX;
            thread::sleep(certain_at.saturating_duration_since(Instant::now()));
        }
        interrupt::check_at_once()
    }
}
