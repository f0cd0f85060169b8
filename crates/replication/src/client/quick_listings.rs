//! A node often has to find the last of a series of numbered objects: the end of a log, or the
//! newest manifest version. A listing does that in few requests, but on some stores it can take
//! minutes. Reading the objects by their numbers takes many GETs, but a predictable time. Which way
//! is faster is not known in advance.
//!
//! So this module tries the listing, and waits for it about as long as the GETs would take. If it
//! has no result by then, the caller uses the GETs. That takes at most about twice the time of the
//! better choice. After a timeout, that folder is not listed this way for five minutes, since an
//! abandoned listing still loads the store.

use std::time::Duration;

use headwater_store_client::Listed;

use super::Client;
use super::long_listings::Unlisted;
use crate::layout::LogName;

/// A quick listing may take this long, or as long as this many small requests. That is the number
/// of rounds in which `tail.rs` reads the slots after a free one.
const QUICK_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const QUICK_TIMEOUT_REQUESTS: u32 = 32;

/// How long a folder is not listed after that timeout. An abandoned listing still loads the store.
const PAUSE_AFTER_TIMEOUT: Duration = Duration::from_mins(5);

/// After any other failure, a quick listing is repeated.
const QUICK_ATTEMPTS: u32 = 5;
const QUICK_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What a client has learned about the speed of its store.
#[derive(Default)]
pub(super) struct ListingPace {
    /// The response time of the last small request.
    pub(super) response_time: Duration,
    logs_paused_until: Duration,
    versions_paused_until: Duration,
}

impl ListingPace {
    /// The end of the pause of a folder. One slow folder says nothing about the other.
    fn paused_until(&mut self, prefix: &str) -> &mut Duration {
        if prefix.starts_with(LogName::PREFIX) {
            &mut self.logs_paused_until
        } else {
            &mut self.versions_paused_until
        }
    }
}

impl Client {
    /// A page of slots or manifest versions, if the store lists it quickly, and no listing of that
    /// folder has been slow lately.
    pub(crate) fn list_quickly(&self, prefix: &str, after: &str) -> Option<Vec<Listed>> {
        if self.now() < *self.listing_pace.lock().paused_until(prefix) {
            return None;
        }
        let substitute_time = self.listing_pace.lock().response_time * QUICK_TIMEOUT_REQUESTS;
        let timeout = substitute_time.min(self.settings.timeout).max(QUICK_TIMEOUT_MIN);
        for attempt in 0..QUICK_ATTEMPTS {
            if attempt > 0 {
                self.clock.sleep(QUICK_RETRY_PAUSE);
            }
            match self.try_list(prefix, after, timeout) {
                Ok(page) => return Some(page),
                Err(Unlisted::Failed) => {}
                Err(Unlisted::TimedOut) => {
                    tracing::info!(prefix, "a listing is slow; reading objects by their numbers");
                    let pause_end = self.now() + PAUSE_AFTER_TIMEOUT;
                    *self.listing_pace.lock().paused_until(prefix) = pause_end;
                    break;
                }
            }
        }
        None
    }
}
