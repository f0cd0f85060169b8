//! The claim in an ack of a pool's worker (`protocol.md` §25.9), and the first messages of its
//! wakes. Nothing here fails the request, because its acks count even without the claim.

use std::sync::Arc;

use bytes::Bytes;
use headwater_contract::WakeResult;
use headwater_core::ids::BucketId;
use headwater_uplink::wire::Tokens;
use http::StatusCode;

use super::first_messages::first_messages;
use super::permissions::SubscriberPermissions;
use super::unsent::Unsent;
use crate::api::App;
use crate::common::limits::MemoryPermit;
use crate::http::access::admission::principal;
use crate::http::access::rate::take_bucket_tokens;
use crate::http::{Body, Head, Reply, respond};
use crate::node::OwnerHandle;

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
    bucket: &BucketId,
    results: &[WakeResult],
    unsent: Unsent<'_>,
) -> Reply {
    let is_valid = || principal(head).is_none_or(|it| !app.access.watch(it).has_expired());
    let is_allowed =
        is_valid() && unsent.check_streams(SubscriberPermissions::of(app, head)).is_ok();
    let readable = if is_allowed { &unsent.wakes[..] } else { &[] };
    let page_bytes = app.config.read_page_bytes;
    let page = first_messages(unsent.owner, app, head, bucket, readable, page_bytes).await;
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
