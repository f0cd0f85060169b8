//! Tells a second signal from the repeat of the first one. A wrapper such as `npx` passes on the
//! Ctrl-C that the terminal has also sent to this process.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// A wrapper repeats a signal within this time, and a person does not.
const REPEAT_TIME: Duration = Duration::from_millis(250);

/// When the first stop signal has arrived.
#[derive(Debug, Default)]
pub struct FirstSignal(OnceLock<Instant>);

impl FirstSignal {
    /// Notes a signal that has arrived `now`. Returns whether it only repeats the first one.
    pub fn is_repeated_at(&self, now: Instant) -> bool {
        self.0.set(now).is_err() && self.0.get().is_some_and(|first| now < *first + REPEAT_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_signal_soon_after_the_first_one_is_a_repeat() {
        let (first, start) = (FirstSignal::default(), Instant::now());
        let at = |milliseconds| first.is_repeated_at(start + Duration::from_millis(milliseconds));
        assert_eq!([0, 0, 30, 249, 250, 260].map(at), [false, true, true, true, false, false]);
    }
}
