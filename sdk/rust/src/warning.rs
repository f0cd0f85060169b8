//! Problems that no call can return.

use std::fmt::Display;
use std::io::{Write as _, stderr};

use tracing::dispatcher;
use tracing::subscriber::NoSubscriber;

/// Passes a warning to the program's subscriber of `tracing`, or else writes it to stderr.
pub(crate) fn warn(warning: impl Display) {
    warn_as("headwater-client", warning);
}

/// On stderr, the line begins with `name`.
pub(crate) fn warn_as(name: &str, warning: impl Display) {
    if dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
        drop(writeln!(stderr(), "{name}: {warning}"));
    } else {
        tracing::warn!(target: "headwater_client", "{warning}");
    }
}
