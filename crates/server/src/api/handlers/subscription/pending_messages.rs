//! Adds to the pending streams of a response what only storage knows about them (`protocol.md`
//! §25.2). A subscription must stay visible while its store is slow, so this gives up early.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use headwater_contract::LinkedStream;
use headwater_core::ids::BucketId;
use headwater_core::lifetime::rfc3339;
use headwater_engine::{PendingMessages, Uncounted};

use crate::http::response::blocking;
use crate::node::OwnerHandle;

/// How long one response waits for storage.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The most streams that one response looks up at a time.
const LOOKUPS_MAX: usize = 4;

/// Sets `acked_record`, `pending_messages` and `pending_since`. Each of `uncounted` has its index
/// in `streams`, and must be durable.
pub(super) async fn add_pending_messages(
    owner: &OwnerHandle,
    bucket: &BucketId,
    uncounted: Vec<(usize, Uncounted)>,
    streams: &mut [LinkedStream],
) {
    for stream in streams.iter_mut().filter(|stream| stream.has_pending) {
        set(stream, None);
    }
    let tenant = owner.handle.tenant(bucket.as_str());
    let count = |(at, pending): (usize, Uncounted)| {
        let engine = Arc::clone(&owner.engine);
        let read =
            blocking::read(tenant, pending, move |it| engine.subscriptions.count_pending(it));
        async move { (at, read.await.ok().and_then(|(messages, _)| messages)) }
    };
    let counts = stream::iter(uncounted).map(count).buffer_unordered(LOOKUPS_MAX);
    let mut counts = pin!(counts.take_until(tokio::time::sleep(WAIT_MAX)));
    while let Some((at, messages)) = counts.next().await {
        set(&mut streams[at], messages);
    }
}

fn set(stream: &mut LinkedStream, messages: Option<PendingMessages>) {
    stream.acked_record = Some(messages.and_then(|it| it.first).map(|record| record.0));
    stream.pending_messages = Some(messages.map(|it| it.count));
    stream.pending_since = Some(messages.and_then(|it| it.since).map(rfc3339));
}
