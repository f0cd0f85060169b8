//! `POST /-/pools/{name}/claim` (`protocol.md` §25.11): one claim for the pools of all buckets.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use headwater_contract as contract;
use headwater_core::access::{Action, Subject};
use headwater_core::ids::BucketId;
use headwater_core::values::Placement;
use headwater_core::wire::pools::{self, KnownClusters};
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::{ClaimedByName, EngineError};
use headwater_uplink::wire::Tokens;
use http::StatusCode;

use super::BODY_MAX;
use super::first_messages::first_messages;
use super::permissions::SubscriberPermissions;
use super::unsent::Unsent;
use super::waiting::Waiting;
use crate::api::{App, Call};
use crate::common::limits::MemoryPermit;
use crate::http::access::admission::principal;
use crate::http::access::rate::take_bucket_tokens;
use crate::http::{Body, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// The route counts as a live read, so the request has no permit yet.
pub(crate) async fn claim(owner: &OwnerHandle, call: Call<'_>) -> HandlerResult {
    let Call { app, head, body } = call;
    let name = pools::name(head.valid_target()?)?;
    let known = KnownClusters::parse(head.uri.query())?;
    let _reader = app.access.live_permit(head)?;
    let taken = app.bodies.take(body, BODY_MAX).await?;
    let claim = SubscriptionBody::parse(&BucketId::base(), &taken.bytes)?.name_claim()?;
    drop(taken);
    SubscriberPermissions::of(app, head).require(Action::Read, Subject::Node)?;

    let (engine, own) = (&owner.engine, app.config.store.cluster_name());
    let mut waiting = Waiting::begin(owner, app, head);
    let claimant = engine.subscriptions.begin_name_claim(name);
    let attempt = || -> Result<_, EngineError> {
        let admit = |bucket: &BucketId| admit_wake(owner, app, head, bucket);
        let claimed = engine.subscriptions.claim_by_name(&claimant, &claim, admit)?;
        let has_news = known.lacks_any(&own, &neighbors(&own, engine.placement().as_deref()));
        Ok(Some(claimed).filter(|it| it.is_ready || !it.wakes.is_empty() || has_news))
    };
    let claimed = waiting.repeat(attempt, || claimant.turn()).await?;
    drop(claimant);
    let ClaimedByName { wakes, is_ready } = claimed.unwrap_or_default();
    let (unsent, placement) = (Unsent { owner, wakes }, engine.placement());
    engine.log.after_whole_log(Ok(())).wait().await??;

    let (streams, permits) = messages_by_bucket(app, head, &unsent).await;
    waiting.check_credential()?;
    let buckets: Vec<_> = unsent.wakes.iter().map(|it| it.wake.name.bucket().clone()).collect();
    let wakes = unsent.send(head).unwrap_or_default().into_iter().zip(&buckets);
    let wakes =
        wakes.map(|(wake, it)| contract::BucketWake { wake, bucket_id: it.as_str().into() });
    let wakes: Vec<_> = wakes.collect();
    let neighbors = neighbors(&own, placement.as_deref());
    let text = respond::json_object(&[
        ("wakes", respond::json_text(&wakes).as_bytes()),
        ("streams", if wakes.is_empty() { b"{}" } else { &streams }),
        ("ready", respond::json_text(&is_ready).as_bytes()),
        ("cluster", respond::json_text(&(!neighbors.is_empty()).then_some(&own)).as_bytes()),
        ("neighbors", respond::json_text(&neighbors).as_bytes()),
    ]);
    // It is not compressed, since it has tokens beside messages that others have written.
    let text = permits.into_iter().fold(Bytes::from(text), |text, permit| permit.hold(text));
    Ok(waiting.confirm(respond::json_body(StatusCode::OK, Body::Full(text))))
}

/// A server without a store has none, even if its directory was restored from a split cluster.
fn neighbors<'a>(own: &str, placement: Option<&'a Placement>) -> BTreeSet<&'a str> {
    placement.filter(|_| !own.is_empty()).map(Placement::other_clusters).unwrap_or_default()
}

/// Counts a wake in the rate limit of its bucket. The error is the time until that allows one.
fn admit_wake(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    bucket: &BucketId,
) -> Result<(), Duration> {
    let take = || take_bucket_tokens(&owner.engine, bucket.as_str(), Tokens::Request);
    let taken = app.access.may_use_bucket_tokens(principal(head)).then(take).flatten();
    taken.unwrap_or(Ok(())).map_err(|limited| limited.shortage.wait)
}

/// The member `streams`, and the memory that was reserved for it. Each pool has an equal share of
/// one page.
async fn messages_by_bucket(
    app: &Arc<App>,
    head: &Head,
    unsent: &Unsent<'_>,
) -> (Vec<u8>, Vec<MemoryPermit>) {
    let room = app.config.read_page_bytes / unsent.by_pool().count().max(1) as u64;
    let reads = unsent.by_pool().map(|(pool, wakes)| async move {
        let page = first_messages(unsent.owner, app, head, pool.bucket(), wakes, room).await?;
        Some((pool.bucket().as_str(), page))
    });
    let pages: Vec<_> = join_all(reads).await.into_iter().flatten().collect();
    let members: Vec<_> = pages.iter().map(|(bucket, (text, _))| (*bucket, &text[..])).collect();
    let text = respond::json_object(&members);
    (text, pages.into_iter().map(|(_, (_, permit))| permit).collect())
}
