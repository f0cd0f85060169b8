//! Listings of slots and manifest versions, of which a store may have millions. `MinIO` reads a
//! whole folder for each page, so such a listing can take minutes while other requests are fast.
//! On some drives, it reads one folder at a time, so that all other listings wait meanwhile.

use std::time::Duration;

use headwater_format::error::Result;
use headwater_store_client::Listed;

use super::{Client, Operation};
use crate::layout::{Heartbeat, Version};

/// A quick listing may take this long, or as long as this many small requests.
const QUICK_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const QUICK_TIMEOUT_REQUESTS: u32 = 10;

/// How long none is tried after that timeout. An abandoned listing still loads the store.
const PAUSE_AFTER_TIMEOUT: Duration = Duration::from_mins(5);

/// After any other failure, a quick listing is repeated.
const QUICK_ATTEMPTS: u32 = 3;
const QUICK_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The timeouts of the last attempts of a listing for which there is no substitute.
const PATIENT_TIMEOUTS: [Duration; 2] = [Duration::from_secs(40), Duration::from_mins(5)];

/// What a client has learned about the speed of its store.
#[derive(Clone, Copy, Default)]
pub(super) struct ListingPace {
    /// The response time of the last small request.
    pub(super) response_time: Duration,
    paused_until: Duration,
}

/// Why a single attempt has no page.
enum Unlisted {
    TimedOut,
    Failed,
}

impl Client {
    /// A clone whose listings have the usual timeout, for a caller that goes on after an error.
    #[must_use]
    pub fn impatient(&self) -> Self {
        Self { is_patient: false, ..self.clone() }
    }

    /// A page, if the store lists it quickly. If not, the caller reads objects by their numbers.
    pub(crate) fn list_quickly(&self, prefix: &str, after: &str) -> Option<Vec<Listed>> {
        let ListingPace { response_time, paused_until } = *self.listing_pace.lock();
        if self.now() < paused_until {
            return None;
        }
        let timeout = (response_time * QUICK_TIMEOUT_REQUESTS).min(self.settings.timeout);
        for _ in 0..QUICK_ATTEMPTS {
            match self.try_list(prefix, after, timeout.max(QUICK_TIMEOUT_MIN)) {
                Ok(page) => return Some(page),
                Err(Unlisted::Failed) => self.clock.sleep(QUICK_RETRY_PAUSE),
                Err(Unlisted::TimedOut) => {
                    tracing::info!(prefix, "a listing is slow; reading objects by their numbers");
                    self.listing_pace.lock().paused_until = self.now() + PAUSE_AFTER_TIMEOUT;
                    break;
                }
            }
        }
        None
    }

    /// Like [`Self::list`], but waits for minutes while the store answers other requests.
    pub(crate) fn list_patiently(&self, prefix: &str, after: &str) -> Result<Vec<Listed>> {
        self.list(prefix, after).or_else(|error| {
            let may_wait = |_: &Duration| {
                self.is_patient && !self.is_closed() && self.answers(&Version::key(0))
            };
            for timeout in PATIENT_TIMEOUTS.into_iter().take_while(may_wait) {
                tracing::info!(prefix, ?timeout, "trying a listing with a longer timeout");
                match self.try_list(prefix, after, timeout) {
                    Ok(page) => return Ok(page),
                    Err(Unlisted::TimedOut) => {}
                    Err(Unlisted::Failed) => break,
                }
            }
            Err(error)
        })
    }

    /// Fails if a gateway answers in place of the store. Its page can pass for an object or for the
    /// absence of one, but not for a listing. There are only a few heartbeats to list.
    pub(super) fn rule_out_gateway(&self) -> Result<()> {
        self.list(Heartbeat::PREFIX, "").map(drop)
    }

    fn try_list(
        &self,
        prefix: &str,
        after: &str,
        timeout: Duration,
    ) -> Result<Vec<Listed>, Unlisted> {
        let began = self.now();
        let timeout =
            self.deadline.get().map_or(timeout, |it| it.saturating_sub(began).min(timeout));
        self.count(Operation::List).list(prefix, after, timeout).map_err(|error| {
            if self.now() >= began + timeout {
                return Unlisted::TimedOut;
            }
            self.note_failure(prefix, &error);
            Unlisted::Failed
        })
    }
}
