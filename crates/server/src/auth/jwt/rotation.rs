//! Key rotation: which tokens with an unknown key make the server fetch the JWK set early.
//!
//! After a rotation, most such tokens have the old key. They must not use up the fetches, which the
//! first token of the next key needs.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::auth::key_name::KeyName;

/// The most fetches within a minute for keys that no earlier token has named.
const EARLY_FETCHES_A_MINUTE: usize = 6;
/// The most key names in each list. The oldest ones are forgotten.
const NAMES_MAX: usize = 256;

/// The keys that the provider has removed from its set, and when this node has noticed that.
#[derive(Default)]
pub(super) struct WithdrawnKeys(VecDeque<(KeyName, Instant)>);

impl WithdrawnKeys {
    pub(super) fn add(&mut self, name: KeyName, now: Instant) {
        self.0.push_front((name, now));
        self.0.truncate(NAMES_MAX);
    }

    /// The time since the key with this name was last withdrawn.
    pub(super) fn elapsed(&self, name: KeyName, now: Instant) -> Option<Duration> {
        let (_, withdrawn_at) = self.0.iter().find(|(withdrawn, _)| *withdrawn == name)?;
        Some(now.saturating_duration_since(*withdrawn_at))
    }
}

/// Limits the fetches of a set that is still fresh.
#[derive(Default)]
pub(super) struct EarlyFetches {
    /// The times of those of the last minute.
    times: Vec<Instant>,
    /// The keys that a successful fetch has looked for already.
    sought: VecDeque<KeyName>,
}

impl EarlyFetches {
    /// Whether the set may be fetched now for tokens with these keys. If so, the fetch is counted.
    pub(super) fn admit(&mut self, names: &[KeyName], now: Instant) -> bool {
        self.times.retain(|at| now.saturating_duration_since(*at) < Duration::from_mins(1));
        let is_admitted = self.times.len() < EARLY_FETCHES_A_MINUTE
            && names.iter().any(|name| !self.sought.contains(name));
        if is_admitted {
            self.times.push(now);
        }
        is_admitted
    }

    /// Notes that a fetch has succeeded, for which tokens with these keys have waited.
    pub(super) fn note_success(&mut self, names: &[KeyName]) {
        for name in names {
            if !self.sought.contains(name) {
                self.sought.push_front(*name);
                self.sought.truncate(NAMES_MAX);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: usize) -> KeyName {
        KeyName::of(Some(&number.to_string()))
    }

    #[test]
    fn a_key_that_a_fetch_has_not_found_leaves_the_fetches_to_other_keys() {
        let mut fetches = EarlyFetches::default();
        let now = Instant::now();
        assert!(fetches.admit(&[name(0)], now));
        fetches.note_success(&[name(0)]);
        assert!((0..100).all(|_| !fetches.admit(&[name(0)], now)));
        assert!(fetches.admit(&[name(0), name(1)], now));
    }

    #[test]
    fn made_up_keys_cause_six_early_fetches_a_minute_in_bounded_memory() {
        let mut fetches = EarlyFetches::default();
        let start = Instant::now();
        let mut admitted = 0;
        for number in 0..1_200 {
            let now = start + Duration::from_millis(100 * number as u64);
            admitted += usize::from(fetches.admit(&[name(number)], now));
            fetches.note_success(&[name(number)]);
        }
        assert_eq!(admitted, 2 * EARLY_FETCHES_A_MINUTE);
        assert_eq!(fetches.sought.len(), NAMES_MAX);
    }
}
