//! Waits for what happens in the background.

use std::time::{Duration, Instant};

/// Tries again until `done` says so. The limit only guards against hanging.
#[track_caller]
pub fn eventually(what: &str, done: impl FnMut() -> bool) {
    wait_for(what, Duration::from_secs(30), done);
}

/// As [`eventually`], with a limit of the test's own.
#[track_caller]
pub fn wait_for(what: &str, within: Duration, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + within;
    while !done() {
        assert!(Instant::now() < deadline, "not within {within:?}: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
