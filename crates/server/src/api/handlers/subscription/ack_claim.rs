//! The claim in an ack of a pool's worker (`protocol.md` §25.9), and the first messages of its
//! wakes. Nothing here fails the request, because its acks count even without the claim.

use std::sync::Arc;

use bytes::Bytes;
use headwater_contract::WakeResult;
use headwater_core::position::{OffsetToken, ReadStart};
use headwater_core::wire::multi::StreamRead;
use headwater_engine::PoolWake;
use headwater_uplink::wire::Tokens;
use http::StatusCode;

use super::permissions::SubscriberPermissions;
use super::unsent::Unsent;
use crate::api::App;
use crate::api::handlers::multi_read::read_at_hand;
use crate::common::limits::MemoryPermit;
use crate::http::access::admission::principal;
use crate::http::access::rate::take_bucket_tokens;
use crate::http::{Body, Head, Reply, respond};
use crate::node::OwnerHandle;

/// The most pending bytes of a wake whose messages are sent with it. A worker reads a longer
/// backlog in batches.
const PENDING_BYTES_MAX: u64 = 64 * 1024;

/// A page without entries.
const NO_STREAMS: &[u8] = b"[]";

/// Counts the claim of an authenticated worker in the rate limit of its bucket, and returns whether
/// that allows it. The admission has not seen the credential, so it has counted only the client.
pub(super) fn is_within_bucket_rate(owner: &OwnerHandle, app: &App, head: &Head) -> bool {
    let sender = principal(head).filter(|it| app.access.may_use_bucket_tokens(Some(it)));
    let take = |bucket| take_bucket_tokens(&owner.engine, bucket, Tokens::Request);
    sender.and(head.bucket()).and_then(take).is_none_or(|taken| taken.is_ok())
}

/// The response with the results of the acks, the wakes and their first messages. The credential
/// must still allow these wakes when they leave.
pub(super) async fn reply(
    app: &Arc<App>,
    head: &Head,
    results: &[WakeResult],
    unsent: Unsent<'_>,
) -> Reply {
    let is_valid = || principal(head).is_none_or(|it| !app.access.watch(it).has_expired());
    let is_allowed =
        is_valid() && unsent.check_streams(SubscriberPermissions::of(app, head)).is_ok();
    let page = if is_allowed { first_messages(app, head, &unsent).await } else { None };
    let wakes = if is_allowed && is_valid() { unsent.send(head) } else { None };
    let (streams, memory) = page
        .filter(|_| wakes.is_some())
        .unwrap_or_else(|| (Bytes::from_static(NO_STREAMS), MemoryPermit::default()));
    let (results, wakes) =
        (respond::json_text(&results), respond::json_text(&wakes.unwrap_or_default()));
    // Messages are copied as they are stored.
    let text = respond::json_object(&[
        ("results", results.as_bytes()),
        ("wakes", wakes.as_bytes()),
        ("streams", &streams),
    ]);
    // It is not compressed, since it has tokens beside messages that others have written.
    respond::json_body(StatusCode::OK, Body::Full(memory.fit(text.into())))
}

/// The page with the messages of the wakes that [`first_read`] allows, as far as they fit.
async fn first_messages(
    app: &Arc<App>,
    head: &Head,
    Unsent { owner, pool, wakes }: &Unsent<'_>,
) -> Option<(Bytes, MemoryPermit)> {
    let mut room = app.config.read_page_bytes;
    let fitting = wakes.iter().filter_map(first_read).filter_map(|(read, bytes)| {
        room = room.checked_sub(bytes)?;
        Some(read)
    });
    let reads = Some(fitting.collect::<Vec<_>>()).filter(|reads| !reads.is_empty())?;
    read_at_hand(&owner.handle, app, head, pool.bucket(), reads).await.ok()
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
