//! `/-/limits/{bucket}`: shows and changes the limits of a bucket (`protocol.md` §29).

use headwater_contract::{self as contract, LimitValues};
use headwater_core::command::Command;
use headwater_core::ids::BucketId;
use headwater_core::limits::{BucketLimits, Limit, LimitChanges};
use headwater_core::wire::limits::parse;
use http::StatusCode;

use crate::api::Call;
use crate::common::limits::Limits;
use crate::config::Config;
use crate::http::bodies::SizeLimit;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// The longest body of a request that changes limits.
const BODY_MAX: SizeLimit = SizeLimit::fixed(4096);

/// `GET`.
pub(crate) async fn show(owner: &OwnerHandle, config: &Config, bucket: BucketId) -> HandlerResult {
    let shown = contract::Limits {
        bucket_id: bucket.as_str().to_owned(),
        defaults: values(&defaults(&config.limits)),
        own: values(&owner.engine.bucket_limits(&bucket).wait().await??),
    };
    Ok(respond::json(StatusCode::OK, &shown))
}

fn values(limits: &BucketLimits) -> LimitValues {
    LimitValues {
        max_streams: limits.get(Limit::Streams),
        max_bytes: limits.get(Limit::Bytes),
        max_request_rate: limits.get(Limit::RequestRate),
        max_request_burst: limits.get(Limit::RequestBurst),
        max_live_readers: limits.get(Limit::LiveReaders),
        max_subscriptions: limits.get(Limit::Subscriptions),
    }
}

/// `PUT`: limits that the body does not name get their defaults.
pub(crate) async fn replace(
    owner: &OwnerHandle,
    call: Call<'_>,
    bucket: BucketId,
) -> HandlerResult {
    let changes = parse(&call.app.bodies.take(call.body, BODY_MAX).await?.bytes)?;
    submit(owner, call.head, &bucket, to_defaults().chain(changes).collect()).await?;
    show(owner, &call.app.config, bucket).await
}

/// `PATCH`: limits that the body does not name stay.
pub(crate) async fn update(owner: &OwnerHandle, call: Call<'_>, bucket: BucketId) -> HandlerResult {
    let changes = parse(&call.app.bodies.take(call.body, BODY_MAX).await?.bytes)?;
    submit(owner, call.head, &bucket, changes).await?;
    show(owner, &call.app.config, bucket).await
}

/// `DELETE`: all limits get their defaults.
pub(crate) async fn reset(owner: &OwnerHandle, head: &Head, bucket: BucketId) -> HandlerResult {
    submit(owner, head, &bucket, to_defaults().collect()).await?;
    Ok(respond::status(StatusCode::NO_CONTENT))
}

async fn submit(
    owner: &OwnerHandle,
    head: &Head,
    bucket: &BucketId,
    changes: LimitChanges,
) -> Result<(), Failure> {
    owner
        .submit(head, &Command::SetLimits(bucket.clone(), changes))
        .await?
        .wait()
        .await?
        .receipt()??;
    Ok(())
}

fn to_defaults() -> impl Iterator<Item = (Limit, Option<u64>)> {
    Limit::ALL.into_iter().map(|limit| (limit, None))
}

/// The settings that apply to a bucket without values. The rate and the burst are those of each
/// client. Live readers have only the limit of each node.
fn defaults(limits: &Limits) -> BucketLimits {
    BucketLimits::default().with([
        (Limit::Streams, limits.quotas.bucket_streams_max),
        (Limit::Bytes, limits.quotas.bucket_bytes_max),
        (Limit::RequestRate, limits.rate.map(|rate| rate.per_second.get().into())),
        (Limit::RequestBurst, limits.rate.map(|rate| rate.burst.get().into())),
        (Limit::Subscriptions, Some(limits.subscriptions.subscriptions_max as u64)),
    ])
}
