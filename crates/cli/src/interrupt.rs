//! Handles Ctrl-C (SIGINT) for commands that run until they are interrupted.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::{Exit, Failure, Outcome};

/// Exit code after SIGINT.
pub(crate) const EXIT_INTERRUPTED: u8 = 130;

/// On SIGINT, runs `before_exit` on another thread and exits with 130.
pub(crate) fn exit_on_sigint(before_exit: impl FnOnce() + Send + 'static) -> Outcome {
    let signals = Interrupts::listen()?;
    thread::spawn(move || signals.exit_after(before_exit));
    Ok(())
}

/// On the first SIGINT, runs `on_first` on another thread. The second SIGINT exits with 130.
pub(crate) fn on_sigint(on_first: impl FnOnce() + Send + 'static) -> Outcome {
    let mut signals = Interrupts::listen()?;
    thread::spawn(move || {
        if signals.wait() {
            on_first();
            signals.exit_after(|| ());
        }
    });
    Ok(())
}

/// Makes the first SIGINT fail [`check`], so that the command can clean up.
pub(crate) fn defer() -> Outcome {
    on_sigint(|| IS_INTERRUPTED.store(true, Ordering::Relaxed))
}

/// Fails if there was a SIGINT since [`defer`].
pub(crate) fn check() -> Outcome {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err(Failure::Interrupted) } else { Ok(()) }
}

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Receives the SIGINTs of this process since [`Interrupts::listen`].
struct Interrupts {
    runtime: Runtime,
    signal: Signal,
}

impl Interrupts {
    /// The handler is registered when this returns, so that no SIGINT is missed.
    fn listen() -> Result<Self, Failure> {
        let unable = |error| Failure::because(Exit::Failed, "cannot listen for signals", &error);
        let runtime = Builder::new_current_thread().enable_io().build().map_err(unable)?;
        let signal = {
            let _inside = runtime.enter();
            signal(SignalKind::interrupt()).map_err(unable)?
        };
        Ok(Self { runtime, signal })
    }

    /// Waits for a SIGINT. Returns `false` if there can be none.
    fn wait(&mut self) -> bool {
        self.runtime.block_on(self.signal.recv()).is_some()
    }

    fn exit_after(mut self, before_exit: impl FnOnce()) {
        if self.wait() {
            before_exit();
            // The main thread is blocked in a read.
            std::process::exit(i32::from(EXIT_INTERRUPTED));
        }
    }
}
