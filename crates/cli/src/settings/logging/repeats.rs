//! Limits repeated warnings and errors, for example when clients retry on a full disk. The first
//! lines of each period are written, the others are counted.

use std::collections::HashMap;
use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Maximum lines of each kind that are written per [`PERIOD`].
const LINES_MAX: u64 = 10;

/// See [`LINES_MAX`].
const PERIOD: Duration = Duration::from_secs(10);

/// Target of the lines that report a count. They are not counted themselves.
const TARGET: &str = "headwater::repeats";

/// Counts the lines of each kind, and suppresses those above the limit.
#[derive(Clone, Default)]
pub(super) struct Repeats(Arc<Mutex<HashMap<Kind, Lines>>>);

/// Call site and error code of a line. The code is included, so that a frequent error does not hide
/// a rare one.
#[derive(PartialEq, Eq, Hash)]
struct Kind {
    site: Identifier,
    code: String,
}

/// The lines of a kind that were not written.
#[derive(Debug, PartialEq, Eq)]
struct Suppressed {
    code: String,
    more: u64,
    message: String,
}

#[derive(Default)]
struct Lines {
    count: u64,
    message: String,
}

impl Repeats {
    /// Starts the thread that reports the suppressed lines of each period.
    pub(super) fn start() -> Self {
        let repeats = Self::default();
        let counted = repeats.clone();
        let thread = thread::Builder::new().name("log-repeats".to_owned());
        // Without this thread, lines are suppressed but not reported.
        let _out_of_threads = thread.spawn(move || {
            loop {
                thread::sleep(PERIOD);
                for Suppressed { code, more, message } in counted.take() {
                    let code = (!code.is_empty()).then_some(code);
                    tracing::warn!(target: TARGET, more, code, "more lines like: {message}");
                }
            }
        });
        repeats
    }

    /// Counts a line. Returns whether it is written.
    fn count(&self, kind: Kind, message: String) -> bool {
        let mut kinds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lines = kinds.entry(kind).or_default();
        lines.count += 1;
        lines.message = message;
        lines.count <= LINES_MAX
    }

    /// Returns the lines suppressed in this period. Resets the counts.
    fn take(&self) -> Vec<Suppressed> {
        let mut kinds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let left_out = std::mem::take(&mut *kinds).into_iter();
        left_out
            .filter(|(_, lines)| lines.count > LINES_MAX)
            .map(|(Kind { code, .. }, Lines { count, message })| Suppressed {
                code,
                more: count - LINES_MAX,
                message,
            })
            .collect()
    }
}

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _context: Context<'_, S>) -> bool {
        let about = event.metadata();
        if *about.level() > Level::WARN || about.target() == TARGET {
            return true;
        }
        let mut fields = EventFields::default();
        event.record(&mut fields);
        self.count(Kind { site: about.callsite(), code: fields.code }, fields.message)
    }
}

/// The error code and the message of a line.
#[derive(Default)]
pub(super) struct EventFields {
    code: String,
    pub(super) message: String,
}

impl Visit for EventFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "code" {
            value.clone_into(&mut self.code);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            let _never_fails = write!(self.message, "{value:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;
    use tracing_subscriber::registry;

    use super::*;

    /// Counts the lines that arrive.
    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<String>>>);

    impl<S: Subscriber> Layer<S> for Written {
        fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
            let mut fields = EventFields::default();
            event.record(&mut fields);
            self.0.lock().unwrap().push(fields.code);
        }
    }

    #[test]
    fn a_repeated_log_line_is_written_ten_times_and_then_counted() {
        let (written, repeats) = (Written::default(), Repeats::default());
        let log = registry().with(written.clone()).with(repeats.clone());
        tracing::subscriber::with_default(log, || {
            let fail = |code: &str| tracing::error!(code, "a request failed");
            (0..100).for_each(|_| fail("DISK_FULL"));
            fail("DATA_DAMAGED");
            (0..20).for_each(|_| tracing::info!("a request"));
        });
        let lines = |code: &str| written.0.lock().unwrap().iter().filter(|c| *c == code).count();
        assert_eq!((lines("DISK_FULL"), lines("DATA_DAMAGED"), lines("")), (10, 1, 20));
        let (code, message) = ("DISK_FULL".to_owned(), "a request failed".to_owned());
        assert_eq!(repeats.take(), [Suppressed { code, more: 90, message }]);
        assert!(repeats.take().is_empty());
    }
}
