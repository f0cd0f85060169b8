//! Buckets, and their listing (`protocol.md` §15).

use headwater_contract::{Bucket, BucketListing, HeldStream, Page};
use headwater_core::command::TypedCommand;
use headwater_core::ids::{BucketId, StreamName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::Refusal;
use headwater_core::state::{ClockStep, wall_at};
use headwater_core::wire::headers::Fields;
use headwater_core::wire::path::{self, Surface};
use headwater_core::wire::query::{self, ListingQuery};
use headwater_engine::{BucketMetadata, SubscriptionHealth, wait_for_disk};
use http::{StatusCode, header};
use serde_json::json;

use crate::api::App;
use crate::config::Config;
use crate::http::request::client::absolute;
use crate::http::response::encode;
use crate::http::{Encoders, Failure, HandlerResult, Head, Telemetry, respond};
use crate::node::OwnerHandle;

pub(crate) async fn create(
    owner: &OwnerHandle,
    config: &Config,
    telemetry: &Telemetry,
    head: &Head,
    surface: Surface,
    bucket: BucketId,
) -> HandlerResult {
    let rule = Fields::of(&head.headers).retention_rule()?;
    let pending = owner.submit(head, &TypedCommand::create_bucket(bucket.clone(), rule)).await?;
    let count = || telemetry.metrics().buckets.iter().for_each(|counted| counted.created(&bucket));
    let created_at = pending.wait_then(count).await?.receipt()??;
    let metadata = BucketMetadata {
        streams: 0,
        subscriptions: 0,
        created_at,
        default_rule: rule.unwrap_or_default(),
    };
    let mut reply =
        respond::json(StatusCode::CREATED, &entry(&bucket, &metadata, &owner.clock_steps().await?));
    let location = absolute(config, head, &path::encode_bucket(surface, &bucket));
    respond::insert(reply.headers_mut(), header::LOCATION, location);
    Ok(reply)
}

pub(crate) async fn show(owner: &OwnerHandle, head: &Head, bucket: BucketId) -> HandlerResult {
    owner.settle_counts().await;
    let metadata = owner.engine.lookup_bucket(&bucket).wait().await??;
    let mut shown = [entry(&bucket, &metadata, &owner.clock_steps().await?)];
    add_bytes(owner, head, &[bucket], &mut shown).await?;
    Ok(respond::json(StatusCode::OK, &shown[0]))
}

/// Adds the member `bytes` to the entries of `buckets`, if the request asks for it.
async fn add_bytes(
    owner: &OwnerHandle,
    head: &Head,
    buckets: &[BucketId],
    entries: &mut [Bucket],
) -> Result<(), Failure> {
    if query::wants_bytes(head.uri.query())? {
        let sizes = owner.engine.stored_bytes(buckets).wait().await??;
        entries.iter_mut().zip(sizes).for_each(|(entry, bytes)| entry.bytes = Some(bytes));
    }
    Ok(())
}

pub(crate) async fn delete(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    bucket: BucketId,
) -> HandlerResult {
    let App { access, telemetry, .. } = app;
    owner.settle_counts().await;
    // Expired streams do not keep a bucket from being deleted.
    while owner.engine.expiry.end_expired_of(&bucket)? {
        tokio::task::yield_now().await;
    }
    let forget = || {
        access.forget_bucket(&owner.engine, &bucket);
        if let Some(counted) = &telemetry.metrics().buckets {
            counted.deleted(&bucket, || owner.engine.bucket_sizes());
        }
    };
    let pending =
        wait_for_disk(|| owner.engine.delete_bucket(&bucket, owner.recording(head))).await?;
    match pending.wait_then(forget).await?.receipt()? {
        Ok(_) => Ok(respond::status(StatusCode::NO_CONTENT)),
        Err(refusal @ Refusal::BucketNotEmpty { .. }) => {
            Err(not_empty(owner, app, head, &bucket, refusal).await?)
        }
        Err(refusal) => Err(refusal.into()),
    }
}

/// The most streams named in the refusal to delete a bucket, and the most forks named for each.
const HOLDERS_MAX: usize = 10;

/// The refusal to delete a bucket. It names some of the streams that prevent it, if the credential
/// may read them.
async fn not_empty(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    bucket: &BucketId,
    refusal: Refusal,
) -> Result<Failure, Failure> {
    let found = owner.engine.holders(bucket, HOLDERS_MAX).wait().await??;
    let deleted = found.soft_deleted.iter().flat_map(|(name, forks)| forks.iter().chain([name]));
    let names: Vec<_> = deleted.chain(&found.listed).collect();
    let paths = app.permissions(&owner.handle, head).paths(&names).await?;
    let path = |name: &StreamName| paths.get(name).cloned();
    let streams: Vec<String> = found.listed.iter().filter_map(path).collect();
    let (mut held, mut forks) = (Vec::new(), Vec::new());
    for (name, holding) in &found.soft_deleted {
        let holding: Vec<String> = holding.iter().filter_map(path).collect();
        if let Some(name) = path(name) {
            held.push(HeldStream { stream: name, forks: holding.clone() });
        }
        forks.extend(holding);
    }
    forks.sort();
    forks.dedup();
    let (mut problem, headers) = Failure::from(refusal).into_problem();
    for (what, names) in [("Streams in it", &streams), ("Forks that hold deleted ones", &forks)] {
        if !names.is_empty() {
            let names = names[..names.len().min(HOLDERS_MAX)].join(", ");
            problem.detail += &[" ", what, ", some of them: ", &names, "."].concat();
        }
    }
    problem.extra.push(("listed_streams", streams.into()));
    problem.extra.push(("held_streams", json!(held)));
    Ok(Failure::Problem(problem, headers))
}

/// `GET /-/buckets`.
pub(crate) async fn list_buckets(
    owner: &OwnerHandle,
    encoders: &Encoders,
    head: &Head,
) -> HandlerResult {
    let query = ListingQuery::parse(head.uri.query())?;
    let limit = usize::try_from(query.limit).unwrap_or(usize::MAX);
    let after = query.after.as_deref().unwrap_or("");
    owner.settle_counts().await;
    let (mut found, durable) = owner.engine.list_buckets(&query.prefix, after, limit + 1);
    durable.await?;
    let has_more = found.len() > limit;
    found.truncate(limit);
    let next_cursor = found.last().filter(|_| has_more).map(|(id, _)| id.as_str().to_owned());
    let steps = owner.clock_steps().await?;
    let rows = found.iter().map(|(id, metadata)| {
        let subscriptions = Some(metadata.subscriptions).filter(|count| *count > 0);
        let health = subscriptions.map(|_| owner.engine.subscriptions.health_of(id));
        let SubscriptionHealth { failing_streams, oldest_pending_ms } = health.unwrap_or_default();
        Bucket {
            subscriptions,
            failing_streams: Some(failing_streams).filter(|count| *count > 0),
            oldest_pending_ms,
            ..entry(id, metadata, &steps)
        }
    });
    let mut buckets: Vec<_> = rows.collect();
    let ids: Vec<BucketId> = found.into_iter().map(|(id, _)| id).collect();
    add_bytes(owner, head, &ids, &mut buckets).await?;
    let (prefix, page) = (query.prefix, Page::new(next_cursor));
    let listing = BucketListing { prefix, bucket_count: buckets.len(), buckets, page };
    Ok(encode::whole_listing(encoders, head, json!(listing).to_string()))
}

fn entry(bucket: &BucketId, metadata: &BucketMetadata, steps: &[ClockStep]) -> Bucket {
    Bucket {
        bucket_id: bucket.as_str().to_owned(),
        streams: metadata.streams,
        created_at_ms: wall_at(steps, metadata.created_at).0,
        retention_rule: metadata.default_rule.non_empty().map(|rule| rule.to_string()),
        subscriptions: None,
        failing_streams: None,
        oldest_pending_ms: None,
        bytes: None,
    }
}

/// The stream id `streams` is reserved for the listing.
pub(crate) fn reserved_name() -> Failure {
    let detail = "the stream id 'streams' is reserved for the listing, which takes GET and HEAD";
    Invalid::new(code::INVALID_STREAM_ID, detail).into()
}
