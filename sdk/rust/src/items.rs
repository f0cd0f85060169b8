//! The asynchronous sequence that reads, listings and feeds return.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt as _};
use parking_lot::Mutex;

use crate::error::Result;

/// A `futures::Stream` of results. It fetches on demand, and ends after an error.
///
/// Dropping it ends its requests.
#[must_use = "it sends no request until it is polled"]
pub struct Items<T>(
    // Never locked. It makes the type `Sync`.
    Mutex<BoxStream<'static, Result<T>>>,
);

impl<T: Send + 'static> Items<T> {
    fn new(items: impl Stream<Item = Result<T>> + Send + 'static) -> Self {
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

    /// The entries of a listing. `fetch` gets a cursor, and gives a page and the next cursor.
    pub(crate) fn of_pages<F>(fetch: impl Fn(Option<String>) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(Vec<T>, Option<String>)>> + Send + 'static,
    {
        let pages = Items::unfold(Some(None), move |cursor: Option<Option<String>>| {
            let page = cursor.map(&fetch);
            async move {
                let Some(page) = page else { return Ok(None) };
                let (entries, cursor) = page.await?;
                Ok(Some((stream::iter(entries.into_iter().map(Ok)), cursor.map(Some))))
            }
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
