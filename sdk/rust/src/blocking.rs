//! The blocking client. Each method runs that of the asynchronous client on the caller's thread.

mod answer;
mod bucket;
mod client;
mod exchange;
mod handlers;
mod pools;
mod raw;
mod raw_body;
mod scopes;
mod state;
mod stream;
mod subscription;
mod writer;

use std::iter;

pub use self::answer::Answer;
pub use self::bucket::Bucket;
pub use self::client::Headwater;
pub(crate) use self::exchange::Redirects;
pub use self::exchange::{Exchange, Hop, RawError, Sent};
pub use self::pools::Pools;
pub use self::raw::RawRequest;
pub use self::raw_body::RawBody;
pub use self::state::{StateCache, StateHandle, update_all_blocking};
pub use self::stream::{Bootstrap, Stream};
pub use self::subscription::Subscription;
pub use self::writer::Writer;
use crate::cancellation::{Cancellation, cancelled};
use crate::error::{HeadwaterError, Result};
use crate::items::Items;
use crate::runtime;

/// Runs the operations of a handle, until its cancellation.
#[derive(Debug, Clone, Default)]
struct Runner(Option<Cancellation>);

impl Runner {
    fn new(cancellation: &Cancellation) -> Self {
        Self(Some(cancellation.clone()))
    }

    fn run<T: Send>(&self, operation: impl Future<Output = Result<T>> + Send) -> Result<T> {
        runtime::block_on(self.until_cancelled(operation))?
    }

    /// Runs an operation that calls functions of the application.
    fn run_on_this_thread<T, E: From<HeadwaterError>>(
        &self,
        operation: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        runtime::block_on_this_thread(self.until_cancelled(operation))?
    }

    async fn until_cancelled<T, E: From<HeadwaterError>>(
        &self,
        operation: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        tokio::select! {
            biased;
            () = cancelled(self.0.as_ref()) => Err(HeadwaterError::Cancelled.into()),
            result = operation => result,
        }
    }

    /// The next item. An error drops `items`, and with them their requests.
    fn next<T: Send>(&self, items: &mut Option<Items<T>>) -> Option<Result<T>> {
        let mut rest = items.take()?;
        let next = self.run(async move { Ok(rest.next().await.transpose()?.map(|it| (it, rest))) });
        Some(next.transpose()?.map(|(item, rest)| {
            *items = Some(rest);
            item
        }))
    }

    fn iterate<T: Send>(&self, items: Items<T>) -> impl Iterator<Item = Result<T>> + use<T> {
        let (runner, mut items) = (self.clone(), Some(items));
        iter::from_fn(move || runner.next(&mut items))
    }
}
