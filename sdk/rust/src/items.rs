//! The asynchronous sequence that reads, listings and feeds return.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt as _};
use headwater_raw_json::RawJson;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::error::Result;
use crate::request::Request;
use crate::response;

/// A `futures::Stream` of results. It fetches on demand, and ends after an error.
///
/// Dropping it ends its requests.
#[must_use = "it sends no request until it is polled"]
pub struct Items<T>(
    // Never locked. It makes the type `Sync`.
    Mutex<BoxStream<'static, Result<T>>>,
);

impl<T: Send + 'static> Items<T> {
    pub(crate) fn new(items: impl Stream<Item = Result<T>> + Send + 'static) -> Self {
        Self(Mutex::new(items.fuse().boxed()))
    }

    /// Each step gives an item and the next state, or `None` at the end.
    pub(crate) fn unfold<S, F>(first: S, step: impl FnMut(S) -> F + Send + 'static) -> Self
    where
        S: Send + 'static,
        F: Future<Output = Result<Option<(T, S)>>> + Send + 'static,
    {
        Self::new(stream::try_unfold(first, step))
    }

    /// The entries of a listing, which each page has in `member`.
    pub(crate) fn of_listing(first: Request, member: &'static str) -> Self
    where
        T: DeserializeOwned,
    {
        let pages = Items::unfold(Some(first), move |request: Option<Request>| async move {
            let Some(request) = request else { return Ok(None) };
            let page = request.send_and(|response| parse_page::<T>(response.body(), member));
            let (entries, cursor) = page.await?;
            let entries = stream::iter(entries.into_iter().map(Ok));
            Ok(Some((entries, request.next_page(cursor.as_deref()))))
        });
        Self::new(pages.try_flatten())
    }
}

/// The entries and the next cursor. A `Value` of the page would fail for one entry's attributes.
fn parse_page<T: DeserializeOwned>(body: &[u8], member: &str) -> Result<(Vec<T>, Option<String>)> {
    let members: HashMap<String, RawJson<&str>> = response::json(body)?;
    let text = |name| members.get(name).map_or("null", |json| json.0).as_bytes();
    Ok((response::json(text(member))?, response::json(text("next_cursor"))?))
}

impl<T> Items<T> {
    /// The next item. If this future is dropped, as in `select!`, no item is lost.
    pub async fn next(&mut self) -> Option<Result<T>> {
        StreamExt::next(self).await
    }
}

impl<T> Stream for Items<T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        self.0.get_mut().poll_next_unpin(context)
    }
}

impl<T> fmt::Debug for Items<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Items").finish_non_exhaustive()
    }
}
