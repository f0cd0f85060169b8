//! Wakes the thread that returns the free pages of the heap to the system.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

static IS_REQUESTED: Mutex<bool> = Mutex::new(false);
static REQUESTED: Condvar = Condvar::new();

/// Says that memory was freed because the system needs it.
pub fn request_trim() {
    *IS_REQUESTED.lock() = true;
    REQUESTED.notify_one();
}

/// Returns true after a request, or false after `timeout`.
pub fn wait_for_trim_request(timeout: Duration) -> bool {
    let mut is_requested = IS_REQUESTED.lock();
    REQUESTED.wait_while_for(&mut is_requested, |is_requested| !*is_requested, timeout);
    std::mem::take(&mut is_requested)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_ends_one_wait_even_if_it_comes_first() {
        request_trim();
        assert!(wait_for_trim_request(Duration::from_mins(1)));
        assert!(!wait_for_trim_request(Duration::ZERO));
    }
}
