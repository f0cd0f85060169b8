//! The signals that stop a server, and those that must not.

use std::io;
use std::time::Instant;

use headwater_os::signals::FirstSignal;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use crate::common::certificates::ReloadSignal;

/// The source of stop requests. The first one drains the server, the second cuts off the remaining
/// requests.
pub(crate) enum ShutdownSignal {
    /// Signals of the operating system.
    Signals(Signals),
    /// The program that embeds the server. `None` after its request.
    Asked(Option<oneshot::Receiver<()>>),
}

impl ShutdownSignal {
    /// Whether the process ends with its server.
    pub(super) fn ends_process(&self) -> bool {
        matches!(self, Self::Signals(_))
    }

    /// The signal that makes a server with certificates reload them.
    pub(super) fn reload_signal(&self, has_certificates: bool) -> io::Result<ReloadSignal> {
        match self {
            Self::Signals(_) if has_certificates => ReloadSignal::by_signal(),
            Self::Signals(_) | Self::Asked(_) => Ok(ReloadSignal::never()),
        }
    }

    pub(super) async fn next(&mut self) -> ShutdownKind {
        match self {
            Self::Signals(signals) => signals.next().await,
            Self::Asked(asked) => {
                match asked.take() {
                    // A dropped sender counts as a request to stop.
                    Some(asked) => drop(asked.await),
                    None => std::future::pending().await,
                }
                ShutdownKind::Immediate
            }
        }
    }
}

/// How a server should stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShutdownKind {
    /// After the shutdown delay, at SIGTERM. Load balancers may still send requests for a short
    /// time.
    Delayed,
    /// At once, at SIGINT or for an embedding program, since somebody waits for the end.
    Immediate,
}

/// SIGTERM and SIGINT.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    first: FirstSignal,
}

impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        let (terminate, interrupt) = (SignalKind::terminate(), SignalKind::interrupt());
        let first = FirstSignal::default();
        Ok(Self { terminate: signal(terminate)?, interrupt: signal(interrupt)?, first })
    }

    async fn next(&mut self) -> ShutdownKind {
        loop {
            let kind = tokio::select! {
                _ = self.terminate.recv() => ShutdownKind::Delayed,
                _ = self.interrupt.recv() => ShutdownKind::Immediate,
            };
            if !self.first.is_repeated_at(Instant::now()) {
                return kind;
            }
        }
    }
}

/// Ignores signals whose default action would end the process:
/// - SIGHUP, sent when a terminal closes;
/// - SIGUSR1 and SIGUSR2, sent by tools that want log files reopened;
/// - SIGXFSZ, sent when a file reaches `ulimit -f` (the write then fails).
///
/// Other handlers may react to them, for instance by reloading certificates.
pub(super) fn outlive_signals() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _inside = runtime.enter();
    let too_long = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
    let harmless =
        [SignalKind::hangup(), SignalKind::user_defined1(), SignalKind::user_defined2(), too_long];
    // Once tokio has installed a handler, the default action never returns.
    harmless.into_iter().try_for_each(|kind| signal(kind).map(drop))
}
