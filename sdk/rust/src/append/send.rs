//! One attempt of an append, or of several that stay together. This chooses its request.

use std::slice;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::bucket_queue::{self, Turn};
use super::shared::{self, SharedResult};
use super::{Appended, Outgoing, alone};
use crate::error::{FENCED_CODE, Result};
use crate::retry::Attempt;
use crate::stream::AsyncStream;

/// Where the earlier attempts of a batch went. `append-batch` takes a producer's number for each
/// message, and `/-/append` one for all, so a retry keeps its route unless `/-/append` is refused.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchRoute {
    #[default]
    NotChosen,
    Stream,
    Bucket,
    /// `/-/append` may have stored the batch, with the next epoch.
    StreamAfterBucket,
}

pub(super) async fn one(this: &Outgoing, route: &mut BatchRoute) -> Attempt<Appended> {
    let stream = &this.append.stream;
    let _place = place_in_limit(stream).await?;
    let (group, sent_at) = (slice::from_ref(this), Instant::now());
    let may_share = this.append.can_share && stream.session.settings.shares_appends();
    let turn = match route {
        BatchRoute::Bucket => Some(Turn::Answered(Box::pin(shared::send(group)).await)),
        BatchRoute::NotChosen if may_share && shared::is_open(stream) => {
            Some(bucket_queue::enter(stream, group).await)
        }
        _ => None,
    };
    let is_batch = this.append.content.has_many_numbers();
    let _permit = match turn {
        Some(Turn::Answered(mut results)) => {
            let result = results.pop().unwrap_or_else(SharedResult::lost);
            if let Some(result) = Box::pin(result.decide(&stream.session, sent_at)).await {
                if is_batch {
                    *route = BatchRoute::Bucket;
                }
                return result;
            }
            None
        }
        Some(Turn::OwnRequest(permit)) => Some(permit),
        None => None,
    };
    match route {
        BatchRoute::NotChosen if is_batch => *route = BatchRoute::Stream,
        BatchRoute::Bucket => *route = BatchRoute::StreamAfterBucket,
        _ => {}
    }
    match alone::send(this).await {
        // Only writers send batches, and they do not use the offset of a duplicate.
        Err(failure)
            if *route == BatchRoute::StreamAfterBucket
                && failure.error.code() == Some(FENCED_CODE) =>
        {
            Ok(Appended::unplaced(None))
        }
        result => result,
    }
}

/// Sends appends to one stream in one request. One without a result may succeed in another request.
pub(super) async fn several(group: &[Outgoing]) -> Vec<Option<Attempt<Appended>>> {
    let Some(stream) = group.first().map(|first| &first.append.stream) else { return Vec::new() };
    let sent_at = Instant::now();
    let results = if stream.session.settings.shares_appends() {
        match bucket_queue::enter(stream, group).await {
            Turn::Answered(results) => results,
            Turn::OwnRequest(_permit) => shared::send(group).await,
        }
    } else {
        match place_in_limit(stream).await {
            Ok(_place) => shared::send(group).await,
            Err(error) => return vec![Some(Err(error.into())); group.len()],
        }
    };
    let mut decided = Vec::with_capacity(results.len());
    for result in results {
        decided.push(result.decide(&stream.session, sent_at).await);
    }
    decided
}

/// Waits until the request may begin, if the client limits its open requests.
pub(super) async fn place_in_limit(stream: &AsyncStream) -> Result<Option<OwnedSemaphorePermit>> {
    let AsyncStream { session, path, .. } = stream;
    if !session.settings.limits_appends() {
        return Ok(None);
    }
    session.request_limit.enter(&path.scope, session.settings.timeout).await.map(Some)
}
