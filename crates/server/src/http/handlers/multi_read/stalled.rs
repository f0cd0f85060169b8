//! The read of a stream that a live page has left out, because storage was slow. It goes on in a
//! task, so that a later page finds the data in the cache, or the client gets the failure.

use headwater_core::stream::read::{Start, StreamMetadata};

use crate::http::App;
use crate::http::response::blocking::next;
use crate::http::response::respond::Failure;

/// What the page wanted to read.
pub(super) struct StalledRead {
    pub(super) stream: StreamMetadata,
    pub(super) start: Start,
    pub(super) bytes: u64,
}

impl StalledRead {
    /// Reads the messages, and keeps none of them.
    pub(super) async fn finish(self, app: &App) -> Result<(), Failure> {
        let Self { stream, start, bytes } = &self;
        let read = async {
            let page = app.page(stream, app.place(stream, start).await?, *bytes, None).await?;
            if app.uplink.is_some() {
                let _memory = app.room_for_event(page.to.0.since(page.from.0)).await?;
                return app.collect(stream, page.from.0, page.to.0).await.map(drop);
            }
            let mut reader = app.reader(stream, page.from.0, page.to.0);
            while let Some((_, rest)) = next(reader).await? {
                reader = rest;
            }
            Ok(())
        };
        match read.await {
            Ok(()) => Ok(()),
            Err(failure) => Err(cause(app, stream, start, failure).await),
        }
    }
}

/// Data that was discarded during a read is no damage: the client gets that refusal instead.
pub(super) async fn cause(
    app: &App,
    stream: &StreamMetadata,
    start: &Start,
    failure: Failure,
) -> Failure {
    if let Start::At(offset) = start
        && let Ok(now) = app.lookup_incarnation(stream.id).await
        && let Err(refusal) = now.and_then(|now| now.at(*offset))
    {
        return refusal.into();
    }
    failure
}
