//! When an identity provider rotates its signing keys, tokens arrive with a key that the server
//! does not know yet. The server should then fetch the provider's keys (the JWK set) ahead of
//! schedule. Any client can send such a token, so these early fetches are limited. But after a
//! rotation, most tokens with an unknown key have the old, withdrawn key. They must not use up the
//! fetches, which the first token of the next key needs.
//!
//! So this module remembers the keys that a fetch has already looked for, and has two separate
//! limits per minute: one for keys that are named for the first time, and one for all others. Those
//! still get some fetches, because a provider can publish a key late, or put a withdrawn one back.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::auth::key_name::KeyName;

/// The most fetches within a minute for keys that no earlier token has named, and as many again for
/// other keys. A provider can publish a key late, or put a withdrawn one back.
const EARLY_FETCHES_A_MINUTE: usize = 6;
/// The age that the set must have before it is fetched for those other keys.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
/// The most key names in the list. The oldest ones are forgotten.
const NAMES_MAX: usize = 256;

/// The times of the fetches of the last minute.
#[derive(Default)]
struct RecentFetches(Vec<Instant>);

impl RecentFetches {
    /// Whether another fetch is within the limit. If so, it is counted.
    fn admit(&mut self, now: Instant) -> bool {
        self.0.retain(|at| now.saturating_duration_since(*at) < Duration::from_mins(1));
        let is_admitted = self.0.len() < EARLY_FETCHES_A_MINUTE;
        if is_admitted {
            self.0.push(now);
        }
        is_admitted
    }
}

/// Limits the fetches of a set that is still fresh.
#[derive(Default)]
pub(super) struct EarlyFetches {
    for_new_keys: RecentFetches,
    for_other_keys: RecentFetches,
    /// The keys that a successful fetch has looked for already.
    sought: VecDeque<KeyName>,
}

impl EarlyFetches {
    /// Whether a set of this `age` may be fetched for tokens with these keys. If so, the fetch is
    /// counted.
    pub(super) fn admit(&mut self, names: &[KeyName], age: Duration, now: Instant) -> bool {
        let has_new_key = names.iter().any(|name| !self.sought.contains(name));
        if has_new_key && self.for_new_keys.admit(now) {
            return true;
        }
        !names.is_empty() && age >= REPEAT_AFTER && self.for_other_keys.admit(now)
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
        assert!(fetches.admit(&[name(0)], Duration::ZERO, now));
        fetches.note_success(&[name(0)]);
        assert!((0..100).all(|_| !fetches.admit(&[name(0)], Duration::ZERO, now)));
        let repeated = (0..100).filter(|_| fetches.admit(&[name(0)], REPEAT_AFTER, now));
        assert_eq!(repeated.count(), EARLY_FETCHES_A_MINUTE);
        assert!(fetches.admit(&[name(0), name(1)], Duration::ZERO, now));
    }

    #[test]
    fn made_up_keys_cause_twelve_early_fetches_a_minute_in_bounded_memory() {
        let mut fetches = EarlyFetches::default();
        let start = Instant::now();
        let mut admitted = 0;
        for number in 0..1_200 {
            let now = start + Duration::from_millis(100 * number as u64);
            admitted += usize::from(fetches.admit(&[name(number)], REPEAT_AFTER, now));
            fetches.note_success(&[name(number)]);
        }
        assert_eq!(admitted, 2 * 2 * EARLY_FETCHES_A_MINUTE);
        assert_eq!(fetches.sought.len(), NAMES_MAX);
    }
}
