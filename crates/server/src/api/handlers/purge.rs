//! `/-/purge`: the erasure of deleted data, and what holds it back.

use headwater_contract::{ForkHold, ForkHolds, PurgeStatus};
use headwater_core::ids::NodeTime;
use headwater_core::wire::query::ListingQuery;
use headwater_engine::PurgePhase;
use headwater_os::random;
use headwater_store_client::{Deletion, probe_deletion};
use http::StatusCode;

use crate::api::App;
use crate::common::blocking;
use crate::http::{HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// `GET /-/purge`. An owner without a lease could call something erased that its successor keeps.
pub(crate) async fn status(owner: &OwnerHandle, app: &App) -> HandlerResult {
    let status = describe(owner, app);
    owner.engine.log.wait_for_lease().await?;
    Ok(respond::json(StatusCode::OK, &status))
}

/// `POST /-/purge`. The purge goes on after the response.
pub(crate) async fn start(owner: &OwnerHandle, app: &App) -> HandlerResult {
    let requested_at = owner.engine.purges.request();
    // A replica may have deleted no object since its start.
    if let Some(remote) = owner.engine.remote().filter(|_| deletion(owner).is_none()).cloned() {
        let probe = move || probe_deletion(remote.client().objects(), random::id());
        if let Err(error) = blocking::upload(probe).await? {
            tracing::warn!(%error, "cannot find out whether the store keeps deleted objects");
        }
    }
    let status = PurgeStatus { requested_at_ms: Some(requested_at.0), ..describe(owner, app) };
    Ok(respond::json(StatusCode::ACCEPTED, &status))
}

/// `GET /-/purge/forks`.
pub(crate) async fn forks(owner: &OwnerHandle, app: &App, head: &Head) -> HandlerResult {
    let limit = ListingQuery::parse(head.uri.query())?.limit as usize;
    let holds = owner.scan("", move |engine| engine.scan_fork_holds(limit)).await?.wait().await??;
    let names = holds.first.iter().flat_map(|hold| hold.forks.iter().chain([&hold.name]));
    let names: Vec<_> = names.collect();
    let paths = app.permissions(&owner.handle, head).paths(&names).await?;
    let streams = holds.first.iter().map(|hold| ForkHold {
        path: paths.get(&hold.name).cloned(),
        deleted: hold.is_deleted,
        bytes: hold.bytes,
        snapshot: hold.keeps_snapshot,
        forks: hold.forks.iter().map(|fork| paths.get(fork).cloned()).collect(),
        has_more_forks: hold.has_more_forks,
    });
    Ok(respond::json(StatusCode::OK, &ForkHolds { count: holds.count, streams: streams.collect() }))
}

fn kept_by_store(owner: &OwnerHandle, app: &App) -> Option<&'static str> {
    Some(match deletion(owner) {
        // A restored directory leaves its replica alone until it is live.
        _ if app.config.store.replicate.is_some() && owner.engine.remote().is_none() => "replica",
        Some(Deletion::Final) => return None,
        Some(Deletion::Versioned) => "versions",
        Some(Deletion::Soft) => "soft-delete",
        Some(Deletion::MaybeSoft) => "soft-delete-by-default",
        None => "unknown",
    })
}

/// What the object store does with deleted objects. Without one, nothing keeps them.
fn deletion(owner: &OwnerHandle) -> Option<Deletion> {
    owner.engine.remote().map_or(Some(Deletion::Final), |it| it.client().objects().deletion())
}

fn describe(owner: &OwnerHandle, app: &App) -> PurgeStatus {
    let status = owner.engine.purges.status();
    let placement = owner.engine.placement().unwrap_or_default();
    let (phase, progress) = match status.phase {
        None => (None, None),
        Some(PurgePhase::Log) => (Some("log"), None),
        Some(PurgePhase::Checkpoint) => (Some("checkpoint"), None),
        Some(PurgePhase::Rewrite { done, total }) => (Some("rewrite"), Some((done, total))),
        Some(PurgePhase::Remove) => (Some("remove"), None),
        Some(PurgePhase::Store) => (Some("store"), None),
    };
    let (done, total) = progress.unzip();
    let before = |oldest: Option<NodeTime>| oldest.unwrap_or(status.now).0;
    PurgeStatus {
        oldest_deletion_age_ms: status.oldest_deletion.map(|_| status.age_ms()),
        deadline_ms: status.deadline_ms,
        erased_before_ms: before(status.oldest_deletion),
        files_erased_before_ms: before(status.oldest_in_files),
        requested: status.is_requested,
        requested_at_ms: None,
        phase: phase.map(str::to_owned),
        done_bytes: done,
        total_bytes: total,
        store_keeps_ms: status.in_store_until.map(|until| until.0.saturating_sub(status.now.0)),
        failed_files: status.failed_files,
        other_clusters: placement.other_clusters().into_iter().map(str::to_owned).collect(),
        kept_by_store: kept_by_store(owner, app).map(str::to_owned),
    }
}
