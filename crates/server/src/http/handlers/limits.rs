//! `/-/limits/{bucket}`: shows and changes the limits of a bucket (`protocol.md` §29).

use headwater_core::command::Command;
use headwater_core::ids::BucketId;
use headwater_core::limits::{BucketLimits, Limit, LimitChanges};
use headwater_core::wire::limits::{parse, to_json};
use http::StatusCode;
use http::request::Parts;

use crate::http::App;
use crate::http::request::body::SizeLimit;
use crate::http::request::call::Call;
use crate::http::response::respond::{self, Answer, Failure};
use crate::limits::Limits;

/// The longest body of a request that changes limits.
const BODY_MAX: SizeLimit = SizeLimit::fixed(4096);

/// `GET`.
pub(crate) async fn show(app: &App, bucket: BucketId) -> Answer {
    let mut shown = to_json(&app.engine.bucket_limits(&bucket).wait().await??);
    shown["bucket_id"] = bucket.as_str().into();
    shown["defaults"] = to_json(&defaults(&app.config.limits));
    Ok(respond::json(StatusCode::OK, &shown))
}

/// `PUT`: limits that the body does not name get their defaults.
pub(crate) async fn replace(Call { app, head, body, .. }: Call<'_>, bucket: BucketId) -> Answer {
    let changes = parse(&app.take_body(body, BODY_MAX).await?.bytes)?;
    submit(app, head, &bucket, to_defaults().chain(changes).collect()).await?;
    show(app, bucket).await
}

/// `PATCH`: limits that the body does not name stay.
pub(crate) async fn update(Call { app, head, body, .. }: Call<'_>, bucket: BucketId) -> Answer {
    let changes = parse(&app.take_body(body, BODY_MAX).await?.bytes)?;
    submit(app, head, &bucket, changes).await?;
    show(app, bucket).await
}

/// `DELETE`: all limits get their defaults.
pub(crate) async fn reset(Call { app, head, .. }: Call<'_>, bucket: BucketId) -> Answer {
    submit(app, head, &bucket, to_defaults().collect()).await?;
    Ok(respond::status(StatusCode::NO_CONTENT))
}

async fn submit(
    app: &App,
    head: &Parts,
    bucket: &BucketId,
    changes: LimitChanges,
) -> Result<(), Failure> {
    app.submit(head, &Command::SetLimits(bucket.clone(), changes))?.wait().await?.decided()?;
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
