//! Collects the streams of one response of the feed in steps, and applies `max_listing`.

use headwater_engine::{Durable, FeedItem, FeedScan};
use http::StatusCode;

use crate::http::Failure;
use crate::node::OwnerHandle;

/// The count for `max_listing` keeps about this many names, so that the response need not search
/// for them again. Only the rest of a longer listing is scanned twice.
const KEPT_NAMES_MAX: u64 = 16 * 1024;

pub(super) struct Scanner {
    pub(super) scan: FeedScan,
    /// What the steps so far depend on. A wait after each step would cost a commit each.
    commit: Durable,
}

impl Scanner {
    pub(super) fn new(scan: FeedScan) -> Self {
        Self { scan, commit: Durable::Now }
    }

    /// The next streams. A client may get them only after [`Self::wait_for_commit`].
    pub(super) async fn step(&mut self, owner: &OwnerHandle) -> Result<Vec<FeedItem>, Failure> {
        let (items, commit) = owner.engine.feeds.scan(&mut self.scan).into_parts();
        self.commit = commit;
        if items.is_err() {
            self.wait_for_commit().await?;
        }
        Ok(items?)
    }

    /// Waits until all steps so far are durable.
    pub(super) async fn wait_for_commit(&mut self) -> Result<(), Failure> {
        Ok(std::mem::replace(&mut self.commit, Durable::Now).await?)
    }

    /// Refuses a whole listing with more streams than the client accepts in one response.
    pub(super) async fn check_listing(
        &mut self,
        owner: &OwnerHandle,
        max: Option<u64>,
    ) -> Result<(), Failure> {
        let Some(max) = max.filter(|_| self.scan.is_whole_listing()) else { return Ok(()) };
        let mut names = Vec::new();
        while !self.scan.is_finished() && names.len() as u64 <= max.min(KEPT_NAMES_MAX) {
            names.extend(self.step(owner).await?.iter().map(|item| item.name().clone()));
            tokio::task::yield_now().await;
        }
        let (mut rest, mut count) = (Self::new(self.scan.clone()), names.len() as u64);
        while !rest.scan.is_finished() && count <= max {
            count += rest.step(owner).await?.len() as u64;
            tokio::task::yield_now().await;
        }
        if count > max {
            let status = StatusCode::PAYLOAD_TOO_LARGE;
            let detail = "The listing exceeds max_listing. Get a token with after=now, and then \
                          list the streams in pages.";
            return Err(Failure::limit(
                status,
                "TOO_MANY_STREAMS",
                "Too many streams",
                detail,
                max,
            ));
        }
        self.scan.put_back(names);
        Ok(())
    }
}
