//! Listings of slots and manifest versions, of which a store may have millions. `MinIO` reads a
//! whole folder for each page, so such a listing can take minutes while other requests are fast.
//! On some drives, it reads one folder at a time, so that all other listings wait meanwhile.

use std::time::Duration;

use headwater_format::error::Result;
use headwater_store_client::Listed;

use super::{Client, Operation};
use crate::layout::{Heartbeat, Version};

/// The timeouts of the last attempts of a listing for which there is no substitute.
const PATIENT_TIMEOUTS: [Duration; 2] = [Duration::from_secs(40), Duration::from_mins(5)];

/// It sorts after the key of each heartbeat.
const BEYOND_HEARTBEATS: &str = "node/z";

/// Why a single attempt has no page.
pub(super) enum Unlisted {
    TimedOut,
    Failed,
}

impl Client {
    /// A clone whose listings have the usual timeout, for a caller that goes on after an error.
    #[must_use]
    pub fn impatient(&self) -> Self {
        Self { is_patient: false, ..self.clone() }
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

    /// Reads a listing from `page` on, until `find` has a result for a page or the listing ends.
    pub(crate) fn find_listed<T>(
        &self,
        prefix: &str,
        mut page: Vec<Listed>,
        find: impl Fn(&[Listed]) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        while let Some(last) = page.last() {
            if let Some(found) = find(&page)? {
                return Ok(Some(found));
            }
            page = self.list_patiently(prefix, &last.key)?;
        }
        Ok(None)
    }

    /// Fails if a gateway answers in place of the store. Its page can pass for an object or for the
    /// absence of one, but not for a listing. This one leaves the store nothing to scan.
    pub(super) fn rule_out_gateway(&self) -> Result<()> {
        self.list(Heartbeat::PREFIX, BEYOND_HEARTBEATS).map(drop)
    }

    pub(super) fn try_list(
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
