//! Why a server ends, and its exit codes.

use std::io;
use std::net::SocketAddr;

use headwater_engine::{EngineError, OpenError};
use headwater_os::log;
use headwater_storage::{Error, Kind};
use headwater_store_client::StoreUrl;

use super::restart;
use crate::common::certificates::BadCertificate;
use crate::run::own_process;

/// The exit code after a failed write or sync of the log, or a failover by another node that no
/// restart follows. Only a new start helps.
const EXIT_STOPPED: u8 = 6;

/// Why a server did not start, or ended other than by a drain.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data directory cannot be opened.
    #[error(transparent)]
    Open(OpenError),
    /// The object store cannot be used.
    #[error("cannot use the object store {0}")]
    Store(StoreUrl, #[source] Box<Error>),
    /// The server has stopped, and its object store may lack acknowledged writes.
    #[error(
        "the object store is incomplete: keep the data directory, which may have the only copy of \
         acknowledged writes"
    )]
    Incomplete(#[source] Box<Error>),
    /// The server cannot listen on this address.
    #[error("cannot listen on {0}")]
    Listen(SocketAddr, #[source] io::Error),
    /// A setting is invalid, or contradicts another one.
    #[error("{0}")]
    Config(String),
    /// The data directory was restored, and somebody has to decide whether it may go live.
    #[error("{0}")]
    NotLive(String),
    /// A certificate or key file cannot be used.
    #[error(transparent)]
    Certificate(BadCertificate),
    /// The operating system refused a thread or a signal handler.
    #[error("the operating system refused a thread, socket or signal handler")]
    System(#[source] io::Error),
    /// The bucket from `config.bucket` could not be created.
    #[error("cannot create the configured bucket")]
    Bucket(#[source] EngineError),
    /// The log could not be sealed.
    #[error("cannot seal the log")]
    Seal(#[source] Error),
}

impl RunError {
    pub(super) fn open(error: Error) -> Self {
        Self::Open(OpenError(error))
    }

    pub(super) fn store(url: &StoreUrl) -> impl Fn(Error) -> Self {
        |error| Self::Store(url.clone(), Box::new(error))
    }

    /// Whether the object store has not answered.
    pub fn is_store_unavailable(&self) -> bool {
        matches!(self, Self::Store(_, error) if error.kind == Kind::Unavailable)
    }

    /// Requests a restart if that helps against this error of a start or a failover.
    pub(super) fn request_restart(&self) -> bool {
        match self {
            Self::Open(OpenError(error)) if is_temporary(error) => restart::request(error),
            Self::Store(_, error) if is_temporary(error) => restart::request(error),
            Self::Bucket(fault) if !fault.is_full() => {
                restart::request(&Error::unavailable("", fault.message()))
            }
            _ => restart::is_requested(),
        }
    }

    /// The exit code of the process after this error.
    pub fn exit_code(&self) -> u8 {
        let of_kind = |kind| match kind {
            Kind::Corrupt => 7,
            Kind::Format | Kind::Locked => 2,
            _ => 1,
        };
        match self {
            Self::Open(OpenError(error)) => of_kind(error.kind),
            Self::Store(..) if self.is_store_unavailable() => EXIT_STOPPED,
            Self::Store(_, error) => of_kind(error.kind),
            Self::Config(_) | Self::NotLive(_) | Self::Certificate(_) => 2,
            Self::Seal(_) | Self::Incomplete(_) => EXIT_STOPPED,
            Self::Listen(..) | Self::System(_) | Self::Bucket(_) => 1,
        }
    }
}

/// A first start reports a store that is away. A node that has run before waits for it.
fn is_temporary(error: &Error) -> bool {
    error.kind == Kind::Fenced || (error.kind == Kind::Unavailable && restart::is_restarted())
}

/// Ends this run when the log has failed. Applied changes cannot be undone, and after a failed sync
/// the kernel may have dropped the pages. Only a replay of the log yields the durable state.
///
/// A node of a cluster restarts as a standby after `Fenced`, `Unavailable` and the deletion of its
/// files. The thread that accepts connections does that, so it must use
/// [`RunError::request_restart`] instead.
pub(super) fn stop_the_process(error: &Error) -> ! {
    let cause = error.source.as_ref().map(tracing::field::display);
    if restart::request(error) {
        restart::wait();
    } else if error.kind == Kind::Fenced {
        tracing::error!(%error, "this node is fenced and stops");
    } else {
        tracing::error!(%error, cause, "the log has failed; the process stops");
    }
    if !own_process::is_claimed() {
        // The program may have no logger, or one that writes too late.
        let cause = error.source.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
        log::last_words(&format!(
            "the embedded Headwater server ends this process: {error}{cause}\n"
        ));
    }
    exit_stopped()
}

#[expect(clippy::exit, reason = "a failed log must take the process with it")]
pub(super) fn exit_stopped() -> ! {
    log::last_words("");
    std::process::exit(i32::from(EXIT_STOPPED));
}
