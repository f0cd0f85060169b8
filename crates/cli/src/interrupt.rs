//! Handles what ends a long command: SIGINT (Ctrl-C), SIGTERM, SIGHUP, and a closed stdout.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{future, process, thread};

use headwater_os::signals::FirstSignal;
use headwater_os::stdio;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::say;
use crate::platform::{child_survives_signal, is_signal_ignored};

/// As in a shell, the exit code after a signal is its number plus this.
const EXIT_CODE_BASE: i32 = 128;
/// The time in which a command has to clean up after [`defer`].
const CLEAN_UP_TIME_MAX: Duration = Duration::from_secs(30);
/// A signal to a whole pipeline can end a neighbour this long before it arrives here.
pub(crate) const SIGNAL_DELAY_MAX: Duration = Duration::from_millis(250);

/// The exit code for the first signal. 0 until then.
static EXIT_CODE: AtomicU8 = AtomicU8::new(0);
/// The exit code for the latest signal. The signal handler itself sets it, so it is visible before
/// the listening thread has run.
static LATEST_EXIT_CODE: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);
static EXIT_NOTE: Mutex<Option<String>> = Mutex::new(None);

/// How a process ends after a signal that it has handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It exits with the signal's code.
    ExitCode,
    /// It raises the signal again. Only this stops the loop of a shell.
    Signal,
}

/// Exits with 0 when the reader of stdout has gone, even if the command prints nothing more.
pub(crate) fn exit_on_closed_stdout() {
    thread::spawn(|| {
        if !stdio::wait_for_closed_stdout() {
            return;
        }
        // If Ctrl-C has ended the reader, this command still has to print its note.
        thread::sleep(SIGNAL_DELAY_MAX);
        if check_at_once().is_ok() {
            *EXIT_NOTE.lock().unwrap_or_else(PoisonError::into_inner) = None;
            exit(0);
        }
    });
}

/// On SIGINT, prints the note of [`set_exit_note`] and exits with 130.
pub(crate) fn exit_on_sigint() -> Outcome {
    listen(&[SignalKind::interrupt()], |kind| exit(exit_code(kind)))
}

/// Sets the line that is printed when a SIGINT ends the process.
pub(crate) fn set_exit_note(note: String) {
    *EXIT_NOTE.lock().unwrap_or_else(PoisonError::into_inner) = Some(note);
}

/// The first signal fails [`check`], and runs `on_first` on another thread. After it, a second
/// Ctrl-C exits at once. Other signals do not, since `timeout` and a closing terminal send them
/// twice.
pub(crate) fn on_signal(on_first: impl Fn() + Send + Sync + 'static) -> Outcome {
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    kinds.extend(hangup());
    on_first_of(&kinds, Ending::ExitCode, on_first)
}

/// Like [`on_signal`], but an ignored signal stays ignored: a script starts its background jobs
/// that way. With [`Ending::Signal`], SIGHUP is not handled.
pub(crate) fn on_signal_unless_ignored(
    ending: Ending,
    on_first: impl Fn() + Send + Sync + 'static,
) -> Outcome {
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    kinds.retain(|kind| {
        let number = kind.as_raw_value();
        !is_signal_ignored(number).unwrap_or_else(|| child_survives_signal(number))
    });
    if ending == Ending::ExitCode {
        kinds.extend(hangup());
    }
    on_first_of(&kinds, ending, on_first)
}

/// SIGHUP, unless a handler might undo `nohup`.
fn hangup() -> Option<SignalKind> {
    let kind = SignalKind::hangup();
    (is_signal_ignored(kind.as_raw_value()) == Some(false)).then_some(kind)
}

fn on_first_of(
    kinds: &[SignalKind],
    ending: Ending,
    on_first: impl Fn() + Send + Sync + 'static,
) -> Outcome {
    let first = FirstSignal::default();
    listen(kinds, move |kind| {
        if first.is_repeated_at(Instant::now()) {
            return;
        }
        if EXIT_CODE.load(Ordering::Relaxed) == 0 {
            EXIT_CODE.store(exit_code(kind), Ordering::Relaxed);
            on_first();
        } else if kind == SignalKind::interrupt() {
            match ending {
                Ending::ExitCode => exit(exit_code(kind)),
                Ending::Signal => raise(exit_code(kind)),
            }
        }
    })
}

/// Gives the command some time to clean up after a signal, which [`check`] shows. `note` tells the
/// user what is left.
pub(crate) fn defer(note: &'static str) -> Outcome {
    on_signal(move || {
        thread::spawn(|| {
            thread::sleep(CLEAN_UP_TIME_MAX);
            exit_now();
        });
        say(format_args!("interrupted: {note}"));
    })
}

/// Ends the process with the exit code for the first signal.
pub(crate) fn exit_now() {
    exit(first_exit_code());
}

/// Ends the process by the first signal, as if it had no handler.
pub(crate) fn raise_again() {
    raise(first_exit_code());
}

/// Fails if there was a signal since [`on_signal`] or [`defer`].
pub(crate) fn check() -> Outcome {
    outcome(EXIT_CODE.load(Ordering::Relaxed))
}

/// Like [`check`], but also fails for a signal that the listening thread has not seen yet.
pub(crate) fn check_at_once() -> Outcome {
    outcome(first_exit_code())
}

fn outcome(exit_code: u8) -> Outcome {
    match exit_code {
        0 => Ok(()),
        code => Err(Failure::Interrupted(code)),
    }
}

/// 0 if there was no signal.
fn first_exit_code() -> u8 {
    match EXIT_CODE.load(Ordering::Relaxed) {
        0 => u8::try_from(LATEST_EXIT_CODE.load(Ordering::Relaxed)).unwrap_or(u8::MAX),
        code => code,
    }
}

/// Runs `handle` on one other thread for each of these signals. None is missed after this returns.
fn listen(kinds: &[SignalKind], handle: impl Fn(SignalKind) + Send + Sync + 'static) -> Outcome {
    let unable = |error| Failure::because(Exit::Failed, "cannot listen for signals", &error);
    let runtime = Builder::new_current_thread().enable_io().build().map_err(unable)?;
    let handle = Arc::new(handle);
    for &kind in kinds {
        let mut signals = runtime.block_on(async { signal(kind) }).map_err(unable)?;
        let latest = Arc::clone(&LATEST_EXIT_CODE);
        let code = usize::from(exit_code(kind));
        signal_hook::flag::register_usize(kind.as_raw_value(), latest, code).map_err(unable)?;
        let handle = Arc::clone(&handle);
        runtime.spawn(async move {
            while signals.recv().await.is_some() {
                handle(kind);
            }
        });
    }
    thread::spawn(move || runtime.block_on(future::pending::<()>()));
    Ok(())
}

fn exit_code(kind: SignalKind) -> u8 {
    u8::try_from(EXIT_CODE_BASE + kind.as_raw_value()).unwrap_or(u8::MAX)
}

/// Ends the process by the signal that has this exit code.
fn raise(code: u8) {
    // The first process of a container is immune to its own signals.
    if process::id() != 1 {
        let number = i32::from(code) - EXIT_CODE_BASE;
        drop(signal_hook::low_level::emulate_default_handler(number));
    }
    exit(code);
}

#[expect(clippy::exit, reason = "the main thread is blocked in a read")]
fn exit(code: u8) {
    if let Some(note) = &*EXIT_NOTE.lock().unwrap_or_else(PoisonError::into_inner) {
        say(format_args!("\n{note}"));
    }
    process::exit(i32::from(code));
}
