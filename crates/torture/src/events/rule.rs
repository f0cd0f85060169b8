//! Random retention rules that act within a few rounds.

use std::fmt;

use crate::rng::Rng;

/// The value of `Stream-Retention`. Durations are in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Rule {
    pub(super) max_age: Option<u64>,
    pub(super) max_bytes: Option<u64>,
    pub(super) max_messages: Option<u64>,
    pub(super) delete_after: Option<u64>,
    pub(super) max_unacked_age: Option<u64>,
}

impl Rule {
    /// A rule with at least one limit. The server needs `max-unacked-age` above the other ages.
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let certain = rng.below(7) / 2;
        let mut limit =
            |no, min, max| (no == certain || rng.one_in(8)).then(|| rng.within(min, max));
        Self {
            max_age: limit(0, 200, 1000),
            max_bytes: limit(1, 100, 4000),
            max_messages: limit(2, 1, 10),
            delete_after: limit(3, 600, 1200),
            max_unacked_age: rng.one_in(2).then(|| if rng.one_in(2) { 1300 } else { 3_600_000 }),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directives = [
            self.max_age.map(|age| format!("max-age={age}ms")),
            self.max_bytes.map(|bytes| format!("max-bytes={bytes}")),
            self.max_messages.map(|count| format!("max-messages={count}")),
            self.delete_after.map(|age| format!("delete-after={age}ms")),
            self.max_unacked_age.map(|age| format!("max-unacked-age={age}ms")),
        ];
        f.write_str(&directives.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}
