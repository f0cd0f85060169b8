//! The read of a stream that a live page has left out, because storage was slow. It goes on in a
//! task, so that a later page finds the data in the cache, or the client gets the failure.

use headwater_core::ids::Boundary;
use headwater_core::stream::read::{Start, StreamMetadata};

use super::place::place;
use crate::http::{Budgets, Failure};
use crate::node::EngineHandle;

/// What the page wanted to read.
pub(super) struct StalledRead {
    pub(super) stream: StreamMetadata,
    pub(super) start: Start,
    pub(super) tail_bytes: Option<u64>,
    pub(super) bytes: u64,
}

impl StalledRead {
    /// Reads the messages, and keeps none of them. Returns the boundary before the first one.
    pub(super) async fn finish(
        self,
        engine: &EngineHandle,
        budgets: &Budgets,
    ) -> Result<Boundary, Failure> {
        let Self { stream, start, tail_bytes, bytes } = &self;
        let read = async {
            let from = place(engine, stream, start, *tail_bytes).await?;
            let page = engine.page(stream, from, *bytes, None).await?;
            engine.prefetch(budgets, stream, page).await.map(|()| from)
        };
        match read.await {
            Ok(from) => Ok(from),
            Err(failure) => Err(cause(engine, stream, start, failure).await),
        }
    }
}

/// Data that was discarded during a read is no damage: the client gets that refusal instead.
pub(super) async fn cause(
    engine: &EngineHandle,
    stream: &StreamMetadata,
    start: &Start,
    failure: Failure,
) -> Failure {
    let earliest = match start {
        Start::At(offset) => Some(*offset),
        Start::Record(_) => Some(stream.retained),
        Start::Now | Start::Beyond(_) => None,
    };
    if let Some(offset) = earliest
        && let Ok(now) = engine.lookup_incarnation(stream.id).await
        && let Err(refusal) = now.and_then(|now| now.at(offset))
    {
        return refusal.into();
    }
    failure
}
