//! Listings for which GETs can substitute. The caller waits only a moment for one, and then reads
//! objects by their numbers. The listing goes on beside that, since it may still be faster.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use headwater_format::error::Result;
use headwater_store_client::Listed;

use super::Client;
use super::long_listings::Unlisted;

/// A quick listing may take this long, or as long as this many small requests.
const QUICK_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const QUICK_TIMEOUT_REQUESTS: u32 = 10;

/// How long a listing may take beside its substitute.
const LATE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long none is tried after a slow one. An abandoned listing still loads the store.
const PAUSE_AFTER_TIMEOUT: Duration = Duration::from_mins(5);

/// After any other failure, a quick listing is repeated.
const QUICK_ATTEMPTS: u32 = 3;
const QUICK_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How often a listing that waits for an earlier one checks whether that has ended.
const TURN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Set when the page arrives.
pub(super) type AwaitedPage = Arc<OnceLock<Vec<Listed>>>;

/// What a client has learned about the speed of its store.
#[derive(Clone, Copy, Default)]
pub(super) struct ListingPace {
    /// The response time of the last small request.
    pub(super) response_time: Duration,
    /// The end of the pause after the last slow listing.
    paused_until: Duration,
    /// Whether that listing has not got its page, so that the store may still be working on it.
    is_unanswered: bool,
}

/// The result of [`Client::list_or`].
pub(crate) enum PageOr<T> {
    Page(Vec<Listed>),
    Substitute(T),
}

impl Client {
    /// A page, if the store lists it quickly, and no listing has been slow lately.
    pub(crate) fn list_quickly(&self, prefix: &str, after: &str) -> Option<Vec<Listed>> {
        if self.now() < self.listing_pace.lock().paused_until {
            return None;
        }
        self.list_for_a_moment(prefix, after).get().cloned()
    }

    /// A page, or the result of `substitute` if that is there first. It runs only if the listing is
    /// not quick, with a client whose calls fail once the page has arrived.
    pub(crate) fn list_or<T>(
        &self,
        prefix: &str,
        after: &str,
        substitute: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<PageOr<T>> {
        let awaited = if self.has_unanswered_listing() {
            self.list_in_turn(prefix, after)
        } else {
            self.list_for_a_moment(prefix, after)
        };
        if let Some(page) = awaited.get() {
            return Ok(PageOr::Page(page.clone()));
        }
        let result = substitute(&Self { ends_with: Some(Arc::clone(&awaited)), ..self.clone() });
        match awaited.get() {
            Some(page) => Ok(PageOr::Page(page.clone())),
            None => result.map(PageOr::Substitute),
        }
    }

    /// Begins a listing, and returns when it has ended or is slow.
    fn list_for_a_moment(&self, prefix: &str, after: &str) -> AwaitedPage {
        let response_time = self.listing_pace.lock().response_time;
        let moment = (response_time * QUICK_TIMEOUT_REQUESTS).min(self.settings.timeout);
        let moment = moment.max(QUICK_TIMEOUT_MIN);
        let awaited = AwaitedPage::default();
        if !self.settings.allows_threads() {
            self.list_into(&awaited, prefix, after, moment);
            return awaited;
        }
        let (running, ended) = mpsc::channel::<()>();
        let page = Arc::clone(&awaited);
        self.spawn_listing(prefix, after, move |client, prefix, after| {
            client.list_into(&page, prefix, after, moment.max(LATE_TIMEOUT));
            drop(running);
        });
        if ended.recv_timeout(moment) == Err(RecvTimeoutError::Timeout) {
            self.note_slow_listing(prefix, &awaited);
        }
        awaited
    }

    /// Begins a listing once the last slow one has its page, unless the result is dropped before.
    fn list_in_turn(&self, prefix: &str, after: &str) -> AwaitedPage {
        let awaited = AwaitedPage::default();
        if !self.settings.allows_threads() {
            return awaited;
        }
        let page = Arc::downgrade(&awaited);
        self.spawn_listing(prefix, after, move |client, prefix, after| {
            while client.has_unanswered_listing() && page.strong_count() > 0 {
                thread::sleep(TURN_CHECK_INTERVAL);
            }
            if let Some(page) = page.upgrade() {
                client.listing_pace.lock().is_unanswered = true;
                client.list_into(&page, prefix, after, LATE_TIMEOUT);
            }
        });
        awaited
    }

    /// If the system refuses the thread, no page arrives.
    fn spawn_listing(
        &self,
        prefix: &str,
        after: &str,
        list: impl FnOnce(&Self, &str, &str) + Send + 'static,
    ) {
        let client = self.clone();
        let prefix = prefix.to_owned();
        let after = after.to_owned();
        let thread = thread::Builder::new().name("store_request".to_owned());
        drop(thread.spawn(move || list(&client, &prefix, &after)));
    }

    fn list_into(&self, awaited: &AwaitedPage, prefix: &str, after: &str, timeout: Duration) {
        for _ in 0..QUICK_ATTEMPTS {
            match self.try_list(prefix, after, timeout) {
                Ok(page) => {
                    awaited.get_or_init(|| page);
                    self.listing_pace.lock().is_unanswered = false;
                    return;
                }
                Err(Unlisted::Failed) => self.clock.sleep(QUICK_RETRY_PAUSE),
                Err(Unlisted::TimedOut) => return self.note_slow_listing(prefix, awaited),
            }
        }
    }

    /// Begins the pause, unless it has begun.
    fn note_slow_listing(&self, prefix: &str, awaited: &AwaitedPage) {
        let now = self.now();
        let mut pace = self.listing_pace.lock();
        pace.is_unanswered = awaited.get().is_none();
        if now >= pace.paused_until {
            pace.paused_until = now + PAUSE_AFTER_TIMEOUT;
            tracing::info!(prefix, "a listing is slow; reading objects by their numbers");
        }
    }

    fn has_unanswered_listing(&self) -> bool {
        let pace = *self.listing_pace.lock();
        pace.is_unanswered && self.now() < pace.paused_until
    }
}
