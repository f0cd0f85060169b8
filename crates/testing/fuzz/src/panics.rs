//! Detects panics in tasks of the server, which would otherwise end only the task.

use std::cell::Cell;
use std::panic;
use std::sync::Once;
use std::sync::atomic::{AtomicU32, Ordering};

static SEEN: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// Whether this thread runs a target. Its panics are visible anyway.
    static OWN: Cell<bool> = const { Cell::new(false) };
}

/// Runs a target on this thread.
pub(crate) fn own(run: impl FnOnce()) {
    OWN.set(true);
    run();
}

/// Starts counting the panics of other threads, in addition to the existing panic hook.
pub(crate) fn watch() {
    static WATCHING: Once = Once::new();
    WATCHING.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !OWN.get() {
                SEEN.fetch_add(1, Ordering::SeqCst);
            }
            before(info);
        }));
    });
}

/// # Panics
/// If a thread of the server has panicked.
pub(crate) fn none() {
    assert_eq!(SEEN.load(Ordering::SeqCst), 0, "something in the server has panicked");
}
