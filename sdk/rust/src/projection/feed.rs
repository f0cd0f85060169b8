//! Which streams a projection has to look at: from the change feed, or from a long listing.

use std::time::Duration;

use http::Method;
use serde::Deserialize;

use crate::bucket::{AsyncBucket, StreamEntry};
use crate::changes::Changes;
use crate::error::{HeadwaterError, Result};
use crate::items::Items;
use crate::request::Request;
use crate::response::broken_off;
use crate::retry::Patience;

/// An answer of the feed has no pages, so more streams than this come from the listing.
const MAX_LISTING: Option<&str> = Some("10000");
/// Until the first page, a failure can also mean that a proxy does not pass on listings.
const FIRST_PAGE_PATIENCE: Patience = Patience::For(Duration::from_secs(5));

/// All streams that exist are in the pages from `begins_listing` to `ends_listing`.
pub(super) struct FeedPage {
    pub(super) streams: Vec<StreamEntry>,
    pub(super) deleted: Vec<String>,
    pub(super) begins_listing: bool,
    pub(super) ends_listing: bool,
}

pub(super) struct Feed {
    bucket: AsyncBucket,
    prefix: String,
    changes: Items<Changes>,
    can_list: bool,
    /// While the listing comes before `changes`: its cursor, which is empty at first.
    cursor: Option<String>,
}

#[derive(Deserialize)]
struct Token {
    next: String,
}

#[derive(Deserialize)]
struct ListingPage {
    streams: Vec<StreamEntry>,
    // Required, so that a page without it does not end the listing.
    #[serde(deserialize_with = "Option::deserialize")]
    next_cursor: Option<String>,
}

impl Feed {
    pub(super) fn new(bucket: AsyncBucket, prefix: &str) -> Self {
        let changes = bucket.merged_changes(None, prefix, MAX_LISTING);
        Self { bucket, prefix: prefix.to_owned(), changes, can_list: true, cursor: None }
    }

    /// Whether further pages of a listing follow.
    pub(super) fn is_listing(&self) -> bool {
        self.cursor.is_some()
    }

    pub(super) async fn next(&mut self) -> Result<FeedPage> {
        loop {
            if let Some(cursor) = self.cursor.take() {
                if let Ok(page) = self.list(&cursor).await {
                    return Ok(page);
                }
                self.can_list = false;
                self.changes = self.bucket.merged_changes(None, &self.prefix, None);
            }
            match self.changes.next().await.ok_or_else(broken_off)? {
                Ok(Changes { streams, deleted, complete, .. }) => {
                    return Ok(FeedPage {
                        streams,
                        deleted,
                        begins_listing: complete,
                        ends_listing: complete,
                    });
                }
                Err(error) if self.can_list && error.status() == Some(413) => {}
                Err(error) => return Err(error),
            }
            self.begin_listing().await?;
        }
    }

    /// The token is older than each page, so the feed has what changes during the listing.
    async fn begin_listing(&mut self) -> Result<()> {
        let request = self.request(&format!("/-/changes{}", self.bucket.path), "now");
        let Token { next } = request.json().await?;
        self.changes = self.bucket.merged_changes(Some(&next), &self.prefix, MAX_LISTING);
        self.cursor = Some(String::new());
        Ok(())
    }

    async fn list(&mut self, cursor: &str) -> Result<FeedPage> {
        let begins_listing = cursor.is_empty();
        let mut request = self.request(&format!("{}/streams", self.bucket.path), cursor);
        if begins_listing {
            request = request.patience(FIRST_PAGE_PATIENCE);
        }
        let ListingPage { streams, next_cursor } = request.json().await?;
        if next_cursor.as_deref() == Some(cursor) {
            return Err(HeadwaterError::bad_connection("the response is not the next page"));
        }
        self.cursor = next_cursor;
        let ends_listing = self.cursor.is_none();
        Ok(FeedPage { streams, deleted: Vec::new(), begins_listing, ends_listing })
    }

    fn request(&self, path: &str, after: &str) -> Request {
        let session = &self.bucket.session;
        let request = session.request(Method::GET, path).patience(session.settings.live_patience);
        request.query("prefix", self.prefix.as_str()).query("after", after)
    }
}
