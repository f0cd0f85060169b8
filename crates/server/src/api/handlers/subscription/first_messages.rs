//! The first messages of a pool's wakes, which save their worker a read.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::BucketId;
use headwater_core::position::{OffsetToken, ReadStart};
use headwater_core::wire::multi::StreamRead;
use headwater_engine::PoolWake;

use crate::api::App;
use crate::api::handlers::multi_read::read_at_hand;
use crate::common::limits::MemoryPermit;
use crate::http::Head;
use crate::node::OwnerHandle;

/// The most pending bytes of a wake whose messages are sent with it. A worker reads a longer
/// backlog in batches.
const PENDING_BYTES_MAX: u64 = 64 * 1024;

/// The JSON array with the messages of those wakes of `bucket` that [`first_read`] allows, as far
/// as they fit into `page_bytes`.
pub(super) async fn first_messages(
    owner: &OwnerHandle,
    app: &Arc<App>,
    head: &Head,
    bucket: &BucketId,
    wakes: &[PoolWake],
    page_bytes: u64,
) -> Option<(Bytes, MemoryPermit)> {
    let mut room = page_bytes;
    let fitting = wakes.iter().filter_map(first_read).filter_map(|(read, bytes)| {
        room = room.checked_sub(bytes)?;
        Some(read)
    });
    let reads = Some(fitting.collect::<Vec<_>>()).filter(|reads| !reads.is_empty())?;
    read_at_hand(&owner.handle, app, head, bucket, reads, page_bytes).await.ok()
}

/// The read of a wake's pending messages, and their size in bytes. `None` if it has only an alarm,
/// or if the worker has to read them itself: a retry begins with one message, and a gap has to be
/// reported.
fn first_read(PoolWake { wake, attempt, .. }: &PoolWake) -> Option<(StreamRead, u64)> {
    let link = wake
        .links
        .first()
        .filter(|link| link.has_pending() && *attempt == 1 && link.discarded().is_none())?;
    let from = link.read_from().unwrap_or_default();
    let read = StreamRead {
        name: link.name.clone(),
        offset: ReadStart::Offset(OffsetToken::At(from)),
        incarnation: Some(link.incarnation()?),
        foreign_form: None,
        if_no_snapshot: false,
    };
    Some((read, link.tail.since(from))).filter(|(_, bytes)| *bytes <= PENDING_BYTES_MAX)
}
