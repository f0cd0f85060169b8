//! How long a stream is left out after its handler has failed.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_mins(1);
const MAX_DELAYED_STREAMS: usize = 10_000;

/// The end and the length of the last delay, by the subscription's path and the stream's name.
#[derive(Default)]
pub(super) struct Delays(Mutex<HashMap<String, (Instant, Duration)>>);

impl Delays {
    /// The end of the stream's delay, if that is in the future.
    pub(super) fn end(&self, key: &str) -> Option<Instant> {
        self.0.lock().get(key).map(|(end, _)| *end).filter(|end| Instant::now() < *end)
    }

    /// Begins a delay of twice the last one, and returns its end.
    pub(super) fn extend(&self, key: &str) -> Instant {
        let (mut delays, now) = (self.0.lock(), Instant::now());
        let delay = delays.get(key).map_or(FIRST_DELAY, |(_, last)| MAX_DELAY.min(*last * 2));
        if delays.len() >= MAX_DELAYED_STREAMS {
            delays.retain(|_, (end, _)| now < *end);
        }
        if delays.len() < MAX_DELAYED_STREAMS {
            delays.insert(key.to_owned(), (now + delay, delay));
        }
        now + delay
    }

    pub(super) fn clear(&self, key: &str) {
        self.0.lock().remove(key);
    }
}
