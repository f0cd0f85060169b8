//! Whether the server has a process of its own, or is embedded in another program.
//!
//! The environment of an embedded server belongs to that program. So the server reads its
//! `HEADWATER_*` variables only through [`variable`].

use std::env;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_CLAIMED: AtomicBool = AtomicBool::new(false);

/// Declares that this process is the program `headwater`, which calls this first.
pub fn claim() {
    IS_CLAIMED.store(true, Ordering::Relaxed);
    if variable("HEADWATER_TEST_PORTABLE").is_some_and(|value| value == "1") {
        headwater_format::disk::force_portable();
        headwater_connector::force_portable();
    }
}

pub(crate) fn is_claimed() -> bool {
    IS_CLAIMED.load(Ordering::Relaxed)
}

/// The value of an environment variable. An embedded server has none.
pub(crate) fn variable(name: &str) -> Option<String> {
    if is_claimed() { env::var(name).ok() } else { None }
}
