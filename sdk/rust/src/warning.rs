//! Problems that no call can return.

use std::fmt::Display;
use std::io::{Write as _, stderr};

use tracing::dispatcher;
use tracing::subscriber::NoSubscriber;

/// Passes a warning to the program's subscriber of `tracing`, or else writes it to stderr.
pub(crate) fn warn(warning: impl Display) {
    if dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
        drop(writeln!(stderr(), "headwater-client: {warning}"));
    } else {
        tracing::warn!(target: "headwater_client", "{warning}");
    }
}
