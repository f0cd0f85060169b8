//! Finds where one stream of a multi-stream read begins.

use headwater_core::ids::Boundary;
use headwater_core::stream::read::{Start, StreamMetadata};

use crate::http::Failure;
use crate::node::EngineHandle;

/// The message boundary at which a read begins. `tail_bytes` is the `N` of `tail-N`.
pub(super) async fn place(
    engine: &EngineHandle,
    stream: &StreamMetadata,
    start: &Start,
    tail_bytes: Option<u64>,
) -> Result<Boundary, Failure> {
    if let (Start::Record(_), Some(count)) = (start, tail_bytes) {
        // Boxed, since only the first page needs the memory for it.
        let exact = Box::pin(engine.start_before_tail(stream, count)).await?;
        return engine.place(stream, &exact).await;
    }
    engine.place(stream, start).await
}
