//! The asynchronous sequence that reads, listings and feeds return.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt as _};
use parking_lot::Mutex;
use serde::de::{Deserialize as _, DeserializeOwned};
use serde_json::Value;

use crate::error::{HeadwaterError, Result};
use crate::request::Request;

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
            let page: Value = request.json().await?;
            let entries =
                Vec::<T>::deserialize(&page[member]).map_err(HeadwaterError::bad_connection)?;
            Ok(Some((stream::iter(entries.into_iter().map(Ok)), request.next_page(&page))))
        });
        Self::new(pages.try_flatten())
    }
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
