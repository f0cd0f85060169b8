//! The acks and releases of a pool's workers (`protocol.md` §25.9). Each needs the token of its
//! wake, or a credential that may claim. One request can have many.

use headwater_contract::{AckResult, WakeResult, WakeResults};
use headwater_core::ids::{Offset, StreamName, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{Ack, AlarmChange, Position};
use headwater_core::wire::subscription::WakeBodies;
use headwater_engine::{AckedLeases, Acknowledged, wait_for_disk};
use http::StatusCode;

use super::positions::{locate_all, refuse_acks_in_release, without_replaced};
use super::sender::authorize;
use super::token_check::bearer_of;
use super::unsent::Unsent;
use super::{ack_claim, allow_alarms, read_body, settle_changes};
use crate::api::Call;
use crate::common::limits::RateLimited;
use crate::http::{Failure, HandlerResult, Head, Reply, respond};
use crate::node::OwnerHandle;
use crate::node::wake::token;

/// Whether an ack or a release is for a pool. So is one with a credential for a subscription that
/// does not exist: its worker has to learn that the pool was deleted.
pub(super) fn serves(owner: &OwnerHandle, head: &Head, name: &SubscriptionName) -> bool {
    let is_pool = owner.engine.subscriptions.with(name, |found| found.definition.config.is_pool());
    is_pool.unwrap_or_else(|_| !token::is_token(bearer_of(head)))
}

/// `POST {subscriptions}/{id}/ack`. Above a rate limit, only heartbeats are accepted, since a
/// refused one would cost a worker its lease.
pub(super) async fn ack(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: &SubscriptionName,
    above_rate: Option<RateLimited>,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let check_bucket = owner.handle.same_bucket(name.bucket());
    let read = async {
        let sender = authorize(owner, app, head, name).await?;
        let bodies = read_body(owner, &mut call, name, |body| body.pool_acks(name)).await?;
        sender.check(&bodies).map(|()| (sender, bodies))
    };
    let read = read.await;
    let is_heartbeat = || read.as_ref().is_ok_and(|(_, bodies)| bodies.is_heartbeat());
    if let Some(limited) = above_rate.filter(|_| !is_heartbeat()) {
        return Err(limited.into());
    }
    let (sender, WakeBodies { acks, incarnations, alarms, is_list, claim }) = read?;
    let has_claim = claim.is_some();
    let identified = sender.principal().filter(|_| has_claim).map(|it| head.with_extension(it));
    let head = identified.as_ref().unwrap_or(head);
    let (acks, replaced) = locate(owner, name, acks, incarnations, alarms).await?;
    if owner.engine.subscriptions.acks_set_first_alarm(name, &acks) {
        allow_alarms(owner).await?;
    }
    let claim = claim.filter(|_| ack_claim::is_within_bucket_rate(owner, app, head));
    if claim.is_some() {
        settle_changes(owner).await;
    }
    let acknowledge = || {
        let claim = claim.as_ref().filter(|_| check_bucket().is_ok());
        owner.engine.subscriptions.acknowledge_leases(name, &acks, claim)
    };
    let (acked, durable) = wait_for_disk(acknowledge).await?.into_parts();
    let acked = acked.map(|AckedLeases { results, wakes }| (results, Unsent { owner, wakes }));
    durable.await?;
    let (results, unsent) = acked?;
    let results = results.into_iter().zip(replaced).map(|(result, replaced)| {
        let Acknowledged { next_wake, skipped } = result?;
        let skipped = replaced.iter().chain(&skipped).map(|it| it.local().to_owned()).collect();
        Ok(AckResult { ok: true, next_wake, skipped })
    });
    if has_claim {
        let results = listed(results, StatusCode::OK);
        return Ok(ack_claim::reply(app, head, name.bucket(), &results, unsent).await);
    }
    reply(results, is_list, StatusCode::OK)
}

/// The acks with their positions, and for each the streams that were replaced by another
/// incarnation.
async fn locate(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    acks: Vec<Ack>,
    incarnations: Vec<Option<String>>,
    alarms: Vec<AlarmChange>,
) -> Result<(Vec<Ack<Position>>, Vec<Vec<StreamName>>), Failure> {
    let prepared = owner.engine.subscriptions.prepare_ack(name, &all_offsets(&acks));
    let positions = locate_all(owner, name, prepared).await?.into_iter().zip(alarms);
    let mut positions = positions.map(|(it, alarm)| Position { alarm, ..it }).zip(incarnations);
    let located = acks.into_iter().map(|Ack { fence, offsets, done, failure }| {
        let (offsets, replaced) = without_replaced(owner, positions.by_ref().take(offsets.len()));
        (Ack { fence, offsets, done, failure }, replaced)
    });
    Ok(located.unzip())
}

/// `POST {subscriptions}/{id}/release`.
pub(super) async fn release(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: &SubscriptionName,
) -> HandlerResult {
    let sender = authorize(owner, call.app, call.head, name).await?;
    let bodies = read_body(owner, &mut call, name, |body| body.pool_releases(name)).await?;
    sender.check(&bodies)?;
    refuse_acks_in_release(owner, name, &all_offsets(&bodies.acks)).await?;
    let end = |ack: Ack| Ack::new(ack.fence, Vec::new(), true);
    let releases: Vec<_> = bodies.acks.into_iter().map(end).collect();
    let release = || owner.engine.subscriptions.release_leases(name, &releases);
    let released = wait_for_disk(release).await?.wait().await??;
    let results = released.results.into_iter().map(|result| {
        Ok(AckResult { ok: true, next_wake: result?.next_wake, skipped: Vec::new() })
    });
    reply(results, bodies.is_list, StatusCode::NO_CONTENT)
}

fn all_offsets(acks: &[Ack]) -> Vec<(StreamName, Offset)> {
    acks.iter().flat_map(|ack| &ack.offsets).cloned().collect()
}

/// The response with all results, or with the result of the only wake. A success has the status
/// `success`.
fn reply(
    mut results: impl Iterator<Item = Result<AckResult, Refusal>>,
    is_list: bool,
    success: StatusCode,
) -> Result<Reply, Failure> {
    if !is_list && let Some(result) = results.next() {
        let result = result?;
        let has_body = success != StatusCode::NO_CONTENT;
        return Ok(if has_body {
            respond::json(success, &result)
        } else {
            respond::status(success)
        });
    }
    Ok(respond::json_in_order(StatusCode::OK, &WakeResults { results: listed(results, success) }))
}

/// The member `results`. A success has the status `success`.
fn listed(
    results: impl Iterator<Item = Result<AckResult, Refusal>>,
    success: StatusCode,
) -> Vec<WakeResult> {
    let results = results.map(|result| match result {
        Ok(result) => WakeResult { status: success.as_u16(), result, code: None, detail: None },
        Err(refusal) => WakeResult {
            status: refusal.code().status.as_u16(),
            result: AckResult::default(),
            code: Some(refusal.code().code),
            detail: Some(refusal.to_string()),
        },
    });
    results.collect()
}
